"""SETTINGS ACTION [ROUND | TOPIC...]: an application that began when its cluster used ZooKeeper.

`begin` writes the records of an old message format. `write` commits a transaction with records and with the offsets of a group, and
aborts another. `crash` leaves a transaction open. `read` prints the committed records of the topics and the offsets as JSON.
"""

import json
import os
import sys

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

PATIENCE_S = 180
ORDERS, OLD_FORMAT, GROUP = "old-orders", "old-format", "old-billing"
PARTITIONS = range(3)


def consumer(settings: dict[str, str]) -> Consumer:
    return Consumer({**settings, "group.id": GROUP, "enable.auto.commit": False, "enable.partition.eof": True})


def send(producer: Producer, topic: str, value: str) -> None:
    errors = []
    for partition in PARTITIONS:
        producer.produce(topic, value, partition=partition, on_delivery=lambda error, _record: errors.append(error))
    producer.flush(PATIENCE_S)
    assert errors == [None] * len(PARTITIONS), errors


def in_transaction(settings: dict[str, str]) -> Producer:
    producer = Producer({**settings, "transactional.id": "old-writer", "transaction.timeout.ms": 900_000})
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    return producer


def write(settings: dict[str, str], number: int) -> None:
    producer = in_transaction(settings)
    send(producer, ORDERS, "aborted")
    producer.abort_transaction(PATIENCE_S)
    producer.begin_transaction()
    send(producer, ORDERS, str(number))
    offsets = [TopicPartition(ORDERS, partition, number) for partition in PARTITIONS]
    producer.send_offsets_to_transaction(offsets, consumer(settings).consumer_group_metadata(), PATIENCE_S)
    producer.commit_transaction(PATIENCE_S)


def read(settings: dict[str, str], topics: list[str]) -> None:
    reader = consumer(settings)
    offsets = reader.committed([TopicPartition(ORDERS, partition) for partition in PARTITIONS], PATIENCE_S)
    found: dict[str, list[list[str]]] = {topic: [[] for _ in PARTITIONS] for topic in topics}
    unread = {(topic, partition) for topic in found for partition in PARTITIONS}
    reader.assign([TopicPartition(topic, partition, 0) for topic, partition in unread])
    while unread:
        record = reader.poll(PATIENCE_S)
        assert record is not None, f"the ends of {unread} are not reached"
        if record.error() is None:
            found[record.topic()][record.partition()].append(record.value().decode())
        elif record.error().code() == KafkaError._PARTITION_EOF:
            unread.discard((record.topic(), record.partition()))
        else:
            raise KafkaException(record.error())
    print(json.dumps({**found, GROUP: [one.offset for one in offsets]}))


if __name__ == "__main__":
    login, action = json.loads(sys.argv[1]), sys.argv[2]
    if action == "begin":
        send(Producer(login), OLD_FORMAT, "v1")
    elif action == "write":
        write(login, int(sys.argv[3]))
    elif action == "crash":
        crashing = in_transaction(login)
        send(crashing, ORDERS, "open")
        os._exit(0)
    else:
        read(login, sys.argv[3:])
