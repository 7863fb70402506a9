"""Apache Kafka's share consumers: each record is delivered, none stays locked, none that was accepted comes again."""

import collections
import json
import random
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from harness import kcat, session, tools, wire
from harness.broker import ApacheKafka
from harness.context import Context
from harness.suite import Suite
from harness.waiting import wait_until

HERE = Path(__file__).resolve().parent
PARTITIONS = 2
WAIT_S = 90
# How long a record stays locked for a member that is gone, ms. Apache Kafka accepts no less.
LOCK_MS = 15_000

SUITE = Suite("share-groups", "kafka-clients 4.4.0")
SUITES = [SUITE]


def command(name, *arguments):
    """The command line of a tool."""
    return [tools.java(), "-Xmx160m",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", tools.maven(HERE), f"org.apache.kafka.tools.{name}",
            *map(str, arguments)]


class Member:
    """A VerifiableShareConsumer, whose events are read as they come."""

    def __init__(self, group, *more):
        self.group = group
        self.errors = open(group.folder / f"member-{len(group.members)}", "wb")
        self.process = subprocess.Popen(
            command("VerifiableShareConsumer", "--bootstrap-server", group.bootstrap, "--topic", group.topic, "--group-id", group.topic,
                    "--offset-reset-strategy", "earliest", *more),
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=self.errors, text=True)
        self.reader = threading.Thread(target=self.read)
        self.reader.start()

    def read(self):
        for line in self.process.stdout:
            if line.startswith("{"):
                self.group.hear(json.loads(line))

    def kill(self):
        """kill -9."""
        self.process.kill()
        self.close()

    def stop(self):
        """A clean end, which releases its records."""
        self.process.terminate()
        self.close()

    def close(self):
        self.process.wait(60)
        self.reader.join(60)
        self.errors.close()


class Group:
    """The members of a share group, and what became of each record."""

    def __init__(self, context, broker, name):
        self.bootstrap, self.topic = broker.bootstrap, context.topic(name)
        self.folder = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=context.temp()))
        self.lock = threading.Lock()
        self.members, self.produced = [], 0
        self.deliveries, self.accepted, self.wrong = collections.Counter(), set(), []
        with wire.Connection(self.bootstrap) as connection:
            session.finalize(connection, "share.version", 2)
            session.create_topic(connection, self.topic, partitions=PARTITIONS)
        context.on_close(self.close)

    def start(self, *more):
        self.members.append(Member(self, *(more or ("--acknowledgement-mode", "sync"))))
        return self.members[-1]

    def produce(self, count):
        """Writes this many records to each partition."""
        values = "".join(f"{index}\n" for index in range(count)).encode()
        for partition in range(PARTITIONS):
            kcat.kcat("-b", self.bootstrap, "-P", "-t", self.topic, "-p", str(partition), "-X", "acks=all", input=values)
        self.produced += count

    def everything(self):
        return {(partition, offset) for partition in range(PARTITIONS) for offset in range(self.produced)}

    def hear(self, event):
        """An event of a member."""
        places = {(one["partition"], offset) for one in event.get("partitions", []) for offset in one["offsets"]}
        with self.lock:
            if event["name"] == "records_consumed":
                self.deliveries.update(places)
                if again := places & self.accepted:
                    self.wrong.append(f"{len(again)} records came after they were accepted: {sorted(again)[:3]}")
            elif event["name"] == "offsets_acknowledged" and event["success"]:
                if twice := places & self.accepted:
                    self.wrong.append(f"{len(twice)} records were accepted twice: {sorted(twice)[:3]}")
                self.accepted |= places

    def wait(self, holds, what, seconds=WAIT_S):
        deadline = time.monotonic() + seconds
        while not holds():
            assert time.monotonic() < deadline, f"{what}: {self.state()}"
            for member in self.members:
                assert member.process.poll() is None or member.errors.closed, f"a member has ended: {self.state()}"
            time.sleep(0.1)

    def state(self):
        errors = "\n".join(file.read_text(errors="replace")[-800:] for file in self.folder.iterdir())
        left = self.everything() - self.accepted
        return (f"{len(self.accepted)} of {len(self.everything())} records accepted, {len(self.deliveries)} delivered, "
                f"missing {sorted(left)[:4]} {errors}")

    def wait_for_all(self):
        """Until each record was accepted."""
        self.wait(lambda: self.everything() <= self.accepted, "records are missing")
        assert self.everything() <= self.deliveries.keys(), self.state()
        assert not self.wrong, self.wrong

    def lag(self):
        """The records that the broker still has for the group."""
        done = subprocess.run(command("consumer.group.ShareGroupCommand", "--bootstrap-server", self.bootstrap, "--describe", "--offsets",
                                      "--group", self.topic), capture_output=True, text=True, check=False, timeout=60)
        assert done.returncode == 0, done.stderr[-500:]
        head, *rows = [line.split() for line in done.stdout.splitlines() if line.strip()]
        return sum(int(dict(zip(head, row))["LAG"]) for row in rows)

    def close(self):
        for member in self.members:
            if not member.errors.closed:
                member.kill()


@SUITE.case
def three_members(context):
    """Three members of a group get each record once, whenever it was written, and the group has no lag."""
    group = Group(context, context.broker(), "shared")
    group.produce(2_000)
    for _ in range(3):
        group.start()
    group.wait_for_all()
    group.produce(2_000)
    group.wait_for_all()
    assert set(group.deliveries.values()) == {1}, group.deliveries.most_common(3)
    for member in group.members:
        member.stop()
    assert group.lag() == 0


@SUITE.case
def kills(context):
    """Members and broker are killed with kill -9: records that were not accepted come again, others do not."""
    broker = context.own_broker({"group.share.min.record.lock.duration.ms": "1000", "group.share.record.lock.duration.ms": str(LOCK_MS)})
    group = Group(context, broker, "killed")
    seed = random.randrange(1 << 32)
    context.note(f"seed {seed}")
    rng = random.Random(seed)
    for _ in range(3):
        group.start()
    for turn in range(4):
        some = len(group.accepted) + rng.randrange(1, 3_000)
        group.produce(3_000)
        group.wait(lambda at=some: len(group.accepted) >= at, "no progress")
        if turn % 2:
            broker.kill()
            broker.start()
        else:
            victim = group.members[turn % 3]
            victim.kill()
            group.start()
    group.wait(lambda: group.lag() == 0, "records stay locked")
    assert group.everything() <= group.deliveries.keys(), group.state()
    assert not group.wrong, group.wrong


@SUITE.case
def all_kinds_of_acknowledgement(context):
    """Records are accepted, rejected, released until their deliveries are used up, or renewed and then accepted."""
    group = Group(context, context.broker(), "kinds")
    group.produce(200)
    group.start("--acknowledgement-mode", "sync", "--ack-pattern", "accept,reject,release,renew")
    expected = {place: 5 if place[1] % 4 == 2 else 1 for place in group.everything()}
    group.wait(lambda: all(group.deliveries[place] >= count for place, count in expected.items()), "records were not delivered")
    group.members[0].stop()
    assert group.lag() == 0
    found = {place: group.deliveries[place] for place, count in expected.items() if place[1] % 4 == 2}
    assert set(found.values()) == {5}, found


@SUITE.case
def console_consumer(context):
    """kafka-console-share-consumer prints every record."""
    group = Group(context, context.broker(), "console")
    # It sets where the group starts to read, and ends.
    group.start("--max-messages", 0).close()
    group.produce(500)
    done = subprocess.run(command("consumer.ConsoleShareConsumer", "--bootstrap-server", group.bootstrap, "--topic", group.topic, "--group",
                                  group.topic, "--max-messages", 1_000, "--timeout-ms", 30_000),
                          capture_output=True, text=True, check=False, timeout=90)
    assert sorted(done.stdout.split()) == sorted([str(index) for index in range(500)] * 2), done.stdout[-200:] + done.stderr[-500:]


@SUITE.case
def performance_tool(context):
    """kafka-share-consumer-perf-test reads as many records as there are."""
    group = Group(context, context.broker(), "performance")
    group.start()
    group.produce(500)
    group.wait_for_all()
    group.members[0].stop()
    group.produce(20_000)
    done = subprocess.run(command("ShareConsumerPerformance", "--bootstrap-server", group.bootstrap, "--topic", group.topic, "--group",
                                  group.topic, "--num-records", 40_000, "--timeout", 30_000),
                          capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 0, done.stdout[-300:] + done.stderr[-500:]
    head, *rows = [[word.strip() for word in line.split(",")] for line in done.stdout.strip().splitlines()]
    read = dict(zip(head, rows[-1]))
    assert int(read["data.consumed.in.nMsg"]) >= 40_000, done.stdout


def dead_letters_of(context: Context, broker: object) -> list[str]:
    """Has a group give up two of three records, and returns the dead letters: partition, value and headers."""
    group = Group(context, broker, "given-up")
    topic = f"dlq.{group.topic}"
    configs = {"errors.deadletterqueue.topic.name": topic, "errors.deadletterqueue.copy.record.enable": "true",
               "share.delivery.count.limit": "2"}
    done = subprocess.run(command("ConfigCommand", "--bootstrap-server", group.bootstrap, "--alter", "--entity-type", "groups",
                                  "--entity-name", group.topic, "--add-config", ",".join(f"{key}={value}" for key, value in configs.items())),
                          capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    group.produce(30)
    group.start("--acknowledgement-mode", "sync", "--ack-pattern", "accept,reject,release")
    letters: list[str] = []

    def are_all_there() -> bool:
        done = kcat.kcat("-b", group.bootstrap, "-C", "-t", topic, "-e", "-q", "-f", "%p %s %h\n", stdout=subprocess.PIPE)
        letters[:] = done.stdout.decode().splitlines()
        return len(letters) >= 20 * PARTITIONS
    with wire.Connection(group.bootstrap) as connection:
        wait_until(lambda: not session.not_ready(connection, topic, 1), "the topic for dead letters exists", WAIT_S)
    group.wait(are_all_there, "dead letters are missing")
    group.members[0].stop()
    assert group.lag() == 0
    return sorted(letters)


@SUITE.case
def dead_letters(context: Context) -> None:
    """What a group gives up comes to its dead-letter topic, which the broker creates, with the headers that Apache Kafka writes."""
    settings = {"errors.deadletterqueue.auto.create.topics.enable": "true"}
    ours = dead_letters_of(context, context.own_broker(settings))
    theirs = dead_letters_of(context, context.brokers.adopt(ApacheKafka(settings)).start())
    assert ours == theirs, [pair for pair in zip(ours, theirs) if pair[0] != pair[1]][:3]
