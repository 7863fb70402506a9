"""Runs the streams of the load side by side, and brings them to rest for a check."""

import random
import threading
from collections import Counter
from collections.abc import Callable, Sequence

from ..waiting import retrying, wait_until
from .client import PATIENCE_S, Client, Unanswered
from .ledger import Missing
from .share_group import Shared
from .streams import Compacted, Expired, Idempotent, Offsets, Plain, Stream, Trimmed
from .transactions import Transactions

# Transactions come first, to get the producer id 0.
MIXED: Sequence[type[Stream]] = (Transactions, Plain, Idempotent, Compacted, Expired, Trimmed, Offsets, Shared)
# The pause between two steps of a stream keeps the load modest.
PAUSE_S = 0.012


class Load:
    """`check_nodes` raises if a broker has ended by itself, which ends all waiting."""

    def __init__(self, kinds: Sequence[type[Stream]], addresses: dict[int, str], chance: random.Random,
                 check_nodes: Callable[[], None]) -> None:
        self.resting, self.abandoned, self.check_nodes = threading.Event(), threading.Event(), check_nodes
        self.streams = [kind(Client(addresses, self.abandoned), random.Random(chance.random())) for kind in kinds]
        self.threads: list[threading.Thread] = []
        self.steps: Counter[str] = Counter()
        self.failures: list[Exception] = []

    def prepare(self) -> None:
        for stream in self.streams:
            stream.prepare()

    def start(self) -> None:
        self.resting.clear()
        self.threads = [threading.Thread(target=self.repeat, args=(stream,), daemon=True) for stream in self.streams]
        for thread in self.threads:
            thread.start()

    def repeat(self, stream: Stream) -> None:
        pause_s = 0.0
        while not self.resting.wait(pause_s):
            try:
                stream.step()
                self.steps[stream.topic] += 1
                pause_s = PAUSE_S
            except Unanswered:
                pause_s = 4 * PAUSE_S
            except Exception as error:
                self.failures.append(error)
                return

    def raise_failure(self) -> None:
        if self.failures:
            raise self.failures[0]

    def watch(self) -> None:
        self.raise_failure()
        self.check_nodes()

    def await_steps(self, count: int) -> None:
        """Waits until each stream has made a step, and all of them together `count` steps each on average."""
        before = self.steps.copy()

        def is_done() -> bool:
            made = [self.steps[stream.topic] - before[stream.topic] for stream in self.streams]
            return min(made) > 0 and sum(made) >= count * len(made)
        wait_until(is_done, "each stream makes progress", PATIENCE_S, check=self.watch)

    def rest(self) -> None:
        """Lets each stream finish its step, and begin no other."""
        self.resting.set()

    def check(self, patience_s: float) -> None:
        """Brings the streams to rest and checks them. What is missing may take `patience_s` to appear."""
        self.rest()
        wait_until(lambda: not any(thread.is_alive() for thread in self.threads), "the streams come to rest", 2 * PATIENCE_S,
                   check=self.watch)
        self.raise_failure()
        for stream in self.streams:
            missing = None
            for _ in retrying(patience_s):
                try:
                    stream.check()
                    break
                except Missing as error:
                    missing = error
                    stream.client.close()
            else:
                raise missing

    def counts(self) -> Counter[str]:
        return sum((stream.counts() for stream in self.streams), Counter())

    def close(self) -> None:
        """The brokers must have ended, so that no stream waits for an answer."""
        self.rest()
        self.abandoned.set()
        for thread in self.threads:
            thread.join()
        for stream in self.streams:
            stream.client.close()
