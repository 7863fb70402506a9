"""Mirrors, as docs/mirroring.md describes them."""

from cluster.mirror import faults, single, sources, streams

SUITES = [single.SUITE, sources.SUITE, streams.SUITE, faults.SUITE]
