"""A member that has lost its partitions cannot commit, so its last records come again."""

from contextlib import suppress

import pytest
from confluent_kafka import KafkaException
from helpers import caught, member, write


def orders(servers):
    """Yields orders, until one is committed."""
    with member(servers, "billing") as consumer:
        while True:
            order = consumer.poll(60)
            yield order.value()
            with suppress(KafkaException):
                consumer.commit(order, asynchronous=False)
                return


def bill(servers):
    invoices = []
    for order in orders(servers):
        invoices.append(order)
    return invoices


def bill_corrected(servers):
    invoices = []
    for order in orders(servers):
        if order not in invoices:
            invoices.append(order)
    return invoices


@pytest.mark.parametrize("application", [bill, bill_corrected])
def test_billed_once(application, fresh_kafka):
    write(fresh_kafka, "orders", b"17")
    assert application(fresh_kafka) == [b"17"]


@pytest.mark.parametrize("application", [caught(bill), bill_corrected])
def test_billed_once_although_the_member_is_evicted(application, faulty_kafka):
    write(faulty_kafka.bootstrap_servers, "orders", b"17")
    with faulty_kafka.evict(group="billing"):
        invoices = application(faulty_kafka.bootstrap_servers)
    assert invoices == [b"17"]
