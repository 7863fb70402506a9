"""Cases of quick suites that `.ci/run` leaves to `.ci/long shipped-build`. Each is slow, and its subject has a quicker test."""

from dataclasses import replace

from .suite import Suite

CASES = {
    # The snapshot is that of the case in which all controllers are gone.
    "cluster": ("controllers-die-in-turn", "all-controllers-are-gone", "late-with-a-snapshot"),
    "dump-log": ("records-inside-batches",),
    "kafka-tools": ("producer-performance-in-transactions", "end-to-end-latency", "verifiable-classic", "transactional-message-copier"),
    "log-dirs": ("apache-kafka-after-a-kill",),
    "share-groups": ("performance-tool", "dead-letters"),
    "streams": ("word-count",),
    "streams-groups": ("join", "change-of-protocol", "warm-up", "kafka-streams-groups"),
}


def without(suite: Suite) -> Suite:
    """The suite without its slow variants."""
    slow = CASES.get(suite.name)
    return replace(suite, cases=[case for case in suite.cases if case[0] not in slow]) if slow else suite
