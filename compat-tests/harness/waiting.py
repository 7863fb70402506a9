"""Waiting for what only asking again can tell."""

import contextlib
import itertools
import time
from collections.abc import Callable, Iterator


class TooLate(AssertionError):
    """What was waited for did not come, perhaps because the machine is busy."""


class StillWrong(TooLate):
    """Records or answers did not become what they have to be. A case that fails with this is never repeated."""


@contextlib.contextmanager
def within(seconds: float, what: str) -> Iterator[None]:
    """For a block that would take much longer than this if it waited for something that it must not wait for."""
    started = time.monotonic()
    yield
    if (took := time.monotonic() - started) >= seconds:
        raise TooLate(f"{what} took {took:.1f} s")


def retrying(seconds: float, pause_s: float = 0.2) -> Iterator[int]:
    """Numbers the attempts of a loop, and pauses between them. The last one begins after `seconds`."""
    deadline = time.monotonic() + seconds
    for attempt in itertools.count():
        is_last = time.monotonic() >= deadline
        yield attempt
        if is_last:
            return
        time.sleep(pause_s)


def wait_until(condition: Callable[[], object], what: str, seconds: float = 40, *, pause_s: float = 0.02,
               check: Callable[[], object] = lambda: None) -> None:
    """Until the condition holds. `check` raises if it never will, for example because a process has ended."""
    for _ in retrying(seconds, pause_s):
        if condition():
            return
        check()
    raise TooLate(f"not within {seconds} s: {what}")


def assert_eventually(condition: Callable[[], object], what: str, seconds: float = 40, *, pause_s: float = 0.02,
                      check: Callable[[], object] = lambda: None) -> None:
    """As `wait_until`, for a condition that a lost record or a wrong answer would keep false."""
    try:
        wait_until(condition, what, seconds, pause_s=pause_s, check=check)
    except TooLate as late:
        raise StillWrong(*late.args) from None
