"""Three nodes have their defaults and 256 MiB each, which the kernel enforces. Clients ask for several times that much. They may
have to wait or be refused, but no node is killed, only a paused one is fenced, and a modest client is served meanwhile."""

import gzip
import signal
import socket
import ssl
import struct
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from harness import schema, session, wire
from harness.batch import batch, record
from harness.broker import free_port
from harness.certificates import EC, Authority
from harness.context import Context
from harness.control_group import ControlGroup
from harness.suite import Skip, Suite
from harness.voters import REPLICATED, VOTERS, Voters
from harness.waiting import wait_until

SUITE = Suite("memory-limit", "raw frames")
SUITES = [SUITE]
MIB = 1 << 20
LIMIT = 256 * MIB
PATIENCE_S = 180
PARTITIONS = 12
INVALID_COMMIT_OFFSET_SIZE, GROUP_MAX_SIZE_REACHED, INVALID_RECORD = 28, 81, 87
GZIP = 1


class LimitedCluster:
    """Node 1 leads all partitions of the topics `busy` and `modest`. With `has_tls`, clients and followers use TLS."""

    def __init__(self, context: Context, has_tls: bool) -> None:
        if context.brokers.external or context.options.broker == "kafka":
            raise Skip("is about Ottla's memory")
        context.brokers.close_fresh()
        self.context = context
        self.paused: set[int] = set()
        shared = {**REPLICATED, "offsets.topic.replication.factor": "3", "offsets.topic.num.partitions": "3"}
        self.voters = Voters(context, dict.fromkeys(VOTERS, shared), short_sessions=False)
        self.groups = {number: ControlGroup(context, LIMIT) for number in VOTERS}
        self.addresses = {number: str(node.bootstrap) for number, node in self.voters.nodes.items()}
        self.tls = self.add_tls() if has_tls else None
        for number, node in self.voters.nodes.items():
            node.launcher = self.groups[number].launcher
        self.voters.start()
        with self.connect() as connection:
            for name in ("busy", "modest"):
                [answer] = connection.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 60000, "topics": [{
                    "name": name, "num_partitions": -1, "replication_factor": -1,
                    "assignments": [{"partition_index": index, "broker_ids": VOTERS} for index in range(PARTITIONS)]}]})["topics"]
                session.ok("CreateTopics", answer["error_code"])
            wait_until(lambda: not session.not_ready(connection, "modest", PARTITIONS), "leaders", PATIENCE_S)
        self.voters.wait_until_whole()

    def add_tls(self) -> ssl.SSLContext:
        authority = Authority(self.context.temp(), "authority")
        keys = authority.issue("node", EC, "serverAuth,clientAuth")
        for number, node in self.voters.nodes.items():
            self.addresses[number] = f"127.0.0.1:{free_port()}"
            node.properties |= {"listeners": f"{node.properties['listeners']},SSL://{self.addresses[number]}",
                                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL",
                                "inter.broker.listener.name": "SSL", "ssl.keystore.type": "PEM", "ssl.keystore.location": str(keys),
                                "ssl.truststore.type": "PEM", "ssl.truststore.location": str(authority.certificate)}
        return ssl.create_default_context(cafile=authority.certificate)

    def connect(self, number: int = 1) -> wire.Connection:
        connection = wire.Connection(self.addresses[number], PATIENCE_S)
        connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.tls:
            connection.socket = self.tls.wrap_socket(connection.socket, server_hostname="127.0.0.1")
        return connection

    def endure(self, what: str, load: Callable[[], None]) -> None:
        """Runs `load`, beside a client that writes and reads. Version 1 does not enforce the sum with the sockets, so it is checked."""
        is_over, peaks = threading.Event(), dict.fromkeys(VOTERS, (0, 0, 0))

        def measure() -> None:
            while not is_over.wait(0.02):
                for number, group in self.groups.items():
                    own, sockets = group.anonymous(), group.sockets()
                    peaks[number] = max(peaks[number], (own + sockets, own, sockets))

        def be_modest() -> None:
            with self.connect() as connection:
                while not is_over.wait(0.2):
                    written = session.produce(connection, "modest", session.one_batch())
                    session.ok("a modest write", written["error_code"])
                    assert session.fetch(connection, "modest", written["base_offset"])["records"], "a modest read got nothing"

        with ThreadPoolExecutor() as pool:
            beside = [pool.submit(measure), pool.submit(be_modest)]
            try:
                load()
            finally:
                is_over.set()
                print(f"{what}: MiB of each node and of its sockets:", *(f"{own // MIB}+{sockets // MIB}" for _, own, sockets in peaks.values()),
                      file=sys.stderr)
                self.voters.check_running()
        for one in beside:
            one.result()
        assert all(total < LIMIT for total, _, _ in peaks.values()), f"{what}: {peaks}"

    def produce(self, producers: int, requests: int, records: bytes) -> set[int]:
        """Each producer sends all its requests before it reads an answer. Returns the error codes."""
        bodies = [wire.body_bytes(schema.PRODUCE, 7, {**session.produce_body("busy", records, partition=index), "timeout_ms": PATIENCE_S * 1000})
                  for index in range(PARTITIONS)]

        def exchange(number: int, connection: wire.Connection) -> list[int]:
            ids = [connection.send(schema.PRODUCE, 7, bodies[(number + turn) % PARTITIONS]) for turn in range(requests)]
            return [connection.receive(schema.PRODUCE, 7, one)["topics"][0]["partitions"][0]["error_code"] for one in ids]

        def write(number: int, connection: wire.Connection) -> list[int]:
            """On a busy machine a producer may pause within a request. If it holds memory that others wait for, it is disconnected."""
            try:
                return exchange(number, connection)
            except (wire.Closed, ConnectionError, ssl.SSLError):
                wait_until(lambda: b"arrived too slowly" in self.voters.nodes[1].log.read_bytes(), "the reason for a closed connection")
            print(f"producer {number} was too slow, and sends again", file=sys.stderr)
            with self.connect() as another:
                return write(number, another)
        with ExitStack() as stack, ThreadPoolExecutor(producers) as pool:
            connections = [stack.enter_context(self.connect()) for _ in range(producers)]
            return {code for codes in pool.map(write, range(producers), connections) for code in codes}

    def burst(self, producers: int, requests: int, size: int) -> None:
        """A follower pauses meanwhile, so that nothing is committed."""
        records, number = session.one_batch(bytes(size)), 2 if self.voters.leader() == 3 else 3
        follower = self.voters.nodes[number].process
        self.paused.add(number)
        follower.send_signal(signal.SIGSTOP)
        threading.Timer(2, follower.send_signal, [signal.SIGCONT]).start()
        assert self.produce(producers, requests, records) == {0}

    def stall_consumers(self) -> None:
        """300 consumers do not read their responses of 12 MB. Another one gets its response whole."""
        body = session.fetch_body("busy", 0, 11, max_bytes=50 * MIB)
        [first] = body["topics"][0]["partitions"]
        body["topics"][0]["partitions"] = [{**first, "partition": index, "partition_max_bytes": MIB} for index in range(PARTITIONS)]
        with ExitStack() as stack:
            for _ in range(300):
                stalled = stack.enter_context(self.connect())
                stalled.send(schema.FETCH, 11, body)
                assert struct.unpack(">i", stalled.read_exactly(4))[0] > PARTITIONS * 900_000
            answer = stack.enter_context(self.connect()).call(schema.FETCH, 11, body)
            assert all(len(one["records"]) > 900_000 for one in answer["topics"][0]["partitions"])

    def decompress(self) -> None:
        """Batches of a few kilobytes hold records of many megabytes."""
        def packed(size: int) -> bytes:
            return batch([b""], timestamp=int(time.time() * 1000), attributes=GZIP, records=gzip.compress(record(bytes(size))))
        assert self.produce(8, 2, packed(15 * MIB)) == {0}
        assert self.produce(8, 2, packed(95 * MIB)) == {INVALID_RECORD}

    def abandon_groups(self) -> None:
        """New groups commit offsets with long metadata until each node refuses them. Then all nodes are scraped."""
        topics = [{"name": name, "partitions": [{"partition_index": index, "committed_offset": 1, "committed_metadata": "m" * 2000}
                                                for index in range(PARTITIONS)]} for name in ("busy", "modest")]

        def fill(number: int) -> None:
            with self.connect(number) as connection:
                session.find_coordinator(connection, "first")
                for group in range(30_000):
                    answer = connection.call(schema.OFFSET_COMMIT, 2, {"group_id": f"group-{group}", "generation_id_or_member_epoch": -1,
                                                                       "retention_time_ms": -1, "topics": topics})
                    code = answer["topics"][0]["partitions"][0]["error_code"]
                    if code in (INVALID_COMMIT_OFFSET_SIZE, GROUP_MAX_SIZE_REACHED):
                        return
                    assert code in (0, *session.COORDINATOR_NOT_READY), f"a commit got error {code}"
            raise AssertionError(f"node {number} has refused no group")
        with ThreadPoolExecutor() as pool:
            list(pool.map(fill, VOTERS))
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        for node in self.voters.nodes.values():
            with direct.open(f"http://{node.properties['ottla.http.listener']}/metrics", timeout=PATIENCE_S) as answer:
                assert b"kafka_consumergroup_current_offset_sum{" in answer.read()

    def endure_all(self) -> None:
        self.endure("abandoned groups", self.abandon_groups)
        self.endure("large requests", lambda: self.burst(150, 3, 1_000_000))
        self.endure("small requests", lambda: self.burst(300, 16, 60_000))
        self.endure("stalled consumers", self.stall_consumers)
        self.endure("compressed records", self.decompress)
        self.voters.wait_until_whole()
        for number, node in self.voters.nodes.items():
            log = node.log.read_text(errors="replace")
            assert "the memory limit is 256 MiB" in log, f"node {number} does not name its limit"
            for line in log.splitlines():
                assert "broker fenced" not in line or any(f"node {one}," in line for one in self.paused), line


@SUITE.case
def the_limit_is_enforced(context: Context) -> None:
    """A program that takes more is killed, so the other cases prove something."""
    done = subprocess.run([*ControlGroup(context, LIMIT).launcher, sys.executable, "-c", f"b'x' * {LIMIT}"], check=False)
    assert done.returncode == -signal.SIGKILL, done.returncode


@SUITE.case
def plaintext(context: Context) -> None:
    """Groups, bursts of producers, stalled consumers and compressed records."""
    LimitedCluster(context, has_tls=False).endure_all()


@SUITE.case
def tls(context: Context) -> None:
    """The same, with TLS for clients and followers."""
    LimitedCluster(context, has_tls=True).endure_all()
