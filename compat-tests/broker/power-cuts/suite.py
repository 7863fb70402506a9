"""The power fails under a mixed load, on real file systems: nothing that was acknowledged is lost. See `harness/power_cuts`."""

import os
import time
from collections import Counter
from collections.abc import Callable, Iterable

from harness.context import Context
from harness.power_cuts.ledger import Missing
from harness.power_cuts.load import MIXED
from harness.power_cuts.rounds import Round
from harness.power_cuts.stalls import StalledRound
from harness.power_cuts.streams import Plain, Wide
from harness.suite import Suite

VERSION = "ext4, XFS"
QUICK = Suite("power-cuts", VERSION)
ONE_NODE = Suite("power-cuts-one-node", VERSION)
THREE_NODES = Suite("power-cuts-three-nodes", VERSION)
STALLS = Suite("power-cuts-in-stalls", VERSION)
SUITES = [QUICK, ONE_NODE, THREE_NODES, STALLS]
# Each seed of a long suite has so many cuts.
CUTS = 10


@QUICK.case
def one_node_on_ext4(context: Context) -> None:
    """A single node keeps all that it has acknowledged, and `ottla log verify` finds nothing after a clean stop."""
    Round(context, 1, seed=0).run(cuts=8)


@QUICK.case
def one_node_on_xfs(context: Context) -> None:
    """The same holds on XFS."""
    Round(context, 1, seed=1).run(cuts=8)


@QUICK.case
def three_nodes(context: Context) -> None:
    """The same holds when one, two and all three nodes of a cluster lose their power at once."""
    Round(context, 3, seed=0).run(cuts=6)


@QUICK.case
def three_nodes_in_a_stall(context: Context) -> None:
    """The same holds when all three lose it while one disk stalls, also together with a disk."""
    assert StalledRound(context, seed=1).run(cuts=2)["steps during a stall"]


@QUICK.case
def many_partitions(context: Context) -> None:
    """The same holds for partitions that roll at once, and that share their syncs."""
    Round(context, 1, seed=2, streams=[Wide]).run(cuts=3)


@QUICK.case
def losses_are_found_without_flushes(context: Context) -> None:
    """The control: a broker that acknowledges from the page cache loses records on both file systems, and the checks notice."""
    for seed in (0, 1):
        try:
            Round(context, 1, seed, properties={"ottla.flush.on.acks.all": "false"}, streams=[Plain]).run(CUTS)
        except Missing:
            continue
        raise AssertionError(f"seed {seed}: no loss was found in {CUTS} cuts, so the cuts or the checks do not work")


@ONE_NODE.case
def many_cuts_of_one_node(context: Context) -> None:
    """300 cuts, half of them on each file system."""
    run_seeds(context, 30, lambda seed: mixed_round(context, 1, seed))


@THREE_NODES.case
def many_cuts_of_three_nodes(context: Context) -> None:
    """300 cuts of one, two or all three nodes."""
    run_seeds(context, 30, lambda seed: mixed_round(context, 3, seed))


@STALLS.case
def many_cuts_in_stalls(context: Context) -> None:
    """200 cuts of all three nodes while one disk stalls. Half of them destroy a disk."""
    assert run_seeds(context, 20, lambda seed: StalledRound(context, seed))["steps during a stall"]


@STALLS.case
def losses_are_found_without_witnesses(context: Context) -> None:
    """The control: if a replica that was ahead of its disk is elected like any other, records are lost, and the checks notice."""
    try:
        StalledRound(context, seed=1, forgets=True).run(CUTS)
    except Missing:
        return
    raise AssertionError(f"no loss was found in {CUTS} cuts, so the stalls or the checks do not work")


def mixed_round(context: Context, size: int, seed: int) -> Round:
    return Round(context, size, seed, streams=[*MIXED, Wide] if seed % 3 == 0 else MIXED)


def run_seeds(context: Context, count: int, new_round: Callable[[int], Round]) -> Counter[str]:
    """Runs so many seeds, or those of `--seed` and `--seeds`, and prints a line for each. A seed that fails does not end the run."""
    first = context.options.seed
    seeds: Iterable[int] = range(count) if first is None else range(first, first + context.options.seeds)
    total: Counter[str] = Counter()
    failures, began = [], os.times()
    for seed in seeds:
        one, started = new_round(seed), time.monotonic()
        try:
            total += one.run(CUTS)
            print(f"{one.name}: {CUTS} cuts in {time.monotonic() - started:.0f} s", flush=True)
        except Exception as error:
            failures.append(error)
            print(f"{one.name} has failed: {error!r}, after: {'; '.join(one.story)}", flush=True)
    spent = [now - then for now, then in zip(os.times(), began)]
    counts = ", ".join(f"{count} {what}" for what, count in total.items())
    print(f"{counts} in {spent[4]:.0f} s, with {sum(spent[:4]):.0f} s of CPU", flush=True)
    if failures:
        raise ExceptionGroup(f"{len(failures)} seeds have failed", failures)
    return total
