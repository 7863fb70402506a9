"""A fenced producer never works again. An application that still owns its transactional id needs a new producer."""

import pytest
from confluent_kafka import KafkaException, Producer
from helpers import caught, stored


def new_producer(servers):
    producer = Producer({"bootstrap.servers": servers, "transactional.id": "bookkeeper"})
    producer.init_transactions()
    return producer


def is_booked(producer):
    try:
        producer.begin_transaction()
        producer.produce("ledger", "17")
        producer.commit_transaction()
    except KafkaException:
        return False
    return True


def book(servers):
    producer = new_producer(servers)
    return is_booked(producer) or is_booked(producer)


def book_corrected(servers):
    return is_booked(new_producer(servers)) or is_booked(new_producer(servers))


@pytest.mark.parametrize("application", [book, book_corrected])
def test_booked(application, fresh_kafka):
    application(fresh_kafka)
    assert stored(fresh_kafka, "ledger") == [b"17"]


@pytest.mark.parametrize("application", [caught(book), book_corrected])
def test_booked_although_the_producer_is_fenced(application, faulty_kafka):
    with faulty_kafka.fence(topic="ledger"):
        application(faulty_kafka.bootstrap_servers)
    assert stored(faulty_kafka.bootstrap_servers, "ledger") == [b"17"]
