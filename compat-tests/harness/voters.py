"""Three nodes of Ottla with both roles, which is the cluster that users run."""

import json
import subprocess
import urllib.request

from . import schema, wire
from .broker import PANIC, Ottla, Started, free_port
from .cluster import CLUSTER_ID, SESSIONS, UNREPLICATED, Cluster, launch
from .context import Context
from .network import Network
from .waiting import TooLate, retrying, wait_until

VOTERS = (1, 2, 3)
PATIENCE_S = 45
# All topics have three replicas, and clients create none by asking for them.
REPLICATED = {"default.replication.factor": "3", "min.insync.replicas": "2", "auto.create.topics.enable": "false",
              "transaction.state.log.replication.factor": "3", "transaction.state.log.min.isr": "2",
              "transaction.state.log.num.partitions": "1"}


class Voters(Cluster):
    """The brokers 1 to 3 are the controllers too, and are not started yet. Further brokers join them as they join any `Cluster`.
    With `short_sessions`, the nodes have the short broker sessions of all test clusters."""

    def __init__(self, context: Context, properties: dict[int, dict[str, str]], network: Network | None = None,
                 short_sessions: bool = True) -> None:
        super().__init__(context, 0, network=network)
        listeners = {node: f"{self.host(node).address}:{free_port()}" for node in VOTERS}
        self.addresses = ",".join(listeners.values())
        self.nodes: dict[int, Ottla] = {}
        for node, listener in listeners.items():
            address, port = self.host(node).address, free_port()
            made = context.brokers.make({
                "process.roles": "broker,controller", "node.id": str(node), "controller.listener.names": "CONTROLLER",
                "listeners": f"PLAINTEXT://{address}:{port},CONTROLLER://{listener}", "ottla.http.listener": f"{address}:{free_port()}",
                "controller.quorum.voters": ",".join(f"{other}@{at}" for other, at in listeners.items()),
                "ottla.cluster.id": CLUSTER_ID, **(SESSIONS if short_sessions else {}), **UNREPLICATED, **properties[node]})
            self.place(made, node, port)
            self.nodes[node] = made
        self.controllers = list(self.nodes.values())

    def start(self) -> Voters:
        """Starts all nodes, and waits until they are a cluster."""
        for node in self.nodes.values():
            launch(node)
        self.wait_until_whole()
        return self

    def bootstraps(self) -> list[str]:
        return [node.bootstrap for node in self.nodes.values()]

    def check_running(self) -> None:
        for number, node in self.nodes.items():
            assert node.process.poll() is None, f"node {number} ended by itself with {node.process.returncode}:\n{node.tail()}"

    def check_no_panic(self) -> None:
        for number, node in self.nodes.items():
            assert not PANIC.search(node.log.read_bytes()), f"node {number} panicked"

    def quorum_status(self, node: Ottla) -> tuple[bool, dict]:
        """Whether `ottla quorum status` finds all voters well, and what it prints."""
        try:
            done = subprocess.run([node.binary, "quorum", "status", "--json", "-b", node.bootstrap], capture_output=True, text=True,
                                  check=False, timeout=10)
        except subprocess.TimeoutExpired:
            return False, {}
        return done.returncode == 0, json.loads(done.stdout or "{}")

    def leader(self) -> int:
        """The node that leads the quorum, once there is one."""
        for attempt in retrying(PATIENCE_S):
            leader = self.quorum_status(self.nodes[VOTERS[attempt % len(VOTERS)]])[1].get("leader")
            if leader in self.nodes:
                return leader
        raise TooLate(f"the quorum has no leader after {PATIENCE_S} s")

    def flaw(self) -> str:
        """Why the cluster is not whole; empty if each node is a ready voter and knows all replicas to be in sync."""
        for number, node in self.nodes.items():
            try:
                direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
                with direct.open(f"http://{node.properties['ottla.http.listener']}/readyz?verbose&token={node.page_token()}", timeout=10) as answer:
                    warnings = [line for line in answer.read().decode().splitlines() if line.startswith("[!]quorum")]
                with wire.Connection(node.bootstrap, 10) as connection:
                    metadata = connection.call(schema.METADATA, 5, {"topics": None})
            except (OSError, wire.Closed) as error:
                return f"node {number}: {error}"
            behind = [f"{topic['name']}-{one['index']} has the ISR {one['isr_nodes']}" for topic in metadata["topics"]
                      for one in topic["partitions"] if len(one["isr_nodes"]) < len(one["replica_nodes"]) or one["leader_id"] < 0]
            if warnings or behind or len(metadata["brokers"]) < len(self.nodes):
                return f"node {number} knows {len(metadata['brokers'])} brokers: {[*warnings, *behind]}"
        is_well, status = self.quorum_status(self.nodes[VOTERS[0]])
        return "" if is_well else f"the quorum is {status}"

    def wait_until_whole(self) -> None:
        try:
            wait_until(lambda: not self.flaw(), "a whole cluster", PATIENCE_S, pause_s=0.3, check=self.check_running)
        except TooLate as late:
            raise TooLate(f"{late}: {self.flaw()}") from None


def three_brokers(context: Context, properties: dict[int, dict[str, str]],
                  of_controller: dict[str, str] | None = None) -> tuple[Cluster, dict[int, Started]]:
    """Starts the brokers 1 to 3. They are their own controllers, unless `--controllers` or `--broker kafka` asks for a separate one,
    which then has the properties `of_controller`."""
    if context.options.controllers or context.options.broker == "kafka":
        cluster = Cluster(context, 1, of_controller)
        return cluster, {node: cluster.broker(node, properties[node]).start() for node in VOTERS}
    voters = Voters(context, {node: {**(of_controller or {}), **properties[node]} for node in VOTERS}).start()
    return voters, {**voters.nodes}
