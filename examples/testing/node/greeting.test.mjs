import assert from 'node:assert'
import { after, test } from 'node:test'
import { Kafka } from 'kafkajs'
import { Broker } from 'ottla'

const broker = await Broker.start({ faults: true })
after(() => broker.stop())
const kafka = new Kafka({ brokers: broker.brokers })

async function greet() {
  const producer = kafka.producer()
  await producer.connect()
  await producer.send({ topic: 'greetings', messages: [{ value: 'hello' }] }).finally(() => producer.disconnect())
}

test('a greeting outlasts a crash', async () => {
  await greet()
  await broker.killNode(1)
  await broker.startNode(1)

  const consumer = kafka.consumer({ groupId: 'test', maxWaitTimeInMs: 100 })
  await consumer.subscribe({ topic: 'greetings', fromBeginning: true })
  const value = await new Promise((resolve, reject) => {
    consumer.run({ eachMessage: async ({ message }) => resolve(message.value.toString()) }).catch(reject)
  })
  await consumer.disconnect()
  assert.strictEqual(value, 'hello')
})

test('a refused greeting is reported', async () => {
  await broker.withFault({ do: 'refuse', topic: 'greetings' }, () => assert.rejects(greet))
})

test('a fault has to fire', async () => {
  await assert.rejects(broker.withFault({ do: 'refuse', topic: 'farewells' }, greet), /has not fired/)
})
