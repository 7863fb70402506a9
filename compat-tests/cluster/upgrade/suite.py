"""Three nodes of the last release, with both roles, are upgraded to this one under load. Nothing that they have acknowledged is lost,
and their Raft files open as they are. Voters of the two releases form one quorum, whichever leads it."""

import json
import re
import signal
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import faults
from harness.broker import Ottla
from harness.cluster import equal_replicas, launch
from harness.context import Context
from harness.raw_load import COUNTED, PARTITIONS, PATIENCE_S, TRANSACTED, RawLoad
from harness.release import RELEASE, last_release
from harness.suite import Skip, Suite
from harness.voters import REPLICATED, VOTERS, Voters
from harness.waiting import wait_until

SUITE = Suite("upgrade", f"Ottla {RELEASE[:7]}", build=last_release)
SUITES = [SUITE]
# So that the Raft files have a snapshot and a purged log.
NODE = {**REPLICATED, "metadata.log.max.record.bytes.between.snapshots": "2048"}


def old_cluster(context: Context) -> tuple[Voters, Path]:
    """Running nodes of the last release, and the binary under test. Those of the case before are ended."""
    if context.brokers.external or context.options.broker == "kafka":
        raise Skip("is about Ottla's releases")
    context.brokers.close_fresh()
    voters = Voters(context, dict.fromkeys(VOTERS, NODE))
    new = voters.nodes[VOTERS[0]].binary
    for node in voters.nodes.values():
        node.binary = last_release(context)
    return voters.start(), new


def raft_files(node: Ottla) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in (node.data / "__cluster_metadata-0/raft").iterdir()}


def identities(voters: Voters) -> list[bytes]:
    """A node that cannot use its Raft files, and joins with new ones, has another identity."""
    return [(node.data / "__cluster_metadata-0/raft/identity").read_bytes() for node in voters.nodes.values()]


def wait_for_snapshots(nodes: Iterable[Ottla]) -> None:
    """Until each node has replaced the snapshot that it has now."""
    files = [node.data / "__cluster_metadata-0/raft/snapshot" for node in nodes]
    before = [file.read_bytes() for file in files]
    wait_until(lambda: all(file.read_bytes() != old for file, old in zip(files, before)), "a snapshot on each node", PATIENCE_S, pause_s=0.2)


def exchange_binary(node: Ottla, new: Path) -> None:
    """Both releases find the same in the Raft files of the stopped node, and leave them as they are."""
    before, printed = raft_files(node), []
    for binary in (node.binary, new):
        node.binary = binary
        done = subprocess.run([node.binary, "quorum", "recover", *node.command()[2:]], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        printed.append([word for word in done.stdout.replace(",", " ").replace(".", " ").split() if word.isdigit()])
    assert printed[0] and printed[0] == printed[1], f"the releases see different entries: {printed}"
    assert raft_files(node) == before, "the Raft files were changed"


@contextmanager
def upgraded_under_load(context: Context) -> Iterator[tuple[Voters, RawLoad, Path]]:
    """The body upgrades the old nodes to the binary that it is given. Afterwards they must have lost nothing."""
    voters, new = old_cluster(context)
    with RawLoad(voters.bootstraps()) as load:
        load.goes_on("at first")
        wait_for_snapshots(voters.nodes.values())
        members = identities(voters)
        yield voters, load, new
    load.check()
    for partition in (f"{topic}-{index}" for topic in (COUNTED, TRANSACTED) for index in PARTITIONS):
        equal_replicas(voters.nodes.values(), partition, PATIENCE_S)
    assert identities(voters) == members, "a node has new Raft files"
    voters.check_running()
    voters.check_no_panic()


def may_be_late(node: Ottla) -> bool:
    listed = node.data / "ottla.late-replicas"
    return listed.exists() and f"{COUNTED} " in listed.read_text()


def check_versions(voters: Voters, upgraded: Ottla) -> None:
    """`cluster status` tells which nodes are still to be upgraded."""
    done = subprocess.run([upgraded.binary, "cluster", "status", "--json", "-b", upgraded.bootstrap], capture_output=True, check=False)
    shown = {row["broker"]: row["version"] for row in json.loads(done.stdout)["brokers"]}
    assert shown == {number: node.version().split()[1] for number, node in voters.nodes.items()}, shown


@SUITE.case
def node_by_node(context: Context) -> None:
    """After each step the leader of the quorum is killed, so that the two releases also elect one together."""
    with upgraded_under_load(context) as (voters, load, new):
        # The founder leads at first, so a new follower meets an old leader.
        for number in reversed(VOTERS):
            node = voters.nodes[number]
            node.stop()
            load.goes_on(f"while node {number} is stopped")
            exchange_binary(node, new)
            launch(node)
            voters.wait_until_whole()
            check_versions(voters, node)
            with faults.ended([voters.nodes[voters.leader()]], signal.SIGKILL):
                load.goes_on(f"without the leader, after the upgrade of node {number}")
            voters.wait_until_whole()
        wait_until(lambda: all(map(may_be_late, voters.nodes.values())), "commits can do without a disk", PATIENCE_S)
        load.goes_on("at last")


@SUITE.case
def all_at_once_after_a_crash(context: Context) -> None:
    """No node has the metadata anywhere else than in files that the last release has written and never closed."""
    with upgraded_under_load(context) as (voters, load, new):
        with faults.ended(list(voters.nodes.values()), signal.SIGKILL):
            for node in voters.nodes.values():
                exchange_binary(node, new)
        voters.wait_until_whole()
        load.goes_on("after the upgrade")


def restart_with(voters: Voters, node: Ottla, binary: Path) -> None:
    if node.binary != binary:
        with faults.ended([node], signal.SIGTERM):
            exchange_binary(node, binary)
        voters.wait_until_whole()


def arrange(voters: Voters, *binaries: Path) -> list[Ottla]:
    """Restarts nodes until the leader runs the first of the binaries and the followers the others. Returns the nodes in that order."""
    for _ in range(6):
        leader = voters.nodes[voters.leader()]
        followers = [node for node in voters.nodes.values() if node is not leader]
        if (leader.binary, *(node.binary for node in followers)) == binaries:
            return [leader, *followers]
        if leader.binary != binaries[0]:
            restart_with(voters, leader, binaries[0])
        else:
            for node, binary in zip(followers, binaries[1:]):
                restart_with(voters, node, binary)
    raise AssertionError("the leader of the quorum keeps changing")


def lead_the_other_release(voters: Voters, load: RawLoad, own: Path, other: Path) -> None:
    """A leader with the binary `own` sends a snapshot to a voter with the binary `other`, is killed, and hands over to such a voter."""
    leader, _, behind = arrange(voters, own, own, other)
    with faults.ended([behind], signal.SIGKILL):
        # The second snapshot is far ahead of the follower, and the log is purged up to it before the third.
        for _ in range(3):
            wait_for_snapshots([leader])
    voters.wait_until_whole()
    load.goes_on("after a snapshot from the other release")

    # Whichever follower wins, it needs the vote of the other release.
    leader, *_ = arrange(voters, own, own, other)
    with faults.ended([leader], signal.SIGKILL):
        load.goes_on("after the kill of the leader")
    voters.wait_until_whole()

    leader, *_ = arrange(voters, own, other, other)
    logged = leader.log.stat().st_size
    with faults.ended([leader], signal.SIGTERM):
        assert re.search(rb"node \d+ leads the quorum", leader.log.read_bytes()[logged:]), f"it stopped without a successor:\n{leader.tail()}"
        load.goes_on("after the hand-over")
    voters.wait_until_whole()


@SUITE.case
def mixed_quorum_with_an_old_leader(context: Context) -> None:
    with upgraded_under_load(context) as (voters, load, new):
        lead_the_other_release(voters, load, last_release(context), new)


@SUITE.case
def mixed_quorum_with_a_new_leader(context: Context) -> None:
    with upgraded_under_load(context) as (voters, load, new):
        lead_the_other_release(voters, load, new, last_release(context))
