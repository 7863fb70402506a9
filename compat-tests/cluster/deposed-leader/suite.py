"""The leader of a changelog is cut off from the cluster, but not from a Kafka Streams application, which then restores its state."""

import signal
import subprocess
import time
from pathlib import Path

from clients.streams.suite import Application
from harness import kcat, schema, session, wire
from harness.broker import Started
from harness.cluster import Cluster, wait_for_partitions
from harness.context import Context
from harness.network import Cut, Network
from harness.suite import Skip, Suite
from harness.waiting import retrying, wait_until

SUITE = Suite("deposed-leader", "Kafka Streams 4.4.0")
SUITES = [SUITE]
STREAMS = Path(__file__).resolve().parents[2] / "clients/streams"
PATIENCE_S = 180
CUT_OFF = 3
RETURNS = 10
NOT_LEADER_OR_FOLLOWER = 6
BROKER = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "group.min.session.timeout.ms": "1000"}


def create(bootstrap: str, topic: str, replicas: list[int], configs: dict[str, str]) -> None:
    with wire.Connection(bootstrap) as connection:
        [answer] = connection.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 15000, "topics": [{
            "name": topic, "num_partitions": -1, "replication_factor": -1, "assignments": [{"partition_index": 0, "broker_ids": replicas}],
            "configs": [{"name": key, "value": value} for key, value in configs.items()]}]})["topics"]
    session.ok(f"CreateTopics {topic}", answer["error_code"], answer["error_message"])


def start(context: Context) -> tuple[Network, Cluster, list[Started]]:
    if context.brokers.external or context.options.suites != [SUITE.name]:
        raise Skip("starts brokers in a network of its own, so it only runs alone")
    network = Network()
    context.on_close(network.close)
    cluster = Cluster(context, 1, network=network)
    return network, cluster, [cluster.broker(node, BROKER).start() for node in (1, 2, CUT_OFF)]


@SUITE.case
def state_is_restored_whole(context: Context) -> None:
    """The application's admin client remembers the old leader, and asks it for the end of the changelog."""
    prefix = context.topic("words")
    application = Application(context, STREAMS, "word-count", "", prefix, "classic")
    network, cluster, brokers = start(context)
    bootstrap = application.environment["STREAMS_BOOTSTRAP"] = brokers[0].bootstrap
    changelog, compact = f"{prefix}-application-KSTREAM-AGGREGATE-STATE-STORE-0000000003-changelog", {"cleanup.policy": "compact"}
    for topic in (f"{prefix}-input", f"{prefix}-output", f"{prefix}-application-words-repartition"):
        create(bootstrap, topic, [1], {})
    for topic in ("__consumer_offsets", "__transaction_state"):
        create(bootstrap, topic, [1], compact)
    create(bootstrap, changelog, [CUT_OFF, 2], compact)
    written = 0

    def write() -> None:
        nonlocal written
        kcat.kcat("-b", bootstrap, "-P", "-t", f"{prefix}-input", input=b"word word word\n")
        written += 3

    def counts() -> list[int]:
        done = kcat.kcat("-b", bootstrap, "-C", "-t", f"{prefix}-output", "-o", "beginning", "-e", "-q", stdout=subprocess.PIPE)
        return [int(line) for line in done.stdout.splitlines()]

    def wait_for_output() -> None:
        try:
            wait_until(lambda: len(counts()) >= written, f"{written} counts", PATIENCE_S, pause_s=0.5, check=application.check_running)
        except AssertionError:
            context.note("\n".join([application.tail(), *(broker.tail() for broker in brokers)]))
            raise

    application.start(0)
    write()
    wait_for_output()
    others = dict(cluster.hosts)
    with network.cut(others.pop(CUT_OFF), list(others.values()), Cut.BOTH_WAYS):
        wait_for_partitions(brokers[:2], changelog, lambda partition: partition["leader_id"] == 2, "a new leader")
        write()
        wait_for_output()
        # It loses its partitions, and with them its state.
        application.instances[0].send_signal(signal.SIGSTOP)
        time.sleep(4)
        application.instances[0].send_signal(signal.SIGCONT)
        write()
        time.sleep(15)
    wait_for_output()
    context.note(application.tail())
    assert counts() == list(range(1, written + 1)), counts()
    application.close()
    context.brokers.close_fresh()


@SUITE.case
def no_old_end_after_the_return(context: Context) -> None:
    """The controller may answer the old leader's heartbeat before that has read the metadata which replace it."""
    network, cluster, brokers = start(context)
    others = dict(cluster.hosts)
    host = others.pop(CUT_OFF)
    for number in range(RETURNS):
        topic = context.topic(f"table-{number}")
        create(brokers[0].bootstrap, topic, [CUT_OFF, 2], {"cleanup.policy": "compact"})
        wait_for_partitions(brokers, topic, lambda partition: partition["leader_id"] == CUT_OFF, "the first leader")
        with network.cut(host, list(others.values()), Cut.BOTH_WAYS):
            wait_for_partitions(brokers[:2], topic, lambda partition: partition["leader_id"] == 2, "a new leader")
            # Each time, the retries of the old leader are at another point.
            time.sleep(number * 0.7)
        with wire.Connection(brokers[2].bootstrap) as connection:
            for _ in retrying(PATIENCE_S, 0.002):
                try:
                    _, offset = session.offset_for(connection, topic, session.LATEST)
                    raise AssertionError(f"after return {number}, the old leader says that the log ends at {offset}")
                except session.KafkaError as refusal:
                    if refusal.code == NOT_LEADER_OR_FOLLOWER:
                        break
            else:
                raise AssertionError("the old leader does not learn of the new one")
        wait_for_partitions(brokers, topic, lambda partition: CUT_OFF in partition["isr_nodes"], "its return to the ISR")
