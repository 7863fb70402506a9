"""The part of the load with a share group, whose progress must fit the log that a cut leaves."""

from collections import Counter
from functools import partial

from .. import batch, schema
from ..heartbeats import MEMBER
from ..waiting import retrying
from .client import GROUP, Body, Record, Unanswered, encode
from .ledger import Missing, Wrong
from .streams import Stream, now_ms

GROUP_MEMBER = {"group_id": "shared", "member_id": MEMBER}
ACCEPT = 1
# UNKNOWN_TOPIC_ID, and the errors of a lock or a session that has ended with its leader.
ENDED = {100, 121, 122, 123}
# Longer than the locks that a request without an answer may have left.
DRAIN_S = 45


class Shared(Stream):
    """A member accepts records with acks=1 and acks=all as they come. It must get each one with acks=all."""

    topic = "shared"
    partitions = 3

    def configs(self) -> dict[str, str]:
        return {}

    def prepare(self) -> None:
        super().prepare()
        self.delivered: set[Record] = set()
        self.accepted: set[Record] = set()
        self.topic_id = self.client.insist(self.join)
        for partition in range(self.partitions):
            # The first fetch sets the group's start offset.
            self.client.insist(partial(self.consume, partition))

    def join(self) -> bytes:
        """Returns the id of the topic, once the group has state for all its partitions."""
        epoch = 0
        for _ in retrying(2):
            body = {**GROUP_MEMBER, "member_epoch": epoch, "subscribed_topic_names": [self.topic]}
            answer = self.client.to_coordinator(GROUP, self.topic, schema.SHARE_GROUP_HEARTBEAT, 1, body)
            epoch = answer["member_epoch"]
            for assigned in (answer["assignment"] or {}).get("topic_partitions", ()):
                if len(assigned["partitions"]) == self.partitions:
                    return assigned["topic_id"]
        raise Unanswered("the share group has no assignment")

    def step(self) -> None:
        partition = self.chance.randrange(self.partitions)
        # A record with acks=all takes the earlier ones to the disk, so there are few.
        self.write(partition, self.chance.choice([-1, 1, 1, 1]))
        self.consume(partition)

    def write(self, partition: int, acks: int) -> None:
        records = self.new_records(partition, now_ms(), 0)
        offset = self.client.produce(self.topic, partition, encode(records), acks)
        if acks == -1:
            self.ledgers[partition].acknowledge(offset, records)

    def ask(self, api: schema.Api, wanted: Body, body: Body) -> Body:
        """The answer for one partition, which is empty if there is no news."""
        topics = [{"topic_id": self.topic_id, "partitions": [wanted]}]
        answer = self.client.call(self.client.leader(self.topic, wanted["partition_index"]), api, 1, {**GROUP_MEMBER, **body, "topics": topics})
        partitions = [one for topic in answer["responses"] for one in topic["partitions"]]
        for part in (answer, *partitions):
            if part["error_code"] in ENDED:
                self.client.close()
                raise Unanswered(f"{api.name}: error {part['error_code']}")
            self.client.checked(api.name, part)
        return partitions[0] if partitions else {}

    def consume(self, partition: int) -> None:
        """Opens a session, and accepts what it gets."""
        limits = {"max_wait_ms": 20, "min_bytes": 1, "max_bytes": 1 << 20, "max_records": 500, "batch_size": 500}
        fetched = self.ask(schema.SHARE_FETCH, {"partition_index": partition}, {"share_session_epoch": 0, **limits})
        if not (acquired := fetched.get("acquired_records")):
            return
        records = {Record(*rest) for offset, *rest in batch.read_batches(fetched["records"], checks_crc=False)
                   if any(one["first_offset"] <= offset <= one["last_offset"] for one in acquired)}
        # A single node can be cut again while it takes back the progress in lost records, and then repeats some.
        if (repeated := records & self.accepted) and len(self.client.addresses) > 1:
            raise Wrong(f"{self.topic}-{partition}: {len(repeated)} accepted records are delivered again, such as {min(repeated)}")
        self.delivered |= records
        batches = [{**one, "acknowledge_types": [ACCEPT]} for one in acquired]
        self.ask(schema.SHARE_ACKNOWLEDGE, {"partition_index": partition, "acknowledgement_batches": batches}, {"share_session_epoch": 1})
        self.accepted |= records

    def check(self) -> None:
        super().check()
        for partition, ledger in enumerate(self.ledgers):
            # These take the offsets of any records that the cut has lost, before the member is back.
            for _ in range(3):
                self.client.insist(partial(self.write, partition, -1))
            for _ in retrying(DRAIN_S):
                self.client.insist(partial(self.consume, partition))
                if not (skipped := set(ledger.acknowledged.values()) - self.delivered):
                    break
            else:
                raise Missing(f"{ledger.name}: the share group has skipped {len(skipped)} acknowledged records, such as {min(skipped)}")

    def counts(self) -> Counter[str]:
        return super().counts() + Counter({"records accepted by a share group": len(self.accepted)})
