"""With NODES=3, the examples run on a cluster."""

import os

import pytest


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker(pytest.mark.ottla(nodes=int(os.environ.get("NODES", "1"))))
