"""Ottla takes the place of the nodes of each release of Apache Kafka, and gives it back, while clients go on."""

import contextlib
import json
import subprocess
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from harness import schema, wire
from harness.apart import Apart
from harness.cluster import launch
from harness.context import Context
from harness.load import Load, client
from harness.waiting import assert_eventually, wait_until

from .machines import APP, NEWEST, PATIENCE_S, Machine, Site, errors_in, lines_of

SUITE = Apart("migration", "Apache Kafka 3.6.2, 3.9.1, 4.1.2 and 4.4.0")
RELEASES = ("3.6", "3.9", "4.1")
PROGRAM = Path(__file__).with_name("application.py")
KEYED = "keyed"
KEYS = 20
UNSUPPORTED_VERSION = 35
PREFERRED = 0
# What Apache Kafka logs for a record or a file that it cannot read.
UNREADABLE = ("Error loading", "Failed to load", "fatal", "Unknown", "corrupt", "Corrupt", "Error while loading")
# It uses the same words if a failover or a shutdown interrupts the loading.
INTERRUPTED = ("NotLeaderOrFollower", "Coordinator loader is closed")


class Application:
    """A user with a password and ACLs, who overwrites the keys of a compacted topic."""

    def __init__(self, site: Site) -> None:
        self.site, self.round = site, 0
        for line in (f"user add {APP}", f"acl add --principal {APP} --operation read,write --topic {KEYED}",
                     *(f"acl add --principal ANONYMOUS --operation all --{kind} '*'" for kind in ("topic", "group", "transactional-id")),
                     f"topic create {KEYED} closed --partitions 1 --config cleanup.policy=compact --config segment.ms=100 "
                     "--config min.cleanable.dirty.ratio=0.01"):
            site.brokers[0].ottla(f"ottla {line}")

    def run(self, topic: str, *records: str) -> subprocess.CompletedProcess[str]:
        settings = json.dumps({"bootstrap.servers": self.site.secured, **self.site.login(APP)})
        return subprocess.run(client(PROGRAM, settings, topic, *records), capture_output=True, text=True, timeout=PATIENCE_S, check=False)

    def read(self) -> list[str]:
        done = self.run(KEYED)
        assert done.returncode == 0, done.stderr
        return done.stdout.split()

    def goes_on(self) -> None:
        """It finds its last values, writes new ones, and may do no more than before."""
        def has_last_values() -> bool:
            return dict(record.split(":") for record in self.read()) == {f"key-{key}": str(self.round) for key in range(KEYS * bool(self.round))}
        assert_eventually(has_last_values, f"the values of round {self.round}", PATIENCE_S)
        self.round += 1
        written = self.run(KEYED, *(f"key-{key}:{self.round}" for key in range(KEYS)))
        assert written.returncode == 0, written.stderr
        refused = self.run("closed", "a:b")
        assert "TOPIC_AUTHORIZATION_FAILED" in refused.stderr, refused


@contextlib.contextmanager
def in_use(context: Context, site: Site, *, all_stop: bool, protocols: Sequence[str] = ()) -> Iterator[tuple[Application, Load]]:
    """Nothing is lost or doubled in this block, and Apache Kafka can read all that it finds. After a restart it knows only
    the last batch of a producer, so there must be no other in flight if all brokers stop."""
    application = Application(site)
    protocols = protocols or (("classic", "consumer") if site.release >= "4" else ("classic",))
    with Load(context, site.bootstrap, "moved", pause_s=0.05, consumers="java", protocols=protocols, in_flight=1 if all_stop else 5) as load:
        site.wait_until_healthy()
        application.goes_on()
        yield application, load
    assert_eventually(lambda: len(application.read()) < application.round * KEYS, "compaction", PATIENCE_S, pause_s=1)
    errors = [line for machine in site.machines for line in errors_in(machine.log, *UNREADABLE)]
    errors = [line for line in errors if not any(words in line for words in INTERRUPTED)]
    assert not errors, errors[:3]


def progresses(application: Application, load: Load) -> None:
    """All clients get further."""
    def marks() -> list[int]:
        return [len(load.writer.lines()), list(load.outcomes().values()).count("committed"),
                *(sum(group.ledger.committed.values()) for group in load.groups)]
    before = marks()
    application.goes_on()
    load.wait("progress", lambda: all(now > then for now, then in zip(marks(), before)))


def refuses_consumer_protocol(machine: Machine) -> None:
    with wire.Connection(machine.bootstrap) as connection:
        answer = connection.call(schema.CONSUMER_GROUP_HEARTBEAT, 0, {
            "group_id": "new", "member_id": "", "member_epoch": 0, "rebalance_timeout_ms": 1000, "subscribed_topic_names": [KEYED],
            "topic_partitions": []})
    assert answer["error_code"] == UNSUPPORTED_VERSION, answer


def exchange(release: str, context: Context) -> None:
    """Each broker is exchanged and goes back. On each way, one is killed instead of stopped, and so is one that has just begun."""
    serve, _status = lines_of("rolling-replacement")
    site = Site(context, release, has_both_roles=False)
    with in_use(context, site, all_stop=False) as clients:
        site.check_move("exchange")
        for successor in (serve, ""):
            for broker in site.brokers:
                (broker.kill if broker.node == 2 else broker.stop)()
                if successor and broker.node == 3:
                    broker.serve = successor
                    broker.start().kill()
                site.start([broker], successor)
                progresses(*clients)
                if successor and release < "4":
                    refuses_consumer_protocol(broker)


def takes_the_lead(broker: Machine, topic: str) -> bool:
    """Asks for the election of the preferred leaders, and returns whether the broker leads a partition of the topic."""
    with wire.Connection(broker.bootstrap, PATIENCE_S) as connection:
        connection.call(schema.ELECT_LEADERS, 1, {"election_type": PREFERRED, "timeout_ms": 15000, "topic_partitions": None})
        [found] = connection.call(schema.METADATA, 5, {"topics": [{"name": topic}]})["topics"]
    return any(partition["leader_id"] == broker.node for partition in found["partitions"])


@SUITE.case
def one_broker_and_rollback(context: Context) -> None:
    """Ottla replaces one broker of a running cluster of the newest release, and Apache Kafka then takes the directory back."""
    serve, _status = lines_of("rolling-replacement")
    site = Site(context, NEWEST, has_both_roles=False)
    with in_use(context, site, all_stop=False, protocols=("classic",)) as (application, load):
        site.check_move("exchange")
        broker = site.brokers[0]
        broker.ottla("ottla acl add --principal ANONYMOUS --operation alter --cluster")
        for successor in (serve, ""):
            broker.stop()
            site.start([broker], successor)
            wait_until(lambda: takes_the_lead(broker, load.counted), "the preferred leader", PATIENCE_S, pause_s=0.5)
            progresses(application, load)


def one_stop(release: str, is_dynamic: bool, context: Context) -> None:
    """Three nodes with both roles move in and go back. A first attempt is given up while Apache Kafka still runs on two."""
    serve, _status = lines_of("offline-cutover")
    [hand_back] = lines_of("rollback-after-a-cutover")
    site = Site(context, release, has_both_roles=True, is_dynamic=is_dynamic)
    with in_use(context, site, all_stop=True) as (application, load):
        first = site.brokers[0]
        first.stop()
        refusal = first.run(serve).stderr
        voters = f"controller.quorum.voters={','.join(f'{one.node}@{one.controller}' for one in site.brokers)}"
        assert "ottla.metadata.import.enable=true" in refusal and (voters in refusal) == is_dynamic, refusal
        first.serve = f"{serve} --override {voters} --override ottla.metadata.import.enable=true"
        launch(first)
        wait_until(lambda: "cannot be in one quorum" in first.log.read_text(errors="replace"), "the reason to wait", PATIENCE_S)
        first.stop()
        site.start([first])

        site.check_move("one-stop")
        assert set(lines_of("offline-cutover", ["properties"])) <= set(first.file.read_text().splitlines())
        site.stop()
        written, began = len(load.writer.lines()), time.monotonic()
        for machine in site.machines:
            machine.serve = serve
            launch(machine)
        wait_until(lambda: len(load.writer.lines()) > written + 10, "writes", PATIENCE_S, check=site.check_running)
        print(f"Apache Kafka {release}: writes resumed {time.monotonic() - began:.1f} s after the first start of Ottla", flush=True)
        site.wait_until_healthy()
        first.ottla("ottla topic create of-ottla --config compression.lz4.level=3")
        progresses(application, load)

        site.stop()
        for machine in site.machines:
            printed = machine.ottla(hand_back)
            assert "is ready for Apache Kafka: cluster" in printed, printed
            assert ("compression.lz4.level of of-ottla" in printed) == (release == "3.6"), printed
        site.start(site.machines)
        assert "of-ottla" in first.ottla("ottla topic list")
        first.ottla("ottla topic create of-kafka")
        progresses(application, load)


def roll_back_by_image(site: Site) -> None:
    """Starts Apache Kafka without `ottla metadata rollback`, as the scripts of Strimzi and Bitnami do. It refuses, and the command still works."""
    [hand_back] = lines_of("rollback-after-a-cutover")
    for machine in site.machines:
        (machine.data / "__cluster_metadata-0/quorum-state").unlink(missing_ok=True)
    voter = next(it for it in site.machines if (it.data / "__cluster_metadata-0/raft").exists())
    voter.serve = ""
    voter.start()
    wait_until(lambda: "run-ottla-metadata-rollback-first" in voter.log.read_text(errors="replace"), "the refusal", PATIENCE_S)
    voter.kill()
    for machine in site.machines:
        machine.ottla(hand_back)
    site.start(site.machines)


@SUITE.case
def second_migration(context: Context) -> None:
    """Three nodes with both roles roll back to Apache Kafka 3.9, which insists on `ottla metadata rollback`, and migrate again with what it has added.
    Ottla has refused what that release cannot read."""
    serve, _status = lines_of("offline-cutover")
    site = Site(context, "3.9", has_both_roles=True)
    first = site.brokers[0]
    with in_use(context, site, all_stop=True) as clients:
        def migrate() -> None:
            site.check_move("one-stop")
            site.stop()
            site.start(site.machines, serve)
            progresses(*clients)

        migrate()
        refused = first.run(f"ottla acl add --principal {APP} --operation two-phase-commit --transactional-id any")
        assert "require metadata version 4.1-IV0" in refused.stdout + refused.stderr, refused
        site.stop()
        roll_back_by_image(site)
        for line in ("topic create of-kafka", "user add of-kafka", "acl add --principal of-kafka --operation read --topic of-kafka"):
            first.ottla(f"ottla {line}")
        progresses(*clients)
        migrate()
        for kind in ("topic", "user", "acl"):
            assert "of-kafka" in first.ottla(f"ottla {kind} list")


def separate_controller(context: Context) -> None:
    """Ottla's controller refuses a broker of Apache Kafka 3.6, whose directory stays usable. All nodes go back."""
    serve, _status = lines_of("offline-cutover")
    [hand_back] = lines_of("rollback-after-a-cutover")
    site = Site(context, "3.6", has_both_roles=False)
    with in_use(context, site, all_stop=True) as clients:
        controller, *others, old = site.machines
        for broker in others:
            broker.stop()
            site.start([broker], serve)
        controller.stop()
        controller.serve = serve
        controller.start()
        wait_until(lambda: f"refusing broker {old.node}" in controller.log.read_text(errors="replace"), "the refusal", PATIENCE_S)
        old.kill()
        progresses(*clients)
        for machine in [*others, controller]:
            machine.stop()
            assert "is ready for Apache Kafka" in machine.ottla(hand_back)
        site.start(site.machines)
        progresses(*clients)


SUITE.cases += [(f"exchange-{release}", partial(exchange, release)) for release in RELEASES]
SUITE.cases += [(f"one-stop-{release}{'-dynamic' * is_dynamic}", partial(one_stop, release, is_dynamic))
                for release, is_dynamic in (("3.6", False), ("3.9", False), ("3.9", True), ("4.1", True), (NEWEST, False))]
SUITE.cases.append(("separate-controller-3.6", separate_controller))
