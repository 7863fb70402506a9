"""Fixtures that pytest finds once the package is installed."""

from collections.abc import Iterator

import pytest

from ottla import Broker, FaultyBroker


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "ottla(settings, nodes, schema_registry): the broker of fresh_kafka and faulty_kafka")


def _marker(request: pytest.FixtureRequest) -> pytest.Mark:
    return request.node.get_closest_marker("ottla", pytest.mark.ottla.mark)


@pytest.fixture(scope="session")
def kafka() -> Iterator[str]:
    """The bootstrap servers of a broker that all tests share."""
    with Broker() as broker:
        yield broker.bootstrap_servers


@pytest.fixture
def fresh_kafka(request: pytest.FixtureRequest) -> Iterator[str]:
    """The bootstrap servers of an empty broker for this test alone."""
    marker = _marker(request)
    with Broker(*marker.args, **marker.kwargs) as broker:
        yield broker.bootstrap_servers


@pytest.fixture
def faulty_kafka(request: pytest.FixtureRequest) -> Iterator[FaultyBroker]:
    """An empty broker for this test alone, which fails when the test says so."""
    marker = _marker(request)
    with FaultyBroker(*marker.args, **marker.kwargs) as broker:
        yield broker
