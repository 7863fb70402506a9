"""Topics that are older than their retention: a group that was reset to the earliest offset reads all records, the operator learns
when expired records will go, and a group that retention overtakes is reported."""

import subprocess
import time
import urllib.request
from collections.abc import Iterable
from contextlib import closing

from harness import batch, schema, session, tools, wire
from harness.broker import ApacheKafka, Started
from harness.cluster import Cluster, launch, wait_for_partitions
from harness.commands import Tool
from harness.context import Context
from harness.member import Member
from harness.release import last_release
from harness.suite import Skip, Suite
from harness.voters import REPLICATED, VOTERS, Voters, three_brokers
from harness.waiting import assert_eventually, wait_until

SUITE = Suite("retention", "kafka-clients 4.4.0, sarama")
SUITES = [SUITE]
PATIENCE_S = 120
EARLIEST = -2
DAY_MS = 86_400_000
BRISK = {"log.retention.check.interval.ms": "300", "log.initial.task.delay.ms": "0", "offsets.topic.num.partitions": "1",
         "group.initial.rebalance.delay.ms": "0"}
EXPIRING, KEPT = 300, 50


def create(nodes: list[Started], topic: str, replicas: list[int], configs: dict[str, str]) -> None:
    with wire.Connection(nodes[0].bootstrap) as connection:
        answer = connection.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 15000, "topics": [{
            "name": topic, "num_partitions": -1, "replication_factor": -1, "assignments": [{"partition_index": 0, "broker_ids": replicas}],
            "configs": [{"name": name, "value": value} for name, value in configs.items()]}]})["topics"][0]
        session.ok("CreateTopics", answer["error_code"], answer["error_message"])
        wait_until(lambda: not session.not_ready(connection, topic, 1), f"a leader for {topic}", PATIENCE_S)
    wait_for_partitions(nodes, topic, lambda partition: len(partition["isr_nodes"]) == len(replicas), "all replicas in sync", PATIENCE_S)


def write(leader: Started, topic: str, ages_ms: Iterable[int]) -> None:
    """One batch of each age."""
    now = int(time.time() * 1000)
    with wire.Connection(leader.bootstrap) as connection:
        for age in ages_ms:
            session.ok("Produce", session.produce(connection, topic, batch.batch([b"record"], timestamp=now - age))["error_code"])


def earliest(leader: Started, topic: str) -> int:
    with wire.Connection(leader.bootstrap) as connection:
        wait_until(lambda: not session.not_ready(connection, topic, 1), f"a leader for {topic}", PATIENCE_S)
        return session.offset_for(connection, topic, EARLIEST)[1]


def wait_for_checks(node: Started, number: int) -> None:
    """Until the node has applied retention to all topics, which shows in a new one."""
    topic = f"canary-{time.monotonic_ns()}"
    create([node], topic, [number], {"retention.ms": "1", "min.insync.replicas": "1"})

    def expire_until(end: int) -> None:
        write(node, topic, [DAY_MS])
        assert_eventually(lambda: earliest(node, topic) == end, "a retention check", PATIENCE_S)

    for end in (1, 2, 3):
        expire_until(end)


def reset(node: Started, topic: str, groups: list[str]) -> list[int]:
    """Resets the groups to the earliest offset with Apache Kafka's tool, and returns their offsets."""
    offsets = []
    with closing(Tool("org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", node.bootstrap)) as tool:
        for group in groups:
            text, code = tool.run(["--reset-offsets", "--to-earliest", "--execute", "--group", group, "--topic", topic])
            assert code == 0, text
            offsets.append(int(text.split()[-1]))
    return offsets


def read_with_java(node: Started, topic: str, group: str, count: int) -> list[int]:
    done = subprocess.run([tools.java(), "-cp", tools.maven(tools.ROOT / "apache-kafka"), "org.apache.kafka.tools.consumer.ConsoleConsumer",
                           "--bootstrap-server", node.bootstrap, "--topic", topic, "--group", group, "--max-messages", str(count),
                           "--timeout-ms", "60000", "--formatter-property", "print.offset=true"],
                          capture_output=True, text=True, check=True, timeout=PATIENCE_S)
    return [int(line.split()[0].removeprefix("Offset:")) for line in done.stdout.splitlines() if line.startswith("Offset:")]


def read_with_sarama(node: Started, topic: str, group: str, last: int) -> list[int]:
    packages = ("./sarama", "./sarama-member", "./sarama-transactions", "./sarama-versions")
    program = tools.go(tools.ROOT / "clients/go", packages, tools.ROOT / "clients/sarama-new") / "sarama-member"
    offsets: list[int] = []

    def hear(_: str, line: str) -> None:
        if line.startswith("record "):
            offsets.append(int(line.split()[2]))

    member = Member("sarama", [program], {"MEMBER_BOOTSTRAP": node.bootstrap, "MEMBER_TOPIC": topic, "MEMBER_GROUP": group, "MEMBER_INSTANCE": "",
                                          "MEMBER_PROTOCOL": "classic", "MEMBER_SESSION_MS": "30000", "MEMBER_HEARTBEAT_MS": "1000"}, hear)
    try:
        assert_eventually(lambda: last in offsets, "the last record", PATIENCE_S)
    finally:
        member.kill()
    return offsets


def only_for_ottla(context: Context) -> None:
    if context.brokers.external or context.options.broker == "kafka":
        raise Skip("is about Ottla")
    context.brokers.close_fresh()


@SUITE.case
def a_group_reads_all_records_after_a_reset(context: Context) -> None:
    """Between the reset and the start of the consumers, records expire and the leader stops."""
    _, nodes = three_brokers(context, dict.fromkeys(VOTERS, REPLICATED | BRISK | {"offsets.topic.replication.factor": "3"}))
    create(list(nodes.values()), "orders", [1, 2, 3], {})
    write(nodes[1], "orders", [*(7 * DAY_MS - 500 * index for index in range(1, EXPIRING + 1)), *[DAY_MS] * KEPT])
    java, sarama = reset(nodes[1], "orders", ["java", "sarama"])
    nodes[1].stop()
    wait_for_checks(nodes[2], 2)
    assert (java, sarama, earliest(nodes[2], "orders")) == (0, 0, 0)
    end = EXPIRING + KEPT
    assert read_with_java(nodes[2], "orders", "java", end - java) == list(range(java, end))
    assert read_with_sarama(nodes[2], "orders", "sarama", end - 1) == list(range(sarama, end))


def write_aged(nodes: list[Started], replicas: list[int]) -> None:
    """A topic with one segment, of which most has expired."""
    create(nodes, "invoices", replicas, {"retention.ms": str(DAY_MS)})
    write(nodes[0], "invoices", [DAY_MS - 5000, 5 * DAY_MS, 3 * DAY_MS, 0])


def check_inherited(node: Started, number: int) -> None:
    """The segment of `write_aged` is whole and still active, also after a restart."""
    for _ in range(2):
        wait_for_checks(node, number)
        assert earliest(node, "invoices") == 0
        assert len(list((node.data / "invoices-0").glob("*.log"))) == 1
        node.stop()
        node.start()


@SUITE.case
def a_directory_of_apache_kafka_keeps_its_records(context: Context) -> None:
    only_for_ottla(context)
    kafka = context.brokers.adopt(ApacheKafka(BRISK)).start()
    write_aged([kafka], [1])
    kafka.stop()
    ours = context.brokers.adopt(context.brokers.make(BRISK))
    ours.data = kafka.data
    check_inherited(ours.start(), 1)


@SUITE.case
def a_follower_of_apache_kafka_keeps_its_records(context: Context) -> None:
    only_for_ottla(context)
    cluster = Cluster(context, 1)
    kafka, ours = cluster.apache_kafka(1, BRISK).start(), cluster.broker(2, BRISK).start()
    write_aged([kafka, ours], [1, 2])
    wait_for_checks(ours, 2)
    kafka.stop()
    check_inherited(ours, 2)


def page(node: Started, path: str) -> str:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{node.properties['ottla.http.listener']}{path}", timeout=30) as answer:
        return answer.read().decode().replace("\xa0", " ")


@SUITE.case
def the_command_and_the_page_say_when_expired_records_go(context: Context) -> None:
    """Whichever node is asked. The setting that they name deletes these records."""
    only_for_ottla(context)
    nodes = Voters(context, dict.fromkeys(VOTERS, REPLICATED | BRISK)).start().nodes
    write_aged(list(nodes.values()), [1, 2])

    def ottla(*arguments: str) -> str:
        command = [nodes[3].binary, "topic", *arguments, "invoices", "-b", nodes[3].bootstrap]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=PATIENCE_S).stdout

    def views() -> list[str]:
        return [ottla("describe"), *(page(node, "/topics/invoices") for node in nodes.values())]

    told = "h if nothing more is written, and otherwise within 8 days. Set ottla.retention.mode=strict"
    assert_eventually(lambda: all(told in view for view in views()), "the times in each view", PATIENCE_S)
    ottla("alter", "--config", "ottla.retention.mode=strict")
    assert_eventually(lambda: earliest(nodes[1], "invoices") == 3, "the deletion of the expired batches", PATIENCE_S)
    assert not any("older than retention.ms" in view for view in views())


@SUITE.case
def an_upgrade_deletes_nothing(context: Context) -> None:
    """Each node leads one topic, whose only segment begins with an expired batch."""
    only_for_ottla(context)
    voters = Voters(context, dict.fromkeys(VOTERS, REPLICATED | BRISK))
    new = voters.nodes[1].binary
    for node in voters.nodes.values():
        node.binary = last_release(context)
    nodes = voters.start().nodes
    for number, node in nodes.items():
        create([node], f"aged-{number}", [number], {"min.insync.replicas": "1"})
        write(node, f"aged-{number}", [7 * DAY_MS + 1000, DAY_MS, 0])
        wait_for_checks(node, number)
        assert earliest(node, f"aged-{number}") == 0
    for number, node in nodes.items():
        node.stop()
        node.binary = new
        launch(node)
        voters.wait_until_whole()
        wait_for_checks(node, number)
        assert [earliest(nodes[one], f"aged-{one}") for one in nodes] == [0, 0, 0]


@SUITE.case
def a_group_that_retention_overtakes_is_reported(context: Context) -> None:
    """By its coordinator, whichever node leads the partition, and still after the group has moved on."""
    only_for_ottla(context)
    nodes = Voters(context, dict.fromkeys(VOTERS, REPLICATED | BRISK)).start().nodes

    def overtake_on(number: int) -> None:
        topic = f"clicks-{number}"
        create([nodes[number]], topic, [number, 3], {"retention.ms": "2000"})
        assert reset(nodes[number], topic, ["late"]) == [0]
        write(nodes[number], topic, [0] * 7)
        line = f'topic="{topic}" partitions=1 missed_offsets=7'
        assert_eventually(lambda: any(line in node.log.read_text() for node in nodes.values()), "a line in the log", PATIENCE_S)
        assert reset(nodes[number], topic, ["late"]) == [7]
        series = f'ottla_consumergroup_missed_offsets{{consumergroup="late",topic="{topic}"}} 7\n'
        assert sum(series in page(node, "/metrics") for node in nodes.values()) == 1
        for node in nodes.values():
            assert f"7 offsets of {topic}" in page(node, "/groups/late")

    overtake_on(1)
    overtake_on(2)
