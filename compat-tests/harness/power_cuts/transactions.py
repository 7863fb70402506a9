"""The transactional part of the load: records in two partitions and a group's offset, committed or aborted together."""

import enum
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from .. import schema
from .client import GROUP, TRANSACTION, TRANSACTIONAL, Body, Record, Unanswered, encode
from .ledger import Missing, Wrong
from .streams import Stream


class Outcome(enum.Enum):
    COMMITTED = "committed"
    ABORTED = "aborted"
    # The commit was not answered, and a new instance of the producer has taken over. The next check finds out.
    UNKNOWN = "unknown"


@dataclass
class Transaction:
    number: int
    outcome: Outcome = Outcome.ABORTED
    # The offset and the records of its batch in each partition.
    batches: dict[int, tuple[int, list[Record]]] = field(default_factory=dict)


class Transactions(Stream):
    """After a cut, the producer either continues its transaction or is replaced, which aborts it.

    It has the producer id 0 if it is the first to ask for one, because zeros in a file can be mistaken for that id."""

    topic = group = "transactions"
    partitions = 2

    def prepare(self) -> None:
        super().prepare()
        # In version 2 of the protocol, partitions join a transaction by themselves, and each transaction has its own epoch.
        self.is_version_2 = self.chance.random() < 0.5
        self.unchecked: list[Transaction] = []
        self.outcomes: Counter[str] = Counter()
        self.last_committed = -1
        # In a cluster, only one of the coordinators hands out the first block of ids.
        for attempt in range(12):
            self.id = f"producer-{attempt}"
            self.initialize()
            if self.producer_id == 0:
                break
        assert self.producer_id == 0 or len(self.client.addresses) > 1, f"the first producer has the id {self.producer_id}"

    def initialize(self) -> None:
        body = {"transactional_id": self.id, "transaction_timeout_ms": 900_000}
        self.begin_epoch(self.client.insist(lambda: self.client.to_coordinator(TRANSACTION, self.id, schema.INIT_PRODUCER_ID, 1, body)))

    def begin_epoch(self, answer: Body) -> None:
        self.producer_id, self.epoch, self.sequences = answer["producer_id"], answer["producer_epoch"], [0] * self.partitions

    def step(self) -> None:
        transaction = Transaction(next(self.numbers))
        self.unchecked.append(transaction)
        try:
            self.run(transaction, self.client.insist if self.chance.random() < 0.5 else lambda attempt: attempt())
        except Unanswered:
            self.initialize()

    def run(self, transaction: Transaction, send: Callable) -> None:
        """`send` makes one attempt, or as many as it takes."""
        # The log begins with committed records, which a wrong entry for an abort at offset 0 would hide.
        client, commits = self.client, transaction.number <= 2 or self.chance.random() < 0.7
        me = {"transactional_id": self.id, "producer_id": self.producer_id, "producer_epoch": self.epoch, "group_id": self.group}
        if not self.is_version_2:
            added = {**me, "topics": [{"name": self.topic, "partitions": list(range(self.partitions))}]}
            # The coordinator refuses this until it has written the markers of the last transaction.
            client.insist(lambda: client.to_coordinator(TRANSACTION, self.id, schema.ADD_PARTITIONS_TO_TXN, 3, added))
            send(lambda: client.to_coordinator(TRANSACTION, self.id, schema.ADD_OFFSETS_TO_TXN, 3, me))
        for partition in range(self.partitions):
            self.write(transaction, partition, send)
        topics = [{"name": self.topic, "partitions": [{"offset": transaction.number, "leader_epoch": -1}]}]
        offsets = {**me, "generation_id": -1, "topics": topics}
        version = 5 if self.is_version_2 else 3
        send(lambda: client.to_coordinator(GROUP, self.group, schema.TXN_OFFSET_COMMIT, version, offsets))
        if commits:
            transaction.outcome = Outcome.UNKNOWN
        ended = send(lambda: client.to_coordinator(TRANSACTION, self.id, schema.END_TXN, version, {**me, "committed": commits}))
        if commits:
            transaction.outcome = Outcome.COMMITTED
        if self.is_version_2:
            self.begin_epoch(ended)

    def write(self, transaction: Transaction, partition: int, send: Callable) -> None:
        records = self.new_records(partition, next(self.clock))
        data = encode(records, (self.producer_id, self.epoch, self.sequences[partition]), TRANSACTIONAL)
        version = 12 if self.is_version_2 else 11
        offset = send(lambda: self.client.produce(self.topic, partition, data, transactional_id=self.id, version=version))
        transaction.batches[partition] = offset, records
        self.sequences[partition] += len(records)

    def check(self) -> None:
        """Consumers get exactly the records of the committed transactions, and the group has the offset of the last one."""
        found = [self.read(partition) for partition in range(self.partitions)]
        while self.unchecked:
            self.settle(self.unchecked.pop(0), found)
        for partition, ledger in enumerate(self.ledgers):
            self.compare(partition, found[partition])
            if aborted := sorted(found[partition].keys() - ledger.acknowledged.keys()):
                raise Wrong(f"{ledger.name}: consumers get {len(aborted)} records of aborted transactions, the first at {aborted[0]}")
        offset = self.client.insist(lambda: self.client.committed_offset(self.group, self.topic))
        if offset != self.last_committed:
            raise Missing(f"transaction {self.last_committed} was the last to commit, but its group has the offset {offset}")

    def settle(self, transaction: Transaction, found: list[dict[int, Record]]) -> None:
        """Enters a transaction in the ledgers. One whose outcome is unknown has to be whole if any of it is visible."""
        batches = transaction.batches.items()
        is_visible = any(found[partition].get(offset) == records[0] for partition, (offset, records) in batches)
        is_committed = transaction.outcome is Outcome.COMMITTED or transaction.outcome is Outcome.UNKNOWN and is_visible
        self.outcomes["transactions committed" if is_committed else "transactions aborted"] += 1
        if is_committed:
            self.last_committed = transaction.number
            for partition, (offset, records) in batches:
                self.ledgers[partition].acknowledge(offset, records)

    def counts(self) -> Counter[str]:
        return super().counts() + self.outcomes + Counter({"rounds with producer id 0": int(self.producer_id == 0)})
