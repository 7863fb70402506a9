"""A producer that gets no response sends its records again. By default, librdkafka is not idempotent."""

import pytest
from confluent_kafka import Producer
from helpers import caught, stored


def pay(servers):
    producer = Producer({"bootstrap.servers": servers})
    producer.produce("payments", "17")
    producer.flush()


def pay_corrected(servers):
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    producer.produce("payments", "17")
    producer.flush()


@pytest.mark.parametrize("application", [pay, pay_corrected])
def test_paid_once(application, fresh_kafka):
    application(fresh_kafka)
    assert stored(fresh_kafka, "payments") == [b"17"]


@pytest.mark.parametrize("application", [caught(pay), pay_corrected])
def test_paid_once_although_the_response_is_lost(application, faulty_kafka):
    with faulty_kafka.lose_response(topic="payments"):
        application(faulty_kafka.bootstrap_servers)
    assert stored(faulty_kafka.bootstrap_servers, "payments") == [b"17"]
