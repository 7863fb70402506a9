"""SETTINGS TOPIC [KEY:VALUE...]: writes these records to partition 0, or without any prints those that it has.

Debian's kcat cannot do this, because its librdkafka cannot log in to Apache Kafka 4 with SCRAM.
"""

import json
import sys

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

PATIENCE_S = 120


def write(settings: dict[str, str], topic: str, records: list[str]) -> None:
    producer = Producer({**settings, "enable.idempotence": True})
    errors = []
    for record in records:
        key, value = record.split(":")
        producer.produce(topic, value, key, partition=0, on_delivery=lambda error, _record: errors.append(error and error.name()))
    producer.flush(PATIENCE_S)
    assert errors == [None] * len(records), errors


def read(settings: dict[str, str], topic: str) -> None:
    consumer = Consumer({**settings, "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, 0, 0)])
    while True:
        record = consumer.poll(PATIENCE_S)
        assert record is not None, "the end of the partition is not reached"
        error = record.error()
        if error is None:
            print(f"{record.key().decode()}:{record.value().decode()}")
        elif error.code() == KafkaError._PARTITION_EOF:
            return
        elif error.code() != KafkaError.GROUP_AUTHORIZATION_FAILED:
            raise KafkaException(error)


if __name__ == "__main__":
    _program, given, name, *wanted = sys.argv
    if wanted:
        write(json.loads(given), name, wanted)
    else:
        read(json.loads(given), name)
