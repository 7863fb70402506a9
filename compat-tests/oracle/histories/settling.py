"""Waits until a cluster has done all that follows from the last step, so that the next one meets the same logs in every run.

No request tells whether retention and compaction have run. Two topics of our own do, of which each node leads one partition:

- In the first, a record expires through a change of `retention.ms`. When it is gone, the node has applied all earlier changes of the
  metadata, and has begun a check. If there is a tier, Apache Kafka has also copied the record there first.
- In the second, a small record is replaced behind a large one. The cleaner takes the dirtiest log first, so this one comes last.

Both are written with acks=all, so the followers have also fetched again, and know the high watermarks of all other partitions.
"""

from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor

from harness import schema, session
from harness.batch import batch, read_batches, record
from harness.waiting import wait_until

from .client import EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, PATIENCE_S, PAUSE_S, Client, Partition, attempts
from .steps import HOUR_MS

ASSIGNMENT = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
DAY_MS = 24 * HOUR_MS
MOST_PASSES = 5000
QUIET_PASSES = 2


def await_replicas(client: Client, wanted: Mapping[Partition, list[int]]) -> set[str]:
    """Until the partitions have these replicas, those that run are in sync, and the first one leads if it runs. Returns the topics that
    do not get there."""
    left = dict(wanted)
    for _ in attempts():
        found = client.describe({topic for topic, _ in left}) if left else {}
        whole = [one for one, replicas in left.items() if one in found and found[one]["replica_nodes"] == replicas
                 and set(found[one]["isr_nodes"]) == set(replicas) & client.addresses.keys() and found[one]["leader_id"] in client.addresses]
        misled = {one for one in whole if left[one][0] in client.addresses and found[one]["leader_id"] != left[one][0]}
        if misled:
            client.prefer(misled)
        for one in set(whole) - misled:
            del left[one]
        if not left:
            break
    return {topic for topic, _ in left}


class Sentinels:
    """The two topics."""

    def __init__(self, client: Client, prefix: str, now_ms: int, has_tier: bool) -> None:
        self.expiring, self.compacted = self.topics = [f"{prefix}-expiring", f"{prefix}-compacted"]
        self.replicas = {(topic, index): nodes for topic in self.topics for index, nodes in enumerate(ASSIGNMENT)}
        self.now_ms, self.days = now_ms, MOST_PASSES
        client.create(self.expiring, ASSIGNMENT, {"retention.ms": -1, **({"remote.storage.enable": "true"} if has_tier else {})})
        client.create(self.compacted, ASSIGNMENT, {"cleanup.policy": "compact", "segment.ms": 1, "min.cleanable.dirty.ratio": 0})
        assert not await_replicas(client, self.replicas), "the first topics have no leaders"
        self.pool = ThreadPoolExecutor(len(self.replicas))
        *_, before, last = [self.write(client, key, value) for key, value in ((b"large", bytes(50_000)), (b"small", b""), (b"small", b""))]
        self.written = [before, last]

    def write(self, client: Client, key: bytes, value: bytes) -> dict[Partition, int]:
        """A record for each partition, a day younger than the last one. Returns their offsets."""
        self.days -= 1
        records = batch([value], self.now_ms - self.days * DAY_MS, records=record(value, key))

        def produce(partition: Partition) -> int:
            answer = client.to_leader(partition, schema.PRODUCE, 7, session.produce_body(partition[0], records, partition=partition[1]))
            return answer["topics"][0]["partitions"][0]["base_offset"]
        return dict(zip(self.replicas, self.pool.map(produce, self.replicas)))

    def await_pass(self, client: Client) -> None:
        self.written.append(self.write(client, b"small", b""))
        expiring = {one: offset for one, offset in self.written[-1].items() if one[0] == self.expiring}
        # The last record has closed the segment of the one before it, which now replaces a third.
        replaced = {one: offset for one, offset in self.written.pop(0).items() if one[0] == self.compacted}
        client.alter(self.expiring, {"retention.ms": self.days * DAY_MS - DAY_MS // 2})

        def is_compacted() -> bool:
            return all(one[0] != replaced[partition] for partition, answer in client.fetch(replaced).items()
                       for one in read_batches(answer["records"] or b""))
        wait_until(lambda: all(start > expiring[one] for one, start in client.offsets(expiring, EARLIEST).items()), "retention", PATIENCE_S,
                   pause_s=PAUSE_S)
        wait_until(is_compacted, "compaction", PATIENCE_S, pause_s=PAUSE_S)

    def settle(self, client: Client, tiered: Collection[Partition]) -> None:
        """The first pass may have begun before the step, and have been past some logs by then. A tiered segment takes several passes to be
        rolled, copied and deleted, so these go on until the bounds of the tiers stand still."""
        def bounds() -> list[dict[Partition, int]]:
            return [client.offsets(tiered, which) for which in (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED)]
        seen = [bounds()]
        while len(seen) <= QUIET_PASSES:
            self.await_pass(client)
            seen = [*seen, now] if (now := bounds()) == seen[-1] else [now]
