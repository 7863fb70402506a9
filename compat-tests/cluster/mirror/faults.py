"""Three nodes mirror three brokers under load, while brokers of both sides are killed and leaders change."""

import contextlib
import itertools
import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException

from harness import schema
from harness.apart import Apart
from harness.cluster import Cluster, equal_replicas, has_full_isr, launch, wait_for_partitions
from harness.context import Context
from harness.raw_load import COUNTED, FAILURES, PARTITIONS, TRANSACTED, RawLoad
from harness.voters import VOTERS, Voters
from harness.waiting import wait_until

from .side import PATIENCE_S, THREE_REPLICAS, Batch, Side, difference, eventually, numbered, three_nodes_for

SUITE = Apart("mirror-faults", "raw frames, kcat, Apache Kafka 4.4.0")
TOPICS = (COUNTED, TRANSACTED)
PLACES = list(itertools.product(TOPICS, PARTITIONS))
PREFERRED, UNCLEAN = 0, 1
# How many brokers of the source and of the mirror are killed together.
KILLS = [(1, 0), (0, 1), (1, 1), (0, 3), (3, 0), (1, 2)]


class Witness:
    """Reads the mirror from its beginning again and again, and keeps the longest log that each partition has served."""

    def __init__(self, mirror: Side) -> None:
        self.mirror = mirror
        self.longest: dict[tuple[str, int], list[Batch]] = {place: [] for place in PLACES}

    def look(self) -> None:
        for place, known in self.longest.items():
            try:
                found = self.mirror.fetch(*place, 0)
            except FAILURES:
                self.mirror.client.forget()
                continue
            wrong = difference(found[:len(known)], known[:len(found)])
            assert not wrong, f"{place} serves other batches than before: {wrong}"
            known += found[len(known):]
        for broker in self.mirror.brokers:
            with contextlib.suppress(OSError, HTTPException):
                assert not self.mirror.metric("ottla_mirror_partitions", broker, source="old", state="stopped"), self.mirror.status()

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        stopping = threading.Event()

        def watch() -> None:
            while not stopping.wait(0.5):
                self.look()
        with ThreadPoolExecutor(1) as pool:
            watched = pool.submit(watch)
            try:
                yield
            finally:
                stopping.set()
                watched.result()

    def check(self, source: Side) -> None:
        for place, known in self.longest.items():
            wrong = difference(known, source.batches(*place)[:len(known)])
            assert known and not wrong, f"what {place} has served is no prefix of the source: {wrong}"


def elect(side: Side, kind: int, partitions: dict[str, list[int]]) -> None:
    side.ask(schema.ELECT_LEADERS, 1, {"election_type": kind, "topic_partitions": [
        {"topic": topic, "partitions": indexes} for topic, indexes in partitions.items()]})


def recover(side: Side) -> None:
    """Until all brokers answer and are in sync. The preferred leaders then take over."""
    wait_until(lambda: all(broker.ready() for broker in side.brokers), "all brokers answer", 2 * PATIENCE_S, pause_s=0.3)
    for topic in TOPICS:
        wait_for_partitions(side.brokers, topic, has_full_isr, "a full ISR")
    elect(side, PREFERRED, dict.fromkeys(TOPICS, list(PARTITIONS)))


def goes_on(load: RawLoad, source: Side, mirror: Side, when: str) -> None:
    """Until the source has taken new records, and the mirror has them."""
    load.goes_on(when)
    ends = {place: source.offset(*place) for place in PLACES}
    eventually(lambda: [place for place, end in ends.items() if mirror.offset(*place) < end], [], f"partitions that are behind {when}")


def kills_and_elections(context: Context, source: Side, mirror: Side) -> None:
    seed = random.randrange(1 << 32) if context.options.seed is None else context.options.seed
    context.note(f"the victims are those of --seed {seed}")
    chance, witness = random.Random(seed), Witness(Side(context, *mirror.brokers))
    with RawLoad(source.addresses) as load:
        load.goes_on("at first")
        mirror.ottla("mirror", "start", "old", *TOPICS)
        with witness.watching():
            goes_on(load, source, mirror, "at first")
            for there, here in chance.sample(KILLS, len(KILLS)):
                victims = chance.sample(source.brokers, there) + chance.sample(mirror.brokers, here)
                what = f"{there} brokers of the source and {here} of the mirror"
                for broker in victims:
                    broker.kill()
                if max(there, here) == 1:
                    goes_on(load, source, mirror, f"without {what}")
                for broker in victims:
                    launch(broker)
                recover(source)
                recover(mirror)
                goes_on(load, source, mirror, f"after the return of {what}")
    load.check()
    witness.check(source)
    mirror.equals(source, *TOPICS)
    mirror.wait_for_state("copying", *TOPICS)
    for topic, partition in PLACES:
        equal_replicas(mirror.brokers, f"{topic}-{partition}", PATIENCE_S)


def unclean_election(source: Side, mirror: Side) -> None:
    """A replica that lacks copied records becomes the leader, and takes others. The mirror stops, also under its next leader."""
    topic, (first, second, _) = "fragile", source.brokers
    source.repeat(lambda: source.client.create(topic, [[1, 2]]))
    wait_for_partitions(source.brokers, topic, lambda one: one["leader_id"] > 0, "a leader")
    source.ottla("topic", "alter", topic, "--config", "min.insync.replicas=1")
    source.write(topic, numbered("safe", 5))
    mirror.ottla("mirror", "start", "old", topic)
    second.kill()
    wait_for_partitions([first], topic, lambda one: one["isr_nodes"] == [1], "one replica in sync")
    source.write(topic, numbered("lost", 5))
    mirror.catches_up(source, topic)
    kept = mirror.batches(topic)
    first.kill()
    second.start()

    def leader() -> list[int]:
        elect(source, UNCLEAN, {topic: [0]})
        return [one["leader_id"] for one in source.partitions(topic)]
    eventually(leader, [2], "the leader after an unclean election")
    assert source.write(topic, numbered("other", 5)) == 5
    source.write(topic, numbered("more", 5))
    mirror.wait_for_state("stopped", topic)
    assert mirror.batches(topic) == kept
    mirror.brokers[mirror.partitions(topic)[0]["leader_id"] - 1].kill()
    eventually(lambda: mirror.batches(topic), kept, "the batches of the next leader")
    mirror.wait_for_state("stopped", topic)
    mirror.wait_for_state("copying", *TOPICS)
    assert mirror.values(topic) == numbered("safe", 5) + numbered("lost", 5)


def story(context: Context, source: Side) -> None:
    """What the mirror serves is always a prefix of the source, and it stops only when the source has lost records."""
    mirror = Side(context, *three_nodes_for(context, source).nodes.values())
    kills_and_elections(context, source, mirror)
    unclean_election(source, mirror)


@SUITE.case
def from_ottla(context: Context) -> None:
    """The source is three nodes with both roles."""
    story(context, Side(context, *Voters(context, dict.fromkeys(VOTERS, THREE_REPLICAS)).start().nodes.values()))


@SUITE.case
def from_apache_kafka(context: Context) -> None:
    """The source is three brokers and a controller."""
    cluster = Cluster(context, 1, THREE_REPLICAS, kind="kafka")
    story(context, Side(context, *(cluster.apache_kafka(node, THREE_REPLICAS).start() for node in VOTERS)))
