"""The programs in `docs/testing.md` run as they stand there, each with a broker that it starts for itself; and that in
`docs/delay-topics.md`."""

import os
import platform
import re
import subprocess
from functools import partial
from pathlib import Path

from harness import schema, session, tools, wire
from harness.context import Context
from harness.suite import Skip, Suite
from harness.waiting import wait_until

SUITE = Suite("in-tests", "ottla serve --ephemeral")
SUITES = [SUITE]
HERE = Path(__file__).resolve().parent
DOCS = tools.ROOT.parent / "docs"
# What the program in docs/delay-topics.md leaves to its reader: each order fails once.
ORDERS = """
class TemporaryError(Exception):
    pass


def process(order):
    if order.topic() == "orders":
        raise TemporaryError
    print(order.value().decode())
    raise SystemExit


"""

# What the page says about the rest of the Python package.
MORE_TESTS = """
import ottla
import pytest
from confluent_kafka.admin import AdminClient


def test_fresh_broker(kafka, fresh_kafka):
    assert fresh_kafka != kafka
    assert not AdminClient({"bootstrap.servers": fresh_kafka}).list_topics(timeout=60).topics


def test_cluster_with_settings():
    with ottla.Broker({"ottla.create.topics": "orders:1:3"}, nodes=3) as cluster:
        topics = AdminClient({"bootstrap.servers": cluster.bootstrap_servers}).list_topics(timeout=60).topics
    assert len(topics["orders"].partitions[0].replicas) == 3


def test_wrong_setting():
    with pytest.raises(RuntimeError, match="exited with 78"):
        ottla.Broker({"num.partitions": "many"})
"""


def program(page: str, language: str) -> str:
    """The program in `language` of a page. The lines for Testcontainers have a suite of their own."""
    programs = (DOCS / page).read_text().partition("\n## Testcontainers\n")[0]
    [text] = re.findall(rf"^```{language}\n(.*?)^```$", programs, re.MULTILINE | re.DOTALL)
    return text


def example(context: Context, language: str, name: str) -> Path:
    """The program in `language` of docs/testing.md, as the file `name`."""
    text = program("testing.md", language)
    folder = context.temp() / language
    folder.mkdir()
    (folder / name).write_text(text)
    return folder / name


def run(context: Context, *command: str | Path, cwd: Path, environment: dict[str, str] | None = None) -> None:
    """The program finds `ottla` in its PATH, and has to end well. On a new machine, its compiler takes minutes."""
    binary = getattr(context.broker(), "binary", None)
    if not binary:
        raise Skip("starts this repository's broker")
    path = f"{binary.parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(command, cwd=cwd, env={**os.environ, **(environment or {}), "PATH": path}, capture_output=True,
                          text=True, timeout=600, check=False)
    assert done.returncode == 0, (done.stdout + done.stderr)[-2000:]


@SUITE.case
def python(context: Context) -> None:
    """pytest, confluent-kafka, and the wheel, which is installed from its file into a new environment."""
    file = example(context, "python", "test_greeting.py")
    file.with_name("test_package.py").write_text(MORE_TESTS)
    binary, packages, environment = getattr(context.broker(), "binary", None), tools.python(HERE), context.temp() / "environment"
    if not binary:
        raise Skip("starts this repository's broker")
    wheel = tools.run([DOCS.parent / "deploy/python/build", binary, "0.1.0", platform.machine(), context.temp()], "the wheel").strip()
    tools.run([packages, "-m", "venv", "--without-pip", environment], "python -m venv")
    tools.run([packages, "-m", "pip", "--python", environment, "install", "--no-index", wheel], "pip install of the wheel")
    [others] = packages.parent.parent.glob("lib/*/site-packages")
    variables = {"PATH": os.defpath, "PYTHONPATH": str(others), "KAFKA_SASL_USERNAME": "of the application"}
    done = subprocess.run([environment / "bin/python", "-m", "pytest", "-p", "no:cacheprovider"], cwd=file.parent, env=variables,
                          capture_output=True, text=True, timeout=240, check=False)
    assert done.returncode == 0 and " 4 passed" in done.stdout, (done.stdout + done.stderr)[-2000:]


@SUITE.case
def go(context: Context, *flags: str) -> None:
    """go test, franz-go. It has the options of `tools.go`, so that both use the same compiled packages."""
    file = example(context, "go", "greeting_test.go")
    run(context, tools.program("go", "golang-go"), "test", "-mod=readonly", "-trimpath", *flags, file, cwd=tools.ROOT / "clients/go",
        environment={"CGO_ENABLED": "0"})


SUITE.build = lambda context: go(context, "-c", "-o", os.devnull)


@SUITE.case
def java(context: Context) -> None:
    """JUnit, kafka-clients."""
    file = example(context, "java", "GreetingTest.java")
    [junit] = Path(tools.maven(HERE)).parent.glob("*.jar")
    class_path = f"{file.parent}:{junit}:{tools.maven(tools.ROOT / 'apache-kafka')}"
    run(context, tools.program("javac", "openjdk-17-jdk-headless"), "-cp", class_path, file, cwd=file.parent)
    run(context, tools.java(), "-cp", class_path, "org.junit.platform.console.ConsoleLauncher", "execute",
        "--select-class", "GreetingTest", "--fail-if-no-tests", cwd=file.parent)


@SUITE.case
def node(context: Context) -> None:
    """node --test, KafkaJS."""
    file = example(context, "js", "greeting.test.js")
    modules = {"NODE_PATH": str(tools.npm(tools.ROOT / "clients/kafkajs"))}
    run(context, tools.program("node", "nodejs"), "--test", file, cwd=file.parent, environment=modules)


def is_committed(connection: wire.Connection, commit: dict[str, object]) -> bool:
    return connection.call(schema.OFFSET_COMMIT, 8, commit)["topics"][0]["partitions"][0]["error_code"] == 0


@SUITE.case
def retries(context: Context) -> None:
    """The program in docs/delay-topics.md processes an order that failed at first."""
    broker = context.own_broker()
    delay = {"message.timestamp.type": "LogAppendTime", "ottla.delivery.delay.ms": "200"}
    with wire.Connection(broker.bootstrap) as connection:
        session.find_coordinator(connection, "orders")
        for topic, configs in (("orders", {}), ("orders-retry", delay)):
            session.create_topic(connection, topic, configs=configs)
            start = {"partition_index": 0, "committed_offset": 0, "committed_leader_epoch": -1}
            commit = {"group_id": "orders", "generation_id_or_member_epoch": -1, "topics": [{"name": topic, "partitions": [start]}]}
            wait_until(partial(is_committed, connection, commit), "a coordinator that has loaded its groups")
        session.ok("Produce", session.produce(connection, "orders", session.one_batch(b"order 17"))["error_code"])
    text = ORDERS + program("delay-topics.md", "python").replace("localhost:9092", broker.bootstrap)
    done = subprocess.run([tools.python(HERE), "-c", text], capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stdout) == (0, "order 17\n"), done
