"""Both images in a real Docker: our Compose files, the files that need several containers, and other users."""

import contextlib
import json
import re
import secrets
import subprocess
from collections.abc import Iterator
from functools import cache
from typing import Any

from harness import tools
from harness.context import Context
from harness.engines import packages
from harness.engines.docker import DROP_IN, IMAGE, Docker
from harness.engines.sandbox import PATIENCE_S
from harness.suite import Suite
from harness.waiting import wait_until

SUITE = Suite("docker", "Docker, Compose 2")
SUITES = [SUITE]
COMPOSE = packages.DOCKER.parent / "compose"
Services = dict[str, dict[str, Any]]


@cache
def docker_of(context: Context) -> Docker:
    return Docker(context)


class Project:
    """A project of Compose, with its files."""

    def __init__(self, context: Context, *files: str) -> None:
        self.docker, self.kcat = docker_of(context), tools.program("kcat", "kcat")
        self.command = [str(packages.compose()), f"--project-name=ottla-{secrets.token_hex(4)}", *(f"--file={file}" for file in files)]

    def run(self, *arguments: str, text: str = "") -> str:
        return self.docker.machine.run(*self.command, *arguments, text=text)

    def attempt(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self.docker.machine.attempt(*self.command, *arguments)

    def wait_for_line(self, service: str, pattern: str) -> str:
        wait_until(lambda: re.search(pattern, self.run("logs", service)), f"{service} says {pattern}", PATIENCE_S, pause_s=0.5)
        return re.search(pattern, self.run("logs", service))[0]

    def wait_until_healthy(self, service: str, brokers: int) -> None:
        """The command is told no address."""
        def is_healthy() -> bool:
            done = self.attempt("exec", "-T", service, "ottla", "cluster", "status", "--json")
            return done.returncode == 0 and len(json.loads(done.stdout)["brokers"]) == brokers
        wait_until(is_healthy, f"{service} is one of {brokers} healthy brokers", PATIENCE_S, pause_s=0.5)

    def exchange(self, bootstrap: str) -> list[str]:
        """Writes a record from outside of Docker, and returns all that the topic has then."""
        client = (self.kcat, "-b", bootstrap, "-m", "30", "-t", "greetings")
        self.docker.machine.run(*client, "-P", text="hello\n")
        return self.docker.machine.run(*client, "-C", "-o", "beginning", "-e", "-q").split()


@contextlib.contextmanager
def project(context: Context, text: str, *below: str) -> Iterator[Project]:
    """The project of a file with `text`, which overrides the files `below`."""
    file = docker_of(context).folder() / "compose.yaml"
    file.write_text(text)
    made = Project(context, *below, str(file))
    try:
        yield made
    finally:
        context.note(made.attempt("logs", "--tail=15").stdout)
        made.run("down", "--volumes", "--timeout=1")


def own_file(context: Context, name: str, services: list[str]) -> contextlib.AbstractContextManager[Project]:
    """A file of deploy/compose with the image that is built already. Not every machine grants its `ulimits`."""
    lines = (f"  {service}: {{image: '{IMAGE}', build: !reset null, ulimits: !reset null}}" for service in services)
    return project(context, "\n".join(["services:", *lines]), str(COMPOSE / name))


def with_services(context: Context, services: Services) -> contextlib.AbstractContextManager[Project]:
    return project(context, json.dumps({"services": {name: {"image": DROP_IN, **service} for name, service in services.items()}}))


@SUITE.case
def our_single_broker(context: Context) -> None:
    """Its records outlive the container. Prometheus and Grafana would have to be pulled, and are left out."""
    with own_file(context, "compose.yaml", ["ottla"]) as compose:
        for count in (1, 2):
            compose.run("up", "--detach", "--wait", "--force-recreate", "ottla")
            assert compose.exchange("localhost:9092") == ["hello"] * count
        compose.wait_until_healthy("ottla", 1)


@SUITE.case
def our_quorum(context: Context) -> None:
    """It is healthy from inside of each container, and takes records while one node is down."""
    nodes = ["node-1", "node-2", "node-3"]
    with own_file(context, "quorum.yaml", nodes) as compose:
        compose.run("up", "--detach", "--wait")
        for node in nodes:
            compose.wait_until_healthy(node, 3)
        assert compose.exchange("localhost:9092") == ["hello"]
        compose.run("stop", "node-1")
        assert compose.exchange("localhost:9192") == ["hello"] * 2


@SUITE.case
def brokers_of_zookeeper_become_one_cluster(context: Context) -> None:
    """They stop, and the line that one of them prints makes a cluster of them."""
    services: Services = {f"kafka{node}": {"environment": {
        "KAFKA_BROKER_ID": node, "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 3,
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka{node}:{9091 + node}"}} for node in (1, 2, 3)}
    with with_services(context, services) as compose:
        compose.run("up", "--detach")
        [line] = {compose.wait_for_line(name, r"(?<=ERROR cli: )KAFKA_\w+: [\w@:,]+") for name in services}
    name, value = line.split(": ")
    for service in services.values():
        service["environment"][name] = value
    with with_services(context, services) as compose:
        compose.run("up", "--detach")
        compose.wait_until_healthy("kafka2", 3)


@SUITE.case
def the_printed_list_has_the_brokers_that_dns_knows(context: Context) -> None:
    """No setting says how many there are. The others are only names here, so the order of their starts does not matter."""
    service = {"extra_hosts": [f"kafka{node}:192.0.2.{node + 1}" for node in range(4)], "environment": {
        "KAFKA_BROKER_ID": 2, "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka2:9092"}}
    with with_services(context, {"second": service}) as compose:
        compose.run("up", "--detach")
        voters = compose.wait_for_line("second", r"(?<=ERROR cli: KAFKA_CONTROLLER_QUORUM_VOTERS: )\S+")
        assert voters == "0@kafka0:9491,1@kafka1:9492,2@kafka2:9493,3@kafka3:9494"


@SUITE.case
def a_second_broker_finds_the_first(context: Context) -> None:
    """No setting asks for it, so the first one starts alone. With the line of the second it keeps its data.
    Groups work, although the file sets no number of replicas for their offsets."""
    services: Services = {f"kafka{node}": {"depends_on": ["kafka1"][:node - 1], "environment": {
        "KAFKA_BROKER_ID": node, "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181", "KAFKA_CONTROLLER_QUORUM_VOTERS": "${VOTERS:-}",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka{node}:9092"}} for node in (1, 2)}
    with with_services(context, services) as compose:
        compose.run("up", "--detach")
        voters = compose.wait_for_line("kafka2", r"(?<=ERROR cli: KAFKA_CONTROLLER_QUORUM_VOTERS: )\S+")
        compose.run("exec", "-T", "kafka1", "ottla", "topic", "create", "orders", f"--wait={PATIENCE_S}")
        compose.docker.machine.run("sh", "-c", f'VOTERS={voters} exec "$@"', "sh", *compose.command, "up", "--detach")
        compose.wait_until_healthy("kafka2", 2)
        assert "orders" in compose.run("exec", "-T", "kafka2", "ottla", "topic", "list")
        topic = ("--bootstrap-server=kafka1:9092", "--topic=orders")
        compose.run("exec", "-T", "kafka2", "kafka-console-producer", *topic, text="hello\n")
        assert compose.run("exec", "-T", "kafka2", "kafka-console-consumer", *topic, "--group=readers", "--from-beginning", "--max-messages=1",
                           f"--timeout-ms={PATIENCE_S * 1000}") == "hello\n"


@SUITE.case
def the_published_port_is_advertised(context: Context) -> None:
    """Docker chooses it, and tells a user who may use its socket. Any other user gets a warning."""
    service = {"ports": ["127.0.0.1::9092"], "volumes": ["/var/run/docker.sock:/var/run/docker.sock"],
               "environment": {"KAFKA_ADVERTISED_HOST_NAME": "127.0.0.1", "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181"}}
    with with_services(context, {"root": {**service, "user": "0:0"}, "other": service}) as compose:
        compose.run("up", "--detach")
        for name in ("root", "other"):
            compose.wait_for_line(name, "Kafka Server started")
        assert compose.exchange(compose.run("port", "root", "9092").strip()) == ["hello"]
        assert "set KAFKA_ADVERTISED_PORT" in compose.run("logs", "other")


@SUITE.case
def a_broker_joins_the_only_voter(context: Context) -> None:
    """The voter has both roles, and asks for two replicas. It stays a voter after a restart."""
    def node(number: int, roles: str, listeners: str) -> dict[str, Any]:
        return {"environment": {"KAFKA_NODE_ID": number, "KAFKA_PROCESS_ROLES": roles, "KAFKA_LISTENERS": listeners,
                                "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka{number}:9092", "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
                                "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka1:9093", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": 2}}
    with with_services(context, {"kafka1": node(1, "broker,controller", "PLAINTEXT://:9092,CONTROLLER://:9093"),
                                 "kafka2": node(2, "broker", "PLAINTEXT://:9092")}) as compose:
        compose.run("up", "--detach")
        compose.wait_until_healthy("kafka2", 2)
        compose.run("restart", "kafka1")
        compose.wait_until_healthy("kafka1", 2)


@SUITE.case
def the_words_of_redpanda_are_split(context: Context) -> None:
    """Its entrypoint does that, also with the first one. The registry answers at both of its ports."""
    command = ["redpanda start", "--smp 1", "--kafka-addr in://0.0.0.0:9092,out://0.0.0.0:19092",
               "--advertise-kafka-addr in://redpanda:9092,out://localhost:19092", "--schema-registry-addr in://0.0.0.0:8081,out://0.0.0.0:18081"]
    check = {"test": "rpk cluster health | grep -E 'Healthy:.+true'", "interval": "1s", "retries": PATIENCE_S}
    with with_services(context, {"redpanda": {"command": command, "healthcheck": check,
                                              "ports": ["127.0.0.1:19092:19092", "127.0.0.1:18081:18081"]}}) as compose:
        compose.run("up", "--detach", "--wait")
        assert compose.exchange("localhost:19092") == ["hello"]
        compose.run("exec", "-T", "redpanda", "curl", "--fail", "redpanda:8081/subjects")
        compose.docker.machine.run(compose.docker.binary, "schema", "list", "-r", "http://localhost:18081")


@SUITE.case
def any_user_runs_both_images(context: Context) -> None:
    """With the group 0, as in OpenShift, and with another one. The registry is reached through a published port."""
    for image, command in ((IMAGE, ["--schema-registry"]), (DROP_IN, ["/etc/kafka/docker/run", "--schema-registry"])):
        for user in ("1000670000:0", "1234:1234"):
            service = {"image": image, "user": user, "command": command, "tmpfs": ["/backups:mode=777"],
                       "ports": ["127.0.0.1:9092:9092", "127.0.0.1:8081:8081"]}
            with with_services(context, {"kafka": service}) as compose:
                compose.run("up", "--detach")
                compose.run("exec", "-T", "kafka", "ottla", "healthcheck", f"--wait={PATIENCE_S}")
                assert compose.exchange("localhost:9092") == ["hello"]
                compose.docker.machine.run(compose.docker.binary, "schema", "list", "-r", "http://localhost:8081")
                compose.run("exec", "-T", "kafka", "ottla", "backup", "/backups")


@SUITE.case
def a_volume_of_root_gets_the_remedy(context: Context) -> None:
    """Docker creates the folder of a bind mount for root. The line that the broker prints lets it start."""
    folder = docker_of(context).folder() / "data"
    service: dict[str, Any] = {"image": IMAGE, "volumes": [f"{folder}:/var/lib/kafka/data"]}
    with with_services(context, {"kafka": service}) as compose:
        compose.run("up", "--detach")
        compose.wait_for_line("kafka", "chown -R 1000:1000")
        service["user"] = compose.wait_for_line("kafka", r'(?<=user: ")[\d:]+')
    with with_services(context, {"kafka": service}) as compose:
        compose.run("up", "--detach", "--wait")
    with with_services(context, {"kafka": {**service, "volumes": [f"{folder}:/var/lib/kafka/data:ro"]}}) as compose:
        compose.run("up", "--detach")
        compose.wait_for_line("kafka", "is mounted read-only")
