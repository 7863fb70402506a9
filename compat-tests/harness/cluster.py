"""A quorum of controllers, Apache Kafka's or Ottla's, and the brokers that join it, on loopback or in a network of the test's own."""

import base64
import socket
import subprocess
import urllib.error
import urllib.request
import uuid
from collections.abc import Callable, Iterable
from pathlib import Path

from . import schema, tools, wire
from .broker import SMALL_CLUSTER, ApacheKafka, Ottla, Started, free_port, plaintext_port
from .context import Context
from .network import Host, Network
from .waiting import assert_eventually, retrying

CLUSTER_ID = "Y29tcGF0LXRlc3RzLTAwMg"
# A broker that was killed is let in again after its session, so tests need short ones.
SESSIONS = {"broker.session.timeout.ms": "3000", "broker.heartbeat.interval.ms": "500"}
# Apache Kafka's defaults, so that a case means the same under both kinds of controllers.
UNREPLICATED = {"default.replication.factor": "1", "min.insync.replicas": "1"}
# The ids of brokers begin at 1.
FIRST_CONTROLLER = 100
# How long the cluster may take to elect a controller, or to notice that a broker has gone.
PATIENCE_S = 40


class Node(ApacheKafka):
    """A node of Apache Kafka with one role."""

    def __init__(self, settings: dict[str, str], format_options: list[str], data: Path | None = None) -> None:
        super().__init__({}, data)
        self.settings, self.format_options = settings, format_options

    def command(self) -> list[str]:
        return self.java("kafka.Kafka", str(self.directory / "server.properties"), heap="256m")

    def before_start(self) -> None:
        self.data.mkdir(exist_ok=True)
        file = self.directory / "server.properties"
        settings = {"log.dirs": str(self.data), "controller.listener.names": "CONTROLLER", **SESSIONS, **SMALL_CLUSTER,
                    **self.settings}
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        if not (self.data / "meta.properties").exists():
            tools.run(self.java("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", str(file), *self.format_options),
                      "StorageTool format")


class Controller(Node):
    """A node that is only a controller."""

    def ready(self) -> bool:
        return listens(self.settings["listeners"])


class OttlaController(Ottla):
    """The same of Ottla. It is formatted only if that takes options."""

    def __init__(self, settings: dict[str, str], format_options: list[str], binary: Path) -> None:
        super().__init__({"controller.listener.names": "CONTROLLER", "ottla.cluster.id": CLUSTER_ID, **SESSIONS, **UNREPLICATED, **settings},
                         binary)
        self.format_options = format_options

    def before_start(self) -> None:
        super().before_start()
        if self.format_options and not (self.data / "meta.properties").exists():
            tools.run([self.binary, "format", *self.format_options, *self.command()[2:]], "ottla format")

    def ready(self) -> bool:
        return listens(self.properties["listeners"])


def listens(listener: str) -> bool:
    address, port = listener.rsplit("//", 1)[1].split(":")
    with socket.socket() as probe:
        return probe.connect_ex((address, int(port))) == 0


class Cluster:
    """Controllers, with what brokers need to join them. They are of the `kind` that is given or that `--controllers` names, or
    else Apache Kafka's."""

    def __init__(self, context: Context, size: int, properties: dict[str, str] | None = None, format_options: Iterable[str] = (),
                 network: Network | None = None, kind: str = "") -> None:
        self.context, self.network = context, network
        self.hosts: dict[int, Host] = {}
        nodes = {node: f"{self.host(node).address}:{free_port()}" for node in range(FIRST_CONTROLLER, FIRST_CONTROLLER + size)}
        self.addresses = ",".join(nodes.values())
        directories = [base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=") for _ in nodes]
        voters = ",".join(f"{node}@{address}:{directory}" for (node, address), directory in zip(nodes.items(), directories))
        self.controllers: list[Started] = []
        for node, address in nodes.items():
            settings = {"process.roles": "controller", "node.id": str(node), "listeners": f"CONTROLLER://{address}",
                        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT", **(properties or {})}
            if (kind or context.options.controllers) == "ottla":
                settings["controller.quorum.voters"] = ",".join(f"{other}@{at}" for other, at in nodes.items())
                binary = context.brokers.adopt(context.brokers.make({})).binary
                self.controllers.append(OttlaController(settings, list(format_options), binary))
            else:
                settings = {"controller.quorum.bootstrap.servers": self.addresses, **settings}
                self.controllers.append(Controller(settings, ["--initial-controllers", voters, *format_options]))
        for node, controller in zip(nodes, self.controllers):
            controller.launcher = self.host(node).launcher
            context.brokers.adopt(controller)
            controller.start()

    def controllers_of_kafka(self) -> list[Controller]:
        """Those that are Apache Kafka's."""
        return [one for one in self.controllers if isinstance(one, Controller)]

    def host(self, node: int) -> Host:
        """Where the node with this id runs."""
        if node not in self.hosts:
            self.hosts[node] = self.network.add_host(node) if self.network else Host("127.0.0.1")
        return self.hosts[node]

    def place(self, broker: Started, node: int, port: int) -> Started:
        """Puts a broker on its host, until the end of the suite."""
        host = self.host(node)
        broker.launcher, broker.port, broker.bootstrap = host.launcher, port, f"{host.address}:{port}"
        return self.context.brokers.adopt(broker)

    def settings(self, node: int, port: int, properties: dict[str, str]) -> dict[str, str]:
        """The properties of a broker of this cluster."""
        return {"process.roles": "broker", "node.id": str(node), "listeners": f"PLAINTEXT://{self.host(node).address}:{port}",
                "controller.listener.names": "CONTROLLER", "controller.quorum.bootstrap.servers": self.addresses, **SESSIONS, **properties}

    def broker(self, node: int, properties: dict[str, str] | None = None, successor_of: Started | None = None) -> Started:
        """A broker of the kind under test, which is not started yet. It has address and data directory of `successor_of`."""
        if self.context.options.broker == "kafka":
            return self.apache_kafka(node, properties, successor_of)
        port = successor_of.port if successor_of else plaintext_port(properties or {}) or free_port()
        broker = self.context.brokers.make(self.settings(node, port, properties or {}))
        assert isinstance(broker, Ottla)
        if successor_of:
            broker.data = successor_of.data
        return self.place(broker, node, port)

    def apache_kafka(self, node: int, properties: dict[str, str] | None = None, successor_of: Started | None = None) -> Started:
        """A broker of Apache Kafka, which is not started yet. It has address and data directory of `successor_of`."""
        port = successor_of.port if successor_of else plaintext_port(properties or {}) or free_port()
        protocols = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
        broker = Node({"listener.security.protocol.map": protocols, **self.settings(node, port, properties or {})}, [],
                      successor_of.data if successor_of else None)
        return self.place(broker, node, port)


def with_readiness() -> dict[str, str]:
    """The property for a page that says whether a broker is ready."""
    return {"ottla.http.listener": f"127.0.0.1:{free_port()}"}


def launch(node: Started) -> None:
    """Starts a node, and does not wait for it."""
    node.before_start()
    with open(node.log, "ab") as output:
        node.process = subprocess.Popen([*node.launcher, *node.command()], stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
                                        cwd=node.directory)


class started:
    """Starts a broker that may not answer, and ends it."""

    def __init__(self, broker: Started) -> None:
        self.broker = broker

    def __enter__(self) -> None:
        launch(self.broker)

    def __exit__(self, *_: object) -> None:
        if self.broker.process.poll() is None:
            self.broker.kill()


def readiness(broker: Started, reason: str | None) -> None:
    """Waits until the broker is ready (`None`), or is not for this reason. A secured one tells that only with a password."""
    url = f"http://{broker.properties['ottla.http.listener']}/readyz?verbose"
    login = base64.b64encode(f"ottla:{broker.properties.get('ottla.http.password')}".encode()).decode()
    request = urllib.request.Request(url, headers={"Authorization": f"Basic {login}"})
    text = ""
    for _ in retrying(PATIENCE_S):
        try:
            with urllib.request.urlopen(request, timeout=5) as answer:
                text = answer.read().decode()
                if reason is None:
                    return
        except urllib.error.HTTPError as error:
            text = error.read().decode()
            if reason and reason in text:
                return
        except OSError as error:
            text = str(error)
    raise AssertionError(f"not {reason or 'ready'} in {PATIENCE_S} s: {text}")


def equal_replicas(brokers: Iterable[Started], partition: str, seconds: float) -> None:
    """Waits until the three replicas of a partition, which is named like its folder, have the same bytes."""
    folders = [broker.data / partition for broker in brokers if (broker.data / partition).exists()]
    assert len(folders) == 3, folders

    def logs() -> set[bytes]:
        # The end of a file may be allocated for the next records.
        return {b"".join(file.read_bytes().rstrip(b"\0") for file in sorted(folder.glob("*.log"))) for folder in folders}
    assert_eventually(lambda: len(logs()) == 1, f"equal replicas of {partition}", seconds)


def wait_for_partitions(brokers: Iterable[Started], topic: str, holds: Callable[[dict], bool], what: str, seconds: float = 240) -> None:
    """Until each of the brokers knows the topic, and that `holds` for all of its partitions."""
    def all_know() -> bool:
        for broker in brokers:
            with wire.Connection(broker.bootstrap, seconds) as connection:
                partitions = connection.call(schema.METADATA, 5, {"topics": [{"name": topic}]})["topics"][0]["partitions"]
            if not partitions or not all(map(holds, partitions)):
                return False
        return True
    assert any(all_know() for _ in retrying(seconds)), f"no {topic} with {what} in {seconds} s"


def has_full_isr(partition: dict) -> bool:
    return len(partition["isr_nodes"]) == 3
