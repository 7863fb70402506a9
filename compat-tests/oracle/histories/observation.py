"""What clients see of partitions through their present leaders."""

import struct
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from harness.batch import read_batches

from .client import EARLIEST, EARLIEST_LOCAL, LATEST, NEWEST, Client, Partition, attempts
from .ledger import Record
from .steps import HOUR_MS

# The times that are searched for, in hours before the round.
SEARCHES = (1000, 150, 50, 10, 1)
TRANSACTIONAL, CONTROL = 16, 32
ABORT = struct.pack(">hh", 0, 0)
VALUE_BYTES = 16
OFFSET_OUT_OF_RANGE = 1


@dataclass
class View:
    """An offset is None if the request for it has failed."""

    earliest: int | None
    latest: int | None
    stable: int | None
    newest: int | None
    searches: dict[int, int | None]
    uncommitted: list[Record] = field(default_factory=list)
    committed: list[Record] = field(default_factory=list)
    # For each group with an offset: the offset of the next record that it reads, None at the end, or "out of range".
    resumes: dict[str, int | str | None] = field(default_factory=dict)
    errors: list[str] = field(default_factory=list)


def batches(data: bytes) -> Iterator[bytes]:
    at = 0
    while at + 12 <= len(data) and (end := at + 12 + struct.unpack_from(">i", data, at + 8)[0]) <= len(data):
        yield data[at:end]
        at = end


def consume(answer: dict, position: int, now_ms: int) -> tuple[list[Record], int]:
    """The records that Java's consumer takes from the answer to a fetch, and its next position."""
    pending = sorted((one["first_offset"], one["producer_id"]) for one in answer["aborted_transactions"] or [])
    aborting: set[int] = set()
    records = []
    for data in batches(answer["records"] or b""):
        base, attributes, last_delta, producer = struct.unpack_from(">q13xhi16xq", data)
        # The checksum takes Python too long for large batches.
        found = read_batches(data, checks_crc=len(data) < 1000)
        while pending and pending[0][0] <= base + last_delta:
            aborting.add(pending.pop(0)[1])
        if attributes & CONTROL:
            if found and found[0][2] == ABORT:
                aborting.discard(producer)
        elif not (attributes & TRANSACTIONAL and producer in aborting):
            records += [Record(offset, None if time == -1 else time - now_ms, key, value and value[:VALUE_BYTES])
                        for offset, time, key, value in found if offset >= position]
        position = max(position, base + last_delta + 1)
    return records, position


def read(client: Client, starts: Mapping[Partition, int], is_committed: bool, now_ms: int, local_starts: Mapping[Partition, int]) -> dict[Partition, list[Record] | str]:
    """All records from these offsets on, or why they cannot be read. Below the local start, an answer may be empty while the broker downloads."""
    records: dict[Partition, list[Record]] = {one: [] for one in starts}
    failures: dict[Partition, str] = {}
    positions = dict(starts)
    patience = attempts()
    while positions:
        answers = client.fetch(positions, is_committed)
        waiting: dict[Partition, int] = {}
        for one, position in list(positions.items()):
            del positions[one]
            if one not in answers or answers[one]["error_code"]:
                error = answers.get(one, {}).get("error_code")
                failures[one] = "out of range" if error == OFFSET_OUT_OF_RANGE else f"the error {error} at offset {position}"
                continue
            found, following = consume(answers[one], position, now_ms)
            records[one] += found
            if following > position:
                positions[one] = following
            elif position < min(local_starts.get(one, 0), answers[one]["last_stable_offset" if is_committed else "high_watermark"]):
                positions[one] = waiting[one] = position
        if waiting and waiting == positions and next(patience, None) is None:
            break
    return {**records, **failures}


def observe(client: Client, groups: Mapping[Partition, Mapping[str, int]], now_ms: int) -> dict[Partition, View]:
    """`groups` has all partitions to look at, and the offsets of the groups in each."""
    offsets = [client.offsets(groups, EARLIEST), client.offsets(groups, LATEST), client.offsets(groups, LATEST, True), client.offsets(groups, NEWEST)]
    searches = {hours: client.offsets(groups, now_ms - hours * HOUR_MS) for hours in SEARCHES}
    views = {one: View(offsets[0].get(one), offsets[1].get(one), offsets[2].get(one), offsets[3].get(one),
                       {hours: found.get(one) for hours, found in searches.items()}) for one in groups}
    local_starts = client.offsets(groups, EARLIEST_LOCAL)
    for is_committed in (False, True):
        for one, records in read(client, offsets[0], is_committed, now_ms, local_starts).items():
            if isinstance(records, str):
                views[one].errors.append(records)
            else:
                (views[one].committed if is_committed else views[one].uncommitted).extend(records)
    for group in sorted({name for names in groups.values() for name in names}):
        for one, records in read(client, {one: names[group] for one, names in groups.items() if group in names}, True, now_ms, local_starts).items():
            views[one].resumes[group] = records if isinstance(records, str) else next((record.offset for record in records), None)
    return views
