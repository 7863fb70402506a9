"""What a partition has acknowledged, and what may have removed it since. Pure."""

from dataclasses import dataclass, field
from typing import Any, NamedTuple

from .steps import HOUR_MS

DEFAULTS: dict[str, Any] = {"cleanup.policy": "delete", "retention.ms": 168 * HOUR_MS, "retention.bytes": -1, "delete.retention.ms": 24 * HOUR_MS}
OPEN, COMMITTED, ABORTED = "open", "committed", "aborted"
MARKER_BYTES = 78


class Record(NamedTuple):
    """`time` counts from the beginning of the round, and is None without a timestamp. Of a value, only the beginning is kept."""

    offset: int
    time: int | None
    key: bytes | None
    value: bytes | None


@dataclass
class Transaction:
    """A write outside of transactions counts as a committed one without a marker."""

    state: str = OPEN
    has_marker: bool = True


@dataclass
class Entry:
    record: Record
    transaction: Transaction
    # The size of the batch, at its first record.
    size: int
    # It was trimmed, or was beyond a limit of retention at some time.
    may_expire: bool = False
    # It was there while the topic was compacted, and while tombstones were not kept.
    met_cleaner: bool = False
    met_hasty_cleaner: bool = False
    # A replica has rebuilt its state of producers from a log that may have lacked this record.
    may_be_forgotten: bool = False


@dataclass
class Commit:
    """An offset of a group. `sent_at` is a time before the request, in seconds on a monotonic clock."""

    offset: int
    transaction: Transaction
    sent_at: float
    may_expire: bool = False
    # The coordinator has answered without it.
    has_expired: bool = False


@dataclass
class Ledger:
    """One partition."""

    replicas: list[int]
    entries: list[Entry] = field(default_factory=list)
    # For each group, the offsets that it has committed, in order.
    commits: dict[str, list[Commit]] = field(default_factory=dict)
    # The start of the log is at least this, and its end was this after the last step.
    earliest: int = 0
    latest: int = 0
    # The bounds of its segments, the records that compaction has left or the open transactions that a replica knows of depend on timing.
    is_uncertain: bool = False

    def age(self, configs: dict[str, Any]) -> None:
        """Notes what retention and compaction may do under these configs."""
        configs = DEFAULTS | configs
        deletes, compacts = ("delete" in configs["cleanup.policy"]), ("compact" in configs["cleanup.policy"])
        retention_ms, retention_bytes = configs["retention.ms"], configs["retention.bytes"]
        later_bytes = MARKER_BYTES * (self.latest - len(self.entries))
        for entry in reversed(self.entries):
            # Without a timestamp, a record goes by those of its segment.
            is_old = retention_ms >= 0 and (entry.record.time is None or retention_ms < HOUR_MS or -entry.record.time > retention_ms)
            entry.may_expire |= deletes and (is_old or 0 <= retention_bytes <= later_bytes)
            entry.met_cleaner |= compacts
            entry.met_hasty_cleaner |= compacts and configs["delete.retention.ms"] < HOUR_MS
            later_bytes += entry.size
        # Apache Kafka deletes only what it has copied to the tier, and copies no segment with an open transaction.
        is_held_back = "remote.storage.enable" in configs and any(one.transaction.state == OPEN for one in self.entries)
        self.is_uncertain |= is_held_back and any(one.may_expire for one in self.entries)
        if deletes and 0 <= retention_ms < HOUR_MS and not is_held_back:
            self.earliest = self.latest
        self.is_uncertain |= compacts and bool(self.entries)

    def trim(self, offset: int) -> None:
        self.earliest = max(self.earliest, offset)
        for entry in self.entries:
            entry.may_expire |= entry.record.offset < offset

    def rebuild(self, is_copied: bool) -> None:
        """A replica reads its log again. If it also copies records, it may put them into other segments than the leader has."""
        for entry in self.entries:
            entry.may_be_forgotten |= entry.may_expire
            self.is_uncertain |= entry.may_be_forgotten and entry.transaction.state == OPEN
        self.is_uncertain |= is_copied and self.latest > 0

    def expirable_transactions(self) -> int:
        return len({id(one.transaction) for one in self.entries if one.may_expire and one.transaction.has_marker})

    def lasting(self) -> list[Entry]:
        """The entries that compaction must keep."""
        kept, replaced = [], set()
        for entry in reversed(self.entries):
            key, state = entry.record.key, entry.transaction.state
            is_obsolete = state == ABORTED or key is None or key in replaced or entry.record.value is None and entry.met_hasty_cleaner
            if not (entry.met_cleaner and is_obsolete):
                kept.append(entry)
            if entry.met_cleaner and state == COMMITTED:
                replaced.add(key)
        return kept[::-1]

    def last_commit(self, group: str) -> Commit | None:
        return next((one for one in reversed(self.commits.get(group, [])) if one.transaction.state == COMMITTED), None)

    def committed(self, group: str) -> int:
        last = self.last_commit(group)
        return last.offset if last and not last.has_expired else -1
