"""Healthy applications use three nodes, while the nodes and the consumers are restarted in turn. The status raises no false warning."""

import itertools
import json
import os
import re
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

from harness import tools
from harness.context import Context
from harness.suite import Skip, Suite
from harness.voters import PATIENCE_S, REPLICATED, VOTERS, Voters

HERE = Path(__file__).resolve().parent
SUITE = Suite("health-soak", "confluent-kafka, Java")
SUITES = [SUITE]
MINUTES = float(os.environ.get("HEALTH_SOAK_MINUTES", "60"))
# Long enough for the second commit of the sink.
PATTERN_MINUTES = 12
# The time between two status calls, between two restarts of consumers, and for which a node stays down.
STATUS_PAUSE_S, RESTART_PAUSE_S, DOWNTIME_S = 2, 15, 5
# What is true while a node restarts, and how long it may outlast the restart.
OF_A_RESTART = {"broker_down", "broker_silent", "address_unreachable", "voter_behind", "under_replicated", "loading", "not_ready"}
AFTERMATH_S = 10


class Application:
    """A program that has to run until it is stopped."""

    def __init__(self, context: Context, name: str, command: list[str]) -> None:
        self.name, self.command, self.log = name, command, context.temp() / f"{name}.log"
        self.process = self.launch()
        context.on_close(self.kill)

    def launch(self) -> subprocess.Popen[bytes]:
        with self.log.open("ab") as log:
            return subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=log)

    def check_running(self) -> None:
        assert self.process.poll() is None, f"{self.name} has exited:\n{self.log.read_text(errors='replace')[-2000:]}"

    def restart(self) -> None:
        self.check_running()
        self.process.terminate()
        self.process.wait(PATIENCE_S)
        self.process = self.launch()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def librdkafka(bootstrap: str, topic: str, *settings: str) -> list[str]:
    python = tools.python(tools.ROOT / "clients/confluent-kafka")
    return [str(python), str(HERE / "application.py"), topic, f"bootstrap.servers={bootstrap}", *settings]


def java(tool: str, *arguments: str) -> list[str]:
    return [tools.java(), "-Xmx128m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", tools.maven(tools.ROOT / "apache-kafka"),
            f"org.apache.kafka.tools.{tool}", *arguments]


def start_producers(context: Context, bootstrap: str) -> list[Application]:
    transactional = java("ProducerPerformance", "--topic", "payments", "--num-records", str(10**9), "--record-size", "200", "--throughput", "50",
                         "--transactional-id", "till", "--transaction-duration-ms", "500", "--bootstrap-server", bootstrap)
    idempotent = librdkafka(bootstrap, "orders", "client.id=shop", "enable.idempotence=true")
    return [Application(context, "till", transactional), Application(context, "shop", idempotent)]


def start_consumers(context: Context, bootstrap: str) -> list[Application]:
    """Each group has two members, which follow each other in the list."""
    def member(group: str, topic: str, setting: str) -> list[str]:
        return librdkafka(bootstrap, topic, f"group.id={group}", f"client.id={group}", "auto.offset.reset=earliest", setting)
    groups = {
        "eager": member("eager", "orders", "partition.assignment.strategy=range"),
        "cooperative": member("cooperative", "payments", "partition.assignment.strategy=cooperative-sticky"),
        "kip-848": member("kip-848", "orders", "group.protocol=consumer"),
        "java": java("VerifiableConsumer", "--bootstrap-server", bootstrap, "--topic", "payments", "--group-id", "java", "--enable-autocommit"),
    }
    return [Application(context, f"{group}-{number}", command) for group, command in groups.items() for number in (1, 2)]


class Operator:
    """Keeps asking for the status, and counts what it shows."""

    def __init__(self, voters: Voters) -> None:
        self.voters, self.calls = voters, 0
        self.warnings, self.notes = Counter[str](), Counter[str]()
        # Until then, a restart of a node is a reason for problems.
        self.excused_until = 0.0

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        running = [node for node in self.voters.nodes.values() if node.process.poll() is None]
        node = running[self.calls % len(running)]
        return subprocess.run([node.binary, *arguments, "-b", node.bootstrap], capture_output=True, text=True, check=False, timeout=PATIENCE_S)

    def watch(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while (now := time.monotonic()) < end:
            done = self.run("cluster", "status", "--json")
            assert done.stdout, done.stderr
            self.calls += 1
            for finding in json.loads(done.stdout)["findings"]:
                if finding["severity"] in ("note", "unknown"):
                    self.notes[finding["text"]] += 1
                elif finding["kind"] not in OF_A_RESTART or now > self.excused_until:
                    self.warnings[finding["text"]] += 1
            time.sleep(STATUS_PAUSE_S)

    def restart_node(self, number: int) -> None:
        node = self.voters.nodes[number]
        self.excused_until = float("inf")
        node.stop()
        self.watch(DOWNTIME_S)
        node.start()
        self.watch(STATUS_PAUSE_S)
        self.voters.wait_until_whole()
        self.excused_until = time.monotonic() + AFTERMATH_S


def start_cluster(context: Context) -> tuple[Operator, str]:
    """Also returns the bootstrap servers."""
    if context.brokers.external or context.options.broker == "kafka":
        raise Skip("is about Ottla's status")
    settings = {**REPLICATED, "offsets.topic.replication.factor": "3", "auto.create.topics.enable": "true"}
    voters = Voters(context, dict.fromkeys(VOTERS, settings), short_sessions=False).start()
    operator = Operator(voters)
    for topic in ("orders", "payments"):
        operator.run("topic", "create", topic, "--partitions", "6").check_returncode()
    return operator, ",".join(voters.bootstraps())


@SUITE.case
def healthy_patterns_leave_the_status_empty(context: Context) -> None:
    """Sinks, jobs, probes and the other applications of patterns.py run without a restart of a node, which would reset their history."""
    operator, bootstrap = start_cluster(context)
    operator.run("topic", "create", "flags", "--config", "cleanup.policy=compact").check_returncode()
    python = tools.python(tools.ROOT / "clients/confluent-kafka")
    applications = [Application(context, "shop", librdkafka(bootstrap, "orders", "client.id=shop")),
                    Application(context, "patterns", [str(python), str(HERE / "patterns.py"), bootstrap])]
    end = time.monotonic() + min(MINUTES, PATTERN_MINUTES) * 60
    while time.monotonic() < end:
        operator.watch(RESTART_PAUSE_S)
        short = operator.run("cluster", "status").stdout
        assert short.startswith("clients can read and write\n") and not re.search(r"^(problem|warning|note):", short, re.MULTILINE), short
        for application in applications:
            application.check_running()
    print(f"{operator.calls} status calls; notes: {dict(operator.notes)}", file=sys.stderr)
    assert not operator.warnings, dict(operator.warnings)


@SUITE.case
def rolling_restarts_raise_no_false_warning(context: Context) -> None:
    """About once a minute, a node and three consumers are restarted. Notes are printed, because a busy machine makes some true."""
    operator, bootstrap = start_cluster(context)
    producers, consumers = start_producers(context, bootstrap), start_consumers(context, bootstrap)
    next_consumer, next_node = itertools.cycle(consumers), itertools.cycle(VOTERS)
    end, rounds = time.monotonic() + MINUTES * 60, 0
    while time.monotonic() < end:
        for consumer in itertools.islice(next_consumer, 3):
            operator.watch(RESTART_PAUSE_S)
            consumer.restart()
        operator.restart_node(next(next_node))
        rounds += 1
        for application in producers + consumers:
            application.check_running()
    print(f"{rounds} node restarts, {3 * rounds} consumer restarts, {operator.calls} status calls; notes: {dict(operator.notes)}", file=sys.stderr)
    assert not operator.warnings, dict(operator.warnings)
