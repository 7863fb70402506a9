"""What must hold for a view of a partition whatever the timing was. Pure. Each check yields the kind of a fault, and its details."""

from collections.abc import Iterator, Mapping

from .ledger import COMMITTED, OPEN, Ledger
from .observation import View
from .steps import HOUR_MS

Faults = Iterator[tuple[str, str]]


def of_bounds(ledger: Ledger, earliest: int, latest: int) -> Faults:
    if earliest < ledger.earliest:
        yield "deleted records are back", f"the earliest offset is {earliest}, and was or had to be {ledger.earliest}"
    if early := [one.record for one in ledger.lasting() if one.record.offset < earliest and not one.may_expire]:
        yield "records are deleted early", f"the earliest offset is {earliest}, but nothing allows the deletion of {early[0]}"
    if latest < ledger.latest:
        yield "the end has moved back", f"the latest offset is {latest}, and was {ledger.latest}"


def of_view(ledger: Ledger, view: View, groups: Mapping[str, int]) -> Faults:
    if view.errors or view.earliest is None or view.latest is None or view.stable is None:
        yield "a partition cannot be read", str(view)[:300]
        return
    yield from of_bounds(ledger, view.earliest, view.latest)
    yield from of_transactions(ledger, view)
    yield from of_records(ledger, view)
    yield from of_searches(view)
    yield from of_groups(view, groups)


def of_transactions(ledger: Ledger, view: View) -> Faults:
    opened = [one.record.offset for one in ledger.entries if one.transaction.state == OPEN]
    # A replica need not know of a transaction whose records are all deleted.
    least = max(view.earliest, min(opened, default=view.latest))
    most = min((offset for offset in opened if offset >= view.earliest), default=view.latest)
    if not least <= view.stable <= most:
        yield "the stable offset is wrong", f"it is {view.stable}, not {least}"
    hidden = {one.record for one in ledger.entries if one.transaction.state != COMMITTED}
    if shown := [record for record in view.committed if record in hidden]:
        yield "uncommitted records are read", f"read_committed gives {shown[0]}"


def of_records(ledger: Ledger, view: View) -> Faults:
    written = {one.record for one in ledger.entries}
    lasting = [one for one in ledger.lasting() if one.record.offset >= view.earliest]
    committed = [one.record for one in lasting if one.transaction.state == COMMITTED and one.record.offset < view.stable]
    for level, records, wanted in (("read_uncommitted", view.uncommitted, [one.record for one in lasting]), ("read_committed", view.committed, committed)):
        if unknown := [record for record in records if record not in written]:
            yield "a record was never written", f"{level} gives {unknown[0]}"
        if missing := [record for record in wanted if record not in records]:
            yield "records are missing", f"{level} lacks {missing[0]}"
    last = {one.record.key: one.record for one in ledger.entries if one.transaction.state == COMMITTED and one.record.offset < view.stable}
    for key, record in {record.key: record for record in view.committed if record.key}.items():
        if record.value is not None and key in last and last[key].value is None and last[key].offset > record.offset:
            yield "a deleted key is back", f"{record} is read without {last[key]}"


def of_searches(view: View) -> Faults:
    """A search may end at a transaction marker, but never after a record that is new enough."""
    for hours, found in view.searches.items():
        first = next((one.offset for one in view.uncommitted if one.time is not None and one.time >= -hours * HOUR_MS), None)
        if found is None or 0 <= found < view.earliest or first is not None and not 0 <= found <= first:
            yield "a search by time is wrong", f"{hours} hours ago is at offset {found}, and the first such record at {first}"


def of_groups(view: View, groups: Mapping[str, int]) -> Faults:
    for group, offset in groups.items():
        following = next((one.offset for one in view.committed if one.offset >= offset), None)
        if view.resumes[group] != (following if view.earliest <= offset <= view.latest else "out of range"):
            yield "a group resumes elsewhere", f"from offset {offset} it reads {view.resumes[group]}, in a log from {view.earliest} to {view.latest}"
