"""The admin requests of a sequence, on the raw client of the power cuts."""

import contextlib
import random
import threading
from collections.abc import Callable
from typing import NamedTuple, TypeVar

from harness import schema
from harness.power_cuts.client import TIMEOUT_MS, Body, Client, Unanswered
from harness.waiting import TooLate, retrying

Result = TypeVar("Result")
Partition = tuple[str, int]
PATIENCE_S = 120
TOPIC, BROKER = 2, 4
SET, APPEND = 0, 2
TIMED_OUT, TOPIC_EXISTS, INVALID_REPLICA_ASSIGNMENT, NOT_CONTROLLER = 7, 36, 39, 41


class State(NamedTuple):
    leader: int
    replicas: list[int]
    isr: list[int]
    elr: list[int]
    last_known_elr: list[int]


class Move(NamedTuple):
    target: frozenset[int]
    adding: frozenset[int]


class Admin(Client):
    """Asks only the brokers that are `running`. `check` raises if waiting is of no use."""

    def __init__(self, addresses: dict[int, str], running: Callable[[], set[int]], check: Callable[[], None]) -> None:
        super().__init__(addresses, threading.Event())
        self.running, self.check = running, check

    def any_node(self) -> int:
        """Prefers those that have answered to those that are still starting."""
        running = self.running()
        if not running:
            raise Unanswered("no broker runs")
        return random.choice(list(running.intersection(list(self.connections)) or running))

    def insist(self, attempt: Callable[[], Result]) -> Result:
        reason = None
        for _ in retrying(PATIENCE_S):
            try:
                return attempt()
            except Unanswered as unanswered:
                reason = unanswered
            self.check()
        raise TooLate(f"no answer within {PATIENCE_S} s: {reason}")

    def brokers(self, node: int) -> set[int]:
        """Those that are not fenced."""
        return {one["node_id"] for one in self.call(node, schema.METADATA, 7, {"topics": []})["brokers"]}

    def voters(self) -> set[int]:
        body = {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{}]}]}
        answer = self.checked("DescribeQuorum", self.call(self.any_node(), schema.DESCRIBE_QUORUM, 0, body))
        return {one["replica_id"] for one in self.checked("DescribeQuorum", answer["topics"][0]["partitions"][0])["current_voters"]}

    def states(self, node: int | None = None) -> dict[Partition, State]:
        answer = self.call(node or self.any_node(), schema.DESCRIBE_TOPIC_PARTITIONS, 0, {"response_partition_limit": 1000})
        return {(topic["name"], one["index"]): State(one["leader_id"], one["replicas"], one["isr"], one["eligible_leader_replicas"] or [],
                                                     one["last_known_elr"] or [])
                for topic in answer["topics"] for one in topic["partitions"]}

    def agreed_state(self, partition: Partition) -> State | None:
        """The state of a partition, if all running brokers answer and know the same."""
        with contextlib.suppress(Unanswered):
            first, *others = (self.states(node).get(partition) for node in self.running())
            if all(other == first for other in others):
                return first
        return None

    def moves(self) -> dict[Partition, Move]:
        """The reassignments in progress. Only the active controller answers this."""
        answer = self.call(self.any_node(), schema.LIST_PARTITION_REASSIGNMENTS, 0, {"timeout_ms": TIMEOUT_MS, "topics": None})
        return {(topic["name"], one["index"]): Move(frozenset(one["replicas"]) - set(one["removing"]), frozenset(one["adding"]))
                for topic in self.checked("ListPartitionReassignments", answer)["topics"] for one in topic["partitions"]}

    def reassign(self, partition: Partition, replicas: list[int] | None) -> str:
        """Starts a move, or cancels it if there are no `replicas`. Returns the reason of a refusal."""
        topics = [{"name": partition[0], "partitions": [{"partition_index": partition[1], "replicas": replicas}]}]
        answer = self.call(self.any_node(), schema.ALTER_PARTITION_REASSIGNMENTS, 0, {"timeout_ms": TIMEOUT_MS, "topics": topics})
        return refusal(self.checked("AlterPartitionReassignments", answer)["responses"][0]["partitions"][0])

    def elect_preferred_leaders(self) -> None:
        body = {"topic_partitions": None, "timeout_ms": TIMEOUT_MS}
        self.checked("ElectLeaders", self.call(self.any_node(), schema.ELECT_LEADERS, 2, body))

    def move_to_directory(self, node: int, partition: Partition, path: str) -> str:
        """Returns the reason of a refusal."""
        body = {"dirs": [{"path": path, "topics": [{"name": partition[0], "partitions": [partition[1]]}]}]}
        return refusal(self.call(node, schema.ALTER_REPLICA_LOG_DIRS, 2, body)["results"][0]["partitions"][0])

    def alter_configs(self, kind: int, name: str, configs: dict[str, str], operation: int = SET) -> None:
        resource = {"resource_type": kind, "resource_name": name,
                    "configs": [{"name": key, "config_operation": operation, "value": value} for key, value in configs.items()]}
        node = int(name) if kind == BROKER and name else self.any_node()
        answer = self.call(node, schema.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": [resource]})
        self.checked(f"IncrementalAlterConfigs of {name!r}", answer["responses"][0])

    def create(self, topic: str, assignment: list[list[int]]) -> None:
        wanted = {"name": topic, "num_partitions": -1, "replication_factor": -1,
                  "assignments": [{"partition_index": index, "broker_ids": replicas} for index, replicas in enumerate(assignment)]}
        [answer] = self.call(self.any_node(), schema.CREATE_TOPICS, 5, {"topics": [wanted], "timeout_ms": TIMEOUT_MS})["topics"]
        if answer["error_code"] == INVALID_REPLICA_ASSIGNMENT:
            # The controller learns that a cordon has ended only with the broker's next heartbeat.
            raise Unanswered(f"CreateTopics of {topic}: {answer['error_message']}")
        if answer["error_code"] != TOPIC_EXISTS:
            self.checked(f"CreateTopics of {topic}", answer)

    def delete(self, topic: str) -> None:
        """Succeeds once no running broker knows the topic."""
        self.call(self.any_node(), schema.DELETE_TOPICS, 4, {"topic_names": [topic], "timeout_ms": TIMEOUT_MS})
        if any((topic, 0) in self.states(node) for node in self.running()):
            raise Unanswered(f"the topic {topic} is still there")


def refusal(answer: Body) -> str:
    if answer["error_code"] in (TIMED_OUT, NOT_CONTROLLER):
        raise Unanswered(f"error {answer['error_code']}")
    return f"error {answer['error_code']} {answer.get('error_message') or ''}" if answer["error_code"] else ""
