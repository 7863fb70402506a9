"""A deleted topic is brought back while one consumer of its group is still running; another one starts later.

A deleted topic is created anew while its producer is still running.
"""

import os
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness import program
from harness.program import BOOTSTRAP, PREFIX

COUNT = 1000
IS_OTTLA = os.environ["COMPAT_BROKER"] == "ottla"


def consumer(group):
    return Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": group, "auto.offset.reset": "earliest",
                     "enable.auto.commit": False, "topic.metadata.refresh.interval.ms": 500, "session.timeout.ms": 6000})


def read(client, last, patience_s=60):
    """The values of the next records, up to the value `last`; then its offset is committed."""
    values, deadline = [], time.monotonic() + patience_s
    while values[-1:] != [last]:
        assert time.monotonic() < deadline, f"{len(values)} records, but not {last}"
        message = client.poll(0.2)
        # While the topic is deleted, its consumers are told so.
        if message is not None and not message.error():
            values.append(int(message.value()))
    client.commit(asynchronous=False)
    return values


def write(topic, values):
    client = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
    for value in values:
        client.produce(topic, b"%d" % value, partition=0)
    assert client.flush(60) == 0


def group_goes_on():
    if not IS_OTTLA:
        raise program.Skip("Apache Kafka keeps no deleted topics")
    topic, admin = f"{PREFIX}-undelete", AdminClient({"bootstrap.servers": BOOTSTRAP})
    admin.create_topics([NewTopic(topic, 1, 1, config={"retention.ms": "-1"})])[topic].result(30)
    write(topic, range(COUNT))
    stopped, running = consumer(f"{PREFIX}-stopped"), consumer(f"{PREFIX}-running")
    for client in (stopped, running):
        client.subscribe([topic])
        assert read(client, COUNT // 2 - 1) == list(range(COUNT // 2))
    stopped.close()
    admin.delete_topics([topic])[topic].result(30)
    early = [int(message.value()) for message in running.consume(10, 2) if not message.error()]
    assert topic not in admin.list_topics(timeout=15).topics
    admin.create_topics([NewTopic(topic, config={"ottla.topic.undelete": "latest"})])[topic].result(30)
    write(topic, range(COUNT, COUNT + 10))
    rest = list(range(COUNT // 2, COUNT + 10))
    again = consumer(f"{PREFIX}-stopped")
    again.subscribe([topic])
    assert read(again, rest[-1]) == rest
    # If the running consumer has noticed the deletion, it has lost its partition and begun again at its last commit.
    got = early + read(running, rest[-1])
    assert got == rest[:len(got) - len(rest)] + rest, got
    for client in (again, running):
        (committed,) = client.committed([TopicPartition(topic, 0)], timeout=15)
        assert committed.offset == COUNT + 10
        client.close()


def producer_goes_on():
    """Its sequence continues in the empty log. OUT_OF_ORDER_SEQUENCE_NUMBER would be fatal for it."""
    topic, admin = f"{PREFIX}-anew", AdminClient({"bootstrap.servers": BOOTSTRAP})
    client = Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True})
    results = []
    for _ in range(2):
        admin.create_topics([NewTopic(topic, 1, 1)])[topic].result(30)
        for value in range(3):
            client.produce(topic, b"%d" % value, on_delivery=lambda error, message: results.append(error or message.offset()))
            assert client.flush(60) == 0
        admin.delete_topics([topic])[topic].result(30)
    assert results == [0, 1, 2, 0, 1, 2], results


program.run({"group-goes-on": group_goes_on, "producer-goes-on": producer_goes_on})
