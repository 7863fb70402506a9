"""What the examples share."""

from contextlib import closing

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition


def caught(application: object) -> object:
    """Marks an application whose bug has to make the test fail."""
    return pytest.param(application, marks=pytest.mark.xfail(strict=True, raises=AssertionError))


def write(servers: str, topic: str, value: bytes) -> None:
    producer = Producer({"bootstrap.servers": servers})
    producer.produce(topic, value)
    producer.flush()


def member(servers: str, group: str) -> closing[Consumer]:
    """A consumer of the topic `orders` that commits by hand."""
    consumer = Consumer({"bootstrap.servers": servers, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe(["orders"])
    return closing(consumer)


def stored(servers: str, topic: str) -> list[bytes]:
    """The committed values of a topic."""
    write(servers, topic, b"end")
    with closing(Consumer({"bootstrap.servers": servers, "group.id": "check", "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        return list(iter(lambda: consumer.poll(60).value(), b"end"))
