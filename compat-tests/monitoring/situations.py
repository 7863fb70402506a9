"""Each alert and panel that `three_nodes.py` does not raise reacts to its incident, on three nodes with both roles. The cases share
a cluster. Each leaves it whole, except for the last, which ends it."""

import functools
import os
import re
import resource
import shutil
import signal
import socket
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from cluster.mirror.side import node_for, one_node
from harness import schema, session, tools, wire
from harness.batch import batch, record
from harness.broker import free_port
from harness.cluster import CLUSTER_ID, launch
from harness.context import Context
from harness.mounts import seen_by, with_small_disk
from harness.power_cuts.disk import Disk
from harness.power_cuts.drive import Order
from harness.registry import registry_settings
from harness.suite import Suite
from harness.voters import PATIENCE_S
from harness.waiting import wait_until

from .cluster import SPREAD, Monitored, eventually, start_prometheus
from .dashboards import QUERIES, TILES
from .server import RULES

SUITE = Suite("prometheus-alerts", "Prometheus 2.42")
HERE = Path(__file__).resolve().parent
# The alerts that have only their unit tests, and why.
NOT_LIVE = {
    "OttlaWorkersSaturated": "needs more load than a client on the same machine can make reliably",
    "OttlaConsumerGroupEmptyWithLag": "needs consumers that have run for an hour",
}
MAX_CONNECTIONS = 200
TOPIC, BROKER = 2, 4


class Troubled(Monitored):
    """Its followers leave the ISR soon, and it has a remote tier."""

    def __init__(self, context: Context) -> None:
        self.tier = Path(context.temp()) / "tier"
        self.tier.mkdir()
        super().__init__(context, {
            "replica.lag.time.max.ms": "1000", "replica.fetch.wait.max.ms": "100", "max.connections": str(MAX_CONNECTIONS),
            "ottla.remote.storage.url": f"file://{self.tier}", "remote.log.manager.task.interval.ms": "500",
            "log.cleaner.backoff.ms": "2000", "offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "1000",
            "log.retention.check.interval.ms": "500", "rlmm.config.remote.log.metadata.topic.num.partitions": "1"})

    def start(self, *nodes: int) -> None:
        for node in nodes:
            launch(self.nodes[node])
        self.voters.wait_until_whole()

    @contextmanager
    def restarted(self, node: int, properties: dict[str, str], launcher: tuple[str | Path, ...]) -> Iterator[None]:
        """The node runs with more properties, and behind a launcher."""
        broker, usual = self.nodes[node], self.nodes[node].properties
        broker.stop()
        broker.properties, broker.launcher = {**usual, **properties}, launcher
        try:
            self.start(node)
            yield
        finally:
            broker.kill()
            broker.properties, broker.launcher = usual, ()
            self.start(node)

    @contextmanager
    def with_second_directory(self, node: int, name: str, is_small: bool = False) -> Iterator[Path]:
        """The node has an empty second log directory."""
        second = self.nodes[node].directory / name
        second.mkdir()
        with self.restarted(node, {"log.dirs": f"{self.nodes[node].data},{second}"}, with_small_disk(second) if is_small else ()):
            yield second

    def configure(self, kind: int, name: str, key: str, value: str) -> None:
        answer = self.call(int(name) if kind == BROKER else 1, schema.INCREMENTAL_ALTER_CONFIGS, 1, {"validate_only": False, "resources": [
            {"resource_type": kind, "resource_name": name, "configs": [{"name": key, "config_operation": 0, "value": value}]}]})
        session.ok(key, answer["responses"][0]["error_code"], answer["responses"][0]["error_message"])

    def reassign(self, topic: str, replicas: list[int]) -> None:
        answer = self.call(1, schema.ALTER_PARTITION_REASSIGNMENTS, 0, {"timeout_ms": 60000, "topics": [
            {"name": topic, "partitions": [{"partition_index": 0, "replicas": replicas}]}]})
        session.ok("AlterPartitionReassignments", answer["responses"][0]["partitions"][0]["error_code"])

    def repeat_until(self, alert: str, step: Callable[[], object]) -> None:
        assert not self.prometheus.is_firing(alert, {}), f"{alert} fires before its situation"
        wait_until(lambda: self.prometheus.is_firing(alert, {}), f"{alert} fires", PATIENCE_S, pause_s=0.1, check=step)

    @contextmanager
    def without_tier(self) -> Iterator[None]:
        """A file is in the place of its directory."""
        away = self.tier.rename(self.tier.with_name("away"))
        self.tier.touch()
        try:
            yield
        finally:
            self.tier.unlink()
            away.rename(self.tier)


troubled = functools.cache(Troubled)


def source_of_cases() -> str:
    return "".join((HERE / name).read_text().partition("\n@SUITE.case")[2] for name in ("three_nodes.py", "situations.py"))


def untested_panels() -> list[str]:
    """The tiles, and the other queries that are 0 on a healthy node, which no case raises."""
    cases = source_of_cases()
    quiet = [query.name for query in QUERIES if query.is_quiet() and query.name.removesuffix(" A") not in TILES]
    return [name for name in (*TILES, *quiet) if f'"{name}"' not in cases]


def untested_alerts() -> list[str]:
    """Those that no case raises, unless they are known not to be and a unit test raises them."""
    cases = source_of_cases()
    unit_tests = (HERE / "alerts.test.yml").read_text()
    return [alert for alert in re.findall(r"- alert: (\w+)", RULES.read_text())
            if not (f"alertname: {alert}\n" in unit_tests if alert in NOT_LIVE else f'"{alert}"' in cases)]


@SUITE.case
def a_group_falls_behind(context: Context) -> None:
    """In a partition of which its coordinator has no replica."""
    cluster = troubled(context)
    group, many = cluster.group_at(1, "slow"), batch([b"v"] * 1001, timestamp=int(time.time() * 1000))
    cluster.create("growing", [[2, 3]])
    cluster.write("growing", 0, many)
    cluster.commit(group, "growing", [0])
    answer = cluster.call(1, schema.CONSUMER_GROUP_HEARTBEAT, 1, {
        "group_id": group, "member_id": str(uuid.uuid4()), "member_epoch": 0, "instance_id": None, "rack_id": None, "server_assignor": None,
        "rebalance_timeout_ms": 60000, "subscribed_topic_names": ["growing"], "subscribed_topic_regex": None, "topic_partitions": []})
    session.ok("ConsumerGroupHeartbeat", answer["error_code"], answer["error_message"])
    cluster.repeat_until("OttlaConsumerLagGrows", lambda: cluster.write("growing", 0, session.one_batch()))


@SUITE.case
def a_throttle_is_below_the_rate_of_producers(context: Context) -> None:
    """The new replica of a reassignment never catches up."""
    cluster = troubled(context)
    cluster.create("moving", [[1]], {"leader.replication.throttled.replicas": "*", "min.insync.replicas": "1"})
    cluster.configure(BROKER, "1", "leader.replication.throttled.rate", "1")
    for _ in range(3):
        cluster.write("moving", 0, session.one_batch(b"x" * 1_000_000))
    cluster.reassign("moving", [1, 2])
    try:
        cluster.repeat_until("OttlaReplicaLagGrows", lambda: cluster.write("moving", 0, session.one_batch(), acks=1))
        cluster.rises("overview: Replica lag A")
    finally:
        cluster.configure(BROKER, "1", "leader.replication.throttled.rate", str(1 << 40))
    cluster.voters.wait_until_whole()


@SUITE.case
def a_follower_stalls(context: Context) -> None:
    """Producers wait until it has left the ISR."""
    cluster = troubled(context)
    cluster.create("stalling", SPREAD[:1])

    def stall() -> None:
        cluster.nodes[3].process.send_signal(signal.SIGSTOP)
        try:
            cluster.write("stalling", 0, session.one_batch())
        finally:
            cluster.nodes[3].process.send_signal(signal.SIGCONT)
        cluster.voters.wait_until_whole()
    for alert in ("OttlaIsrKeepsShrinking", "OttlaProduceSlow"):
        wait_until(functools.partial(cluster.prometheus.is_firing, alert, {}), f"{alert} fires", PATIENCE_S, check=stall)
    cluster.rises("overview: ISR changes A", "overview: ISR changes B")


@SUITE.case
def the_remote_tier_fails(context: Context) -> None:
    """First for copies, and then for reads and deletions."""
    cluster = troubled(context)
    with cluster.without_tier():
        cluster.create("tiered", [[1]], {"remote.storage.enable": "true", "local.retention.ms": "1", "segment.bytes": str(1 << 20)})
        for _ in range(3):
            cluster.write("tiered", 0, session.one_batch(b"x" * 600_000))
        for alert in ("OttlaRemoteCopyStalls", "OttlaRemoteTierFails"):
            cluster.fires(alert, 1)
        cluster.rises("logs-and-disk: Upload lag A", "logs-and-disk: Remote errors A")
    first = cluster.nodes[1].data / "tiered-0" / f"{0:020}.log"
    wait_until(lambda: not first.exists(), "the first segment is only in the tier", PATIENCE_S)
    with cluster.without_tier(), wire.Connection(cluster.nodes[1].bootstrap, PATIENCE_S) as connection:
        cluster.repeat_until("OttlaRemoteReadsFail", lambda: session.fetch(connection, "tiered", 0))
        cluster.configure(TOPIC, "tiered", "retention.ms", "1")
        cluster.rises("logs-and-disk: Remote errors B", "logs-and-disk: Remote errors C")
    # Retention has moved the log start offset.
    cluster.rises("topics: Partitions D", "topics: Offsets A")


@SUITE.case
def a_consumer_reads_from_disk(context: Context) -> None:
    """Its records have been evicted from the page cache."""
    cluster = troubled(context)
    cluster.create("cold", [[1]])
    cluster.write("cold", 0, session.one_batch(b"x" * 500_000))
    [ratio] = (query.expression for query in QUERIES if query.name == "logs-and-disk: Page cache hit ratio A")

    def read_cold() -> None:
        with (cluster.nodes[1].data / "cold-0" / f"{0:020}.log").open("rb") as segment:
            os.fsync(segment.fileno())
            os.posix_fadvise(segment.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with wire.Connection(cluster.nodes[1].bootstrap, PATIENCE_S) as connection:
            session.fetch(connection, "cold", 0)
    cluster.rises("logs-and-disk: Reads from disk A", "logs-and-disk: Disk I/O A", "overview: Disk I/O A", step=read_cold)
    wait_until(lambda: cluster.prometheus.query(f"({ratio}) < 0.5"), "the hit ratio falls", PATIENCE_S, pause_s=0.2, check=read_cold)


@SUITE.case
def a_rebalance_does_not_complete(context: Context) -> None:
    """The first member never sends the assignment, and does not rejoin when a second one arrives."""
    cluster = troubled(context)
    coordinator = cluster.coordinator("undecided")
    join = {"group_id": "undecided", "session_timeout_ms": 60000, "rebalance_timeout_ms": 60000, "member_id": "", "protocol_type": "other",
            "protocols": [{"name": "any", "metadata": b""}]}
    eventually(lambda: cluster.call(coordinator, schema.JOIN_GROUP, 3, join)["error_code"], 0, "JoinGroup")
    cluster.rises("overview: Groups by state D", "consumer-groups: Groups by state D")
    with wire.Connection(cluster.nodes[coordinator].bootstrap) as connection:
        connection.send(schema.JOIN_GROUP, 3, join)
        cluster.rises("overview: Groups by state C", "consumer-groups: Groups by state C")


@SUITE.case
def connections_and_files_run_short(context: Context) -> None:
    """Clients use most of `max.connections`, and then most of the open files."""
    cluster = troubled(context)
    node = cluster.nodes[2]
    usual = resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        for _ in range(MAX_CONNECTIONS * 8 // 10 + 1):
            stack.enter_context(wire.Connection(node.bootstrap))
        cluster.fires("OttlaLimitNearlyReached", 2, limit="connections")
        host, _, port = node.bootstrap.rpartition(":")
        cluster.configure(BROKER, "2", "max.connections.per.ip.overrides", "127.0.0.2:0")
        cluster.rises("requests: Refused connections A", step=lambda: socket.create_connection((host, int(port)), source_address=("127.0.0.2", 0)).close())
        stack.callback(resource.prlimit, node.process.pid, resource.RLIMIT_NOFILE, usual)
        resource.prlimit(node.process.pid, resource.RLIMIT_NOFILE, (len(os.listdir(f"/proc/{node.process.pid}/fd")) * 9 // 8, usual[1]))
        cluster.fires("OttlaFileDescriptorsNearLimit", 2)


@SUITE.case
def a_client_speaks_another_protocol(context: Context) -> None:
    """It stands for all kinds of warnings without an alert of their own."""
    cluster = troubled(context)
    host, _, port = cluster.nodes[1].bootstrap.rpartition(":")

    def fires_after_another_attempt() -> bool:
        with socket.create_connection((host, int(port))) as connection:
            connection.sendall(b"GET / HTTP/1.1\r\n\r\n")
        return cluster.prometheus.is_firing("OttlaWarning", {"kind": "connections_refused"})

    eventually(fires_after_another_attempt, True, "OttlaWarning fires for connections that keep being closed")
    cluster.turns("orange", "overview: Warnings")


@SUITE.case
def another_node_has_the_same_cluster_id(context: Context) -> None:
    """It is a cluster of its own."""
    twin = context.own_broker({"ottla.cluster.id": CLUSTER_ID, "ottla.http.listener": f"127.0.0.1:{free_port()}"})
    prometheus = start_prometheus(context, [twin, *troubled(context).nodes.values()])
    eventually(lambda: prometheus.is_firing("OttlaClusterIdTakenTwice", {"cluster_id": CLUSTER_ID}), True, "the alert fires")
    prometheus.close()


@SUITE.case
def the_quorum_loses_its_majority(context: Context) -> None:
    """Two nodes are killed."""
    cluster = troubled(context)
    for node in (2, 3):
        cluster.nodes[node].kill()
    try:
        cluster.fires("OttlaNoActiveController")
        cluster.fires("OttlaVoterWithoutLeader", 1)
        cluster.turns("red", "overview: Clusters without active controller")
        cluster.rises("overview: Age of the metadata A")
        # The metadata still has the dead brokers as leaders.
        colors = cluster.colors()
        assert all(colors[f"overview: {name}"] != "green" for name in ("Offline partitions", "Under-replicated", "Under min ISR")), colors
    finally:
        cluster.start(2, 3)


@SUITE.case
def the_active_controller_keeps_crashing(context: Context) -> None:
    """Whichever node that is."""
    cluster = troubled(context)
    for _ in range(7):
        leader = cluster.voters.leader()
        cluster.nodes[leader].kill()
        cluster.start(leader)
    cluster.fires("OttlaControllerKeepsChanging")
    cluster.fires("OttlaRestartLoop")


@SUITE.case
def a_disk_fills(context: Context) -> None:
    """Another program writes to it: first until 7 % are free, and then until less than the reserve is."""
    cluster = troubled(context)
    with cluster.with_second_directory(3, "small", is_small=True) as disk:
        filler = seen_by(cluster.nodes[3].process.pid, disk / "filler")
        cluster.expect(f'count(ottla_log_dir_free_bytes{{path="{disk}"}})', [1])
        cluster.create("filling", [[3]])
        for percent, alerts in ((93, ("OttlaDiskFillsInADay", "OttlaDiskSpaceLow")), (99, ("OttlaDiskFull",))):
            assert not any(cluster.prometheus.is_firing(alert, {"path": str(disk)}) for alert in alerts)
            filler.write_bytes(bytes(shutil.disk_usage(filler.parent).total * percent // 100))
            for alert in alerts:
                cluster.fires(alert, 3, path=str(disk))
        cluster.turns("red", "logs-and-disk: Full disks", "logs-and-disk: Least free space")
        with wire.Connection(cluster.nodes[3].bootstrap, PATIENCE_S) as connection:
            cluster.rises("logs-and-disk: Rejected because of a full disk A", step=lambda: session.produce(connection, "filling", session.one_batch()))
        cluster.call(1, schema.DELETE_TOPICS, 3, {"topic_names": ["filling"], "timeout_ms": 15000})
        eventually(lambda: cluster.leaders("filling", 3), {}, "the partitions on the small disk")


@SUITE.case
def a_disk_is_slow_and_then_hangs(context: Context) -> None:
    """The second one of a node. It needs root, a loop device and FUSE."""
    cluster = troubled(context)
    node = cluster.nodes[3]
    with closing(Disk("ext4", node.directory, "1")) as disk:
        second = disk.path / "data"
        with cluster.restarted(3, {"log.dirs": f"{node.data},{second}"}, disk.launcher):
            try:
                for order, alert in ((Order.SLOW, "OttlaDiskSlow"), (Order.HANG, "OttlaDiskHung")):
                    disk.behave(order)
                    cluster.fires(alert, 3, path=str(second))
            finally:
                disk.behave(Order.WORK)


@SUITE.case
def a_clock_is_wrong(context: Context) -> None:
    """That of one node is an hour behind."""
    cluster = troubled(context)
    library = tools.run([tools.program("faketime", "faketime"), "-m", "now", "printenv", "LD_PRELOAD"], "faketime").strip()
    with cluster.restarted(3, {}, ("env", f"LD_PRELOAD={library}", "FAKETIME=-3600", "FAKETIME_DONT_FAKE_MONOTONIC=1",
                                   "FAKETIME_FORCE_MONOTONIC_FIX=0", "NO_FAKE_STAT=1")):
        cluster.fires("OttlaClockWrong", 3)


@SUITE.case
def offsets_expire(context: Context) -> None:
    """Those of a group without members, a minute after its commit."""
    cluster = troubled(context)
    cluster.create("abandoned", [[1]])
    cluster.commit("expiring", "abandoned", [0])
    committed = time.monotonic()

    def has_expired() -> bool:
        """Since the commit. The offsets of earlier cases may have expired while their node was not scraped."""
        window_s = int(time.monotonic() - committed) + 1
        return bool(cluster.prometheus.query(f"increase(kafka_server_group_coordinator_metrics_offset_expiration_count[{window_s}s]) > 0"))

    wait_until(has_expired, "the expiry", 60 + PATIENCE_S, pause_s=1)
    cluster.rises("consumer-groups: Offset commits B")


@SUITE.case
def a_disk_has_lost_records(context: Context) -> None:
    """A log is shorter than it was at the shutdown."""
    cluster = troubled(context)
    cluster.create("damaged", SPREAD[1:2], {"min.insync.replicas": "3"})
    for _ in range(2):
        cluster.write("damaged", 0, session.one_batch())
    cluster.nodes[2].stop()
    segment = cluster.nodes[2].data / "damaged-0" / f"{0:020}.log"
    os.truncate(segment, segment.stat().st_size // 2)
    cluster.start(2)
    cluster.fires("OttlaRecordsLost", 2)


@SUITE.case
def a_replica_is_damaged(context: Context) -> None:
    """It is the only one, so nothing can mend it."""
    cluster = troubled(context)
    cluster.create("rotten", [[1]])
    cluster.write("rotten", 0, session.one_batch())
    node = cluster.nodes[1]
    with (node.data / "rotten-0" / f"{0:020}.log").open("r+b") as segment:
        segment.seek(-2, os.SEEK_END)
        segment.write(b"\xfe")
    subprocess.run([cluster.voters.nodes[1].binary, "cluster", "scrub", "--start", "-b", node.bootstrap], capture_output=True, check=False, timeout=PATIENCE_S)
    cluster.fires("OttlaReplicaDamaged", 1)


@SUITE.case
def the_cleaner_gives_up_a_partition(context: Context) -> None:
    """A batch in its closed segment is corrupt."""
    cluster = troubled(context)
    cluster.create("uncleanable", [[1]], {"segment.bytes": str(1 << 20), "min.cleanable.dirty.ratio": "0"})
    for _ in range(2):
        cluster.write("uncleanable", 0, session.one_batch(records=record(b"x" * 600_000, key=b"k")))
    with (cluster.nodes[1].data / "uncleanable-0" / f"{0:020}.log").open("r+b") as segment:
        segment.seek(-100, os.SEEK_END)
        segment.write(b"\xfe")
    cluster.configure(TOPIC, "uncleanable", "cleanup.policy", "compact")
    cluster.turns("red", "logs-and-disk: Uncleanable partitions")
    cluster.rises("logs-and-disk: Log cleaner A")


@SUITE.case
def a_data_directory_fails(context: Context) -> None:
    """The second one of a node disappears."""
    cluster = troubled(context)
    with cluster.with_second_directory(3, "second") as second:
        shutil.rmtree(second)
        cluster.fires("OttlaOfflineLogDirectory", 3)
        cluster.turns("red", "logs-and-disk: Failed data directories")


@SUITE.case
def the_topic_of_the_schema_registry_is_not_compacted(context: Context) -> None:
    cluster = troubled(context)
    cluster.create("_schemas", [[2]], {"min.insync.replicas": "1"})
    cluster.nodes[2].stop()
    cluster.nodes[2].properties.update(registry_settings(context))
    cluster.start(2)
    cluster.fires("OttlaSchemaRegistryBehind", 2)
    cluster.configure(TOPIC, "_schemas", "cleanup.policy", "compact")
    cluster.expect("ottla_schema_registry_current", [1])


@SUITE.case
def the_source_of_a_mirror_loses_its_topic_and_goes_away(context: Context) -> None:
    source = one_node(context)
    source.create("orders")
    source.create("payments")
    mirror = node_for(context, source)
    mirror.ottla("mirror", "start", "old")
    prometheus = start_prometheus(context, [mirror.broker])
    source.ottla("topic", "delete", "orders")
    wait_until(lambda: prometheus.is_firing("OttlaMirrorStopped", {"source": "old"}), "the alert for a stop", PATIENCE_S, pause_s=0.2)
    source.broker.kill()
    wait_until(lambda: prometheus.is_firing("OttlaMirrorSyncFailing", {"source": "old"}), "the alert for the source", PATIENCE_S, pause_s=0.2)
    wait_until(lambda: prometheus.is_firing("OttlaMirrorBehind", {"source": "old"}), "the alert for the lag", PATIENCE_S, pause_s=0.2)
    prometheus.close()


@SUITE.case
def a_leader_of_apache_kafka_is_asked_for_offsets(context: Context) -> None:
    """The lag in records is known. That in seconds is not, unless it is 0."""
    cluster = troubled(context)
    kafka = cluster.nodes[4] = cluster.voters.apache_kafka(4).start()
    group = cluster.group_at(1, "mixed")
    cluster.create("foreign", [[4], [4]])
    for partition in range(2):
        cluster.write("foreign", partition, batch([b"v"] * 5))
    cluster.commit(group, "foreign", [2, 5])
    cluster.expect(f'kafka_consumergroup_lag{{consumergroup="{group}"}}', [3, 0])
    cluster.expect(f'kafka_consumergroup_lag_seconds{{consumergroup="{group}"}}', [0])
    kafka.kill()
    cluster.expect(f'ottla_consumergroup_lag_unknown_partitions{{consumergroup="{group}"}}', [2])


@SUITE.case
def all_nodes_are_gone(context: Context) -> None:
    """After all those incidents, no panel shows an old value, no tile is green, and only the alerts for missing nodes fire."""
    cluster = troubled(context)
    for node in cluster.nodes.values():
        node.kill()
    cluster.turns("red", "overview: Brokers running", "overview: Nodes down")
    eventually(lambda: {query.name: values for query in QUERIES if (values := cluster.values(query.expression))},
               {"overview: Brokers running A": [0], "overview: Nodes down A": [3]}, "the queries with data")
    assert "green" not in cluster.colors().values(), cluster.colors()
    # A node in a crash loop is down most of the time.
    eventually(lambda: cluster.prometheus.firing() - {"OttlaRestartLoop"}, {"OttlaBrokerDown"}, "the alerts")
    cluster.prometheus.set_targets([])
    eventually(lambda: cluster.prometheus.firing() - {"OttlaRestartLoop"}, {"OttlaClusterMissing"}, "the alerts without targets")
    assert "green" not in cluster.colors().values(), cluster.colors()
