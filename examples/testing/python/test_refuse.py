"""`flush` says that nothing is left to send. It does not say that the broker has taken the records."""

import pytest
from confluent_kafka import Producer
from helpers import caught


def place_order(servers):
    producer = Producer({"bootstrap.servers": servers})
    producer.produce("orders", "17")
    return producer.flush(30) == 0


def place_order_corrected(servers):
    errors = []
    producer = Producer({"bootstrap.servers": servers})
    producer.produce("orders", "17", on_delivery=lambda error, _: errors.append(error))
    return producer.flush(30) == 0 and not any(errors)


@pytest.mark.parametrize("application", [place_order, place_order_corrected])
def test_order_is_confirmed(application, fresh_kafka):
    assert application(fresh_kafka)


@pytest.mark.parametrize("application", [caught(place_order), place_order_corrected])
def test_refused_order_is_not_confirmed(application, faulty_kafka):
    with faulty_kafka.refuse(topic="orders"):
        is_confirmed = application(faulty_kafka.bootstrap_servers)
    assert not is_confirmed
