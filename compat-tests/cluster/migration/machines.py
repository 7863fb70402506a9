"""A secured cluster of some release of Apache Kafka, on whose nodes an operator runs the commands of docs/migration.md."""

import base64
import contextlib
import json
import os
import shlex
import subprocess
import uuid
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from documentation.page import COMMANDS, blocks
from harness import certificates, tools
from harness.broker import Started, free_port
from harness.cluster import CLUSTER_ID, FIRST_CONTROLLER, launch, listens
from harness.context import Context
from harness.secured import quoted
from harness.waiting import wait_until

PAGE = tools.ROOT.parent / "docs/migration.md"
NEWEST = "4.4"
BROKERS = (1, 2, 3)
PATIENCE_S = 240
# A node with both roles that is stopped after the others waits for minutes for a controller.
STOP_S = 20
NODE, APP = "node", "app"
PASSWORD = "secret"
SCRAM = "SCRAM-SHA-512"
SHARED = {
    "controller.listener.names": "CONTROLLER", "inter.broker.listener.name": "SECURED",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SECURED:SASL_SSL,CONTROLLER:SASL_SSL",
    "sasl.enabled.mechanisms": SCRAM, "sasl.mechanism.inter.broker.protocol": SCRAM, "sasl.mechanism.controller.protocol": "PLAIN",
    "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
    "listener.name.controller.plain.sasl.jaas.config":
        f"org.apache.kafka.common.security.plain.PlainLoginModule required username={NODE} password={PASSWORD} user_{NODE}={PASSWORD};",
    "listener.name.secured.scram-sha-512.sasl.jaas.config":
        f"org.apache.kafka.common.security.scram.ScramLoginModule required username={NODE} password={PASSWORD};",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": f"User:{NODE}",
    "default.replication.factor": "3", "min.insync.replicas": "2", "auto.create.topics.enable": "false",
    "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3", "group.initial.rebalance.delay.ms": "0",
    # Each kind of node has to read what the other one has compacted, and its snapshots.
    "offsets.topic.segment.bytes": "1048576", "log.cleaner.backoff.ms": "500", "log.cleaner.dedupe.buffer.size": "4194304",
    "metadata.log.max.record.bytes.between.snapshots": "8192",
    "ottla.http.listener": "",
}


def lines_of(section: str, languages: Iterable[str] = COMMANDS) -> list[str]:
    """The commands in a section of the page, or the lines of its other blocks."""
    found = [block for block in blocks(PAGE) if block.section == section and block.language in languages]
    assert found, f"{PAGE.name} has no such block in {section}"
    return [command.text for block in found for command in block.commands()]


class Machine(Started):
    """A folder with a `server.properties`, on which Apache Kafka and Ottla run in turn."""

    name = "machine"
    clean_exits = (0, 143)

    def __init__(self, site: Site, node: int, roles: str) -> None:
        super().__init__({})
        self.site, self.node, self.roles = site, node, roles
        # The command of the page that starts Ottla, or "" for Apache Kafka.
        self.serve = ""
        self.ports = {name: free_port() for name in ("PLAINTEXT", "SECURED", "CONTROLLER")}
        self.bootstrap = f"127.0.0.1:{self.ports['PLAINTEXT']}"
        self.controller = f"127.0.0.1:{self.ports['CONTROLLER']}"
        self.file = self.directory / "server.properties"

    def configure(self, settings: dict[str, str], changes: dict[str, str | None] | None = None) -> None:
        """Writes the file. A change to None leaves a key out."""
        names = ["PLAINTEXT", "SECURED"] * ("broker" in self.roles) + ["CONTROLLER"] * ("controller" in self.roles)
        listeners = ",".join(f"{name}://127.0.0.1:{self.ports[name]}" for name in names)
        own = {"process.roles": self.roles, "node.id": self.node, "log.dirs": self.data, "listeners": listeners}
        self.file.write_text("")
        self.add(f"{key}={value}" for key, value in {**settings, **own, **(changes or {})}.items() if value is not None)

    def set_up(self, settings: dict[str, str], format_options: list[str], cluster_id: str = CLUSTER_ID) -> None:
        self.configure(settings)
        tools.run(self.java("kafka.tools.StorageTool", "format", f"--cluster-id={cluster_id}", "-c", str(self.file), *format_options), "format")

    def add(self, lines: Iterable[str]) -> None:
        with self.file.open("a") as file:
            file.writelines(f"{line}\n" for line in lines)

    def java(self, *arguments: str) -> list[str]:
        folder = tools.ROOT / "apache-kafka" / ("" if self.site.release == NEWEST else f"kafka-{self.site.release}")
        return [tools.java(), "-Xmx256m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", tools.maven(folder), *arguments]

    def command(self) -> list[str]:
        return self.site.words(self.serve) if self.serve else self.java("kafka.Kafka", str(self.file))

    def ready(self) -> bool:
        return super().ready() if "broker" in self.roles else listens(f"//{self.controller}")

    def run(self, line: str, stdin: str = f"{PASSWORD}\n") -> subprocess.CompletedProcess[str]:
        """A command of `ottla`, with the variables that the page asks for."""
        variables = {"OTTLA_BOOTSTRAP_SERVER": self.site.secured, "OTTLA_COMMAND_CONFIG": str(self.site.admin)}
        return subprocess.run(self.site.words(line), cwd=self.directory, env=os.environ | variables, input=stdin,
                              capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def ottla(self, line: str, stdin: str = f"{PASSWORD}\n") -> str:
        """What such a command prints, which must succeed."""
        done = self.run(line, stdin)
        assert done.returncode == 0, f"`{line}` exited with {done.returncode}: {done.stdout[-1500:]} {done.stderr[-800:]}"
        return done.stdout


class Site:
    """Three brokers, which have both roles or a controller beside them. Nodes and users need TLS and a password, except
    those of the load, which have ACLs on a listener without a login."""

    def __init__(self, context: Context, release: str, *, has_both_roles: bool, is_dynamic: bool = False) -> None:
        self.context, self.release = context, release
        self.binary = context.brokers.adopt(context.brokers.make({})).binary
        self.brokers = [Machine(self, node, "broker,controller" if has_both_roles else "broker") for node in BROKERS]
        controllers = self.brokers if has_both_roles else [Machine(self, FIRST_CONTROLLER, "controller")]
        self.machines = self.brokers if has_both_roles else [*controllers, *self.brokers]
        self.bootstrap = ",".join(broker.bootstrap for broker in self.brokers)
        self.secured = ",".join(f"127.0.0.1:{broker.ports['SECURED']}" for broker in self.brokers)
        folder = context.temp() / uuid.uuid4().hex
        folder.mkdir()
        self.authority = certificates.Authority(folder, "authority")
        self.admin = folder / "admin.properties"
        self.admin.write_text("".join(f"{key}={value}\n" for key, value in self.login(NODE).items()))
        options = ["--add-scram", f"{SCRAM}=[name={NODE},password={quoted(PASSWORD)}]"]
        quorum = {"controller.quorum.voters": ",".join(f"{one.node}@{one.controller}" for one in controllers)}
        if is_dynamic:
            quorum = {"controller.quorum.bootstrap.servers": ",".join(one.controller for one in controllers)}
            options += ["--initial-controllers", ",".join(f"{one.node}@{one.controller}:{directory_id()}" for one in controllers)]
        for machine in self.machines:
            context.brokers.adopt(machine)
        self.begin(SHARED | quorum | self.stores(), options)

    def begin(self, settings: dict[str, str], format_options: list[str]) -> None:
        for machine in self.machines:
            machine.set_up(settings, format_options)
        self.start(self.machines)

    def stores(self) -> dict[str, str]:
        keys = self.authority.store(self.authority.issue(NODE, certificates.RSA, "serverAuth,clientAuth"))
        stores = {"keystore": keys, "truststore": self.authority.trust_store()}
        return {f"ssl.{store}.{key}": str(value) for store, path in stores.items()
                for key, value in {"type": "PKCS12", "location": path, "password": certificates.PASSWORD}.items()}

    def login(self, user: str) -> dict[str, str]:
        """The settings of a client, for librdkafka and for `ottla`."""
        return {"security.protocol": "SASL_SSL", "ssl.ca.location": str(self.authority.certificate), "sasl.mechanism": SCRAM,
                "sasl.username": user, "sasl.password": PASSWORD}

    def words(self, line: str) -> list[str]:
        program, *words = shlex.split(line)
        assert program == "ottla", line
        return [str(self.binary), *words]

    def start(self, machines: Iterable[Machine], serve: str = "") -> None:
        """Starts Ottla with this command or else Apache Kafka, and waits until the cluster is healthy."""
        for machine in machines:
            machine.serve = serve
            launch(machine)
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        status = lines_of("rolling-replacement")[-1]
        wait_until(lambda: all(one.ready() for one in self.machines) and self.brokers[0].run(status).returncode == 0,
                   "a healthy cluster", PATIENCE_S, pause_s=1, check=self.check_running)

    def check_running(self) -> None:
        for machine in (one for one in self.machines if one.process):
            assert machine.process.poll() is None, f"node {machine.node} ended with {machine.process.returncode}:\n{machine.tail()}"

    def stop(self, machines: list[Machine] | None = None) -> None:
        """SIGTERM for these or all at once. Apache Kafka is killed if it hangs."""
        machines = self.machines if machines is None else machines
        for machine in machines:
            machine.process.terminate()
        for machine in machines:
            with contextlib.suppress(subprocess.TimeoutExpired):
                machine.process.wait(STOP_S if machine.roles == "broker,controller" and not machine.serve else PATIENCE_S)
            assert not machine.serve or machine.process.returncode == 0, machine.tail()
            machine.kill()

    def check_move(self, way: str) -> dict[str, Any]:
        """Runs the check on each node, and adds the lines that it prints to the settings."""
        [line] = lines_of("pre-migration-check")
        # A replica that lags is an obstacle.
        self.wait_until_healthy()
        assert "no obstacle found" in self.brokers[0].ottla(line)
        for machine in self.machines:
            found = json.loads(machine.ottla(f"{line} --json"))
            assert found["way"] == way and f"release {self.release};" in found["cluster"], found
            assert not any("whether Ottla starts" in line for line in found["not_checked"]), found
            machine.add(line for step in found["steps"] for line in step.splitlines()[1:])
        return found


def directory_id() -> str:
    """Kafka's tools take one that begins with a dash for an option."""
    return "A" + base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")[1:]


def errors_in(log: Path, *words: str) -> list[str]:
    """The errors of Apache Kafka that have one of these words."""
    return [line for line in log.read_text(errors="replace").splitlines() if " ERROR " in line and any(word in line for word in words)]
