"""The journal after a kill and after what a power cut leaves: with our broker, its backups, and Apache Kafka."""

import contextlib
import os
import subprocess
from pathlib import Path

from harness import kcat, session, wire
from harness.broker import ApacheKafka, Ottla
from harness.context import Context
from harness.suite import Suite
from harness.waiting import wait_until

SUITE = Suite("journal", "kcat")
KAFKA = Suite("journal-apache-kafka", "Apache Kafka 4.4.0")
SUITES = [SUITE, KAFKA]
MARK = "*.journal.cleaned"
JOURNALED = 5


def values(bootstrap: str, topic: str) -> list[int]:
    done = kcat.kcat("-b", bootstrap, "-C", "-t", topic, "-o", "beginning", "-e", "-q", stdout=subprocess.PIPE)
    return [int(line) for line in done.stdout.split()]


def fill(broker: Ottla, topic: str) -> tuple[list[int], Path, int]:
    """Produces with acks=all. Returns the values, the segment, and its size without the last ones, which were not synced."""
    sent: list[int] = []
    segment = broker.data / f"{topic}-0" / f"{0:020}.log"
    with wire.Connection(broker.bootstrap) as connection:
        session.create_topic(connection, topic)

        def produce() -> bool:
            answer = session.produce(connection, topic, session.one_batch(b"%d" % len(sent)))
            assert answer["base_offset"] == len(sent), answer
            sent.append(len(sent))
            return any(segment.parent.glob(MARK))

        wait_until(produce, "the journal takes the partition")
        synced = segment.stat().st_size
        for _ in range(JOURNALED):
            produce()
    return sent, segment, synced


def start(context: Context) -> Ottla:
    # No checkpoint frees the journal.
    return context.own_broker({"ottla.journal.bytes": "1048576", "log.flush.offset.checkpoint.interval.ms": "3600000"})


def back_up(broker: Ottla, to: Path) -> subprocess.CompletedProcess[str]:
    (broker.directory / "server.properties").write_text(f"log.dirs={broker.data}\n")
    return subprocess.run([Path(broker.binary).resolve(), "backup", to], cwd=broker.directory, capture_output=True,
                          text=True, timeout=60, check=False)


@SUITE.case
def power_cut(context: Context) -> None:
    """A start restores what the segment has lost. No backup is taken before it, and none has a part of the journal."""
    broker, topic, backups = start(context), context.topic("t"), context.temp()
    sent, segment, synced = fill(broker, topic)
    broker.kill()
    os.truncate(segment, synced + 7)
    refused = back_up(broker, backups)
    assert refused.returncode != 0 and "not closed cleanly" in refused.stderr, refused
    broker.start()
    assert values(broker.bootstrap, topic) == sent
    fill(broker, context.topic("other"))
    running = back_up(broker, backups)
    broker.stop()
    stopped = back_up(broker, context.temp())
    for taken in (running, stopped):
        assert taken.returncode == 0, taken
        names = [file.name for file in Path(taken.stdout.split(": ")[0]).rglob("*")]
        assert segment.name in names and not [name for name in names if ".journal" in name], names


@KAFKA.case
def apache_kafka(context: Context) -> None:
    """After a power cut, Apache Kafka starts only when the journal has been replayed, and then has all records."""
    ours, whole, cut = start(context), context.topic("whole"), context.topic("cut")
    sent, segment, synced = fill(ours, cut)
    ours_too, _, _ = fill(ours, whole)
    ours.kill()
    os.truncate(segment, synced)
    theirs = context.brokers.adopt(ApacheKafka({}, ours.data))
    with contextlib.suppress(RuntimeError):
        theirs.start()
    assert theirs.process.poll() and "run-ottla-metadata-rollback-first" in theirs.log.read_text()
    subprocess.run([ours.binary, "metadata", "rollback", "--override", f"log.dirs={ours.data}"], capture_output=True, timeout=60, check=True)
    theirs.start()
    assert values(theirs.bootstrap, whole) == ours_too and values(theirs.bootstrap, cut) == sent
    kcat.kcat("-b", theirs.bootstrap, "-P", "-t", cut, input=b"1000000\n")
    theirs.kill()
    assert not list(ours.data.rglob(MARK))
    ours.start()
    assert values(ours.bootstrap, cut) == [*sent, 1_000_000]
