"""The two clusters that histories are played on, and the steps that an operator takes on their nodes."""

import json
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import archive, schema
from harness.broker import Started
from harness.cluster import Cluster, launch
from harness.context import Context
from harness.voters import VOTERS, Voters
from harness.waiting import retrying, wait_until

from .client import BROKER, PATIENCE_S, Client
from .steps import NODES

SESSION_MS = 86_400_000
SETTINGS = {
    # Shorter intervals.
    "log.segment.delete.delay.ms": "1000", "replica.fetch.backoff.ms": "200", "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
    "broker.heartbeat.interval.ms": "500", "broker.session.timeout.ms": "6000",
    # Less memory and fewer files. The harness would give the internal topics one replica.
    "log.cleaner.dedupe.buffer.size": str(2 << 20), "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3",
    "offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3", "transaction.state.log.min.isr": "2",
    "auto.create.topics.enable": "false",
    # Members stay without heartbeats.
    **dict.fromkeys(("group.max.session.timeout.ms", "group.consumer.session.timeout.ms", "group.consumer.max.session.timeout.ms"), str(SESSION_MS)),
}
# Each fetch of a follower reads all of its partitions, so it had better wait for many writes.
OF_KAFKA = {"log.initial.task.delay.ms": "0", "replica.fetch.min.bytes": "100000"}
# A mirror refuses a source with the id of its own cluster.
OF_OTTLA = {"ottla.journal.bytes": str(4 << 20), "ottla.cluster.id": "Y29tcGF0LXRlc3RzLTAwMw", "ottla.scrub.bytes.per.second": str(1 << 30)}
# An index that an operator has removed is "missing or damaged".
ALARM = re.compile(r"(?<!missing or )damaged|mended|repaired a segment|are missing|no replica has|records lost|missed deletions|unclean election|panicked")


def settings(interval_ms: int) -> dict[str, str]:
    """Each turn of a round waits for two intervals. But each check looks at all logs, so a large round is faster with longer ones."""
    checks = ("log.retention.check.interval.ms", "log.cleaner.backoff.ms", "log.flush.start.offset.checkpoint.interval.ms")
    return {**SETTINGS, **dict.fromkeys(checks, str(interval_ms)), "replica.fetch.wait.max.ms": str(interval_ms // 3)}


def slow_settings(context: Context, interval_ms: int, is_apache_kafka: bool) -> dict[str, str]:
    """A tier in a new directory, and offsets that expire after a minute."""
    tier = archive.in_directory(Path(tempfile.mkdtemp(prefix="tier-", dir=context.temp())), is_apache_kafka, len(NODES))
    return {**tier, "remote.log.manager.task.interval.ms": str(interval_ms), "offsets.retention.minutes": "1",
            "offsets.retention.check.interval.ms": str(interval_ms)}


class Side:
    """Three brokers with two data directories each. At most one is down between two steps. If it `is_slow`, it has `slow_settings`."""

    name = ""

    def __init__(self, nodes: Mapping[int, Started], is_slow: bool) -> None:
        self.nodes, self.is_slow = nodes, is_slow
        self.down: set[int] = set()
        self.client = Client({})
        self.reconnect()

    def reconnect(self) -> None:
        self.client.close()
        self.client = Client({number: node.bootstrap for number, node in self.nodes.items() if number not in self.down})

    def directories(self, node: int) -> list[Path]:
        return [self.nodes[node].data, self.nodes[node].data.with_name("second")]

    def folders(self, node: int, topic: str) -> list[Path]:
        return [folder for directory in self.directories(node) for folder in directory.glob(f"{topic}-[0-9]*")]

    def launch(self, nodes: Iterable[int]) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda number: self.nodes[number].start(), nodes))

    def stop(self, node: int) -> None:
        self.start()
        self.nodes[node].stop()
        self.down.add(node)

    def kill(self, node: int) -> None:
        self.start()
        self.nodes[node].kill()
        self.down.add(node)

    def start(self, disk: str = "kept") -> None:
        """Starts the node that is down."""
        for directory in (one for node in self.down for one in self.directories(node)):
            if disk == "empty":
                shutil.rmtree(directory)
                directory.mkdir()
            elif disk == "copied":
                original = directory.rename(directory.with_name("original"))
                subprocess.run(["cp", "-r", original, directory], check=True)
                shutil.rmtree(original)
            elif disk == "without checkpoints":
                for file in directory.glob("*-checkpoint"):
                    file.unlink()
        self.launch(self.down)
        self.down.clear()

    def crash(self) -> None:
        """Kills all nodes, and starts them."""
        self.start()
        for node in self.nodes.values():
            node.kill()
        self.launch(NODES)

    def quotas(self, bytes_per_second: int | None) -> None:
        """Limits all clients, and the replicas that their topics name."""
        self.client.to_any(schema.ALTER_CLIENT_QUOTAS, 1, {"entries": [{"entity": [{"entity_type": "client-id", "entity_name": None}], "ops": [
            {"key": key, "value": bytes_per_second or 0, "remove": not bytes_per_second} for key in ("producer_byte_rate", "consumer_byte_rate")]}]})
        self.client.alter("", {f"{role}.replication.throttled.rate": bytes_per_second for role in ("leader", "follower")}, BROKER)

    def scrub(self) -> None:
        """Only on Ottla."""

    def backup(self) -> None:
        """Only on Ottla."""

    def restore(self) -> None:
        """Only on Ottla."""

    def upgrade(self) -> None:
        """Only on Ottla."""

    def keep(self, topics: Iterable[str], target: Path) -> None:
        """Copies the logs of the nodes and their replicas of these topics."""
        for number, node in self.nodes.items():
            folder = target / f"{self.name}-{number}"
            folder.mkdir(parents=True, exist_ok=True)
            replicas = [one for topic in topics for one in self.folders(number, topic)]
            # Indexes are sparse, and the node may delete a file meanwhile.
            subprocess.run(["cp", "-a", node.log, *replicas, folder], check=False, stderr=subprocess.DEVNULL)

    def close(self) -> None:
        self.client.close()
        for node in self.nodes.values():
            node.close()


class KafkaSide(Side):
    """It has a controller of its own, and serves all rounds."""

    name = "kafka"

    def __init__(self, context: Context, interval_ms: int, is_slow: bool) -> None:
        slow = slow_settings(context, interval_ms, True) if is_slow else {}
        of_controller = {"broker.session.timeout.ms": SETTINGS["broker.session.timeout.ms"], "remote.log.storage.system.enable": str(is_slow).lower()}
        cluster = Cluster(context, 1, of_controller, kind="kafka")
        nodes = {number: cluster.apache_kafka(number, {**slow, **settings(interval_ms), **OF_KAFKA}) for number in NODES}
        super().__init__(nodes, is_slow)
        for number, node in nodes.items():
            vars(node)["settings"]["log.dirs"] = ",".join(map(str, self.directories(number)))
        self.launch(NODES)


class OttlaSide(Side):
    """Three nodes with both roles, for one round. They begin with the binary `first`, if there is one."""

    name = "ottla"

    def __init__(self, context: Context, interval_ms: int, is_slow: bool, more: dict[str, str], first: Path | None) -> None:
        slow = slow_settings(context, interval_ms, False) if is_slow else {}
        self.voters = Voters(context, dict.fromkeys(VOTERS, {**slow, **settings(interval_ms), **OF_OTTLA, **more}))
        super().__init__(self.voters.nodes, is_slow)
        self.binary = self.voters.nodes[1].binary
        self.failed_commands: list[str] = []
        for number, node in self.voters.nodes.items():
            node.properties["log.dirs"] = ",".join(map(str, self.directories(number)))
            node.binary = first or self.binary
        self.voters.start()

    def launch(self, nodes: Iterable[int]) -> None:
        for number in nodes:
            launch(self.nodes[number])
        wait_until(lambda: all(node.ready() for node in self.nodes.values()), "three nodes", PATIENCE_S, pause_s=0.1, check=self.voters.check_running)

    def ask(self, *words: str) -> subprocess.CompletedProcess[str]:
        """A command that talks to the cluster."""
        return subprocess.run([self.binary, *words, "-b", ",".join(self.client.addresses.values())], capture_output=True, text=True, check=False)

    def on_files(self, number: int, *words: object) -> str:
        """A command that works with the settings of a node."""
        node = self.voters.nodes[number]
        done = subprocess.run([node.binary, *map(str, words), *node.command()[2:]], capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"ottla {words} on node {number}: {done.stdout}{done.stderr}"
        return done.stdout

    def scrub(self) -> None:
        def is_over() -> bool:
            brokers = [json.loads(line) for line in self.ask("cluster", "scrub", "--json").stdout.splitlines()]
            return bool(brokers) and not any(one["bytesLeft"] is not None for one in brokers)
        if (started := self.ask("cluster", "scrub", "--start")).returncode:
            self.failed_commands.append(f"cluster scrub: {started.stdout}{started.stderr}")
        wait_until(is_over, "the end of the scrub", PATIENCE_S, pause_s=0.3)

    def backups(self) -> dict[int, Path]:
        return {number: node.directory / "backups" for number, node in self.nodes.items()}

    def backup(self) -> None:
        for number, folder in self.backups().items():
            folder.mkdir(exist_ok=True)
            self.on_files(number, "backup", folder)

    def restore(self) -> None:
        """Takes the cluster back to backups that were made just now, as `docs/backup.md` describes it."""
        self.start()
        self.backup()
        with ThreadPoolExecutor() as pool:
            list(pool.map(Started.stop, self.nodes.values()))
        for number, folder in self.backups().items():
            self.on_files(number, "restore", folder)
        self.on_files(NODES[0], "quorum", "recover", "--execute", "--transactions", "abort")
        for number in NODES[1:]:
            self.on_files(number, "quorum", "leave")
        self.launch(NODES)

    def upgrade(self) -> None:
        for number, node in self.voters.nodes.items():
            node.stop()
            node.binary = self.binary
            self.launch([number])
            self.voters.wait_until_whole()

    def resume_mirrors(self) -> set[str]:
        """Returns the topics that stay stopped, because they cannot abort all their transactions."""
        self.ask("mirror", "resume", "kafka", "--yes")
        lines = self.ask("mirror", "status", "kafka", "--json").stdout.splitlines()
        return {json.loads(line)["topic"] for line in lines if "cannot all be aborted" in line}

    def promote(self, topics: list[str], ignored_groups: list[str]) -> str | None:
        """Returns what the command says if it fails."""
        ignored = ["--ignore-groups", "|".join(ignored_groups)] if ignored_groups else []
        done = self.ask("mirror", "promote", "kafka", *topics, "--timeout", str(PATIENCE_S), *ignored)
        return f"mirror promote: {done.stdout}{done.stderr}" if done.returncode else None

    def complaints(self) -> list[str]:
        """After a scrub: the reports of damage or loss in the logs, and what `ottla cluster status` says if it is not content."""
        self.scrub()
        for _ in retrying(PATIENCE_S / 3, 0.5):
            if (status := self.ask("cluster", "status", "--verbose")).returncode == 0:
                break
        logged = [line for node in self.nodes.values() for line in node.log.read_text(errors="replace").splitlines() if ALARM.search(line)]
        return logged + self.failed_commands + ([f"cluster status: {status.stdout}{status.stderr}"] if status.returncode else [])
