"""A round: new disks and topics, and then again and again load, a power cut, a start and a check.

The seed chooses the file systems, the settings, the nodes that are cut and what happens around each cut. It cannot repeat
the timing, so a fault may need several runs of its seed.
"""

import contextlib
import random
import threading
import time
from collections import Counter
from collections.abc import Sequence

from .. import schema
from ..cluster import equal_replicas
from ..context import Context
from ..waiting import wait_until
from .client import PATIENCE_S, Client, Unanswered
from .disk import FILE_SYSTEMS
from .load import MIXED, Load
from .site import Node, Site
from .streams import Stream

# Nothing is ever removed from these partitions, so their replicas have the same bytes.
COMPLETE = ("plain-0", "plain-1", "plain-2", "idempotent-0", "transactions-0", "transactions-1")


class Round:
    """`size` nodes. Even seeds put node 1 on ext4 and odd ones on XFS, and the other nodes alternate."""

    def __init__(self, context: Context, size: int, seed: int, *, properties: dict[str, str] | None = None,
                 streams: Sequence[type[Stream]] = MIXED, has_controller: bool = False) -> None:
        self.context, self.name = context, f"seed {seed} on {size} node{'s' * (size > 1)}"
        self.chance = random.Random(f"{size} {seed}")
        file_systems = [FILE_SYSTEMS[(seed + index) % len(FILE_SYSTEMS)] for index in range(size)]
        self.site = Site(context, file_systems, self.chance, properties or {}, has_controller=has_controller)
        self.load = Load(streams, self.site.addresses, self.chance, self.site.check_running)
        self.observer = Client(self.site.addresses, threading.Event())
        # In a cluster, an answer may come from a leader that has just been deposed.
        self.patience_s = 10 if size > 1 else 0
        self.story: list[str] = []

    def run(self, cuts: int) -> Counter[str]:
        """Makes so many cuts, and cleans up. Returns what has happened, in numbers."""
        with contextlib.ExitStack() as endings:
            for close in (self.observer.close, self.load.close, self.site.close):
                endings.callback(close)
            try:
                self.play(cuts)
            except Exception as error:
                self.report(error)
                raise
            return self.site.counts + self.load.counts()

    def report(self, error: Exception) -> None:
        error.add_note(f"{self.name}, after: {'; '.join(self.story)}")
        for node in self.site.nodes:
            self.context.note(f"node {node.id} on {node.disk.file_system}:\n{node.broker.tail()}")
        if self.context.options.logs:
            self.site.keep(self.context.options.logs / self.name.replace(" ", "-"))

    def play(self, cuts: int) -> None:
        site = self.site
        site.start(site.nodes)
        self.await_health()
        self.load.prepare()
        for number in range(cuts):
            self.await_health()
            self.load.start()
            # One node, two and all three take turns.
            self.cut(self.chance.sample(site.nodes, 1 + number % len(site.nodes)))
            site.counts["cuts"] += 1
            self.await_health()
            self.load.check(self.patience_s)
            # Not after each cut, because recovery must also cope with what the recovery before it has left.
            is_last = number == cuts - 1
            if is_last or self.chance.random() < 0.3 / len(site.nodes):
                self.verify()
                if not is_last:
                    site.start(site.nodes)

    def happens(self, percent: int, what: str) -> bool:
        if is_chosen := self.chance.randrange(100) < percent:
            self.story.append(what)
        return is_chosen

    def work(self, victims: list[Node]) -> None:
        """Lets the load run for a while, during which the kernel writes back some files."""
        for _ in range(2):
            self.load.await_steps(self.chance.choice([1, 5, 15]))
            for node in victims:
                node.disk.write_back(self.chance)

    def cut(self, victims: list[Node]) -> None:
        """Cuts the power of some nodes under load, and starts them again."""
        site, has_majority = self.site, 2 * len(victims) < len(self.site.nodes)
        self.work(victims)
        if self.happens(12, f"kill -9 of node {victims[0].id}"):
            # What the new process finds in the page cache is not on the disk yet.
            victims[0].broker.kill()
            site.start(victims[:1])
            self.load.await_steps(1)
        elif self.happens(10, "SIGTERM"):
            for node in victims:
                node.broker.process.terminate()
            time.sleep(self.chance.uniform(0, 0.05))
        self.story.append(f"cut of {sorted(node.id for node in victims)}")
        site.cut(victims)
        if has_majority and self.happens(70, "the others go on"):
            self.await_health([node for node in site.nodes if node not in victims])
            self.load.await_steps(3)
        # Further writes could cover up a loss, for example that of a committed offset.
        self.load.rest()
        if self.happens(15, "another cut during the start"):
            site.start(victims)
            time.sleep(self.chance.uniform(0, 0.15))
            site.cut(victims)
            site.counts["further cuts during a start"] += 1
        if self.happens(10, "log repair"):
            for node in victims:
                node.note(node.log_command("repair", "--yes").stdout)
        site.start(victims[1:])
        if len(victims) > 1 and self.happens(25, f"node {victims[0].id} is late"):
            # Any two nodes must be enough to elect a leader for each partition.
            self.await_health([node for node in site.nodes if node is not victims[0]])
        site.start(victims[:1])

    def await_health(self, nodes: list[Node] | None = None) -> None:
        """Waits until these nodes, or all, agree that they are the ISR of each partition, and that one of them leads it."""
        ids = {node.id for node in nodes or self.site.nodes}

        def is_healthy() -> bool:
            try:
                views = [self.observer.call(node, schema.METADATA, 7, {"topics": None}) for node in ids]
            except Unanswered:
                return False
            partitions = [partition for view in views for topic in view["topics"] for partition in topic["partitions"]]
            return (all({broker["node_id"] for broker in view["brokers"]} == ids for view in views)
                    and all(one["leader_id"] in ids and set(one["isr_nodes"]) == ids for one in partitions))
        wait_until(is_healthy, f"the nodes {sorted(ids)} are in sync", PATIENCE_S, pause_s=0.05, check=self.load.watch)

    def verify(self) -> None:
        self.story.append("clean stop")
        if len(self.site.nodes) > 1:
            topics = tuple(f"{stream.topic}-" for stream in self.load.streams)
            for partition in (name for name in COMPLETE if name.startswith(topics)):
                equal_replicas([node.broker for node in self.site.nodes], partition, PATIENCE_S)
        self.site.stop_and_verify()
