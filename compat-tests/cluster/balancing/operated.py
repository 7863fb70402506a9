"""A cluster of three voters and further brokers, as its operator sees it."""

import json
import subprocess
import time
from collections.abc import Callable
from typing import Any

from harness import schema, wire
from harness.batch import batch
from harness.broker import Started
from harness.context import Context
from harness.network import Network
from harness.raw_load import FAILURES, Client
from harness.voters import REPLICATED, VOTERS, Voters
from harness.waiting import TooLate, retrying, wait_until

MB = 1_000_000
PATIENCE_S = 180
SETTINGS = {**REPLICATED, "min.insync.replicas": "1", "offsets.topic.num.partitions": "1", "log.segment.delete.delay.ms": "1000"}


class Operated:
    """`prepare` may change each node before it starts."""

    def __init__(self, context: Context, size: int, properties: dict[str, str] | None = None, network: Network | None = None,
                 prepare: Callable[[int, Started], None] = lambda _number, _node: None) -> None:
        settings = {**SETTINGS, **(properties or {})}
        self.voters = Voters(context, dict.fromkeys(VOTERS, settings), network, short_sessions=False)
        self.nodes: dict[int, Started] = {**self.voters.nodes}
        self.nodes |= {number: self.voters.broker(number, settings) for number in range(len(VOTERS) + 1, size + 1)}
        for number, node in self.nodes.items():
            prepare(number, node)
        self.voters.start()
        for number in self.nodes.keys() - VOTERS:
            self.nodes[number].start()
        self.wait_for_health()

    def addresses(self) -> list[str]:
        """Those of the nodes that run."""
        return [node.bootstrap for node in self.nodes.values() if node.process.poll() is None]

    def attempt(self, line: str, given: str = "") -> subprocess.CompletedProcess[str]:
        command = [self.voters.nodes[1].binary, *line.split(), "-b", ",".join(self.addresses())]
        return subprocess.run(command, input=given, capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def run(self, line: str, code: int = 0) -> str:
        """Standard output and standard error of a command of `ottla`."""
        done = self.attempt(line)
        assert done.returncode == code, f"ottla {line}: exit {done.returncode}: {done.stdout[-2000:]}{done.stderr}"
        return done.stdout + done.stderr

    def rows(self, line: str) -> list[dict[str, Any]]:
        done = self.attempt(f"{line} --json")
        assert done.returncode == 0, f"ottla {line}: {done.stderr}"
        return [json.loads(row) for row in done.stdout.splitlines()]

    def wait_for_status(self, wanted: str) -> str:
        printed = ""
        for _ in retrying(PATIENCE_S, 0.5):
            if wanted in (printed := self.attempt("cluster status --verbose").stdout):
                return printed
        raise TooLate(f"the status does not say {wanted!r}:\n{printed}")

    def wait_for_health(self) -> None:
        def is_healthy() -> bool:
            done = self.attempt("cluster status --json")
            return done.returncode == 0 and len(json.loads(done.stdout)["brokers"]) == len(self.nodes)
        wait_until(is_healthy, "a healthy cluster", PATIENCE_S, pause_s=0.3)

    def partitions(self, topic: str) -> list[dict[str, Any]]:
        [described] = self.rows(f"topic describe {topic}")
        return list(described["partitions"])

    def create(self, topic: str, assignment: list[list[int]], megabytes: list[int]) -> None:
        """Creates a topic with partitions of these sizes."""
        client = Client(self.addresses())
        client.create(topic, assignment)
        client.forget()
        self.fill_partitions(topic, megabytes)

    def fill_partitions(self, topic: str, megabytes: list[int]) -> None:
        client = Client(self.addresses())
        for partition, size in enumerate(megabytes):
            if size:
                half_a_megabyte = batch([bytes([partition]) * (MB // 2 - 100)], int(time.time() * 1000))
                for _ in range(2 * size):
                    self.write(client, topic, partition, half_a_megabyte)
        client.forget()

    @staticmethod
    def write(client: Client, topic: str, partition: int, records: bytes) -> None:
        for _ in retrying(PATIENCE_S):
            try:
                client.produce(topic, partition, records)
                return
            except FAILURES:
                client.forget()
        raise TooLate(f"a write to {topic}-{partition}")

    def directories(self, number: int) -> list[dict[str, Any]]:
        with wire.Connection(self.nodes[number].bootstrap) as connection:
            return list(connection.call(schema.DESCRIBE_LOG_DIRS, 4, {"topics": None})["results"])

    def megabytes(self, number: int) -> list[int]:
        """What the replicas take in each directory of a broker."""
        sizes = ([one["partition_size"] for topic in it["topics"] for one in topic["partitions"]] for it in self.directories(number))
        return [round(sum(of_directory) / MB) for of_directory in sizes]

    def fill(self, number: int) -> float:
        """The used part of a broker's only disk."""
        [directory] = self.directories(number)
        return float(1 - directory["usable_bytes"] / directory["total_bytes"])

    def records(self, topic: str) -> list[str]:
        """The partition, the offset and the size of each record."""
        return sorted(f"{row['partition']} {row['offset']} {len(str(row['value']))}" for row in self.rows(f"consume {topic}"))
