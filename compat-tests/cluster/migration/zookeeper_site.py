"""A cluster of Apache Kafka 3.9 that began on ZooKeeper, was upgraded, and was migrated to KRaft by Kafka's own steps.

That history is made once. Each case gets copies of the data directories.
"""

import json
import re
import shutil
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

from harness import schema, tools, wire
from harness.broker import Brokers, Started, free_port
from harness.cluster import launch, listens
from harness.context import Context
from harness.load import client
from harness.waiting import assert_eventually, wait_until

from .machines import NODE, PASSWORD, PATIENCE_S, SCRAM, Machine, Site, lines_of

RELEASE = "3.9"
PROGRAM = Path(__file__).with_name("old_application.py")
USER = "legacy"
# The values of `ZkMigrationState`.
DUAL_WRITE, FINALIZED = 1, 3
SETUP = (
    f"user add {USER}",
    *(f"acl add --principal {USER} --operation all --{kind} old- --prefix" for kind in ("topic", "group", "transactional-id")),
    f"acl add --principal {USER} --operation delete --topic old-orders --deny",
    f"quota set --user {USER} producer_byte_rate=10MB",
    "quota set --user 'CN=a b,O=c' --client-id reports consumer_byte_rate=5MB",
    "quota set --default-client-id request_percentage=400",
    "quota set --default-ip connection_creation_rate=1000",
    "cluster config --set log.retention.ms=20d",
    "topic create old-orders --partitions 3 --config retention.ms=30d --config message.downconversion.enable=false",
    "topic create old-format --partitions 3 --config message.format.version=0.10.2",
)
LISTS = ("acl list", "quota list", "user list")


class ZooKeeper(Started):
    name = "zookeeper"

    def __init__(self, machine: Machine) -> None:
        super().__init__({})
        self.machine, self.port = machine, free_port()
        self.address = f"127.0.0.1:{self.port}"

    def command(self) -> list[str]:
        file = self.directory / "zoo.cfg"
        file.write_text(f"dataDir={self.data}\nclientPort={self.port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n")
        return self.machine.java("org.apache.zookeeper.server.ZooKeeperServerMain", str(file))

    def ready(self) -> bool:
        return listens(f"//{self.address}")


class OldSite(Site):
    """Three brokers and a controller, with what the cluster has had since its time on ZooKeeper."""

    def __init__(self, context: Context) -> None:
        self.rounds = 1
        self.listed: set[str] = set()
        super().__init__(context, RELEASE, has_both_roles=False)

    @property
    def controller(self) -> Machine:
        return self.machines[0]

    def application(self, *words: str, settings: dict[str, str] | None = None) -> str:
        login = json.dumps(settings or {"bootstrap.servers": self.secured, **self.login(USER)})
        done = subprocess.run(client(PROGRAM, login, *words), capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)
        assert done.returncode == 0, done.stderr[-1500:]
        return done.stdout

    def lists(self) -> set[str]:
        return {line for command in LISTS for line in self.brokers[0].ottla(f"ottla {command} --json").splitlines()}

    def has_records_and_offsets(self, *topics: str, settings: dict[str, str] | None = None) -> None:
        records = {"old-orders": [str(number + 1) for number in range(self.rounds)], "old-format": ["v1"]}
        expected = {**{topic: [records[topic]] * 3 for topic in topics}, "old-billing": [self.rounds] * 3}

        def has_all() -> bool:
            found = json.loads(self.application("read", *topics, settings=settings))
            self.context.note(f"expected {expected}, found {found}" * (found != expected))
            return found == expected
        assert_eventually(has_all, "the records and offsets of the old application", PATIENCE_S, pause_s=1)

    def has_its_history(self) -> None:
        """Nothing from ZooKeeper's time is missing, and the old application goes on."""
        missing = self.listed - self.lists()
        assert not missing, missing
        assert str(30 * 86_400_000) in self.brokers[0].ottla("ottla topic describe old-orders")
        assert str(20 * 86_400_000) in self.brokers[0].ottla("ottla cluster config")
        self.has_records_and_offsets("old-orders", "old-format")
        self.rounds += 1
        self.application("write", str(self.rounds))

    def migration_state(self) -> int:
        """The last one in the controller's metadata log."""
        folder = self.controller.data / "__cluster_metadata-0"
        files = [*sorted(folder.glob("*.checkpoint"))[-1:], *sorted(folder.glob("*.log"))]
        printed = self.controller.run(f"ottla metadata dump {' '.join(map(str, files))}").stdout
        return int(["0", *re.findall(r'"zkMigrationState": ?(\d)', printed)][-1])

    def stop_in_order(self) -> None:
        """The brokers at once, and then the controller."""
        for role in ("broker", "controller"):
            self.stop([one for one in self.machines if one.roles == role])


class Original(OldSite):
    """The cluster that lives through the history."""

    def begin(self, settings: dict[str, str], format_options: list[str]) -> None:
        zookeeper = self.context.brokers.adopt(ZooKeeper(self.controller)).start()
        tools.run(self.controller.java(
            "kafka.admin.ConfigCommand", "--zookeeper", zookeeper.address, "--alter", "--entity-type", "users", "--entity-name", NODE,
            "--add-config", f"{SCRAM}=[password={PASSWORD}]"), "the first user")
        connect = {"zookeeper.connect": zookeeper.address, "zookeeper.connection.timeout.ms": "120000"}
        migrating = connect | {"zookeeper.metadata.migration.enable": "true"}
        # All brokers stop at once, so a controlled shutdown would only wait.
        of_zookeeper = {"process.roles": None, "node.id": None, "controlled.shutdown.enable": "false",
                        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}
        without_kraft = {"controller.listener.names": None, "controller.quorum.voters": None, "inter.broker.protocol.version": "2.8"}
        self.restart_brokers(settings, connect | of_zookeeper | without_kraft)
        self.fill()
        assert "the cluster uses ZooKeeper" in self.check(self.brokers[0])

        meta = (self.brokers[0].data / "meta.properties").read_text()
        self.controller.set_up(settings | migrating, [], re.search(r"cluster\.id=(.+)", meta)[1])
        launch(self.controller)
        self.restart_brokers(settings, migrating | of_zookeeper | {"inter.broker.protocol.version": RELEASE})
        wait_until(lambda: self.migration_state() == DUAL_WRITE, "the migration", PATIENCE_S, pause_s=1, check=self.check_running)

        self.restart_brokers(settings, {})
        self.wait_until_healthy()
        assert "the migration from ZooKeeper is not finalized" in self.check(self.controller)
        self.stop([self.controller])
        self.controller.configure(settings)
        self.start([self.controller])
        wait_until(lambda: self.migration_state() == FINALIZED, "the end of the migration", PATIENCE_S, pause_s=1)
        self.stop_in_order()

    def restart_brokers(self, settings: dict[str, str], changes: dict[str, str | None]) -> None:
        self.stop([one for one in self.brokers if one.process])
        for broker in self.brokers:
            broker.configure(settings, {"broker.id": str(broker.node)} | changes)
            launch(broker)
        wait_until(lambda: all(one.ready() for one in self.brokers), "the brokers", PATIENCE_S, pause_s=1, check=self.check_running)

    def fill(self) -> None:
        first = self.brokers[0]

        def at_controller(line: str) -> str:
            """With ZooKeeper, brokers do not forward admin requests."""
            with wire.Connection(first.bootstrap, PATIENCE_S) as connection:
                node = connection.call(schema.METADATA, 5, {"topics": []})["controller_id"]
            controller = next((one for one in self.brokers if one.node == node), first)
            return f"ottla {line} -b 127.0.0.1:{controller.ports['SECURED']}"

        wait_until(lambda: first.run(at_controller("topic create deleted")).returncode == 0, "three brokers", PATIENCE_S, pause_s=1)
        for line in (*SETUP, "topic delete deleted"):
            first.ottla(at_controller(line))
        for action in (["begin"], ["write", "1"], ["crash"]):
            self.application(*action)
        first.ottla("ottla topic alter old-format --delete-config message.format.version")
        self.listed = self.lists()
        assert len(self.listed) == 10, self.listed

    def check(self, machine: Machine) -> str:
        [line] = lines_of("pre-migration-check")
        done = machine.run(line)
        assert done.returncode == 1, done
        return done.stdout


@dataclass
class History:
    """The data directories by node id, and the ACLs, quotas and users that ZooKeeper had."""

    folder: tempfile.TemporaryDirectory[str]
    listed: set[str]


MADE: list[History] = []


def history(of_case: Context) -> History:
    if not MADE:
        context = Context(Brokers(of_case.brokers.make), of_case.options)
        try:
            site = Original(context)
            folder = tempfile.TemporaryDirectory(prefix="compat-zookeeper-")
            for machine in site.machines:
                shutil.move(machine.data, Path(folder.name, str(machine.node)))
            MADE.append(History(folder, site.listed))
        finally:
            for node in context.brokers.fresh:
                of_case.note("" if MADE else f"{node.name} at {node.bootstrap}:\n{node.tail()}")
            context.close()
    return MADE[0]


class Migrated(OldSite):
    """A copy of the cluster after its migration to KRaft."""

    def begin(self, settings: dict[str, str], format_options: list[str]) -> None:
        past = history(self.context)
        self.listed = past.listed
        for machine in self.machines:
            shutil.copytree(Path(past.folder.name, str(machine.node)), machine.data)
            machine.configure(settings)
        for broker in self.brokers:
            assert "version=0" in (broker.data / "meta.properties").read_text()
        self.start(self.machines)
