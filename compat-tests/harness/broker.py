"""The broker under test: Ottla, Apache Kafka on the same machine, or one that runs elsewhere.

A broker that this module starts listens on loopback, keeps its data in a temporary directory and is
stopped by the process id that was started.
"""

import contextlib
import os
import random
import re
import shutil
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from . import schema, tools, wire
from .suite import Skip
from .waiting import TooLate

START_TIMEOUT_S = 180
STOP_TIMEOUT_S = 180
# What Rust prints for a panic, and before it aborts.
PANIC = re.compile(rb"panicked|has overflowed its stack|memory allocation of \d+ bytes failed")
SMALL_CLUSTER = {
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "group.initial.rebalance.delay.ms": "0",
}
# Apache Kafka's default for `listener.security.protocol.map`.
PROTOCOLS = ",".join(f"{name}:{name}" for name in ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"))


# The system gives no port below 32768 to a connection, which could otherwise have that of a broker while it restarts.
LISTENING = range(20_000, 32_768)
PORTS_IN_BLOCK = 32


class Ports:
    """Hands out ports from blocks that no other process gets. The lock of a block is the UDP port with its first number, which
    the system releases when the process ends."""

    def __init__(self, numbers: range) -> None:
        self.blocks = [numbers[at:at + PORTS_IN_BLOCK] for at in range(0, len(numbers), PORTS_IN_BLOCK)]
        self.locks: list[socket.socket] = []
        self.left: list[int] = []
        self.mutex = threading.Lock()
        # What is left of a block stays with the parent.
        os.register_at_fork(after_in_child=self.left.clear)

    def take(self) -> int:
        with self.mutex:
            if not self.left:
                self.left.extend(self.lock_block())
            return self.left.pop()

    def lock_block(self) -> range:
        lock = socket.socket(type=socket.SOCK_DGRAM)
        self.locks.append(lock)
        random.SystemRandom().shuffle(self.blocks)
        for block in self.blocks:
            with contextlib.suppress(OSError):
                lock.bind(("127.0.0.1", block[0]))
                self.blocks.remove(block)
                return block
        raise RuntimeError("all ports for tests are taken")


PORTS = Ports(LISTENING)


def is_free(port):
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


def free_port():
    """A loopback port that nothing listens on now. Each is returned once, and to one process."""
    return next(port for port in iter(PORTS.take, None) if is_free(port))


def plaintext_port(properties):
    """The port of the PLAINTEXT listener that `properties` name, through which suites set the broker up; or None."""
    found = re.search(r"\bPLAINTEXT://127\.0\.0\.1:([1-9]\d*)", properties.get("listeners", ""))
    return int(found.group(1)) if found else None


def answers(bootstrap):
    """Whether the broker answers Metadata with itself as a broker."""
    try:
        with wire.Connection(bootstrap, timeout=5) as connection:
            return bool(connection.call(schema.METADATA, 5, {"topics": []})["brokers"])
    except (OSError, ValueError, wire.Closed):
        return False


class External:
    """A broker that somebody else runs; only its address is known."""

    name = "external"

    def __init__(self, bootstrap):
        self.bootstrap = bootstrap

    def version(self):
        return self.bootstrap

    def close(self):
        pass


class Started:
    """A broker process of our own. `properties` are Apache Kafka's, on top of the defaults. Its data directory is formatted for
    `release`, if that is set before the start."""

    def __init__(self, properties, data=None):
        self.properties, self.release = properties, None
        self.directory = Path(tempfile.mkdtemp(prefix=f"{self.name}-compat-"))
        self.data = data or self.directory / "data"
        self.log = self.directory / "output"
        self.process = None
        # What stands before its command, to run it in a network namespace.
        self.launcher = ()
        self.bootstrap = self.port = None
        self.panics, self.searched_bytes = [], 0

    def command(self):
        """The program and its arguments."""
        raise NotImplementedError(self.name)

    def start(self):
        """Starts the process and waits until it answers; the port stays the same over restarts."""
        self.before_start()
        with open(self.log, "ab") as output:
            self.process = subprocess.Popen([*self.launcher, *self.command()], stdin=subprocess.DEVNULL, stdout=output,
                                            stderr=subprocess.STDOUT, cwd=self.directory)
        deadline = time.monotonic() + START_TIMEOUT_S
        while not self.ready():
            if self.process.poll() is not None:
                raise RuntimeError(f"{self.name} exited with {self.process.returncode} at start:\n{self.tail()}")
            if time.monotonic() > deadline:
                raise TooLate(f"{self.name} did not answer in {START_TIMEOUT_S} s:\n{self.tail()}")
            time.sleep(0.05)
        return self

    def ready(self):
        return self.bootstrap is not None and answers(self.bootstrap)

    def before_start(self):
        self.data.mkdir(exist_ok=True)

    def stop(self):
        """A clean stop; a broker that does not exit 0 (or by SIGTERM, as a JVM does) has failed."""
        self.process.terminate()
        code = self.process.wait(STOP_TIMEOUT_S)
        if code not in self.clean_exits:
            raise RuntimeError(f"{self.name} exited with {code} after SIGTERM:\n{self.tail()}")

    def kill(self):
        """kill -9."""
        self.process.kill()
        self.process.wait()

    def restart(self):
        self.stop()
        return self.start()

    def close(self):
        """Ends the process and removes its files."""
        if self.process and self.process.poll() is None:
            self.process.kill()
            self.process.wait()
        self.find_panics()
        shutil.rmtree(self.directory, ignore_errors=True)

    def find_panics(self) -> None:
        """Adds to `panics` the place and the message of those that were printed since the last search."""
        with contextlib.suppress(FileNotFoundError), open(self.log, "rb") as log:
            log.seek(self.searched_bytes)
            self.panics += [b" ".join((line + next(log, b"")).split()).decode(errors="replace") for line in log if PANIC.search(line)]
            self.searched_bytes = log.tell()

    def tail(self):
        """The end of what the broker printed."""
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-15:]) if self.log.exists() else ""

    def page_token(self) -> str:
        """The token of the status page that Ottla has logged last; empty before it is ready."""
        tokens = re.findall(r"\?token=(\w+)", self.log.read_text(errors="replace"))
        return tokens[-1] if tokens else ""

    def rss_bytes(self):
        """Resident memory now."""
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(r"VmRSS:\s+(\d+) kB", status).group(1)) * 1024


class Ottla(Started):
    """This repository's binary."""

    name = "ottla"
    clean_exits = (0,)

    def __init__(self, properties, binary, data=None):
        super().__init__({**SMALL_CLUSTER, **properties}, data)
        self.binary = binary
        self.port = plaintext_port(properties) or 0
        self.bootstrap = f"127.0.0.1:{self.port}" if self.port else None

    def version(self):
        done = subprocess.run([self.binary, "--version"], capture_output=True, text=True, check=False)
        return done.stdout.strip() or "unknown"

    def before_start(self):
        super().before_start()
        if self.release and not (self.data / "meta.properties").exists():
            tools.run([self.binary, "format", "--override", f"log.dirs={self.data}", "--release-version", self.release], "ottla format")

    def command(self):
        settings = {"listeners": f"PLAINTEXT://127.0.0.1:{self.port or free_port()}", "log.dirs": self.data,
                    "ottla.http.listener": "", **self.properties}
        # Many cases write records with old timestamps, which the first check of retention would delete under them.
        if not settings.keys() & {"log.retention.check.interval.ms", "log.flush.offset.checkpoint.interval.ms"}:
            settings.setdefault("log.initial.task.delay.ms", "300000")
        overrides = [word for key, value in settings.items() for word in ("--override", f"{key}={value}")]
        return [self.binary, "serve", *overrides]

    def ready(self):
        """Learns the port that was picked from what the broker printed."""
        if self.port == 0:
            found = re.search(r"127\.0\.0\.1:(\d+)", self.log.read_text(errors="replace"))
            if not found or found.group(1) == "0":
                return False
            self.port = int(found.group(1))
            self.bootstrap = f"127.0.0.1:{self.port}"
        return super().ready()


class ApacheKafka(Started):
    """Apache Kafka from Maven Central, one combined node: the measure of every suite."""

    name = "kafka"
    clean_exits = (0, 143)

    def __init__(self, properties, data=None):
        super().__init__(properties, data)
        self.class_path = tools.maven(tools.ROOT / "apache-kafka")
        self.port, self.controller_port = plaintext_port(properties) or free_port(), free_port()
        self.bootstrap = f"127.0.0.1:{self.port}"

    def version(self):
        return re.search(r"<kafka.version>(.*)</kafka.version>",
                         (tools.ROOT / "apache-kafka/pom.xml").read_text()).group(1)

    def java(self, *arguments, heap="512m"):
        """A command line of one of Apache Kafka's own programs."""
        return [tools.java(), f"-Xmx{heap}",
                "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", self.class_path, *arguments]

    def command(self):
        # It fetches signing keys from no other addresses than these.
        urls = {value for key, value in self.properties.items() if key.endswith("sasl.oauthbearer.jwks.endpoint.url")}
        return self.java(f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={','.join(urls)}",
                         "kafka.Kafka", str(self.directory / "server.properties"))

    def before_start(self):
        self.data.mkdir(exist_ok=True)
        listeners = self.properties.get("listeners", f"PLAINTEXT://127.0.0.1:{self.port}")
        protocols = self.properties.get("listener.security.protocol.map", PROTOCOLS)
        settings = {
            "process.roles": "broker,controller", "node.id": "1", "controller.listener.names": "CONTROLLER",
            "inter.broker.listener.name": "PLAINTEXT", "advertised.listeners": listeners,
            "controller.quorum.bootstrap.servers": f"127.0.0.1:{self.controller_port}",
            "log.dirs": str(self.data), **SMALL_CLUSTER, **self.properties,
            # The properties name the broker's listeners; the controller of a combined node has its own.
            "listeners": f"{listeners},CONTROLLER://127.0.0.1:{self.controller_port}",
            "listener.security.protocol.map": f"{protocols},CONTROLLER:PLAINTEXT",
        }
        file = self.directory / "server.properties"
        # A properties file takes a backslash for the beginning of an escape.
        file.write_text("".join(f"{key}={value}\n".replace("\\", "\\\\") for key, value in settings.items()))
        if not (self.data / "meta.properties").exists():
            release = ["--release-version", self.release] if self.release else []
            tools.run(self.java("kafka.tools.StorageTool", "format", "--standalone", "-t", "Y29tcGF0LXRlc3RzLTAwMQ",
                                "-c", str(file), *release), "StorageTool format")


class Brokers:
    """Hands out brokers of the chosen kind: shared ones by their properties, or a fresh one."""

    def __init__(self, make, external=None):
        self.make, self.external, self.shared = make, external, {}
        self.fresh = []
        # Those that have ended since `take_panics` was called.
        self.ended = []

    def get(self, properties=None):
        """A running broker with these properties, shared with other suites."""
        if self.external:
            return self.external
        key = tuple(sorted((properties or {}).items()))
        self.remove_dead()
        if key not in self.shared:
            self.shared[key] = self.make(dict(key))
            self.shared[key].start()
        return self.shared[key]

    def remove_dead(self) -> None:
        """No suite stops a shared broker, so its end counts as a panic."""
        for key, broker in list(self.shared.items()):
            if broker.process and broker.process.poll() is not None:
                broker.panics.append(f"a shared broker has exited with {broker.process.returncode}: {broker.tail()}")
                self.adopt(self.shared.pop(key))

    def own(self, properties=None, release=None):
        """A fresh broker that the case may stop, kill and look into; its data directory is formatted for `release`."""
        if self.external:
            raise Skip("needs a broker that this run may stop and whose files it can see")
        broker = self.adopt(self.make(properties or {}))
        broker.release = release
        return broker.start()

    def adopt(self, broker):
        """A broker that goes away at the end of the suite."""
        self.fresh.append(broker)
        return broker

    def close_fresh(self):
        while self.fresh:
            self.ended.append(self.fresh.pop())
            self.ended[-1].close()

    def take_panics(self) -> list[str]:
        """The panics of all brokers since the last call."""
        self.remove_dead()
        found = []
        for broker in [*self.ended, *self.fresh, *self.shared.values()]:
            if isinstance(broker, Ottla):
                broker.find_panics()
                found += broker.panics
                broker.panics.clear()
        self.ended.clear()
        return found

    def close(self):
        self.fresh += self.shared.values()
        self.shared.clear()
        self.close_fresh()
