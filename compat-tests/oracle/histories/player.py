"""One history on one side: the steps of its applications and administrators, and what has come of them."""

import functools
import struct
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from harness import schema, session
from harness.batch import batch, record
from harness.waiting import TooLate

from .client import EARLIEST, GROUP, LATEST, TIMEOUT_MS, TRANSACTION, Partition, await_condition, by_topic, code
from .groups import CLASSIC, Group, Member
from .ledger import ABORTED, COMMITTED, OPEN, Commit, Entry, Ledger, Record, Transaction
from .observation import TRANSACTIONAL, VALUE_BYTES
from .sides import SESSION_MS, KafkaSide, Side
from .steps import HOUR_MS, Step

LONGEST_TRANSACTION_MS, SHORT_TRANSACTION_MS = 900_000, 3000
UNKNOWN_MEMBER, OUT_OF_ORDER_SEQUENCE, INVALID_PRODUCER_EPOCH = 25, 45, 47
LARGE_VALUE = b"large".ljust(600_000)
Content = tuple[tuple[int, bytes | None, bytes | None], ...]


@dataclass
class Outcome:
    """Each fact and each broken guarantee has the number of the history's own step at which it was seen, and a kind."""

    facts: dict[tuple[int, str, str], object] = field(default_factory=dict)
    faults: list[tuple[int, str, str]] = field(default_factory=list)
    # The machine was too busy: a write came after the timeout of its transaction, or was repeated and may be in the log twice.
    is_disturbed: bool = False


@dataclass
class Producer:
    """`name` is the transactional id."""

    name: str | None
    id: int = -1
    epoch: int = -1
    sequences: dict[int, int] = field(default_factory=dict)
    # The last record of this epoch in each partition.
    last: dict[int, Entry] = field(default_factory=dict)
    transaction: Transaction | None = None

    def renew(self, answer: dict) -> None:
        self.id, self.epoch, self.sequences, self.last = answer["producer_id"], answer["producer_epoch"], {}, {}

    def named(self) -> dict:
        return {"transactional_id": self.name, "producer_id": self.id, "producer_epoch": self.epoch}


@functools.lru_cache(maxsize=64)
def encoded(content: Content, producer: tuple[int, int, int], attributes: int) -> bytes:
    """A batch of records that are given as timestamp, key and value."""
    first = content[0][0]
    records = b"".join(record(value, key, index, at - first) for index, (at, key, value) in enumerate(content))
    return batch(content, first, producer, attributes=attributes, records=records, max_timestamp=max(at for at, _, _ in content))


class Player:
    """Every step works in any state, if only by doing nothing, so that the shrinker can leave out any other. A step appends at most once
    to a partition, because retention could otherwise come in between."""

    def __init__(self, side: Side, topic: str, now_ms: int) -> None:
        self.side, self.topic, self.now_ms = side, topic, now_ms
        self.outcome, self.number, self.is_stuck, self.was_compacted = Outcome(), 0, False, False
        self.ledgers: list[Ledger] = []
        self.configs: dict[str, Any] = {}
        self.first_configs: dict[str, Any] = {}
        self.producers: dict[str, Producer] = {}
        # Transactional ids end with it.
        self.suffix = ""
        self.groups: dict[str, Group] = {}
        self.last_batch: tuple[int, bytes, Entry] | None = None

    def play(self, step: Step) -> None:
        self.number += 1
        try:
            self.note("an answer", step.action, getattr(self, step.action)(**step.arguments))
        except TooLate as late:
            self.give_up(f"{step}: {late}")

    def note(self, kind: str, where: str, value: object) -> None:
        self.outcome.facts[self.number, kind, where] = value

    def blame(self, where: str, faults: Iterable[tuple[str, str]]) -> None:
        self.outcome.faults += [(self.number, kind, f"{where}: {details}") for kind, details in faults]

    def give_up(self, why: str) -> None:
        self.blame(self.topic, [("no progress", why)])
        self.is_stuck = True

    def partitions(self) -> dict[Partition, Ledger]:
        return {(self.topic, index): ledger for index, ledger in enumerate(self.ledgers)}

    def is_tiered(self) -> bool:
        return "remote.storage.enable" in self.configs

    def existing(self, partition: int) -> tuple[Partition, Ledger]:
        index = partition % len(self.ledgers)
        return (self.topic, index), self.ledgers[index]

    # Producers

    def producer(self, by: str) -> Producer:
        if by not in self.producers:
            self.producers[by] = Producer(None if by in ("plain", "idempotent") else f"{self.topic}-{by}{self.suffix}")
            if by != "plain":
                self.initialize(self.producers[by])
        return self.producers[by]

    def initialize(self, producer: Producer, timeout_ms: int = LONGEST_TRANSACTION_MS) -> None:
        body = {"transactional_id": producer.name, "transaction_timeout_ms": timeout_ms, "producer_id": -1, "producer_epoch": -1}
        answer = self.to_coordinator(producer, schema.INIT_PRODUCER_ID, 4, body) if producer.name else self.side.client.to_any(schema.INIT_PRODUCER_ID, 4, body)
        session.ok("InitProducerId", answer["error_code"])
        producer.renew(answer)

    def to_coordinator(self, producer: Producer, api: schema.Api, version: int, body: dict) -> dict:
        return self.side.client.to_coordinator(TRANSACTION, producer.name, api, version, body)

    def content(self, keys: str, ages: list[int] | None) -> Content:
        return tuple((self.now_ms - ages[index % len(ages)] * HOUR_MS + 10 * self.number + index if ages else -1,
                      None if key == "." else key.lower().encode(), None if key.isupper() else b"%d.%d" % (self.number, index))
                     for index, key in enumerate(keys))

    def produce(self, partition: Partition, records: bytes, name: str | None = None, version: int = 7) -> tuple[int, int]:
        """The error and the offset."""
        def disturb() -> None:
            self.outcome.is_disturbed |= name is None
        body = {**session.produce_body(self.topic, records, partition=partition[1]), "timeout_ms": TIMEOUT_MS, "transactional_id": name}
        [answer] = self.side.client.to_leader(partition, schema.PRODUCE, version, body, disturb)["topics"][0]["partitions"]
        return answer["error_code"], answer["base_offset"]

    def append(self, by: str, partition: int, content: Content, skips: int = 0) -> tuple[int, int]:
        """The producers `v1` and `v2` use these versions of transactions, and begin one if they have none."""
        (where, ledger), producer = self.existing(partition), self.producer(by)
        last = producer.last.get(where[1])
        if producer.name and last and last.may_be_forgotten:
            # Whether the sequence is accepted depends on when the replica was made.
            return OUT_OF_ORDER_SEQUENCE, -1
        if producer.name:
            producer.transaction = producer.transaction or Transaction()
            if by != "v2":
                self.to_coordinator(producer, schema.ADD_PARTITIONS_TO_TXN, 3, {**producer.named(), "topics": by_topic({where: where[1]})})
        sequence = -1 if by == "plain" else producer.sequences.get(where[1], 0) + skips
        records = encoded(content, (producer.id, producer.epoch, sequence), TRANSACTIONAL if producer.name else 0)
        error, offset = self.produce(where, records, producer.name, 12 if by == "v2" else 7)
        if not error:
            producer.sequences[where[1]] = sequence + len(content)
            ledger.entries += [Entry(Record(offset + index, None if at == -1 else at - self.now_ms, key, value and value[:VALUE_BYTES]),
                                     producer.transaction or Transaction(COMMITTED, has_marker=False), 0 if index else len(records))
                               for index, (at, key, value) in enumerate(content)]
            producer.last[where[1]] = ledger.entries[-1]
            if by == "idempotent":
                # A broker forgets a producer by the timestamps of its records. Once a topic is compacted, it refuses records without a key.
                can_repeat = content[0][0] >= self.now_ms and all(key for _, key, _ in content)
                self.last_batch = (where[1], records, ledger.entries[-len(content)]) if can_repeat else None
        elif error == OUT_OF_ORDER_SEQUENCE and last in ledger.entries:
            self.blame(f"partition {where[1]}", [("a producer is forgotten", f"{by} cannot go on after {last.record}")])
        return error, offset

    def write(self, by: str, partition: int, keys: str, ages: list[int] | None) -> object:
        return self.append(by, partition, self.content(keys, ages))

    def fill(self, partition: int, age: int) -> object:
        """Two of these do not fit into the smallest segment."""
        return self.append("plain", partition, ((self.now_ms - age * HOUR_MS, b"large", LARGE_VALUE),))

    def repeat(self) -> None:
        """The idempotent producer has missed the answer to its last batch."""
        if self.last_batch and not self.last_batch[2].may_expire:
            partition, records, first = self.last_batch
            if (answer := self.produce((self.topic, partition), records)) != (0, first.record.offset):
                self.blame(f"partition {partition}", [("a repeated batch is not recognised", f"{first.record} gets {answer}")])

    def overtake(self) -> None:
        """The second batch of a new topic arrives before the first one, and the producer sends both again."""
        if not self.ledgers[0].latest:
            if not self.append("idempotent", 0, self.content("b", [0]), skips=1)[0]:
                self.blame("partition 0", [("the first batch is lost", "the second one was written in its place")])
            else:
                self.append("idempotent", 0, self.content("ab", [0]))

    def finish(self, producer: Producer, state: str) -> None:
        """Waits for the markers."""
        def is_complete() -> bool:
            answer = self.to_coordinator(producer, schema.DESCRIBE_TRANSACTIONS, 0, {"transactional_ids": [producer.name]})
            return answer["transaction_states"][0]["transaction_state"] in ("Empty", "CompleteCommit", "CompleteAbort")
        await_condition(is_complete, "the end of a transaction")
        if producer.transaction:
            producer.transaction.state, producer.transaction = state, None

    def end(self, by: str, commits: bool) -> object:
        if not (producer := self.producer(by)).transaction:
            return None
        answer = self.to_coordinator(producer, schema.END_TXN, 5 if by == "v2" else 3, {**producer.named(), "committed": commits})
        if answer["error_code"]:
            self.fence(by)
            return answer["error_code"]
        if by == "v2":
            producer.renew(answer)
        self.finish(producer, COMMITTED if commits else ABORTED)
        return 0

    def fence(self, by: str) -> None:
        """The application starts again, which aborts its transaction."""
        self.initialize(self.producer(by))
        self.finish(self.producer(by), ABORTED)

    def time_out(self, partition: int, keys: str) -> object:
        """An application writes in a transaction, and is not heard of again."""
        self.initialize(self.producer("slow"), SHORT_TRANSACTION_MS)
        answer = self.append("slow", partition, self.content(keys, [0]))
        self.outcome.is_disturbed |= answer[0] == INVALID_PRODUCER_EPOCH
        self.finish(self.producer("slow"), ABORTED)
        return answer

    # Groups

    def to_group(self, group: str, api: schema.Api, version: int, body: dict) -> dict:
        name = f"{self.topic}-{group}"
        return self.side.client.to_coordinator(GROUP, name, api, version, {"group_id": name, **body})

    def group(self, name: str) -> Group:
        return self.groups.setdefault(name, Group())

    def age_offsets(self, group: str) -> None:
        if self.side.is_slow:
            self.group(group).age((one for ledger in self.ledgers for one in ledger.commits.get(group, [])), time.monotonic())

    def join(self, group: str, protocol: str, subscribes: bool) -> object:
        """A consumer takes the place of the group's member. Its session outlasts the round, so it sends no heartbeats."""
        self.leave(group)
        topic, name = self.topic if subscribes else f"{self.topic}-other", f"member-{self.number}"
        if protocol == CLASSIC:
            subscription = struct.pack(f">hih{len(topic)}si", 0, 1, len(topic), topic.encode(), -1)
            # With the id of an instance, a repeated request adds no second member.
            joined = self.to_group(group, schema.JOIN_GROUP, 5, {
                "session_timeout_ms": SESSION_MS, "rebalance_timeout_ms": TIMEOUT_MS, "group_instance_id": "only", "protocol_type": "consumer",
                "protocols": [{"name": "range", "metadata": subscription}]})
            member = Member(protocol, subscribes, joined["member_id"], joined["generation_id"])
            error = code(joined) or code(self.to_group(group, schema.SYNC_GROUP, 3, {
                "generation_id": member.epoch, "member_id": member.id, "group_instance_id": "only",
                "assignments": [{"member_id": member.id, "assignment": struct.pack(">hii", 0, 0, -1)}]}))
        else:
            joined = self.to_group(group, schema.CONSUMER_GROUP_HEARTBEAT, 1, {
                "member_id": name, "rebalance_timeout_ms": TIMEOUT_MS, "subscribed_topic_names": [topic]})
            member, error = Member(protocol, subscribes, name, joined["member_epoch"]), code(joined)
        self.age_offsets(group)
        self.groups[group] = Group(None if error else member)
        return error

    def leave(self, group: str) -> None:
        if not (member := self.group(group).member):
            return
        empty = Group(empty_since=time.monotonic() if member.protocol == CLASSIC else None)
        if member.protocol == CLASSIC:
            left = self.to_group(group, schema.LEAVE_GROUP, 3, {"members": [{"member_id": member.id, "group_instance_id": "only"}]})
        else:
            left = self.to_group(group, schema.CONSUMER_GROUP_HEARTBEAT, 1, {"member_id": member.id, "member_epoch": -1, "rebalance_timeout_ms": -1})
        self.age_offsets(group)
        self.groups[group] = empty
        # The answer to an earlier attempt may have been lost.
        if code(left) not in (0, UNKNOWN_MEMBER):
            self.blame(f"group {group}", [("a member cannot leave", f"error {code(left)}")])

    def stop_consumers(self) -> None:
        for group in list(self.groups):
            self.leave(group)

    def stop_applications(self) -> None:
        self.stop_consumers()
        for by in [by for by, producer in self.producers.items() if producer.transaction]:
            self.fence(by)

    def prepare_for_restore(self) -> None:
        """A restore fences the transactional producers, and replaces their producer ids. With new transactional ids, they get new
        producer ids from Apache Kafka too."""
        self.stop_consumers()
        if not self.is_stuck:
            self.stop_applications()
        self.producers = {by: producer for by, producer in self.producers.items() if not producer.name}
        self.suffix += "-restored"

    def store(self, group: str, partition: int, offset: int, by: str | None = None, member: Member | None = None) -> int:
        where, ledger = self.existing(partition)
        sent_at = time.monotonic()
        if by and (producer := self.producer(by)).transaction:
            if by != "v2":
                self.to_coordinator(producer, schema.ADD_OFFSETS_TO_TXN, 3, {**producer.named(), "group_id": f"{self.topic}-{group}"})
            transaction, answer = producer.transaction, self.to_group(group, schema.TXN_OFFSET_COMMIT, 5 if by == "v2" else 3, {
                **producer.named(), "generation_id": -1, "topics": by_topic({where: {"index": where[1], "offset": offset, "leader_epoch": -1}})})
        else:
            transaction, answer = Transaction(COMMITTED), self.to_group(group, schema.OFFSET_COMMIT, 9, {
                "generation_id_or_member_epoch": member.epoch if member else -1, "member_id": member.id if member else "",
                "topics": by_topic({where: {"partition_index": where[1], "committed_offset": offset, "committed_leader_epoch": -1}})})
        if not code(answer):
            ledger.commits.setdefault(group, []).append(Commit(offset, transaction, sent_at))
        return code(answer)

    def commit(self, group: str, partition: int, percent: int, by: str | None) -> object:
        """The group has read this share of all offsets, and pauses. With `by`, it commits in that producer's transaction."""
        return self.store(group, partition, self.existing(partition)[1].latest * percent // 100, by, self.group(group).member)

    def reset(self, group: str, partition: int, to: str | int) -> object:
        """As kafka-consumer-groups does it. A number is an age in hours."""
        where, ledger = self.existing(partition)
        timestamp = self.now_ms - (to + 1) * HOUR_MS if isinstance(to, int) else {"earliest": EARLIEST, "latest": LATEST}[to]
        found = self.side.client.offsets([where], timestamp).get(where, -1)
        return self.store(group, partition, ledger.latest if found < 0 else found)

    def evict(self, group: str) -> None:
        """A consumer joins and hangs, and an administrator removes it."""
        self.leave(group)
        joined = self.to_group(group, schema.CONSUMER_GROUP_HEARTBEAT, 1, {
            "member_id": f"member-{self.number}", "rebalance_timeout_ms": TIMEOUT_MS, "subscribed_topic_names": [self.topic]})
        self.age_offsets(group)
        self.groups[group] = Group()
        left = self.to_group(group, schema.LEAVE_GROUP, 3, {"members": [{"member_id": f"member-{self.number}"}]})
        if error := code(joined) or code(left):
            self.blame(f"group {group}", [("a member cannot be removed", f"error {error}")])

    def group_offsets(self) -> dict[Partition, dict[str, int]]:
        """What the coordinators have for the groups that have ever committed."""
        found: dict[Partition, dict[str, int]] = {one: {} for one in self.partitions()}
        for group in sorted({group for ledger in self.ledgers for group in ledger.commits}):
            answer = self.to_group(group, schema.OFFSET_FETCH, 7, {"topics": [{"name": self.topic, "partition_indexes": list(range(len(self.ledgers)))}]})
            self.age_offsets(group)
            for one in answer["topics"][0]["partitions"]:
                index, offset = one["partition_index"], one["committed_offset"]
                if offset < 0 and (last := self.ledgers[index].last_commit(group)) and last.may_expire:
                    last.has_expired = True
                if offset != (wanted := self.ledgers[index].committed(group)):
                    self.blame(f"partition {index}", [("a group has another offset", f"{group} is at {offset}, not {wanted}")])
                if offset >= 0:
                    found[self.topic, index][group] = offset
        return found

    def overdue_offsets(self) -> list[str]:
        """The offsets that are still there, although neither a member nor an open transaction keeps them."""
        return [f"{group} in partition {index}" for (_, index), offsets in self.group_offsets().items() for group in offsets
                if not self.group(group).keeps_offsets() and all(one.transaction.state != OPEN for one in self.ledgers[index].commits.get(group, []))]

    # Administrators

    def create(self, replicas: list[int], configs: dict[str, Any]) -> object:
        self.ledgers, self.configs, self.first_configs, self.last_batch = [Ledger(replicas)], dict(configs), configs, None
        return self.side.client.create(self.topic, [replicas], configs)

    def recreate(self) -> object:
        """The producers go on running, and the groups lose their offsets."""
        groups = self.ledgers[0].commits
        if isinstance(self.side, KafkaSide):
            # See the end of `allowed.toml`.
            self.alter(dict.fromkeys(self.configs.keys() - self.first_configs.keys()))
        answers = self.side.client.delete([self.topic]), self.create(self.ledgers[0].replicas, self.first_configs)
        self.ledgers[0].commits = {group: [] for group in groups}
        return answers

    def alter(self, configs: dict[str, Any]) -> object:
        if not (error := self.side.client.alter(self.topic, configs)):
            self.configs = {name: value for name, value in (self.configs | configs).items() if value is not None}
            self.was_compacted |= "compact" in self.configs.get("cleanup.policy", "")
        return error

    def trim(self, partition: int, percent: int) -> object:
        where, ledger = self.existing(partition)
        offset = ledger.latest * percent // 100
        body = {"timeout_ms": TIMEOUT_MS, "topics": by_topic({where: {"index": where[1], "offset": offset}})}
        if not (error := code(self.side.client.to_leader(where, schema.DELETE_RECORDS, 2, body))):
            ledger.trim(offset)
        return error

    def grow(self, replicas: list[int]) -> object:
        """The new partition has as many replicas as the others. See the end of `allowed.toml` for why they must agree."""
        if len({len(one.replicas) for one in self.ledgers}) > 1:
            return None
        replicas = list(dict.fromkeys(replicas + self.ledgers[0].replicas))[:len(self.ledgers[0].replicas)]
        error = code(self.side.client.to_any(schema.CREATE_PARTITIONS, 2, {"timeout_ms": TIMEOUT_MS, "topics": [
            {"name": self.topic, "count": len(self.ledgers) + 1, "assignments": [{"broker_ids": replicas}]}]}))
        if not error:
            self.ledgers.append(Ledger(replicas))
        return error

    def reassign(self, partition: int, replicas: list[int]) -> object:
        """The first of the replicas then leads."""
        where, ledger = self.existing(partition)
        if self.side.down:
            return None
        if set(replicas) - set(ledger.replicas):
            ledger.rebuild(is_copied=True)
        ledger.replicas = replicas
        return self.side.client.reassign(where, replicas)

    def elect(self, partition: int) -> object:
        replicas = self.existing(partition)[1].replicas
        return self.reassign(partition, replicas[1:] + replicas[:1])

    def move(self, partition: int, replica: int) -> object:
        """To the other data directory of its node."""
        where, ledger = self.existing(partition)
        if (node := ledger.replicas[replica]) in self.side.down:
            return None

        def places() -> dict[str, bool]:
            answer = self.side.client.to_node(node, schema.DESCRIBE_LOG_DIRS, 4, {"topics": by_topic({where: where[1]}, "topic")})
            return {one["log_dir"]: copy["is_future_key"] for one in answer["results"] for topic in one["topics"] for copy in topic["partitions"]}
        target = min(set(map(str, self.side.directories(node))) - places().keys())
        if not (error := code(self.side.client.to_node(node, schema.ALTER_REPLICA_LOG_DIRS, 2, {
                "dirs": [{"path": target, "topics": by_topic({where: where[1]})}]}))):
            await_condition(lambda: places() == {target: False}, "the end of a move")
        ledger.rebuild(is_copied=True)
        return error

    def remove(self, files: str) -> None:
        """Removes files of the topic on the node that is down."""
        for file in [file for node in self.side.down for folder in self.side.folders(node, self.topic) for file in folder.glob(files)]:
            file.unlink()
