"""A Kafka Streams application with `exactly_once_v2` moves from Apache Kafka to three nodes by the steps of the manual."""

import contextlib
import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from clients.streams.suite import GROUPS, PARTITIONS, Application, WordCount
from harness import session, tools
from harness.apart import Apart
from harness.batch import batch
from harness.context import Context
from harness.waiting import assert_eventually, wait_until

from .side import COMMITTED, Side, eventually, now_ms, three_nodes_for
from .sources import apache_kafka

SUITE = Apart("mirror-streams", "Kafka Streams 4.4.0")
INPUT, OUTPUT, GROUP = "words-input", "words-output", "words-application"
PATIENCE_S = 240


@contextlib.contextmanager
def feeding(side: Side, model: WordCount) -> Iterator[None]:
    """Within the block, an idempotent producer writes about 100 words a second. Nothing else may use `side`."""
    stopping = threading.Event()

    def write(partition: int, producer: tuple[int, int, int]) -> None:
        words = [f"word{random.randrange(40)}" for _ in range(5)]
        records = batch([" ".join(words).encode()], now_ms(), producer)
        side.repeat(lambda: side.client.produce(INPUT, partition, records))
        model.counts.update(words)

    def feed() -> None:
        producer, sequence = side.repeat(lambda: side.client.init_producer(side.addresses[0], None)), 0
        while not stopping.wait(0.1):
            for partition in range(PARTITIONS):
                write(partition, (*producer, sequence))
            sequence += 1
    with ThreadPoolExecutor(1) as pool:
        fed = pool.submit(feed)
        try:
            yield
        finally:
            stopping.set()
        fed.result()


def grows(side: Side, topic: str, offsets: int, application: Application | None = None) -> None:
    """Until each partition has that many more offsets that consumers can read."""
    before = side.ranges(topic)
    wait_until(lambda: all(now >= then + offsets for (_, now), (_, then) in zip(side.ranges(topic, COMMITTED), before)),
               f"{offsets} more offsets in {topic}", PATIENCE_S, pause_s=0.3, check=application.check_running if application else lambda: None)


@SUITE.case
def a_word_count_moves(context: Context) -> None:
    """Each word is counted once. The application is killed once at the source, and leaves input unread there. After the move it
    first keeps its state directory, and then restores its state from the changelog."""
    source, model = apache_kafka(context, GROUPS), WordCount()
    for topic in (INPUT, OUTPUT):
        source.create(topic, PARTITIONS)
    application = Application(context, tools.ROOT / "clients/streams", model.name, source.bootstrap, "words", "classic")
    try:
        mirror = move(context, source, application, model)
        source.broker.kill()
        application.environment["STREAMS_BOOTSTRAP"] = mirror.bootstrap
        with feeding(Side(context, *mirror.brokers), model):
            application.start(0)
            grows(mirror, OUTPUT, 500, application)
            application.stop()
            application.instances.clear()
            application.start(1)
            grows(mirror, OUTPUT, 500, application)
        assert_eventually(lambda: len(mirror.read(OUTPUT)) >= model.expected_count(), "all counts", PATIENCE_S, pause_s=2, check=application.check_running)
        application.stop()
        model.check([(one["key"], one["payload"]) for one in mirror.read(OUTPUT)])
    finally:
        context.note(application.tail())


def move(context: Context, source: Side, application: Application, model: WordCount) -> Side:
    """The steps 1 to 5."""
    with feeding(Side(context, source.broker), model):
        application.start(0)
        grows(source, OUTPUT, 200, application)
        mirror = Side(context, *three_nodes_for(context, source, GROUPS).nodes.values())
        mirror.ottla("mirror", "plan", "old")
        mirror.ottla("mirror", "start", "old")
        topics = source.topics()
        assert {topic.rpartition("-")[2] for topic in topics} == {"input", "output", "repartition", "changelog"}, topics
        application.kill(0)
        application.start(0)
        grows(source, OUTPUT, 500, application)
        # The application deletes what it has read from this topic every 30 seconds, which must not stop the mirror.
        eventually(lambda: source.offset(f"{GROUP}-words-repartition", 0, session.EARLIEST) > 0, True, "a trimmed repartition topic")
        mirror.wait_for_state("copying", *topics)
        mirror.ottla("mirror", "verify", "old")
        application.stop()
        grows(source, INPUT, 10)
    mirror.ottla("mirror", "promote", "old", "--timeout", str(PATIENCE_S))
    for partition in range(PARTITIONS):
        here, there = (side.committed(GROUP, INPUT, partition)[:2] for side in (mirror, source))
        assert here == there and 0 < here[0] < mirror.offset(INPUT, partition), f"the group is at {here}, and was at {there}"
    assert {len(one["replica_nodes"]) for topic in topics for one in mirror.partitions(topic)} == {3}
    return mirror
