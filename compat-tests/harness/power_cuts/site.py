"""A single node, or three nodes with both roles or with a separate controller. Each node has a disk of its own, whose power can be cut."""

import contextlib
import json
import random
import shutil
import subprocess
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from ..broker import Ottla, free_port
from ..cluster import CLUSTER_ID, launch
from ..context import Context
from ..suite import Skip
from .disk import PATIENCE_S, Disk
from .ledger import Wrong

CONTROLLER = 100
# The background work comes often, so that cuts hit it.
BUSY = {"log.cleaner.backoff.ms": "200", "log.cleaner.dedupe.buffer.size": "1048576", "log.retention.check.interval.ms": "300",
        "log.segment.delete.delay.ms": "100", "log.index.interval.bytes": "512", "auto.create.topics.enable": "false"}
# These make a cluster come back soon. The session keeps its default, with which a broker is fenced when its connection ends.
HASTY = {"broker.heartbeat.interval.ms": "300", "controller.quorum.fetch.timeout.ms": "800",
         "replica.fetch.backoff.ms": "50", "replica.high.watermark.checkpoint.interval.ms": "1000"}


def is_expected(file: Path, finding: str) -> bool:
    """Whether `ottla log verify` reports this without a power cut too. Any stop leaves the files that are waiting for
    `file.delete.delay.ms`. Compaction leaves gaps between segments, and the stream `Compacted` checks what is missing."""
    return file.suffix == ".deleted" or (file.parent.name == "compacted-0" and finding.startswith("no records between"))


class Node:
    """A broker and its disk."""

    def __init__(self, broker: Ottla, disk: Disk) -> None:
        self.broker, self.disk = broker, disk
        self.id = int(broker.properties["node.id"])
        self.has_power = False
        broker.launcher, broker.data = disk.launcher, disk.view / "data"
        broker.properties["log.dirs"] = str(disk.path / "data")

    def log_command(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs `ottla log` on the data directory."""
        return subprocess.run([*self.disk.launcher, self.broker.binary, "log", *arguments, self.broker.properties["log.dirs"]],
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def note(self, text: str) -> None:
        """Adds a line to the output of the broker."""
        with open(self.broker.log, "a") as output:
            print(f"==== {text}", file=output)

    def verify(self) -> None:
        """`ottla log verify` must find nothing in the directory of a broker that was stopped cleanly."""
        done = self.log_command("verify", "--json")
        findings = [finding for line in done.stdout.splitlines() for finding in json.loads(line)["findings"]]
        faults = [f"{Path(one['file']).relative_to(self.disk.path)}: {one['what']}" for one in findings
                  if not is_expected(Path(one["file"]), one["what"])]
        if done.returncode or faults:
            raise Wrong(f"log verify on node {self.id} exits with {done.returncode}: {'; '.join(faults[:5])} {done.stderr.strip()}")

    def close(self) -> None:
        with contextlib.ExitStack() as endings:
            endings.callback(self.disk.close)
            endings.callback(self.broker.close)
            if self.broker.process:
                self.broker.process.kill()
            # A drive that has ended holds up nobody.
            with contextlib.suppress(BrokenPipeError):
                self.disk.drain()


class Site:
    """Nodes that are not started yet, one for each of `file_systems`. A separate controller runs all the time."""

    def __init__(self, context: Context, file_systems: list[str], chance: random.Random, properties: dict[str, str], *,
                 has_controller: bool = False) -> None:
        if context.brokers.external or context.options.broker == "kafka":
            raise Skip("is about Ottla's flushes")
        self.chance = chance
        self.counts: Counter[str] = Counter()
        self.nodes: list[Node] = []
        size = len(file_systems)
        voters = {node: f"127.0.0.1:{free_port()}" for node in ([CONTROLLER] if has_controller else range(1, size + 1))}
        clustered = {**HASTY, "ottla.cluster.id": CLUSTER_ID, "controller.listener.names": "CONTROLLER",
                     "controller.quorum.voters": ",".join(f"{voter}@{address}" for voter, address in voters.items())}
        self.controller: Ottla | None = None
        shared = {**BUSY, "default.replication.factor": size, "min.insync.replicas": min(size, 2),
                  "offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": size,
                  "transaction.state.log.num.partitions": size, "transaction.state.log.replication.factor": size,
                  "transaction.state.log.min.isr": min(size, 2), "share.coordinator.state.topic.num.partitions": 1,
                  "share.coordinator.state.topic.replication.factor": size, "share.coordinator.state.topic.min.isr": min(size, 2),
                  **properties}
        with contextlib.ExitStack() as undo:
            folder = Path(undo.enter_context(tempfile.TemporaryDirectory(prefix="power-cuts-")))
            if has_controller:
                settings = {**shared, **clustered, "node.id": CONTROLLER, "process.roles": "controller",
                            "listeners": f"CONTROLLER://{voters[CONTROLLER]}"}
                self.controller = context.brokers.make({key: str(value) for key, value in settings.items()})
                undo.callback(self.controller.close)
                launch(self.controller)
            for node, file_system in enumerate(file_systems, 1):
                settings = {**shared, "node.id": node, "listeners": f"PLAINTEXT://127.0.0.1:{free_port()}"}
                if has_controller:
                    settings |= {**clustered, "process.roles": "broker"}
                elif size > 1:
                    settings |= {**clustered, "process.roles": "broker,controller",
                                 "listeners": f"{settings['listeners']},CONTROLLER://{voters[node]}"}
                disk = Disk(file_system, folder / str(node), str(chance.random()))
                self.nodes.append(Node(context.brokers.make({key: str(value) for key, value in settings.items()}), disk))
                undo.callback(self.nodes[-1].close)
            self.close = undo.pop_all().close
        self.addresses = {node.id: node.broker.bootstrap for node in self.nodes}

    def start(self, nodes: list[Node]) -> None:
        """Starts the nodes without waiting for them. Small journals wrap around and fill up; checkpoints come often or never."""
        for node in nodes:
            node.broker.properties["ottla.journal.bytes"] = str(self.chance.choice([64 << 10, 256 << 10, 1 << 20, 4 << 20]))
            node.broker.properties["log.flush.offset.checkpoint.interval.ms"] = self.chance.choice(["300", "60000"])
            launch(node.broker)
            node.has_power = True

    def check_running(self) -> None:
        """Raises if a broker has ended by itself."""
        for node in self.nodes:
            if node.has_power and node.broker.process.poll() is not None:
                raise Wrong(f"node {node.id} has ended with {node.broker.process.returncode}:\n{node.broker.tail()}")

    def cut(self, nodes: list[Node]) -> None:
        """Cuts the power of these nodes at once, and mounts their disks again. No broker sees an error before it dies."""
        for node in nodes:
            node.has_power = False
            node.disk.begin_cut()
        for node in nodes:
            lost, torn = node.disk.await_cut()
            self.counts.update({"blocks lost": lost, "blocks torn": torn})
        for node in nodes:
            node.broker.process.kill()
        for node in nodes:
            node.disk.drain()
        for node in nodes:
            node.broker.process.wait(PATIENCE_S)
            node.note("power cut")
        with ThreadPoolExecutor() as threads:
            list(threads.map(Disk.power_on, [node.disk for node in nodes]))

    def stop_and_verify(self) -> None:
        for node in self.nodes:
            node.broker.process.terminate()
        for node in self.nodes:
            if code := node.broker.process.wait(PATIENCE_S):
                raise Wrong(f"node {node.id} exits with {code} after SIGTERM:\n{node.broker.tail()}")
            node.verify()
        self.counts["clean stops verified"] += 1

    def keep(self, folder: Path) -> None:
        """Copies the output of the brokers, and the data directories that can be read."""
        folder.mkdir(parents=True, exist_ok=True)
        for node in self.nodes:
            with contextlib.suppress(OSError):
                shutil.copy(node.broker.log, folder / f"output-{node.id}")
                if not node.disk.is_frozen:
                    shutil.copytree(node.broker.data, folder / f"data-{node.id}", dirs_exist_ok=True)
