"""Raw requests to the leaders and coordinators of a cluster whose nodes come and go.

A real client hides which attempt was acknowledged, and backs off for seconds. This one does neither.
"""

import random
import struct
import threading
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, TypeVar

from .. import batch, schema, wire
from ..session import EARLIEST, LATEST, KafkaError
from ..waiting import TooLate, retrying

Result = TypeVar("Result")
Body = dict[str, Any]

PATIENCE_S = 120
TIMEOUT_MS = 10_000
GROUP, TRANSACTION = 0, 1
TRANSACTIONAL, CONTROL = 0x10, 0x20
NO_PRODUCER = (-1, -1, -1)
# The error codes of leaders and coordinators that are moving, loading, or short of replicas. OFFSET_OUT_OF_RANGE (1) is one of
# them, because retention can overtake a reader, and the high watermark of a new leader can be behind a DeleteRecords request.
RETRIABLE = {1, 3, 5, 6, 7, 13, 14, 15, 16, 19, 20, 41, 51, 56, 74, 75, 78, 88}


class Unanswered(Exception):
    """A request may or may not have had its effect, and can be repeated."""


class Record(NamedTuple):
    timestamp: int
    key: bytes | None
    value: bytes | None

    def __str__(self) -> str:
        return f"{self.key!r}={self.value and self.value[:24]!r} at {self.timestamp}"


def encode(records: list[Record], producer: tuple[int, int, int] = NO_PRODUCER, attributes: int = 0) -> bytes:
    """A batch of records that have the same timestamp. `producer` has the id, the epoch and the first sequence."""
    content = b"".join(batch.record(record.value, record.key, offset_delta=index) for index, record in enumerate(records))
    return batch.batch(records, timestamp=records[0].timestamp, producer=producer, attributes=attributes, records=content)


def whole_batches(data: bytes) -> Iterator[bytes]:
    at = 0
    while at + 12 <= len(data) and (end := at + 12 + struct.unpack_from(">i", data, at + 8)[0]) <= len(data):
        yield data[at:end]
        at = end


class Client:
    """The connections of one thread. Each method makes a single attempt, which `insist` repeats."""

    def __init__(self, addresses: dict[int, str], abandoned: threading.Event) -> None:
        self.addresses, self.abandoned = addresses, abandoned
        self.connections: dict[int, wire.Connection] = {}
        # The node of each partition and of each coordinator, until a request fails.
        self.routes: dict[tuple[str, int] | tuple[int, str], int] = {}

    def close(self) -> None:
        self.routes.clear()
        while self.connections:
            self.connections.popitem()[1].socket.close()

    def insist(self, attempt: Callable[[], Result]) -> Result:
        reason = None
        for _ in retrying(PATIENCE_S, 0.05):
            try:
                return attempt()
            except Unanswered as unanswered:
                reason = unanswered
            if self.abandoned.is_set():
                break
        raise TooLate(f"no answer within {PATIENCE_S} s: {reason}")

    def call(self, node: int, api: schema.Api, version: int, body: Body) -> Body:
        try:
            if node not in self.connections:
                self.connections[node] = wire.Connection(self.addresses[node], PATIENCE_S)
            return self.connections[node].call(api, version, body)
        except (OSError, wire.Closed) as error:
            self.routes.clear()
            if node in self.connections:
                self.connections.pop(node).socket.close()
            raise Unanswered(f"{api.name} to node {node}: {error}") from error

    def checked(self, what: str, answer: Body) -> Body:
        """The part of a response, unless it has an error code."""
        if answer["error_code"] in RETRIABLE:
            self.routes.clear()
            raise Unanswered(f"{what}: error {answer['error_code']}")
        if answer["error_code"]:
            raise KafkaError(what, answer["error_code"], answer.get("error_message"))
        return answer

    def any_node(self) -> int:
        return random.choice(list(self.addresses))

    def partitions(self, node: int, topic: str) -> dict[int, Body]:
        """What a node knows of the partitions of a topic."""
        [found] = self.call(node, schema.METADATA, 7, {"topics": [{"name": topic}]})["topics"]
        return {partition["index"]: partition for partition in self.checked(f"Metadata of {topic}", found)["partitions"]}

    def leader(self, topic: str, partition: int) -> int:
        if (topic, partition) not in self.routes:
            leader = self.partitions(self.any_node(), topic)[partition]["leader_id"]
            if leader < 0:
                raise Unanswered(f"{topic}-{partition} has no leader")
            self.routes[topic, partition] = leader
        return self.routes[topic, partition]

    def coordinator(self, kind: int, key: str) -> int:
        if (kind, key) not in self.routes:
            found = self.call(self.any_node(), schema.FIND_COORDINATOR, 2, {"key": key, "key_type": kind})
            self.routes[kind, key] = self.checked(f"FindCoordinator of {key}", found)["node_id"]
        return self.routes[kind, key]

    def to_leader(self, topic: str, partition: int, api: schema.Api, version: int, body: Body, wanted: Body) -> Body:
        """Sends a request about one partition, whose own fields are `wanted`. Returns the answer for that partition."""
        topics = [{"name": topic, "topic": topic, "partitions": [{"index": partition, "partition": partition, **wanted}]}]
        answer = self.call(self.leader(topic, partition), api, version, {**body, "topics": topics})
        return self.checked(f"{api.name} of {topic}-{partition}", answer["topics"][0]["partitions"][0])

    def to_coordinator(self, kind: int, key: str, api: schema.Api, version: int, body: Body) -> Body:
        """Returns the response, if neither it nor any of its partitions has an error."""
        answer = self.call(self.coordinator(kind, key), api, version, body)
        partitions = [partition for topic in answer.get("topics", []) for partition in topic["partitions"]]
        for part in [{"error_code": 0, **answer}, *partitions]:
            self.checked(f"{api.name} of {key}", part)
        return answer

    def create_topic(self, topic: str, partitions: int, configs: dict[str, str]) -> None:
        wanted = {"name": topic, "num_partitions": partitions, "replication_factor": -1,
                  "configs": [{"name": name, "value": value} for name, value in configs.items()]}
        [answer] = self.call(self.any_node(), schema.CREATE_TOPICS, 5, {"topics": [wanted], "timeout_ms": TIMEOUT_MS})["topics"]
        exists, too_few_brokers = 36, 38
        if answer["error_code"] == too_few_brokers:
            raise Unanswered(answer["error_message"])
        if answer["error_code"] != exists:
            self.checked(f"CreateTopics of {topic}", answer)

    def produce(self, topic: str, partition: int, records: bytes, acks: int = -1, transactional_id: str | None = None,
                version: int = 9) -> int:
        """Returns the offset of the batch."""
        body = {"acks": acks, "timeout_ms": TIMEOUT_MS, "transactional_id": transactional_id}
        return self.to_leader(topic, partition, schema.PRODUCE, version, body, {"records": records})["base_offset"]

    def offset(self, topic: str, partition: int, timestamp: int) -> int:
        wanted = {"current_leader_epoch": -1, "timestamp": timestamp}
        return self.to_leader(topic, partition, schema.LIST_OFFSETS, 5, {"replica_id": -1}, wanted)["offset"]

    def committed_offset(self, group: str, topic: str) -> int:
        """The group's offset in partition 0, once no transaction is about to change it; -1 if there is none."""
        body = {"group_id": group, "topics": [{"name": topic, "partition_indexes": [0]}], "require_stable": True}
        return self.to_coordinator(GROUP, group, schema.OFFSET_FETCH, 7, body)["topics"][0]["partitions"][0]["committed_offset"]

    def read(self, topic: str, partition: int) -> dict[int, Record]:
        """The records that a consumer with `read_committed` gets, by offset. Nobody may write meanwhile."""
        position, end = (self.offset(topic, partition, which) for which in (EARLIEST, LATEST))
        body = {"replica_id": -1, "max_bytes": 8 << 20, "isolation_level": 1, "session_epoch": -1}
        found: dict[int, Record] = {}
        while position < end:
            wanted = {"current_leader_epoch": -1, "fetch_offset": position, "log_start_offset": -1, "partition_max_bytes": 8 << 20}
            answer = self.to_leader(topic, partition, schema.FETCH, 11, body, wanted)
            if not answer["records"]:
                raise Unanswered(f"{topic}-{partition} ends at {end}, but is stable only up to {answer['last_stable_offset']}")
            position = collect_committed(answer, position, found)
        return found


def collect_committed(answer: Body, position: int, found: dict[int, Record]) -> int:
    """Adds the committed records from `position` on, by the rules of the Java consumer. Returns the next position."""
    aborted = sorted(((one["first_offset"], one["producer_id"]) for one in answer["aborted_transactions"] or []), reverse=True)
    aborting: set[int] = set()
    for data in whole_batches(answer["records"]):
        base, attributes, last_delta, producer = struct.unpack_from(">q13xhi16xq", data)
        while aborted and aborted[-1][0] <= base + last_delta:
            aborting.add(aborted.pop()[1])
        # Every record is compared with what was written, which makes the slow checksum unnecessary.
        records = batch.read_batches(data, checks_crc=False)
        if attributes & CONTROL:
            if any(key == b"\0\0\0\0" for _, _, key, _ in records):
                aborting.discard(producer)
        elif not (attributes & TRANSACTIONAL and producer in aborting):
            found.update((offset, Record(*rest)) for offset, *rest in records if offset >= position)
        position = base + last_delta + 1
    return position
