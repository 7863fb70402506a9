"""The packages for tests are built and installed into new projects, in which the programs of `examples/testing` run.
The programs of `docs/testing.md` and `docs/delay-topics.md` run too."""

import os
import platform
import re
import shlex
import shutil
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from harness import schema, session, tools, wire
from harness.context import Context
from harness.release import VERSION
from harness.suite import Skip, Suite
from harness.waiting import wait_until

SUITE = Suite("in-tests", "ottla serve --ephemeral")
LONG = Suite("in-tests-long", "ottla serve --ephemeral")
SUITES = [SUITE, LONG]
HERE = Path(__file__).resolve().parent
DOCS, DEPLOY, EXAMPLES = (tools.ROOT.parent / name for name in ("docs", "deploy", "examples/testing"))
REPEATS = 20
# A debug build takes a minute to compress, so a script stands in for it. `.ci/long shipped-build` packs the real binary.
MAX_PACKED = 100 << 20
# Five faults, each with an application and its twin, with the fault and without it.
FAULT_TESTS = 20
# The classes in the folder `spring`, with the number of their tests.
ANY_SPRING = {"WithoutContextTest": 6, "BootTest": 3}
ZOOKEEPER_CLASS = {"ZooKeeperClassTest": 3}
KRAFT_CLASS = {"KraftClassTest": 1}
CLUSTERS = {"ClusterTest": 4}
# Spring 5.3 and 6.0 run on Java 25, but cannot scan classes that were compiled for it.
OLD_CLASS_FILES = "-Dmaven.compiler.release=17"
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


def program(page: str, language: str) -> str:
    """The program in `language` of a page. The lines for Testcontainers have a suite of their own."""
    programs = (DOCS / page).read_text().partition("\n## Testcontainers\n")[0]
    [text] = re.findall(rf"^```{language}\n(.*?)^```$", programs, re.MULTILINE | re.DOTALL)
    return text


def binary(context: Context) -> Path:
    found = getattr(context.broker(), "binary", None)
    if not found:
        raise Skip("starts this repository's broker")
    return found


def project(context: Context, name: str) -> Path:
    """A copy of an example outside the checkout."""
    return shutil.copytree(EXAMPLES / name, context.temp() / name, dirs_exist_ok=True)


def run(*command: str | Path, cwd: Path, status: int = 0, **variables: str) -> str:
    """The output of a program that has to end with `status`. On a new machine, a compiler takes minutes."""
    environment = {**os.environ, **variables}
    done = subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, timeout=900, check=False)
    assert done.returncode == status, done.stdout[-3000:] + done.stderr[-1000:]
    return done.stdout


def package(context: Context, language: str) -> Path:
    """Builds the jar or the npm package."""
    folder = context.temp() / "binaries" / f"linux-{platform.machine()}"
    folder.mkdir(parents=True, exist_ok=True)
    if binary(context).stat().st_size < MAX_PACKED:
        shutil.copy(binary(context), folder / "ottla")
    else:
        (folder / "ottla").write_text(f'#!/bin/sh\nexec {shlex.quote(str(binary(context)))} "$@"\n')
        (folder / "ottla").chmod(0o755)
    return Path(run(DEPLOY / language / "build", folder.parent, VERSION, context.temp(), cwd=context.temp()).splitlines()[-1])


def ends_with_its_test(*command: str | Path, cwd: Path) -> None:
    """The program starts three nodes, pauses one, prints their addresses and waits. It is then killed."""
    def is_closed(address: str) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int(address.rpartition(":")[2]))) != 0

    with subprocess.Popen(command, cwd=cwd, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as test:
        addresses = test.stdout.readline().strip().split(",")
        assert len(addresses) == 3 and not any(map(is_closed, addresses)), addresses
        test.kill()
        wait_until(lambda: all(map(is_closed, addresses)), "the end of the nodes")


def with_wheel(context: Context) -> Path:
    """The interpreter of a new environment, into which the wheel is installed from its file."""
    packages, environment = tools.python(HERE), context.temp() / "environment"
    output = tools.run([DEPLOY / "python/build", binary(context), VERSION, platform.machine(), context.temp()], "the wheel")
    wheel = output.strip().splitlines()[-1]
    tools.run([packages, "-m", "venv", "--without-pip", environment], "python -m venv")
    tools.run([packages, "-m", "pip", "--python", environment, "install", "--no-index", wheel], "pip install of the wheel")
    [others], [own] = (list(it.glob("lib/*/site-packages")) for it in (packages.parent.parent, environment))
    (own / "others.pth").write_text(str(others))
    return environment / "bin/python"


def pytest(python: Path, folder: Path, *files: str | Path, nodes: int = 1, status: int = 0) -> str:
    return run(python, "-B", "-m", "pytest", "-p", "no:cacheprovider", *files, cwd=folder, status=status,
               NODES=str(nodes), KAFKA_SASL_USERNAME="of the application")


def python_faults(python: Path, folder: Path, nodes: int) -> None:
    output = pytest(python, folder, nodes=nodes)
    assert " 15 passed, 5 xfailed in " in output, output


@SUITE.case
def python(context: Context) -> None:
    """pytest and confluent-kafka. The first program of the manual finds its bug."""
    python, folder = with_wheel(context), project(context, "python")
    python_faults(python, folder, 1)
    pytest(python, context.temp(), shutil.copy(HERE / "test_package.py", context.temp()))
    (folder / "test_manual.py").write_text(program("testing.md", "python"))
    assert "assert not True" in pytest(python, folder, "test_manual.py", status=1)
    # A forked process stays behind.
    waits = "b = ottla.FaultyBroker(nodes=3); b.pause_node(2); os.fork() and print(b.bootstrap_servers, flush=True); os.read(0, 1)"
    ends_with_its_test(python, "-c", f"import os, ottla; {waits}", cwd=folder)


def jar(context: Context) -> Path:
    tools.java()
    tools.program("mvn", "maven")
    with tools.installing("maven"):
        return package(context, "java")


def with_jar(context: Context) -> tuple[str, Path]:
    """The class path and the folder of the compiled examples for Java."""
    folder = project(context, "java")
    class_path = f"{tools.maven(tools.ROOT / 'apache-kafka')}:{tools.maven(HERE)}:{jar(context)}:{folder}"
    run("javac", *tools.LINTS, "-cp", class_path, "-d", folder, *folder.glob("*.java"), HERE / "PackageTest.java", cwd=folder)
    return class_path, folder


def junit(class_path: str, folder: Path, name: str) -> int:
    """Runs a class, and returns the number of its tests."""
    output = run(tools.java(), "-cp", class_path, "org.junit.platform.console.ConsoleLauncher", "execute", "--select-class", name,
                 "--details=summary", "--fail-if-no-tests", cwd=folder, KAFKA_SASL_USERNAME="of the application")
    return int(re.findall(r"(\d+) tests successful", output)[0])


@SUITE.case
def java(context: Context) -> None:
    """JUnit and kafka-clients."""
    class_path, folder = with_jar(context)
    assert junit(class_path, folder, "FaultsTest") == FAULT_TESTS
    junit(class_path, folder, "PackageTest")
    ends_with_its_test(tools.java(), f"-Djava.io.tmpdir={folder}", "-cp", class_path, "PackageTest", cwd=folder)
    assert program("testing.md", "java") in (EXAMPLES / "spring/src/test/java/shop/ShopTest.java").read_text()


@SUITE.case
def node(context: Context) -> None:
    """node --test and KafkaJS."""
    kafkajs, folder = tools.npm(tools.ROOT / "clients/kafkajs") / "kafkajs", project(context, "node")
    (folder / "package.json").write_text("{}")
    run("npm", "install", "--offline", "--ignore-scripts", "--no-audit", "--cache=cache", package(context, "node"), cwd=folder)
    (folder / "node_modules/kafkajs").symlink_to(kafkajs)
    run("node", "--test", "greeting.test.mjs", cwd=folder, KAFKA_SASL_USERNAME="of the application")
    waits = "async b => { await b.pauseNode(2); console.log(b.bootstrapServers); process.stdin.resume() }"
    ends_with_its_test("node", "-e", f"require('ottla').Broker.start({{ nodes: 3, faults: true }}).then({waits})", cwd=folder)
    assert program("testing.md", "js") in (folder / "greeting.test.mjs").read_text()


def path_with_ottla(context: Context) -> str:
    return f"{binary(context).parent}{os.pathsep}{os.environ['PATH']}"


@SUITE.case
def go(context: Context, *flags: str) -> None:
    """go test, franz-go. It has the options of `tools.go`, so that both use the same compiled packages."""
    run(tools.program("go", "golang-go"), "test", "-mod=readonly", "-trimpath", *flags, project(context, "go") / "greeting_test.go",
        cwd=tools.ROOT / "clients/go", CGO_ENABLED="0", PATH=path_with_ottla(context))


SUITE.build = lambda context: go(context, "-c", "-o", os.devnull)


@LONG.case
def rust(context: Context) -> None:
    """cargo test, rskafka."""
    folder = project(context, "rust")
    for words in ("fmt --check", "clippy --tests -- -D warnings", "test"):
        run("cargo", *words.split(), cwd=folder, PATH=path_with_ottla(context))


@LONG.case
def spring(context: Context) -> None:
    """Maven installs the jar as the manual says, and runs the tests of a Spring Boot application."""
    built, folder = jar(context), project(context, "spring")
    with tools.installing("maven"):
        run("mvn", "-q", "-B", "org.apache.maven.plugins:maven-install-plugin:3.2.0:install-file", f"-Dfile={built}", cwd=built.parent)
        assert "Tests run: 3, Failures: 0" in run("mvn", "-B", "test", cwd=folder)


def in_place_of_embedded_kafka(context: Context, boot: str, tests: dict[str, int], *options: str) -> None:
    """Runs classes of the folder `spring` with a version of Spring Boot. `tests` has the number of tests in each."""
    built, folder = jar(context), shutil.copytree(HERE / "spring", context.temp() / f"spring-{boot}-{len(tests)}")
    for source in folder.rglob("*Test.java"):
        if source.stem not in tests:
            source.unlink()
        elif boot < "3.2":
            source.write_text(source.read_text().replace("EmbeddedKafkaZKBroker", "EmbeddedKafkaBroker"))
    with tools.installing("maven"):
        output = run("mvn", "-B", "test", f"-Dboot.version={boot}", f"-Dottla.jar={built}", *options, cwd=folder)
    assert f"Tests run: {sum(tests.values())}, Failures: 0, Errors: 0, Skipped: 0\n" in output, output[-3000:]


@LONG.case
def spring_boot_2_7(context: Context) -> None:
    """EmbeddedKafkaBroker is a class, with Spring 5 and JUnit 5.8."""
    in_place_of_embedded_kafka(context, "2.7.18", ANY_SPRING | ZOOKEEPER_CLASS, OLD_CLASS_FILES)


@LONG.case
def spring_boot_3_0(context: Context) -> None:
    """It is still a class, with Spring 6."""
    in_place_of_embedded_kafka(context, "3.0.5", ANY_SPRING | ZOOKEEPER_CLASS, OLD_CLASS_FILES)


@LONG.case
def spring_boot_3_5(context: Context) -> None:
    """It is an interface with two classes. The clusters run here, because they do not depend on Spring's version."""
    in_place_of_embedded_kafka(context, "3.5.16", ANY_SPRING | ZOOKEEPER_CLASS | KRAFT_CLASS | CLUSTERS)


@LONG.case
def spring_boot_4(context: Context) -> None:
    """Only the class for KRaft is left, with Spring 7 and JUnit 6."""
    in_place_of_embedded_kafka(context, "4.2.1", ANY_SPRING | KRAFT_CLASS, "-Pboot-4")


@LONG.case
def spring_without_kafkas_server(context: Context) -> None:
    """The interface needs none of the jars of Kafka's server."""
    in_place_of_embedded_kafka(context, "3.5.16", ANY_SPRING, "-Dexcluded.group=org.apache.kafka")


@LONG.case
def python_twenty_times(context: Context) -> None:
    """The examples of faults have the same result each time, on one node and on three."""
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(partial(python_faults, with_wheel(context), project(context, "python")), [1, 3] * REPEATS))


@LONG.case
def java_twenty_times(context: Context) -> None:
    """The same for Java."""
    with ThreadPoolExecutor(3) as pool:
        counts = pool.map(partial(junit, *with_jar(context)), ["FaultsTest", "FaultsTest$OnThreeNodes"] * REPEATS)
        assert set(counts) == {FAULT_TESTS}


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
