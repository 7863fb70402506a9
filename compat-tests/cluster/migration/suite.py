"""Clusters of Apache Kafka migrate to Ottla, as docs/migration.md describes it."""

from cluster.migration import in_place, logins, zookeeper

SUITES = [in_place.SUITE, logins.SUITE, zookeeper.SUITE]
