"""What was sent to a partition and what was acknowledged, and the comparison with what is read from it."""

from collections.abc import Callable

from .client import Record


class Wrong(AssertionError):
    """The broker has done what it must never do."""


class Missing(Wrong):
    """Something that was acknowledged is not there. A node that has just lost its leadership may answer so for a moment."""


class Ledger:
    """The records of one partition. No two records that are sent are equal."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.sent: set[Record] = set()
        self.acknowledged: dict[int, Record] = {}
        # How many acknowledged records were rightly gone at the last comparison.
        self.removed = 0

    def acknowledge(self, first_offset: int, records: list[Record]) -> None:
        for offset, record in enumerate(records, first_offset):
            if (earlier := self.acknowledged.setdefault(offset, record)) != record:
                raise Missing(f"{self.name}: offset {offset} was acknowledged for {earlier}, and now for {record}")

    def compare(self, found: dict[int, Record], may_be_gone: Callable[[int, Record], bool]) -> None:
        """Each acknowledged record is at its offset unless it may be gone, no record is there twice, and none is made up."""
        places: dict[Record, int] = {}
        for offset, record in found.items():
            if record not in self.sent:
                raise Wrong(f"{self.name}: offset {offset} has {record}, which was never sent")
            if places.setdefault(record, offset) != offset:
                raise Wrong(f"{self.name}: {record} is at the offsets {places[record]} and {offset}")
        absent = {offset: record for offset, record in self.acknowledged.items() if found.get(offset) != record}
        if lost := [offset for offset, record in absent.items() if offset in found or not may_be_gone(offset, record)]:
            raise Missing(f"{self.name}: {len(lost)} of {len(self.acknowledged)} acknowledged records are lost; "
                          f"offset {lost[0]} had {absent[lost[0]]}, and has {found.get(lost[0])}")
        self.removed = len(absent)
