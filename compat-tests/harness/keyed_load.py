"""The load of raw_load.py, with two more clients whose records are compacted: a producer of keys, and one that commits offsets."""

import subprocess
import threading
import time
from collections.abc import Iterator
from functools import partial

from . import kcat, schema, session
from .batch import batch, record
from .raw_load import ASSIGNMENT, COUNTED, PATIENCE_S, TRANSACTION_PAUSE_S, WRITE_PAUSE_S, Client, RawLoad

KEYED = "keyed"
# A key is deleted this many batches after it was written, which is some segments later.
LIFETIME = 200


def changes(number: int) -> list[tuple[bytes, bytes | None]]:
    """The records of a batch: a key that stays, one that is overwritten, and one that is written or deleted."""
    value = b"%d" % number
    found: list[tuple[bytes, bytes | None]] = [(b"kept-" + value, value), (b"hot", value), (b"passing-" + value, value)]
    return [*found, (b"passing-%d" % (number - LIFETIME), None)] if number >= LIFETIME else found


class KeyedLoad(RawLoad):
    """Each commit is of a new group, so that no segment of the offsets topic can get lost unnoticed."""

    def __init__(self, addresses: list[str]) -> None:
        super().__init__(addresses)
        self.batches = self.groups = 0
        work = {"producer of keys": self.write_keys, "committer": self.commit_offsets}
        self.threads += [threading.Thread(target=self.run, args=(one,), name=name, daemon=True) for name, one in work.items()]

    def write_keys(self, client: Client) -> None:
        self.repeat(client, partial(client.create, KEYED, ASSIGNMENT[:1], {"cleanup.policy": "compact"}))
        producer, sequence = self.repeat(client, lambda: client.init_producer(self.addresses[0], None)), 0
        assert isinstance(producer, tuple)
        for number in self.rounds(WRITE_PAUSE_S):
            records = [record(value, key, at) for at, (key, value) in enumerate(changes(number))]
            written = batch(records, int(time.time() * 1000), (*producer, sequence), records=b"".join(records))
            self.repeat(client, partial(client.produce, KEYED, 0, written))
            self.batches, sequence = number + 1, sequence + len(records)

    def commit_offsets(self, client: Client) -> None:
        for number in self.rounds(TRANSACTION_PAUSE_S):
            self.repeat(client, partial(commit, client, number))
            self.groups = number + 1

    def check(self) -> None:
        super().check()
        faults = [*self.key_faults(), *self.offset_faults()]
        assert not faults, f"{len(faults)} faults: {'; '.join(faults[:5])}"

    def key_faults(self) -> Iterator[str]:
        """The last batch may be there although it was not acknowledged."""
        done = kcat.kcat("-b", ",".join(self.addresses), "-C", "-t", KEYED, "-o", "beginning", "-e", "-q", "-Z", "-f", "%k %s\\n",
                         stdout=subprocess.PIPE)
        found = {key: value for key, value in dict(map(bytes.split, done.stdout.splitlines())).items() if value != b"NULL"}
        count = self.batches + (b"kept-%d" % self.batches in found)
        latest = dict(change for number in range(count) for change in changes(number))
        expected = {key: value for key, value in latest.items() if value is not None}
        for key in sorted(found.keys() | expected.keys()):
            if found.get(key) != expected.get(key):
                yield f"the key {key!r} has {found.get(key)!r} instead of {expected.get(key)!r}"

    def offset_faults(self) -> Iterator[str]:
        client = Client(self.addresses)
        for number in range(self.groups):
            found = self.repeat(client, partial(committed, client, number), PATIENCE_S)
            if found != number:
                yield f"group-{number} has the offset {found}"
        client.forget()

    def summary(self) -> str:
        return f"{super().summary()}; {self.batches} batches of keys; {self.groups} groups"


def coordinator(client: Client, group: str) -> str:
    found = client.call_any(schema.FIND_COORDINATOR, 2, {"key": group, "key_type": 0})
    session.ok("FindCoordinator", found["error_code"])
    return f"{found['host']}:{found['port']}"


def commit(client: Client, number: int) -> None:
    group, offset = f"group-{number}", {"partition_index": 0, "committed_offset": number}
    answer = client.call(coordinator(client, group), schema.OFFSET_COMMIT, 5, {
        "group_id": group, "generation_id_or_member_epoch": -1, "member_id": "", "topics": [{"name": COUNTED, "partitions": [offset]}]})
    session.ok("OffsetCommit", answer["topics"][0]["partitions"][0]["error_code"])


def committed(client: Client, number: int) -> int:
    group = f"group-{number}"
    answer = client.call(coordinator(client, group), schema.OFFSET_FETCH, 5, {
        "group_id": group, "topics": [{"name": COUNTED, "partition_indexes": [0]}]})
    session.ok("OffsetFetch", answer["error_code"])
    return answer["topics"][0]["partitions"][0]["committed_offset"]
