"""Apache Kafka as the source of mirrors, and as the next owner of their directory."""

from pathlib import Path

from harness import archive, schema, tools, wire
from harness.apart import Apart
from harness.archive import Archive
from harness.broker import SMALL_CLUSTER, ApacheKafka, Started, free_port
from harness.cluster import listens
from harness.context import Context
from harness.heartbeats import join_share_group, leave_share_group

from . import kinds
from .side import BRISK, ISOLATIONS, PATIENCE_S, Side, difference, eventually, node_for, numbered, one_node, only_partition
from .single import FIRST, stay_stopped

SUITE = Apart("mirror-sources", "Apache Kafka 4.4.0 and 2.7.2")
OLD_JARS = Path(__file__).resolve().parent / "kafka-2.7"


class OldServer(Started):
    """A server in the jars of Apache Kafka 2.7, whose class `main` takes a properties file."""

    main: str
    clean_exits = (0, 143)

    def __init__(self) -> None:
        super().__init__({})
        self.port = free_port()
        self.bootstrap = f"127.0.0.1:{self.port}"

    def command(self) -> list[str]:
        file = self.directory / "server.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in self.properties.items()))
        return [tools.java(), "-Xmx256m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dzookeeper.jmx.log4j.disable=true",
                "-cp", tools.maven(OLD_JARS), self.main, str(file)]


class ZooKeeper(OldServer):
    name, main = "zookeeper", "org.apache.zookeeper.server.ZooKeeperServerMain"

    def __init__(self) -> None:
        super().__init__()
        self.properties = {"dataDir": self.data, "clientPortAddress": "127.0.0.1", "clientPort": self.port, "admin.enableServer": "false"}

    def ready(self) -> bool:
        return listens(f"//{self.bootstrap}")


class OldKafka(OldServer):
    name, main = "kafka-2.7", "kafka.Kafka"

    def __init__(self, zookeeper: ZooKeeper) -> None:
        super().__init__()
        self.properties = {**SMALL_CLUSTER, **BRISK, "broker.id": "1", "listeners": f"PLAINTEXT://{self.bootstrap}", "log.dirs": self.data,
                           "zookeeper.connect": zookeeper.bootstrap}


def apache_kafka(context: Context, properties: dict[str, str] | None = None, data: Path | None = None) -> Side:
    return Side(context, context.brokers.adopt(ApacheKafka(BRISK | (properties or {}), data)).start())


def old_kafka(context: Context) -> Side:
    zookeeper = context.brokers.adopt(ZooKeeper()).start()
    return Side(context, context.brokers.adopt(OldKafka(zookeeper)).start())


def with_tier(context: Context, is_apache_kafka: bool) -> dict[str, str]:
    (context.temp() / "tier").mkdir()
    return archive.in_directory(context.temp() / "tier", is_apache_kafka)


@SUITE.case
def from_apache_kafka_and_back_to_it(context: Context) -> None:
    """Every kind of topic moves in. Apache Kafka then opens the directory, serves the same, and takes more."""
    def served(side: Side) -> list[object]:
        return [side.committed("readers", "trimmed"), *(side.ranges(topic) for topic in kinds.TOPICS),
                *(record for topic in kinds.TOPICS for isolation in ISOLATIONS for record in side.read(topic, isolation))]
    source = apache_kafka(context)
    promoted = kinds.move(context, source)
    source.broker.kill()
    expected = served(promoted)
    promoted.broker.stop()
    owner = apache_kafka(context, data=promoted.broker.data)
    wrong = difference(served(owner), expected)
    assert not wrong, wrong
    kinds.takes_more(owner)


@SUITE.case
def offsets_of_share_groups(context: Context) -> None:
    """The start offset follows that at Apache Kafka, but never back."""
    source = apache_kafka(context)
    source.create("jobs")
    source.write("jobs", FIRST)
    mirror = node_for(context, source)

    def set_start(offset: int) -> None:
        body = {"group_id": "workers", "topics": [{"topic_name": "jobs", "partitions": [{"partition_index": 0, "start_offset": offset}]}]}
        source.repeat(lambda: only_partition(source.ask(schema.ALTER_SHARE_GROUP_OFFSETS, 0, body), "responses"))
        eventually(lambda: starts(source), [offset], "the start offset at the source")

    def starts(side: Side) -> list[int]:
        [group] = side.ask(schema.DESCRIBE_SHARE_GROUP_OFFSETS, 0, {"groups": [{"group_id": "workers", "topics": None}]})["groups"]
        return [one["start_offset"] for topic in group["topics"] for one in topic["partitions"]]
    with wire.Connection(source.repeat(lambda: source.coordinator("workers")), PATIENCE_S) as connection:
        source.repeat(lambda: join_share_group(connection, "workers", "jobs"))
        leave_share_group(connection, "workers")
    set_start(4)
    mirror.ottla("mirror", "start", "old")
    eventually(lambda: starts(mirror), [4], "the start offset")
    set_start(7)
    eventually(lambda: starts(mirror), [7], "the start offset that has moved on")
    set_start(2)
    assert "group workers would skip records" in mirror.refused("mirror", "promote", "old")
    mirror.ottla("mirror", "promote", "old", "--ignore-groups", "workers")
    assert starts(mirror) == [7], starts(mirror)


@SUITE.case
def without_topic_ids(context: Context) -> None:
    """Every kind of topic moves in from Apache Kafka 2.7."""
    kinds.move(context, old_kafka(context))


@SUITE.case
def stops_without_topic_ids(context: Context) -> None:
    """A topic that was created anew is told by its records. Messages of the format v1 are not copied."""
    source = old_kafka(context)
    source.create("recreated")
    source.create("ancient", 1, {"message.format.version": "0.10.2"})
    for topic in ("recreated", "ancient"):
        source.write(topic, FIRST)
    mirror = node_for(context, source, {"ottla.mirror.old.topics": ".*"})
    mirror.equals(source, "recreated")
    stay_stopped(mirror, [], "ancient")
    mirror.broker.stop()
    source.ottla("topic", "delete", "recreated")
    eventually(lambda: source.run("topic", "create", "recreated").returncode, 0, "the creation of the deleted topic")
    for word in ("other", "more"):
        source.write("recreated", numbered(word, 10))
    mirror.broker.start()
    stay_stopped(mirror, FIRST, "recreated")


@SUITE.case
def from_a_tier(context: Context) -> None:
    """The old segments of two topics, with an aborted and a committed transaction, are only in the tier of Apache Kafka."""
    source = apache_kafka(context, with_tier(context, True))
    topics = [Archive(name, source.bootstrap) for name in ("events", "clicks")]
    for topic in topics:
        source.create(topic.topic, 1, archive.TIERED)
        topic.turn()
    mirror = node_for(context, source)
    mirror.ottla("mirror", "start", "old")
    mirror.equals(source, "events", "clicks")
    assert mirror.values("events") == [line.decode() for line in topics[0].lines if line not in topics[0].aborted]
    assert mirror.configs("events")["remote.storage.enable"] == "false"
    # The batch that the mirror compares after its start is then only in the tier, too.
    mirror.broker.stop()
    topics[0].turn()
    mirror.broker.start()
    mirror.ottla("mirror", "promote", "old")
    mirror.equals(source, "events")


@SUITE.case
def into_a_tier(context: Context) -> None:
    """A mirror that is not compacted moves its old segments to the tier, and serves them before and after the promotion."""
    source = one_node(context)
    source.create("events", 1, {"retention.ms": "-1", "segment.bytes": "1048576"})
    source.create("table", 1, {"cleanup.policy": "compact"})
    mirror = node_for(context, source, {
        **with_tier(context, False), "ottla.mirror.old.tiered": "true", "ottla.mirror.old.topics": "later",
        "log.local.retention.bytes": "1"})
    topic = Archive("events", source.bootstrap)
    topic.transact(False, 2.2)
    mirror.ottla("mirror", "start", "old", "events", "table")
    source.create("later")
    topic.transact(True, 0.1)
    end = source.offset("events")
    topic.write(1.5)
    mirror.catches_up(source, "events", "table", "later")
    assert [mirror.configs(name)["remote.storage.enable"] for name in ("events", "table", "later")] == ["true", "false", "true"]
    Archive("events", mirror.bootstrap).wait_for_tier(end)
    mirror.broker.kill()
    topic.write(0.1)
    mirror.broker.start()
    mirror.equals(source, "events")
    mirror.ottla("mirror", "verify", "old")
    mirror.ottla("mirror", "promote", "old")
    topic.bootstrap = mirror.bootstrap
    topic.turn()
    topic.check()
