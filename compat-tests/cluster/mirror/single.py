"""One node of Ottla mirrors another."""

import json
import re
import shutil
import subprocess

from harness import schema, session, tools
from harness.apart import Apart
from harness.batch import batch
from harness.context import Context

from . import kinds, secured
from .side import (PATIENCE_S, SOURCE_CONFIG, TOPIC_RESOURCE, UNCOMMITTED, Side, Transaction, eventually, node_for, now_ms, numbered,
                   one_node, source_named, three_nodes_for)

SUITE = Apart("mirror", "kcat", at_once=5)
NOT_ENOUGH_REPLICAS = 19
GROUP_RESOURCE = 32
FIRST = numbered("first", 10)


def mirrored(context: Context, *topics: str, properties: dict[str, str] | None = None) -> tuple[Side, Side]:
    """A source with the records `FIRST` in each topic, and a node that has copied them."""
    source = one_node(context)
    for topic in topics:
        source.create(topic)
        source.write(topic, FIRST)
    mirror = node_for(context, source, properties)
    mirror.ottla("mirror", "start", "old")
    mirror.catches_up(source, *topics)
    return source, mirror


def refuses_producers(mirror: Side, topic: str) -> None:
    [answer] = mirror.ask(schema.PRODUCE, 8, session.produce_body(topic, session.one_batch(), acks=1))["topics"][0]["partitions"]
    assert answer["error_code"] == NOT_ENOUGH_REPLICAS and "mirror" in answer["error_message"], answer


def alter(side: Side, resource_type: int, name: str, changes: dict[str, str | None]) -> int:
    """The error code of IncrementalAlterConfigs. None deletes a config."""
    configs = [{"name": key, "config_operation": secured.DELETE if value is None else secured.SET, "value": value}
               for key, value in changes.items()]
    body = {"resources": [{"resource_type": resource_type, "resource_name": name, "configs": configs}]}
    return side.ask(schema.INCREMENTAL_ALTER_CONFIGS, 1, body)["responses"][0]["error_code"]


def stay_stopped(mirror: Side, values: list[str], *topics: str) -> None:
    """The topics stop, keep these records and refuse producers, also after kill -9."""
    mirror.wait_for_state("stopped", *topics)
    mirror.broker.kill()
    mirror.broker.start()
    mirror.wait_for_state("stopped", *topics)
    mirror.refused("mirror", "status")
    for topic in topics:
        assert mirror.values(topic) == values, f"{topic} has {mirror.values(topic)}"
        refuses_producers(mirror, topic)


@SUITE.case
def every_kind_of_topic(context: Context) -> None:
    """Plain topics with each codec, and compacted, trimmed, expired, empty and transactional ones."""
    kinds.move(context, one_node(context))


@SUITE.case
def there_and_back_three_times(context: Context) -> None:
    """Each cluster in turn takes records, transactions and offsets, and the other one follows with `start --existing`."""
    active, standby = mirrored(context, "orders")
    active.broker.properties |= source_named(context, "new", standby.bootstrap)
    active.broker.restart()
    expected = list(FIRST)
    for turn, name in enumerate(["old", "new"] * 3):
        active.produce("orders", [f"plain-{turn}"])
        if turn:
            standby.ottla("mirror", "start", name, "--existing")
        refuses_producers(standby, "orders")
        for outcome in ("aborted", "committed"):
            Transaction(active, "orders", outcome).write().end(outcome == "committed")
        expected += [f"plain-{turn}", "committed"]
        active.commit("readers", "orders", len(expected))
        standby.ottla("mirror", "promote", name)
        assert standby.values("orders") == expected, f"turn {turn}: {standby.values('orders')}"
        assert standby.committed("readers", "orders")[0] == len(expected), f"turn {turn}"
        active, standby = standby, active
    active.equals(standby, "orders")


SUITE.case(secured.logins)


@SUITE.case
def offsets_of_groups(context: Context) -> None:
    """They come with their metadata and without a leader epoch. They never move back or past the end. Groups that have members
    here, or that do not match the pattern, are left alone."""
    source, mirror = mirrored(context, "orders", properties={"ottla.mirror.old.groups": "app-.*"})
    mirror.create("local")
    member = subprocess.Popen([tools.program("kcat", "kcat"), "-b", mirror.bootstrap, "-G", "app-active", "-q", "local"],
                              stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    context.on_close(member.kill)
    context.on_close(member.wait)
    eventually(lambda: len(mirror.ask(schema.DESCRIBE_GROUPS, 0, {"groups": ["app-active"]})["groups"][0]["members"]), 1, "members")
    for group, offset in (("other", 3), ("app-active", 3), ("app-ahead", 500), ("app-rewound", 7)):
        source.commit(group, "orders", offset, f"Grüße of {group}")
    eventually(lambda: mirror.committed("app-rewound", "orders"), (7, "Grüße of app-rewound", -1), "the copied offset")
    source.commit("app-rewound", "orders", 2)
    source.commit("app-later", "orders", 4)
    eventually(lambda: mirror.committed("app-later", "orders")[0], 4, "the offset of a new group")
    # With this one, the round that has seen all of the above is over.
    source.commit("app-later", "orders", 5)
    eventually(lambda: mirror.committed("app-later", "orders")[0], 5, "an offset that has moved on")
    expected = {"other": -1, "app-active": -1, "app-ahead": len(FIRST), "app-rewound": 7}
    found = {group: mirror.committed(group, "orders")[0] for group in expected}
    assert found == expected, found
    named = ("group app-rewound would skip records", "group other may skip or repeat", "group app-active may skip or repeat")
    for words in (["status"], ["promote", "old", "--dry-run"], ["promote", "old", "--force"]):
        said = mirror.refused("mirror", *words)
        assert all(text in said for text in named), said
    mirror.commit("app-rewound", "orders", 2)
    source.ottla("group", "delete", "app-later")
    said = mirror.refused("mirror", "promote", "old", "--ignore-groups", "other|app-active")
    assert "group app-later" in said and "app-rewound" not in said and "group other" not in said, said
    refuses_producers(mirror, "orders")
    mirror.ottla("mirror", "promote", "old", "--ignore-groups", "other|app-active|app-later")


@SUITE.case
def promote_waits_for_consumers_and_topics(context: Context) -> None:
    """It names a group with members at the source and a topic without a mirror at once, and changes nothing."""
    source, mirror = mirrored(context, "orders")
    source.create("__connect_offsets")
    source.commit("billing", "orders", 3)
    member = subprocess.Popen([tools.program("kcat", "kcat"), "-b", source.bootstrap, "-G", "billing", "-q", "orders"],
                              stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    context.on_close(member.kill)
    eventually(lambda: source.committed("billing", "orders")[0], len(FIRST), "the offset of the consumer")
    said = mirror.refused("mirror", "promote", "old")
    assert "group billing still has members" in said and "topic __connect_offsets has no mirror" in said, said
    refuses_producers(mirror, "orders")
    eventually(lambda: "billing" in mirror.refused("mirror", "promote", "old", "--force"), True, "the active group")
    member.terminate()
    member.wait(PATIENCE_S)
    mirror.ottla("mirror", "promote", "old", "--dry-run", "--ignore-topics", "__connect.*")
    mirror.ottla("mirror", "start", "old")
    mirror.ottla("mirror", "promote", "old")
    assert mirror.committed("billing", "orders")[0] == len(FIRST)
    assert mirror.ranges("__connect_offsets") == [(0, 0)]


@SUITE.case
def the_last_part_of_a_move_names_consumers_of_earlier_parts(context: Context) -> None:
    """An application that was started against the source again would miss all new records."""
    source, mirror = mirrored(context, "orders")
    source.create("payments")
    mirror.ottla("mirror", "start", "old", "payments")
    mirror.ottla("mirror", "promote", "old", "orders")
    source.commit("billing", "orders", 3)
    member = subprocess.Popen([tools.program("kcat", "kcat"), "-b", source.bootstrap, "-G", "billing", "-q", "orders"],
                              stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    context.on_close(member.kill)
    eventually(lambda: source.committed("billing", "orders")[0], len(FIRST), "the offset of the consumer")
    eventually(lambda: "group billing still has members" in mirror.refused("mirror", "promote", "old", "--dry-run"), True, "the group")


@SUITE.case
def settings_are_copied_or_named(context: Context) -> None:
    """The own configs of topics and groups are copied. `plan` names the defaults that differ."""
    source = one_node(context, {"log.index.interval.bytes": "8192", "offsets.retention.minutes": "99999", "min.insync.replicas": "2"})
    source.create("orders", 1, {"min.cleanable.dirty.ratio": "0.01"})
    source.create("untold", 1, {"retention.ms": "86400000"})
    assert alter(source, GROUP_RESOURCE, "workers", {"share.isolation.level": "read_committed"}) == 0
    mirror = node_for(context, source)
    changes = json.loads(mirror.ottla("mirror", "plan", "old", "orders", "--json").splitlines()[-1])["changes"]
    assert {one["setting"]: (one["source"], one["here"]) for one in changes} == {
        "index.interval.bytes": ("8192", "4096"), "min.insync.replicas": ("2", "1"), "offsets.retention.minutes": ("99999", "10080")}, changes
    assert mirror.configs("workers", GROUP_RESOURCE)["share.isolation.level"] == "read_uncommitted"
    mirror.ottla("mirror", "start", "old", "orders")
    mirror.ottla("mirror", "start", "old", "untold", "--without-configs", "--config", "cleanup.policy=delete")
    assert mirror.configs("orders")["min.cleanable.dirty.ratio"] == "0.01"
    assert mirror.configs("workers", GROUP_RESOURCE)["share.isolation.level"] == "read_committed"
    source.ottla("topic", "alter", "orders", "--config", "flush.messages=1")
    eventually(lambda: mirror.configs("orders")["flush.messages"], "1", "a config that was set later")
    done = mirror.run("mirror", "promote", "old")
    assert done.returncode == 0 and "retention.ms: 86400000 at the source, -1 here, for topic untold" in done.stderr, done
    assert mirror.configs("untold")["retention.ms"] == "-1"


@SUITE.case
def a_first_copy_outlives_retention_and_a_restart(context: Context) -> None:
    """`verify` fails while records are missing, and works after the promotion."""
    source = one_node(context)
    source.create("orders")
    # At the limit, these take more than ten minutes.
    source.produce("orders", ["x" * 10_000] * 800, "-X", "batch.num.messages=2")
    mirror = node_for(context, source, {"ottla.mirror.old.max.bytes.per.second": "10000"})
    mirror.ottla("mirror", "start", "old")
    eventually(lambda: mirror.configs("orders").get("ottla.mirror.first.copy"), "0", "the partitions in their first copy")
    assert "are not here" in mirror.refused("mirror", "verify", "old")
    mirror.broker.kill()
    source.trim("orders", 798)
    mirror.broker.start()
    mirror.equals(source, "orders")
    assert "offsets expired" in mirror.wait_for_state("copying", "orders")["orders"]["reason"]
    eventually(lambda: mirror.configs("orders").get("ottla.mirror.first.copy"), None, "the partitions in their first copy")
    mirror.ottla("mirror", "promote", "old")
    mirror.write("orders", ["here"])
    assert json.loads(mirror.ottla("mirror", "verify", "old", "--json"))["equal"] == 2
    source.write("orders", ["there"])
    assert "differs from offset 800" in mirror.refused("mirror", "verify", "old")


@SUITE.case
def topics_partitions_and_configs_follow(context: Context) -> None:
    """So do the defaults of the source and its log start. Topics that do not match, or that exist here, are left alone."""
    source = one_node(context, {"log.retention.ms": "-1", "message.max.bytes": "3000000"})
    source.create("app-orders")
    source.write("app-orders", FIRST)
    mirror = node_for(context, source, {"ottla.mirror.old.topics": "app-.*"})
    mirror.create("app-local")
    mirror.catches_up(source, "app-orders")
    assert mirror.configs("app-orders")["retention.ms"] == "-1"
    mirror.ottla("topic", "alter", "app-orders", "--config", "retention.bytes=123456789", "--config", "segment.ms=7200000")
    source.ottla("topic", "alter", "app-orders", "--partitions", "3", "--config", "retention.ms=86400000")
    source.write("app-orders", FIRST, partition=2)
    source.ottla("topic", "trim", "app-orders", "--partition", "0", "--before", "4", "--execute")
    for topic in ("not-app-orders", "app-local", "app-new"):
        source.create(topic, 2)
        source.write(topic, FIRST)
    # Larger than this node's own limit, and than what a consumer fetches by default.
    source.produce("app-new", ["x" * 1_500_000], "-X", "message.max.bytes=3000000")
    mirror.equals(source, "app-orders", "app-new")
    for topic in ("app-orders", "app-new"):
        kinds.check_configs(mirror, source, topic)
    assert mirror.configs("app-orders")["segment.ms"] == "7200000"
    assert mirror.topics() == {"app-orders", "app-new", "app-local"}
    assert mirror.ranges("app-local") == [(0, 0)] and "app-local" not in mirror.status()


@SUITE.case
def three_nodes_follow_partitions_and_configs(context: Context) -> None:
    """The brokers of a cluster have to ask the controller for these changes."""
    source = one_node(context)
    source.create("orders")
    mirror = Side(context, *three_nodes_for(context, source).nodes.values())
    mirror.ottla("mirror", "start", "old")
    source.ottla("topic", "alter", "orders", "--partitions", "2", "--config", "retention.ms=-1")
    source.write("orders", FIRST, partition=1)
    mirror.catches_up(source, "orders")
    kinds.check_configs(mirror, source, "orders")
    mirror.ottla("mirror", "promote", "old")


@SUITE.case
def metrics(context: Context) -> None:
    """They tell copying, waiting and stopped partitions, the lag, and whether topics, configs and offsets can be copied."""
    source, mirror = mirrored(context, "orders", "doomed", properties={"ottla.mirror.old.max.bytes.per.second": "10000"})

    def health() -> list[float | None]:
        return [*(mirror.metric("ottla_mirror_partitions", source="old", state=state) or 0 for state in ("copying", "waiting", "stopped")),
                mirror.metric("ottla_mirror_sync_failing", source="old")]

    def lag(unit: str) -> float | None:
        return mirror.metric(f"ottla_mirror_lag_{unit}", source="old", topic="orders")
    eventually(health, [2, 0, 0, 0], "copying, waiting, stopped and failing")
    eventually(lambda: lag("records"), 0, "the lag in records")
    source.broker.kill()
    eventually(health, [0, 2, 0, 1], "copying, waiting, stopped and failing without the source")
    eventually(lambda: lag("seconds") >= 2 and mirror.status()["orders"]["lagSeconds"] >= 2, True, "a lag in seconds")
    mirror.refused("mirror", "status")
    source.broker.start()
    source.ottla("topic", "delete", "doomed")
    eventually(health, [1, 0, 1, 0], "copying, waiting, stopped and failing without a topic")
    eventually(lambda: lag("seconds") < 2, True, "no lag in seconds")
    # At the limit, these take more than ten minutes.
    source.produce("orders", ["x" * 10_000] * 800, "-X", "batch.num.messages=2")
    eventually(lambda: 0 < lag("records") <= 800 and 0 < mirror.status()["orders"]["lag"] <= 800, True, "a lag in records")


@SUITE.case
def producers_wait_for_the_promotion(context: Context) -> None:
    """A producer that was moved early loses nothing. Nor does the first idempotent one, which has the id and the sequence numbers
    of a producer of the source."""
    def first_producer(side: Side) -> tuple[int, int]:
        return side.repeat(lambda: side.client.init_producer(side.bootstrap, None))
    source = one_node(context)
    source.create("orders")
    source.create("early")
    producer = first_producer(source)
    source.client.produce("orders", 0, batch([b"there"], now_ms(), (*producer, 0)))
    source.produce("early", FIRST)
    mirror = node_for(context, source)
    mirror.ottla("mirror", "start", "old")
    mirror.catches_up(source, "orders", "early")
    assert first_producer(mirror) == producer
    refuses_producers(mirror, "orders")
    lines, log = context.temp() / "lines", context.temp() / "kcat.log"
    lines.write_text("\n".join([*numbered("early", 10), ""]))
    with log.open("w") as errors:
        early = subprocess.Popen([tools.program("kcat", "kcat"), "-b", mirror.bootstrap, "-P", "-t", "early", "-d", "msg",
                                  "-X", "enable.idempotence=true", "-l", lines], stdin=subprocess.DEVNULL, stderr=errors)
    context.on_close(early.kill)
    eventually(lambda: "Not enough in-sync replicas" in log.read_text(), True, "the early producer is refused")
    mirror.ottla("mirror", "promote", "old")
    assert mirror.client.produce("orders", 0, batch([b"here"], now_ms(), (*producer, 0))) == 1
    assert mirror.values("orders") == ["there", "here"]
    assert early.wait(PATIENCE_S) == 0, log.read_text()[-800:]
    assert mirror.values("early") == FIRST + numbered("early", 10)
    assert source.values("orders") == ["there"]


@SUITE.case
def an_early_transaction_leaves_no_marker(context: Context) -> None:
    """A marker would take an offset that belongs to a record of the source."""
    source, mirror = mirrored(context, "orders")
    early = Transaction(mirror, "orders", "early")
    is_added = early.add()["topics"][0]["partitions"][0]["error_code"] == 0
    answer = mirror.ask(schema.PRODUCE, 7, {**session.produce_body("orders", early.records()), "transactional_id": early.name})
    assert answer["topics"][0]["partitions"][0]["error_code"], answer
    if is_added:
        early.call(schema.END_TXN, {**early.producer, "committed": False})
    # The id gets a new epoch only when the abort is complete. In version 2 of transactions, Produce adds the partition.
    early = Transaction(mirror, "orders", "early")
    answer = mirror.ask(schema.PRODUCE, 12, {**session.produce_body("orders", early.records()), "transactional_id": early.name})
    assert answer["topics"][0]["partitions"][0]["error_code"] == NOT_ENOUGH_REPLICAS, answer
    Transaction(mirror, "orders", "early")
    assert mirror.offset("orders") == len(FIRST)
    source.write("orders", ["next"])
    mirror.equals(source, "orders")


@SUITE.case
def clients_cannot_change_a_mirror(context: Context) -> None:
    """DeleteRecords and CreatePartitions are refused. A tool that replaces or deletes all configs of a topic does not promote it."""
    source, mirror = mirrored(context, "orders")
    answer = mirror.ask(schema.DELETE_RECORDS, 1, {"topics": [{"name": "orders", "partitions": [{"index": 0, "offset": 5}]}]})
    assert answer["topics"][0]["partitions"][0]["error_code"], answer
    [result] = mirror.ask(schema.CREATE_PARTITIONS, 1, {"topics": [{"name": "orders", "count": 2, "assignments": None}]})["results"]
    assert result["error_code"] and "mirror" in result["error_message"], result
    before = mirror.configs("orders")
    assert alter(mirror, TOPIC_RESOURCE, "orders", {key: None for key in before if key.startswith("ottla.mirror.")})
    mirror.ask(schema.ALTER_CONFIGS, 1, {"resources": [
        {"resource_type": TOPIC_RESOURCE, "resource_name": "orders", "configs": [{"name": "segment.ms", "value": "7200000"}]}]})
    after = mirror.configs("orders")
    assert all(after.get(key) == before[key] for key in (SOURCE_CONFIG, "ottla.mirror.origin")), after
    refuses_producers(mirror, "orders")
    source.write("orders", ["next"])
    mirror.equals(source, "orders")


@SUITE.case
def a_deleted_or_recreated_topic_stops(context: Context) -> None:
    """The new topic begins with the very same batch, so only its id tells it from the old one. Other topics go on."""
    source, mirror = mirrored(context, "deleted", "recreated", "healthy")
    timestamp = source.read("recreated")[0]["ts"]
    source.ottla("topic", "delete", "deleted", "recreated")
    source.create("recreated")
    source.write("recreated", FIRST, timestamp=timestamp)
    source.write("recreated", ["of the new topic"])
    stay_stopped(mirror, FIRST, "deleted", "recreated")
    source.write("healthy", ["next"])
    mirror.equals(source, "healthy")


@SUITE.case
def a_source_that_has_lost_records_stops(context: Context) -> None:
    """It starts on an older copy of its directory. One topic stays shorter than its mirror, and the others get other records."""
    topics = ("shorter", "as-long", "longer")
    source, mirror = mirrored(context, *topics)
    source.broker.stop()
    older = shutil.copytree(source.broker.data, context.temp() / "older")
    source.broker.start()
    for topic in topics:
        source.write(topic, numbered("lost", 5))
    mirror.catches_up(source, *topics)
    source.broker.stop()
    # The mirror must not see the topics before they have grown again, so that happens at another address.
    hidden = one_node(context, {"log.dirs": str(older)})
    for topic in ("as-long", "longer", "longer"):
        hidden.write(topic, numbered("other", 5))
    hidden.broker.stop()
    source.broker.data = older
    source.broker.start()
    stay_stopped(mirror, FIRST + numbered("lost", 5), *topics)
    mirror.refused("mirror", "verify", "old", "as-long")
    mirror.refused("mirror", "promote", "old", "as-long", "--timeout", "5")
    mirror.ottla("mirror", "promote", "old", "--force", "--yes")
    assert [mirror.write(topic, ["next"]) for topic in topics] == [15, 15, 15]


@SUITE.case
def an_overtaken_mirror_stops_until_it_is_resumed(context: Context) -> None:
    """The source deletes records before they are copied."""
    source, mirror = mirrored(context, "orders")
    mirror.broker.stop()
    source.write("orders", numbered("missed", 10))
    source.write("orders", numbered("kept", 10))
    source.trim("orders", 20)
    mirror.broker.start()
    reason = mirror.wait_for_state("stopped", "orders")["orders"]["reason"]
    assert re.search(r"\b10\b.*\b(19|20)\b", reason), f"the missing offsets are not named: {reason}"
    assert "has stopped" in mirror.refused("mirror", "verify", "old")
    mirror.run("mirror", "resume", "old", "orders")
    stay_stopped(mirror, FIRST, "orders")
    mirror.ottla("mirror", "resume", "old", "orders", "--yes")
    mirror.equals(source, "orders")
    # The consent was for those records only.
    mirror.broker.stop()
    source.write("orders", numbered("missed again", 10))
    source.trim("orders", 35)
    mirror.broker.start()
    mirror.wait_for_state("stopped", "orders")
    assert mirror.values("orders") == numbered("kept", 10)


@SUITE.case
def a_last_batch_that_was_cleaned_up_is_no_loss(context: Context) -> None:
    """While the mirror is down, the source trims its last batch, or compacts all of it or its last record away. The mirror goes on,
    and with `follow.log.start=false` it keeps the trimmed records."""
    source, mirror = mirrored(context, "trimmed", "whole", "part", properties={"ottla.mirror.old.follow.log.start": "false"})
    compacted = {"whole": FIRST, "part": FIRST[-1:]}
    for topic in compacted:
        source.ottla("topic", "alter", topic, "--yes", *(f"--config={key}={value}" for key, value in kinds.COMPACTED.items()))
    for topic in compacted:
        kinds.check_configs(mirror, source, topic)
    mirror.broker.stop()
    source.trim("trimmed", len(FIRST))
    source.write("trimmed", ["next"])
    for topic, keys in compacted.items():
        source.write(topic, keys)
    eventually(lambda: any(len(FIRST) - 1 in kinds.offsets_after_a_roll(source, topic) for topic in compacted), False, "replaced records")
    mirror.broker.start()
    mirror.catches_up(source, *compacted)
    eventually(lambda: mirror.values("trimmed"), [*FIRST, "next"], "the records of the trimmed topic")
    mirror.ottla("mirror", "verify", "old")


@SUITE.case
def verify_finds_a_missed_tombstone(context: Context) -> None:
    """The source deletes a key and forgets its tombstone while the mirror is down, and the operator resumes the mirror."""
    source = one_node(context)
    source.create("table", 1, kinds.COMPACTED | {"delete.retention.ms": "0"})
    source.write("table", ["gone", "kept"])
    mirror = node_for(context, source)
    mirror.ottla("mirror", "start", "old")
    mirror.catches_up(source, "table")
    mirror.broker.stop()
    source.produce("table", ["gone:"], "-K", ":", "-Z")
    eventually(lambda: {0, 2} & set(kinds.offsets_after_a_roll(source, "table")), set(), "the key and its tombstone")
    mirror.broker.start()
    mirror.wait_for_state("stopped", "table")
    mirror.ottla("mirror", "resume", "old", "table", "--yes")
    mirror.catches_up(source, "table")
    assert "keys that the source has deleted, the first at offset 0" in mirror.refused("mirror", "verify", "old")


@SUITE.case
def another_cluster_stops_until_the_address_is_corrected(context: Context) -> None:
    """Neither its records, nor its partitions, configs or offsets are copied."""
    source, mirror = mirrored(context, "orders")
    other = one_node(context)
    other.create("orders", 2, {"retention.bytes": "123456789"})
    other.write("orders", numbered("other", 20))
    other.commit("readers", "orders", 5)
    source_named(context, "old", other.bootstrap)
    mirror.broker.restart()
    mirror.wait_for_state("stopped", "orders")
    mirror.refused("mirror", "promote", "old", "--timeout", "5")
    assert mirror.configs("orders")["retention.bytes"] == "-1"
    source_named(context, "old", source.bootstrap)
    mirror.broker.restart()
    source.write("orders", ["next"])
    mirror.equals(source, "orders")
    assert mirror.committed("readers", "orders")[0] == -1


@SUITE.case
def resume_ends_a_transaction_whose_marker_was_missed(context: Context) -> None:
    """Consumers get past it, and never read its aborted record, although the mirror keeps its old records."""
    source, mirror = mirrored(context, "orders", properties={"ottla.mirror.old.follow.log.start": "false"})
    aborted = Transaction(source, "orders", "aborted").write()
    mirror.catches_up(source, "orders")
    mirror.broker.stop()
    aborted.end(False)
    source.trim("orders", source.write("orders", ["kept"]))
    mirror.broker.start()
    mirror.wait_for_state("stopped", "orders")
    mirror.ottla("mirror", "resume", "old", "orders", "--yes")
    eventually(lambda: [value for value in mirror.values("orders") if value not in FIRST], ["kept"], "the committed records")
    mirror.ottla("mirror", "promote", "old")


@SUITE.case
def an_open_transaction_needs_force(context: Context) -> None:
    """Without it no topic is promoted. With it the transaction is aborted, and consumers get past it."""
    source, mirror = mirrored(context, "orders", "calm")
    Transaction(source, "orders", "open").write()
    source.write("orders", ["behind it"])
    mirror.catches_up(source, "orders")
    said = mirror.refused("mirror", "promote", "old", "--timeout", "5")
    assert "transaction" in said and "orders" in said, said
    source.broker.kill()
    costs = mirror.run("mirror", "promote", "old", "--force")
    assert all(word in costs.stdout + costs.stderr for word in ("transaction", "orders", "--yes")), costs
    for topic in ("orders", "calm"):
        refuses_producers(mirror, topic)
    mirror.ottla("mirror", "promote", "old", "--force", "--yes")
    mirror.produce("orders", ["next"])
    eventually(lambda: mirror.values("orders"), [*FIRST, "behind it", "next"], "the committed records")
    assert mirror.values("orders", UNCOMMITTED) == [*FIRST, "open", "behind it", "next"]


@SUITE.case
def the_way_back_is_refused(context: Context) -> None:
    """For a topic that is still mirrored the other way, has records that were never copied, or has an open transaction."""
    topics = ("circle", "ahead", "forked", "trimmed", "open")
    old, new = mirrored(context, *topics)
    old.broker.properties |= source_named(context, "new", new.bootstrap) | source_named(context, "itself", old.bootstrap)
    old.broker.restart()
    Transaction(old, "open", "open").write()
    new.catches_up(old, "open")
    new.ottla("mirror", "promote", "old", "ahead", "forked", "trimmed", "open", "--force", "--yes")
    for topic in ("ahead", "forked", "trimmed"):
        old.write(topic, numbered("never copied", 3))
    new.write("forked", numbered("other", 5))
    new.write("trimmed", numbered("other", 5))
    new.trim("trimmed", 13)
    before = [old.batches(topic) for topic in topics]
    said = {topic: old.refused("mirror", "start", "new", topic, "--existing") for topic in topics}
    assert all(re.search(r"\b10\b.*\b1[23]\b", said[topic]) for topic in ("ahead", "forked")), f"the offsets are not named: {said}"
    assert "transaction" in said["open"], said["open"]
    old.refused("mirror", "start", "itself", "ahead", "--existing")
    assert not old.status(), old.status()
    assert [old.batches(topic) for topic in topics] == before


@SUITE.case
def promote_leaves_no_records_behind_unnoticed(context: Context) -> None:
    """Neither those of a topic that a client has created here too early, nor those that a chain of mirrors still lacks."""
    source, mirror = mirrored(context, "orders")
    third = one_node(context, source_named(context, "middle", mirror.bootstrap) | {"ottla.mirror.middle.topics": ".*"})
    third.create("early")
    mirror.create("early")
    mirror.write("early", FIRST)
    eventually(lambda: "topic early" in third.run("mirror", "status").stderr, True, "the report")
    third.catches_up(source, "orders")
    assert "mirror at the source too" in third.refused("mirror", "promote", "middle")
    source.create("early")
    source.write("early", ["another record"])
    assert "other records than at the source" in mirror.refused("mirror", "promote", "old")
    mirror.ottla("mirror", "promote", "old", "--ignore-topics", "early")
    eventually(lambda: "topic early" in third.refused("mirror", "promote", "middle", "--timeout", "5"), True, "the refusal")
    third.ottla("mirror", "promote", "middle", "orders")


SUITE.case(secured.only_who_may_alter_the_cluster_mirrors)
SUITE.case(secured.acls)
