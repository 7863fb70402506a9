"""Share groups: what their members may say, which records these get and acknowledge, their offsets, and the state that brokers keep of them."""

import base64
from typing import Any

from harness import schema, session
from harness.batch import batch
from harness.heartbeats import MEMBER, OTHER_MEMBER, join_share_group
from harness.recording import Recorder
from harness.transactional import find_group
from harness.waiting import wait_until

GROUP, SET = 32, 0
ACCEPT, RELEASE, REJECT, RENEW, GAP = 1, 2, 3, 4, 0
# Session epochs: of a new session, and of the last request.
NEW, FINAL = 0, -1
SHARE_KIND = 2
UNKNOWN = b"no such topic id"
LIMITS = {"max_wait_ms": 100, "min_bytes": 1, "max_bytes": 1 << 20, "max_records": 500, "batch_size": 500}
# For a fetch that gets records. Released ones are available only when their state is written, which can take long on a busy machine.
UNTIL_RECORDS_MS = 4000


def topic_id(recorder: Recorder, name: str) -> bytes:
    return recorder.connection.call(schema.METADATA, 12, {"topics": [{"name": name}]})["topics"][0]["topic_id"]


def find_share_coordinator(recorder: Recorder, group: str, topic: bytes) -> None:
    """Until there is one; not part of what is compared."""
    key = f"{group}:{base64.urlsafe_b64encode(topic).rstrip(b'=').decode()}:0"
    wait_until(lambda: recorder.connection.call(schema.FIND_COORDINATOR, 6, {"key_type": SHARE_KIND, "coordinator_keys": [key]})[
        "coordinators"][0]["error_code"] == 0, "share coordinator")


def from_the_beginning(recorder: Recorder, group: str) -> None:
    """Has the group start with the first records, not with the next."""
    recorder.connection.call(schema.INCREMENTAL_ALTER_CONFIGS, 1, {"validate_only": False, "resources": [
        {"resource_type": GROUP, "resource_name": group, "configs": [
            {"name": "share.auto.offset.reset", "config_operation": SET, "value": "earliest"}]}]})
    session.settle(recorder.connection, f"{group}-begins")


def beat(recorder: Recorder, what: str, group: str, **change: Any) -> dict[str, Any]:
    return recorder.call(what, schema.SHARE_GROUP_HEARTBEAT, 1, {
        "group_id": group, "member_id": MEMBER, "member_epoch": 0, "subscribed_topic_names": None, **change})


def joined(recorder: Recorder, group: str, topic: str, member: str = MEMBER) -> int:
    """The epoch of a member that has its partitions; how it got them is not part of what is compared."""
    return join_share_group(recorder.connection, group, topic, member)


def described(recorder: Recorder, what: str, group: str) -> None:
    for operations in (False, True):
        recorder.call(f"{what}, operations {operations}", schema.SHARE_GROUP_DESCRIBE, 1, {
            "group_ids": [group], "include_authorized_operations": operations})
    recorder.call(what, schema.DESCRIBE_GROUPS, 6, {"groups": [group]})
    recorder.call(what, schema.CONSUMER_GROUP_DESCRIBE, 1, {"group_ids": [group]})


def share_members(recorder: Recorder) -> None:
    """Joining, what a member may say and may not, a second member, leaving."""
    name, group = recorder.create("shared"), recorder.name("members")
    find_group(recorder, group)
    wrong: dict[str, dict[str, Any]] = {
        "no group id": {"group_id": ""}, "no member id": {"member_id": ""}, "blank rack": {"rack_id": ""},
        "no topics": {"subscribed_topic_names": None}, "strange epoch": {"member_epoch": -2}, "leaves before it joins": {"member_epoch": -1},
        "epoch of a stranger": {"member_epoch": 5}}
    for what, change in wrong.items():
        beat(recorder, what, group, **{"subscribed_topic_names": [name], **change})
    described(recorder, "before it is there", group)
    epoch = joined(recorder, group, name)
    described(recorder, "one member", group)
    later: dict[str, dict[str, Any]] = {
        "nothing new": {}, "again with its topics": {"subscribed_topic_names": [name]}, "epoch to come": {"member_epoch": epoch + 1},
        "old epoch": {"member_epoch": epoch - 2}, "rack": {"rack_id": "r"}, "stranger": {"member_id": OTHER_MEMBER}}
    for what, change in later.items():
        beat(recorder, what, group, **{"member_epoch": epoch, **change})
    beat(recorder, "joins again", group, subscribed_topic_names=[name])
    epoch = joined(recorder, group, name)
    other = joined(recorder, group, name, OTHER_MEMBER)
    described(recorder, "two members", group)
    beat(recorder, "hears of the other", group, member_epoch=epoch)
    recorder.call("with members", schema.DELETE_GROUPS, 3, {"groups_names": [group]})
    for what, kind in {"classic": {"types_filter": ["classic"]}, "share": {"types_filter": ["share"]}}.items():
        recorder.list_groups(what, 5, {"states_filter": ["Stable"], **kind}, [group])
    recorder.call("classic member", schema.JOIN_GROUP, 9, {
        "group_id": group, "session_timeout_ms": 30000, "rebalance_timeout_ms": 60000, "protocol_type": "consumer",
        "protocols": [{"name": "range", "metadata": b""}]})
    recorder.call("consumer", schema.CONSUMER_GROUP_HEARTBEAT, 1, {
        "group_id": group, "member_id": "m", "member_epoch": 0, "rebalance_timeout_ms": 60000, "subscribed_topic_names": [name],
        "topic_partitions": []})
    recorder.call("offsets of consumers", schema.OFFSET_FETCH, 9, {"groups": [{"group_id": group, "member_epoch": -1, "topics": None}]})
    beat(recorder, "other leaves", group, member_id=OTHER_MEMBER, member_epoch=-1)
    beat(recorder, "other leaves again", group, member_id=OTHER_MEMBER, member_epoch=-1)
    beat(recorder, "other goes on", group, member_id=OTHER_MEMBER, member_epoch=other)
    beat(recorder, "leaves", group, member_epoch=-1)
    described(recorder, "empty", group)
    for version in range(4):
        recorder.call("empty", schema.DELETE_GROUPS, version, {"groups_names": [group, recorder.name("none")]})


class Fetcher:
    """A member's session with the broker, whose every request is recorded."""

    def __init__(self, recorder: Recorder, group: str, topic: str, version: int) -> None:
        self.recorder, self.group, self.version = recorder, group, version
        self.id, self.epoch = topic_id(recorder, topic), NEW

    def topics(self, partition: int, batches: tuple[tuple[int, int, int], ...]) -> list[dict[str, Any]]:
        return [{"topic_id": self.id, "partitions": [{"partition_index": partition, "acknowledgement_batches": [
            {"first_offset": first, "last_offset": last, "acknowledge_types": [kind]} for first, last, kind in batches]}]}]

    def send(self, what: str, api: schema.Api, topics: list[dict[str, Any]], **change: Any) -> None:
        body = {"group_id": self.group, "member_id": MEMBER, "share_session_epoch": self.epoch, "topics": topics, **change}
        answer = self.recorder.call(f"{what}, {self.version}", api, self.version, body)
        if answer and answer["error_code"] == 0 and body["share_session_epoch"] == self.epoch:
            self.epoch += 1

    def ask(self, api: schema.Api, batches: tuple[tuple[int, int, int], ...], **fields: Any) -> dict[str, Any]:
        """The answer for partition 0, which is not recorded."""
        answer = self.recorder.connection.call(api, self.version, {
            "group_id": self.group, "member_id": MEMBER, "share_session_epoch": self.epoch, "topics": self.topics(0, batches), **fields})
        session.ok(api.name, answer["error_code"], answer["error_message"])
        self.epoch += 1
        return answer["responses"][0]["partitions"][0]

    def fetch(self, what: str, *batches: tuple[int, int, int], partition: int = 0, **change: Any) -> None:
        """Asks for records of a partition; `batches` acknowledge earlier ones: first offset, last offset, and how."""
        self.send(what, schema.SHARE_FETCH, self.topics(partition, batches), **{**LIMITS, **change})

    def acknowledge(self, what: str, *batches: tuple[int, int, int], partition: int = 0, **change: Any) -> None:
        self.send(what, schema.SHARE_ACKNOWLEDGE, self.topics(partition, batches), **change)


def share_deliveries(recorder: Recorder) -> None:
    """Records that are acquired, accepted, released, rejected and renewed; sessions and acknowledgements that are wrong."""
    for version in (1, 2):
        name, group = recorder.create(f"delivered-{version}", partitions=2), recorder.name(f"delivered-{version}")
        find_group(recorder, group)
        from_the_beginning(recorder, group)
        for _ in range(4):
            session.produce(recorder.connection, name, batch([b"v"] * 5, timestamp=recorder.now_ms))
        joined(recorder, group, name)
        one = Fetcher(recorder, group, name, version)
        one.fetch("without a session", share_session_epoch=5)
        one.acknowledge("without a session", (0, 0, ACCEPT), share_session_epoch=5)
        one.acknowledge("begins", (0, 0, ACCEPT))
        one.fetch("begins, acknowledges", (0, 0, ACCEPT))
        one.fetch("begins", max_wait_ms=UNTIL_RECORDS_MS)
        one.fetch("all are taken")
        one.fetch("accepts and releases", (0, 4, ACCEPT), (5, 9, RELEASE), max_wait_ms=UNTIL_RECORDS_MS)
        one.fetch("what was released")
        one.acknowledge("rejects", (5, 6, REJECT))
        one.acknowledge("rejects again", (5, 6, REJECT))
        one.acknowledge("accepts what was accepted", (0, 4, ACCEPT))
        one.acknowledge("beyond the end", (30, 31, ACCEPT))
        one.acknowledge("backwards", (9, 8, ACCEPT))
        one.acknowledge("twice", (7, 7, ACCEPT), (7, 7, ACCEPT))
        one.acknowledge("unknown kind", (7, 7, 9))
        one.acknowledge("gap", (7, 7, GAP))
        one.acknowledge("unknown partition", (0, 0, ACCEPT), partition=7)
        one.acknowledge("nothing")
        one.send("each in its way", schema.SHARE_ACKNOWLEDGE, [{"topic_id": one.id, "partitions": [{
            "partition_index": 0, "acknowledgement_batches": [
                {"first_offset": 8, "last_offset": 12, "acknowledge_types": [ACCEPT, ACCEPT, REJECT, ACCEPT, RELEASE]}]}]}])
        one.send("too few kinds", schema.SHARE_ACKNOWLEDGE, [{"topic_id": one.id, "partitions": [{
            "partition_index": 0, "acknowledgement_batches": [{"first_offset": 13, "last_offset": 15, "acknowledge_types": [ACCEPT, RELEASE]}]}]}])
        one.acknowledge("renews", (13, 14, RENEW), **({"is_renew_ack": True} if version == 2 else {}))
        one.acknowledge("renews without a word", (13, 14, RENEW))
        one.fetch("what is there again", max_wait_ms=UNTIL_RECORDS_MS)
        one.fetch("unknown partition", partition=7)
        one.send("unknown topic", schema.SHARE_FETCH, [{"topic_id": UNKNOWN, "partitions": [{"partition_index": 0}]}], **LIMITS)
        one.fetch("forgets them", partition=1, forgotten_topics_data=[
            {"topic_id": one.id, "partitions": [7]}, {"topic_id": UNKNOWN, "partitions": [0]}])
        wrong: dict[str, dict[str, Any]] = {
            "old epoch": {"share_session_epoch": 1}, "no group": {"group_id": ""}, "no member": {"member_id": ""},
            "member that is no id": {"member_id": "nobody"}, "unknown group": {"group_id": recorder.name("none")}}
        for what, change in wrong.items():
            one.fetch(what, **change)
            one.acknowledge(what, (15, 15, ACCEPT), **change)
        one.fetch("ends with a fetch", share_session_epoch=FINAL)
        one.epoch = NEW
        one.fetch("begins anew", max_records=3, batch_size=2, max_wait_ms=UNTIL_RECORDS_MS)
        one.acknowledge("ends", (13, 13, ACCEPT), share_session_epoch=FINAL)
        offsets_of(recorder, f"delivered {version}", group, name)
        beat(recorder, f"leaves, {version}", group, member_epoch=-1)


def offsets_of(recorder: Recorder, what: str, group: str, name: str) -> None:
    """The offsets of a group, named and all."""
    for version in range(2):
        for which, topics in {"named": [{"topic_name": name, "partitions": [0, 1]}], "twice": [{"topic_name": name, "partitions": [0, 0]}],
                              "unknown": [{"topic_name": recorder.name("unknown"), "partitions": [0]}], "all": None, "none": []}.items():
            recorder.call(f"{what}, {which}", schema.DESCRIBE_SHARE_GROUP_OFFSETS, version, {"groups": [{"group_id": group, "topics": topics}]})


def share_redeliveries(recorder: Recorder) -> None:
    """The portions in which released records come back, until their deliveries are used up."""
    for what, batch_size, accepted in (("together", 500, 0), ("in two batches", 6, 0), ("after some are accepted", 500, 3)):
        name = recorder.create(f"released-{batch_size}-{accepted}")
        find_group(recorder, name)
        from_the_beginning(recorder, name)
        for _ in range(4):
            session.produce(recorder.connection, name, batch([b"v"] * 3, timestamp=recorder.now_ms))
        joined(recorder, name, name)
        one, portions, left = Fetcher(recorder, name, name, 1), [], 5 * 12 - 4 * accepted
        while left > 0:
            answer = one.ask(schema.SHARE_FETCH, (), **{**LIMITS, "max_wait_ms": 5 * UNTIL_RECORDS_MS, "batch_size": batch_size})
            offsets = [at for found in answer["acquired_records"] for at in range(found["first_offset"], found["last_offset"] + 1)]
            assert offsets, f"{left} deliveries are missing after {portions}"
            one.ask(schema.SHARE_ACKNOWLEDGE, tuple((at, at, ACCEPT if at < accepted else RELEASE) for at in offsets))
            portions.append(offsets)
            left -= len(offsets)
        recorder.keep(f"portions, {what}", {"offsets": str(portions)})


def share_offsets(recorder: Recorder) -> None:
    """Offsets described, altered and deleted: of a group with a member, without, and of none."""
    name, group, unknown = recorder.create("placed", partitions=2), recorder.name("placed"), recorder.name("unknown")
    find_group(recorder, group)
    for _ in range(3):
        session.produce(recorder.connection, name, batch([b"v"] * 5, timestamp=recorder.now_ms))

    def alter(what: str, *partitions: tuple[str, int, int], group_id: str = group) -> None:
        recorder.call(what, schema.ALTER_SHARE_GROUP_OFFSETS, 0, {"group_id": group_id, "topics": [
            {"topic_name": topic, "partitions": [{"partition_index": index, "start_offset": offset}]} for topic, index, offset in partitions]})

    def delete(what: str, *topics: str, group_id: str = group) -> None:
        recorder.call(what, schema.DELETE_SHARE_GROUP_OFFSETS, 0, {"group_id": group_id, "topics": [{"topic_name": topic} for topic in topics]})
    for what, of in {"no group": "", "unknown group": recorder.name("none")}.items():
        offsets_of(recorder, what, of, name)
        delete(what, name, group_id=of)
    alter("no group", (name, 0, 3), group_id="")
    joined(recorder, group, name)
    offsets_of(recorder, "with a member", group, name)
    alter("with a member", (name, 0, 3))
    delete("with a member", name)
    beat(recorder, "leaves", group, member_epoch=-1)
    alter("well", (name, 0, 3))
    alter("beyond the end", (name, 1, 99))
    alter("unknown", (name, 7, 3), (unknown, 0, 3))
    alter("negative", (name, 0, -1))
    alter("nothing")
    offsets_of(recorder, "altered", group, name)
    delete("unknown", unknown)
    delete("nothing")
    delete("well", name)
    delete("again", name)
    offsets_of(recorder, "deleted", group, name)
    recorder.call("in the end", schema.DELETE_GROUPS, 3, {"groups_names": [group]})


def share_state(recorder: Recorder) -> None:
    """What a broker keeps of a partition in a share group with the share coordinator: begun, written, read, deleted."""
    name, group = recorder.create("kept"), recorder.name("kept")
    identity = topic_id(recorder, name)
    find_share_coordinator(recorder, group, identity)
    state = {"first_offset": 5, "last_offset": 9, "delivery_state": 0, "delivery_count": 1}

    def ask(what: str, api: schema.Api, of: bytes = identity, group_id: str = group, **partition: Any) -> None:
        for version in recorder.common.get(api.key, ()):
            recorder.call(what, api, version, {"group_id": group_id, "topics": [
                {"topic_id": of, "partitions": [{"partition": 0, **partition}]}]})

    def look(what: str, **more: Any) -> None:
        ask(what, schema.READ_SHARE_GROUP_STATE, leader_epoch=0, **more)
        ask(what, schema.READ_SHARE_GROUP_STATE_SUMMARY, leader_epoch=0, **more)
    look("before")
    ask("before", schema.WRITE_SHARE_GROUP_STATE, state_epoch=0, leader_epoch=0, start_offset=5, state_batches=[state])
    ask("before", schema.DELETE_SHARE_GROUP_STATE)
    ask("well", schema.INITIALIZE_SHARE_GROUP_STATE, state_epoch=1, start_offset=5)
    ask("older epoch", schema.INITIALIZE_SHARE_GROUP_STATE, state_epoch=0, start_offset=6)
    look("initialized")
    ask("well", schema.WRITE_SHARE_GROUP_STATE, state_epoch=1, leader_epoch=0, start_offset=5, delivery_complete_count=2, state_batches=[state])
    ask("nothing new", schema.WRITE_SHARE_GROUP_STATE, state_epoch=1, leader_epoch=0, start_offset=-1, delivery_complete_count=-1, state_batches=[])
    ask("older state", schema.WRITE_SHARE_GROUP_STATE, state_epoch=0, leader_epoch=0, start_offset=7, state_batches=[])
    look("written")
    ask("later leader", schema.WRITE_SHARE_GROUP_STATE, state_epoch=1, leader_epoch=3, start_offset=7, state_batches=[state])
    look("by an older leader")
    ask("older leader", schema.WRITE_SHARE_GROUP_STATE, state_epoch=1, leader_epoch=2, start_offset=8, state_batches=[])
    look("unknown partition", partition=7)
    look("negative partition", partition=-1)
    look("unknown topic", of=UNKNOWN)
    look("no topic", of=bytes(16))
    look("no group", group_id="")
    ask("well", schema.DELETE_SHARE_GROUP_STATE)
    ask("again", schema.DELETE_SHARE_GROUP_STATE)
    look("deleted")


SCRIPTS = [share_members, share_deliveries, share_redeliveries, share_offsets, share_state]
