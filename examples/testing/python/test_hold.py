"""A crash after a commit loses the work that was not done yet. A held response stops the application at that moment."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from helpers import caught, member, write


def ship(servers, parcels):
    with member(servers, "shipping") as consumer:
        order = consumer.poll(60)
        consumer.commit(order, asynchronous=False)
        parcels.append(order.value())


def ship_corrected(servers, parcels):
    with member(servers, "shipping") as consumer:
        order = consumer.poll(60)
        parcels.append(order.value())
        consumer.commit(order, asynchronous=False)


@pytest.mark.parametrize("application", [ship, ship_corrected])
def test_shipped(application, fresh_kafka):
    parcels = []
    write(fresh_kafka, "orders", b"17")
    application(fresh_kafka, parcels)
    assert parcels == [b"17"]


@pytest.mark.parametrize("application", [caught(ship), ship_corrected])
def test_shipped_before_it_is_committed(application, faulty_kafka):
    parcels = []
    write(faulty_kafka.bootstrap_servers, "orders", b"17")
    with ThreadPoolExecutor() as background, faulty_kafka.hold(group="shipping") as commit:
        background.submit(application, faulty_kafka.bootstrap_servers, parcels)
        commit.wait()
        assert parcels == [b"17"]
