"""Starts Ottla, a Kafka-compatible broker, for tests. The package contains the broker's binary."""

from .broker import Broker, Node, binary
from .faults import Fault, FaultError, FaultyBroker

__all__ = ["Broker", "Fault", "FaultError", "FaultyBroker", "Node", "binary"]
