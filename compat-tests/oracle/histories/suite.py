"""The same generated histories on three nodes of Ottla and on Apache Kafka; `../../README.md` describes them."""

import itertools
from collections.abc import Iterator
from dataclasses import replace

from harness.context import Context
from harness.suite import Skip, Suite
from oracle.generated.shrink import fewer_at_once
from oracle.histories import guarantees
from oracle.histories.comparison import Finding, differences
from oracle.histories.generator import ROUND, generate
from oracle.histories.groups import CLASSIC, CONSUMER, Group, Member
from oracle.histories.ledger import ABORTED, COMMITTED, Commit, Entry, Ledger, Record, Transaction
from oracle.histories.observation import View
from oracle.histories.steps import HOUR_MS, History
from oracle.histories.versus import Result, Versus

# Three brokers of Apache Kafka that start again and again would make the time limits of other suites too short.
SUITE = Suite("histories", "Apache Kafka 4.4.0", alone=True)
LONG = Suite("histories-long", "Apache Kafka 4.4.0")
SUITES = [SUITE, LONG]
QUICK_SEEDS = range(50)
LONG_SEEDS = range(4 * ROUND)
# Apache Kafka has tasks of their own for each tiered partition, so a slow round is smaller.
SLOW_ROUND = 100


def rounds(context: Context, default: range, is_slow: bool = False) -> Iterator[list[History]]:
    options = context.options
    if context.brokers.external or options.broker == "kafka":
        raise Skip("starts both kinds of brokers itself")
    seeds = default if options.seed is None else range(options.seed, options.seed + options.seeds)
    for _, some in itertools.groupby(seeds[:SLOW_ROUND] if is_slow else seeds, lambda seed: seed // ROUND):
        yield [generate(seed, is_slow) for seed in some]


def confirmed(versus: Versus, results: list[Result]) -> list[tuple[History, Finding]]:
    """A guarantee that Ottla has broken counts at once. A busy machine can change the order of events, and so cause a difference. That
    counts if a second play has it too."""
    found = [(result, one) for result in results for one in result.findings]
    for result, one in found:
        print(f"seed {result.history.seed}, step {one.number}: {one.kind}: {one.details}", flush=True)
    certain = [(result.history, one) for result, one in found if one.is_ours and not result.ours.is_disturbed]
    doubted = [(result.history, one) for result, one in found if not one.is_ours or result.ours.is_disturbed]
    again = versus.play([history for history, _ in doubted]) if doubted else []
    for (history, one), result in zip(doubted, again):
        if result.finding(one.kind):
            certain.append((history, one))
        else:
            print(f"seed {history.seed}: {one.kind} only in the first of two plays", flush=True)
    return certain


def after_promotion(history: History, finding: Finding) -> list[object]:
    """The further steps that have led to a finding in a promoted mirror. They are not shrunk."""
    count = finding.number - (len(history.steps) - len(history.shared()))
    return ["after the promotion:", *history.after_promotion[:count]] if count > 0 else []


def judge(versus: Versus, histories: list[History]) -> tuple[list[Result], list[str]]:
    """Plays a round, and prints one shrunk history for each kind of fault. Returns the results, and a line for each fault."""
    results = versus.play(histories, keeps=True)
    found = confirmed(versus, results)
    for history, one in versus.shrink(list({one.kind: (history, one) for history, one in reversed(found)}.values())) if found else []:
        print(f"seed {history.seed}, shrunk: {one.kind}: {one.details}", *history.steps, *after_promotion(history, one), sep="\n    ", flush=True)
    agreed = [result for result in results if not result.findings]
    print(f"seeds {histories[0].seed} to {histories[-1].seed}: {len(agreed)} histories of {sum(len(one.history.steps) for one in agreed)} steps agree,"
          f" {sum(bool(one.kafka.faults) for one in agreed)} of them until an allowed fault of Apache Kafka", flush=True)
    return results, [f"seed {history.seed}: {one.kind}" for history, one in found]


@SUITE.case
def fixed_seeds(context: Context) -> None:
    versus = Versus(context, 200)
    found = [line for histories in rounds(context, QUICK_SEEDS) for line in judge(versus, histories)[1]]
    found += versus.complaints
    assert not found, f"{len(found)} faults, printed above: {found[:5]}"


@LONG.case
def many_seeds(context: Context) -> None:
    """Apache Kafka also plays the first round twice, and has to agree with itself."""
    versus, found = Versus(context, 700, promotes=True), []
    for number, histories in enumerate(rounds(context, LONG_SEEDS)):
        results, lines = judge(versus, histories)
        found += lines
        if number == 0:
            found += [f"seed {result.history.seed}: in a second run on Apache Kafka, {one.kind}: {one.details}"
                      for result, second in zip(results, versus.on_kafka(histories)) if not second.faults
                      for one in differences(result.history, result.kafka, second)]
    versus.kafka.close()
    found += versus.complaints
    assert not found, f"{len(found)} faults: {found[:5]}"


@LONG.case
def tiers_and_expiring_offsets(context: Context) -> None:
    versus = Versus(context, 300, is_slow=True)
    found = [line for histories in rounds(context, LONG_SEEDS, is_slow=True) for line in judge(versus, histories)[1]]
    found += versus.complaints
    assert not found, f"{len(found)} faults, printed above: {found[:5]}"


@SUITE.case
def offsets_may_expire_only_as_their_protocol_says(_context: Context) -> None:
    """The commit is 100 s old."""
    for group, may_expire in [
        (Group(), True), (Group(empty_since=50), False), (Group(empty_since=30), True),
        (Group(Member(CLASSIC, True, "m", 1)), False), (Group(Member(CONSUMER, False, "m", 1)), True),
    ]:
        commit = Commit(5, Transaction(COMMITTED), sent_at=0)
        group.age([commit], now=100)
        assert commit.may_expire == may_expire, group


@SUITE.case
def planted_faults_break_guarantees(_context: Context) -> None:
    """In a compacted log of a value, its tombstone, an aborted value and another key."""
    records = old, tombstone, aborted, other = [Record(0, 0, b"a", b"1"), Record(1, 0, b"a", None), Record(2, 0, b"b", b"2"), Record(4, 0, b"c", b"3")]
    ledger = Ledger([1, 2], [Entry(one, Transaction(ABORTED if one is aborted else COMMITTED), 70) for one in records], latest=5)
    ledger.age({"cleanup.policy": "compact", "delete.retention.ms": 0, "retention.ms": HOUR_MS})
    right = View(0, 5, 5, 4, {1: 0}, [other], [other], {"g": 4})
    for view, kinds in [
        (right, set()),
        (replace(right, uncommitted=records, committed=[old, tombstone, other]), set()),
        (replace(right, committed=[old, other]), {"a deleted key is back"}),
        (replace(right, committed=[aborted, other], resumes={"g": 2}), {"uncommitted records are read"}),
        (replace(right, uncommitted=[]), {"records are missing"}),
        (replace(right, uncommitted=[other._replace(offset=3), other]), {"a record was never written"}),
        (replace(right, earliest=5, searches={}, resumes={"g": "out of range"}), {"records are deleted early"}),
        (replace(right, stable=4), {"the stable offset is wrong"}),
        (replace(right, searches={1: -1}), {"a search by time is wrong"}),
        (replace(right, resumes={"g": None}), {"a group resumes elsewhere"}),
    ]:
        assert {kind for kind, _ in guarantees.of_view(ledger, view, {"g": 2})} == kinds, view
    ledger.trim(1)
    assert [kind for kind, _ in guarantees.of_view(ledger, right, {})] == ["deleted records are back"]


@SUITE.case
def the_shrinker_keeps_what_fails_together(_context: Context) -> None:
    """Of 40 steps, a fault needs two certain ones and any three of those that end in 5 or 0."""
    attempts = []

    def fail(candidates: list[tuple[int, list[int]]]) -> list[bool]:
        attempts.append(len(candidates))
        return [{key, 33} <= set(steps) and sum(one % 5 == 0 for one in steps) >= 3 for key, steps in candidates]
    for key, steps in fewer_at_once({key: list(range(40)) for key in (7, 21)}, fail, lambda one: one == 1).items():
        assert len(steps) == 6 and {1, key, 33} <= set(steps), steps
    assert len(attempts) <= 8, attempts
