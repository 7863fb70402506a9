"""The nodes of a cluster whose roles, data directories and binaries change. Each start uses the settings of that moment."""

import shutil
import signal
import subprocess
import threading
from collections.abc import Callable, Iterable
from pathlib import Path

from harness.broker import STOP_TIMEOUT_S, Ottla, free_port
from harness.cluster import CLUSTER_ID, Cluster, launch
from harness.context import Context
from harness.voters import REPLICATED

COMMAND_S = 120
SETTINGS = {
    **REPLICATED, "ottla.cluster.id": CLUSTER_ID, "controller.listener.names": "CONTROLLER",
    "offsets.topic.replication.factor": "3", "offsets.topic.num.partitions": "1", "group.initial.rebalance.delay.ms": "0",
    # These make a start cheap, and a return quick.
    "ottla.journal.bytes": str(256 << 10), "ottla.disk.reserve.bytes": str(1 << 20), "log.cleaner.dedupe.buffer.size": str(1 << 20),
    "broker.heartbeat.interval.ms": "500", "replica.fetch.backoff.ms": "250", "replica.lag.time.max.ms": "10000",
    # The records of an idle controller would take a third of the CPU time.
    "metadata.max.idle.interval.ms": "0",
    # Other tests share the disk, and their flushes must not make the status unhealthy.
    "ottla.disk.slow.ms": "0", "ottla.disk.hang.ms": "0",
    # A copy takes several fetches, so that a throttle has an effect on a small partition.
    "replica.fetch.max.bytes": "8192", "replication.quota.window.num": "2",
}


class Interrupted(Exception):
    """The whole run is ending."""


class Nodes(Cluster):
    """With the settings `tls`, the nodes use TLS between each other. They run `first_binary` until they are upgraded, if there is one."""

    def __init__(self, context: Context, brokers: Iterable[int], voters: Iterable[int], tls: dict[str, str], first_binary: Path | None,
                 interrupted: threading.Event) -> None:
        super().__init__(context, 0)
        self.tls, self.interrupted = tls, interrupted
        self.brokers, self.voters = set(brokers), set(voters)
        self.running: set[int] = set()
        self.nodes: dict[int, Ottla] = {}
        self.directories: dict[int, list[Path]] = {}
        # The ports of the listeners CONTROLLER and REPLICATION, and the address for clients.
        self.ports: dict[int, tuple[int, int]] = {}
        self.bootstraps: dict[int, str] = {}
        for number in self.brokers | self.voters:
            self.create(number)
        self.binary = self.nodes[min(self.nodes)].binary
        for node in self.nodes.values():
            node.binary = first_binary or self.binary

    def create(self, number: int) -> None:
        node = self.broker(number)
        assert isinstance(node, Ottla)
        self.nodes[number], self.bootstraps[number] = node, node.bootstrap
        self.ports[number], self.directories[number] = (free_port(), free_port()), []
        self.add_directory(number)

    def add_directory(self, number: int) -> None:
        self.directories[number].append(self.nodes[number].data / str(len(self.directories[number]) + 1))

    def listeners(self, number: int) -> dict[str, int]:
        controller, replication = self.ports[number]
        listeners = {"PLAINTEXT": self.nodes[number].port, "REPLICATION": replication} if number in self.brokers else {}
        return listeners | ({"CONTROLLER": controller} if number in self.voters else {})

    def listeners_without(self, holds: Callable[[int], bool]) -> list[str]:
        """The listeners between the running nodes for whose port something does not hold."""
        return [f"{name} of node {number}" for number in self.running for name, port in self.listeners(number).items()
                if name != "PLAINTEXT" and not holds(port)]

    def configure(self, number: int) -> Ottla:
        node, protocol = self.nodes[number], "SSL" if self.tls else "PLAINTEXT"
        node.properties = {
            **SETTINGS, **self.tls, "node.id": str(number), "log.dirs": ",".join(map(str, self.directories[number])),
            "process.roles": ",".join(role for role, those in (("broker", self.brokers), ("controller", self.voters)) if number in those),
            "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in self.listeners(number).items()),
            "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,REPLICATION:{protocol},CONTROLLER:{protocol}",
            "controller.quorum.voters": ",".join(map(self.endpoint, sorted(self.voters))),
            **({"inter.broker.listener.name": "REPLICATION"} if number in self.brokers else {}),
        }
        return node

    def endpoint(self, voter: int) -> str:
        return f"{voter}@127.0.0.1:{self.ports[voter][0]}"

    def start(self, *numbers: int) -> None:
        """Does not wait, because a node cannot become ready without a quorum."""
        for number in numbers:
            if number not in self.running:
                launch(self.configure(number))
                self.running.add(number)

    def stop(self, number: int, sign: signal.Signals = signal.SIGTERM) -> None:
        if number in self.running:
            self.check_running()
            self.running.remove(number)
            node = self.nodes[number]
            node.process.send_signal(sign)
            # A process that has only just been started does not handle SIGTERM yet.
            code = node.process.wait(STOP_TIMEOUT_S)
            assert code in (0, -sign), f"node {number} exits with {code} after {sign.name}:\n{node.tail()}"

    def running_brokers(self) -> set[int]:
        return self.brokers & self.running

    def serves(self, without: int | None = None) -> bool:
        """Whether a majority of the voters and a broker run."""
        running = self.running - {without}
        return 2 * len(self.voters & running) > len(self.voters) and bool(self.brokers & running)

    def is_upgraded(self) -> bool:
        return all(node.binary == self.binary for node in self.nodes.values())

    def check_running(self) -> None:
        if self.interrupted.is_set():
            raise Interrupted
        for number in self.running:
            node = self.nodes[number]
            assert node.process.poll() is None, f"node {number} has ended by itself with {node.process.returncode}:\n{node.tail()}"

    def command(self, line: str, seconds: float = COMMAND_S) -> subprocess.CompletedProcess[str]:
        """Runs `ottla` against the cluster. It is killed after `seconds`, which raises `TimeoutExpired`."""
        addresses = ",".join(self.bootstraps[number] for number in sorted(self.running_brokers()))
        return subprocess.run([self.binary, *line.split(), "-b", addresses], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=seconds, check=False)

    def local_command(self, number: int, *words: str | Path) -> str:
        """Runs `ottla` with the settings of a node. It has to succeed."""
        node = self.configure(number)
        done = subprocess.run([node.binary, *words, *node.command()[2:]], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=COMMAND_S, check=False)
        assert done.returncode == 0, f"ottla {' '.join(map(str, words))} on node {number}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def note(self, text: str) -> None:
        """Adds a line to the log of each node."""
        for node in self.nodes.values():
            with open(node.log, "a") as log:
                print(f"==== {text}", file=log)

    def keep(self, folder: Path) -> None:
        """Copies the logs and the data directories of nodes that have ended."""
        shutil.rmtree(folder, ignore_errors=True)
        for number, node in self.nodes.items():
            shutil.copytree(node.directory, folder / f"node-{number}", ignore=shutil.ignore_patterns("*.sock*", "*index"))
