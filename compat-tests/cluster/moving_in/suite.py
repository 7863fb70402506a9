"""Clusters of Apache Kafka move in, as docs/moving-in.md describes it."""

from cluster.moving_in import in_place, logins, zookeeper

SUITES = [in_place.SUITE, logins.SUITE, zookeeper.SUITE]
