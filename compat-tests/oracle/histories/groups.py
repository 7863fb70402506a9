"""What a group has committed, and when that may expire. Pure. Times are seconds on a monotonic clock."""

from collections.abc import Iterable
from dataclasses import dataclass

from .ledger import Commit

CLASSIC, CONSUMER = "classic", "consumer"
# `offsets.retention.minutes` cannot be shorter.
RETENTION_S = 60


@dataclass
class Member:
    """`epoch` is the generation in the classic protocol. If it is not `subscribed`, it reads another topic."""

    protocol: str
    is_subscribed: bool
    id: str
    epoch: int


@dataclass
class Group:
    """It has at most one member."""

    member: Member | None = None
    # The last member has used the classic protocol, and has left after this time.
    empty_since: float | None = None

    def keeps_offsets(self) -> bool:
        return self.member is not None and self.member.is_subscribed

    def age(self, commits: Iterable[Commit], now: float) -> None:
        """Notes which commits may have expired by now. Only in an empty classic group does the time not count from the commit."""
        for commit in commits:
            since = commit.sent_at if self.empty_since is None else self.empty_since
            commit.may_expire |= not self.keeps_offsets() and now >= since + RETENTION_S
