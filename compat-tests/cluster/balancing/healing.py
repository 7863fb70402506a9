"""Five nodes under load, whose controller replaces the replicas of a dead broker."""

import contextlib
import time

from cluster.balancing.operated import PATIENCE_S, Operated
from harness.cluster import launch
from harness.context import Context
from harness.network import Cut, Network
from harness.raw_load import COUNTED, TRANSACTED, RawLoad
from harness.suite import Skip, Suite
from harness.waiting import wait_until

SUITE = Suite("healing", "ottla cluster")
DEAD_AFTER_S = 20
DEAD = 4
PARTITIONS = 40


def assert_nothing_has_moved(cluster: Operated, what: str) -> None:
    cluster.wait_for_health()
    events = cluster.run("cluster events")
    assert "reassigned" not in events and "began to move" not in events, f"after {what}:\n{events}"


def restart_one_by_one(cluster: Operated) -> None:
    for node in cluster.nodes.values():
        node.stop()
        launch(node)
        cluster.wait_for_health()
    assert_nothing_has_moved(cluster, "a rolling restart")


def split(cluster: Operated, network: Network, apart: list[int], peers: list[int], reason: str) -> None:
    hosts = cluster.voters.hosts
    with contextlib.ExitStack() as cuts:
        for number in apart:
            cuts.enter_context(network.cut(hosts[number], [hosts[peer] for peer in peers], Cut.BOTH_WAYS))
        time.sleep(2 * DEAD_AFTER_S)
    assert_nothing_has_moved(cluster, f"cutting {apart} from {peers}")
    assert reason in cluster.run("cluster events"), reason


def replicas_on(cluster: Operated, number: int, topic: str = "stock") -> int:
    return sum(number in one["replicas"] for one in cluster.partitions(topic))


@SUITE.case
def a_dead_broker_is_replaced_and_nothing_else_moves_replicas(context: Context) -> None:
    """The controller is killed during the moves, and the broker returns halfway. Then a voter stays dead until it is empty."""
    if context.brokers.external or context.options.broker == "kafka" or context.options.suites != [SUITE.name]:
        raise Skip("starts brokers of ours in a network of its own, so it only runs alone")
    network = Network()
    context.on_close(network.close)
    cluster = Operated(context, 5, {"min.insync.replicas": "2"}, network)
    cluster.create("stock", [[DEAD, 5, 1 + index % 3] for index in range(PARTITIONS)], [1] * PARTITIONS)
    records = cluster.records("stock")
    cluster.run(f"cluster config --set ottla.heal.dead.broker.ms={DEAD_AFTER_S}s --set ottla.heal.bytes.per.second=200kB")
    with RawLoad(cluster.voters.bootstraps()) as load:
        restart_one_by_one(cluster)
        split(cluster, network, [4, 5], [1, 2, 3], "the nodes 4, 5 are missing at once")
        split(cluster, network, [4], [1, 2, 3], "broker 4 is fenced, but still runs")
        load.goes_on("after the splits")

        cluster.nodes[DEAD].kill()
        cluster.wait_for_status(f"the replicas of broker {DEAD} are being copied")
        controller = cluster.nodes[cluster.voters.leader()]
        controller.kill()
        load.goes_on("without the controller")
        launch(controller)
        wait_until(lambda: replicas_on(cluster, DEAD) < PARTITIONS, "a finished move", PATIENCE_S, pause_s=0.5)
        cluster.nodes[DEAD].start()
        cluster.wait_for_health()
        wait_until(lambda: all(len(one["replicas"]) == 3 for one in cluster.partitions("stock")), "the end of the moves", PATIENCE_S, pause_s=1)
        kept = replicas_on(cluster, DEAD)
        assert 0 < kept < PARTITIONS, kept

        cluster.run("cluster config --delete ottla.heal.bytes.per.second")
        cluster.nodes[3].kill()
        wait_until(lambda: not any(replicas_on(cluster, 3, topic) for topic in ("stock", COUNTED, TRANSACTED)), "an empty broker 3", PATIENCE_S, pause_s=1)
        load.goes_on("after the repair")
        launch(cluster.nodes[3])
        cluster.wait_for_health()
        load.goes_on("at the end")
    load.check()
    assert cluster.records("stock") == records
    assert "began to move" in cluster.run("cluster events")
    context.note(f"{load.summary()}; broker {DEAD} has kept {kept} of {PARTITIONS} replicas")
