"""A round in which all three nodes lose their power while one disk stalls, so that commits have gone on without it.

Every other cut also destroys a disk. The nodes return one by one, in each order. Two nodes with both roles are needed for
their quorum anyway, so odd seeds have a separate controller. There, the first broker could be elected alone.
"""

import functools
import itertools
import shutil
import subprocess
import time

from .. import schema
from ..context import Context
from ..waiting import wait_until
from .client import PATIENCE_S, Unanswered
from .drive import Order
from .load import MIXED
from .rounds import Round
from .site import Node
from .streams import Offsets, Plain

LIST = "ottla.late-replicas"
# A controller waits 1.5 s for the brokers that are not running.
ELECTION_S = 2


def status(node: Node) -> subprocess.CompletedProcess[str]:
    command = [str(node.broker.binary), "cluster", "status", "--bootstrap-server", node.broker.bootstrap]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)


class StalledRound(Round):
    """With `forgets`, no replica knows after a cut that it was ahead of its disk, and the elections are those of 0.2.0."""

    def __init__(self, context: Context, seed: int, *, forgets: bool = False) -> None:
        # Most streams roll their logs all the time, which waits for the disk.
        streams = MIXED if seed % 4 > 1 else (Plain, Offsets)
        super().__init__(context, 3, seed, streams=streams, has_controller=seed % 2 == 1)
        self.forgets = forgets
        orders = list(itertools.permutations(self.site.nodes))
        self.chance.shuffle(orders)
        self.orders = itertools.cycle(orders)

    def cut(self, victims: list[Node]) -> None:
        site, order = self.site, next(self.orders)
        wait_until(self.is_ready, "the cluster is healthy, and can spare a disk", PATIENCE_S, pause_s=0.2, check=self.load.watch)
        self.work(site.nodes)
        stalled = order[0] if self.forgets else self.chance.choice(order)
        stalled.disk.behave(Order.HANG)
        # The flushes that were under way are done by then.
        time.sleep(0.1)
        before = self.load.steps.total()
        time.sleep(self.chance.uniform(0.2, 0.8))
        site.counts["steps during a stall"] += self.load.steps.total() - before
        self.story.append(f"cut while node {stalled.id} stalls")
        site.cut(site.nodes)
        self.load.rest()
        lost = self.chance.choice(order) if site.counts["cuts"] % 2 else None
        if lost:
            self.story.append(f"node {lost.id} loses its disk")
            shutil.rmtree(lost.broker.data)
            site.counts["disks lost"] += 1
        if self.forgets:
            for node in site.nodes:
                (node.broker.data / LIST).unlink(missing_ok=True)
        self.story.append(f"start of {[node.id for node in order]}")
        for count, node in enumerate(order, 1):
            site.start([node])
            if count == 2 and lost not in order[:2]:
                # Any two nodes that have their disks are enough.
                self.await_health(list(order[:2]))
            elif count < 3 and site.controller:
                wait_until(functools.partial(self.has_joined, node), f"node {node.id} joins", PATIENCE_S, check=self.load.watch)
                time.sleep(ELECTION_S)
                if count == 1 and node is not lost and not self.forgets:
                    wait_until(functools.partial(self.names_others, node), "the status names the awaited brokers", PATIENCE_S, pause_s=0.2)

    def is_ready(self) -> bool:
        def is_listed(node: Node) -> bool:
            try:
                return all(f"plain {partition} " in (node.broker.data / LIST).read_text() for partition in range(Plain.partitions))
            except FileNotFoundError:
                return False
        return all(map(is_listed, self.site.nodes)) and status(self.site.nodes[0]).returncode == 0

    def names_others(self, node: Node) -> bool:
        others = ",".join(str(other.id) for other in self.site.nodes if other is not node)
        return f"They wait for their replicas on brokers {others}." in " ".join(status(node).stdout.split())

    def has_joined(self, node: Node) -> bool:
        try:
            brokers = self.observer.call(node.id, schema.METADATA, 7, {"topics": []})["brokers"]
        except Unanswered:
            return False
        return any(broker["node_id"] == node.id for broker in brokers)
