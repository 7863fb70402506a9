"""Ordinary applications of confluent-kafka that do not just read and commit in a loop. None gets an error, and the status
must not mention any. They run until SIGTERM.

    patterns.py BOOTSTRAP
"""

import os
import sys
import threading
import time
import traceback
import uuid
from collections.abc import Callable

from confluent_kafka import OFFSET_BEGINNING, OFFSET_END, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

BOOTSTRAP = {"bootstrap.servers": sys.argv[1]}
# The suite creates this topic, and keeps writing to all its partitions.
TOPIC = "orders"


def consumer(name: str, commits: bool = True, group: str | None = None) -> Consumer:
    return Consumer({**BOOTSTRAP, "client.id": name, "group.id": group or name, "enable.auto.commit": commits, "auto.offset.reset": "earliest"})


def subscriber(name: str, commits: bool = True, group: str | None = None) -> Consumer:
    client = consumer(name, commits, group)
    client.subscribe([TOPIC])
    return client


def read(client: Consumer, seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        client.consume(1000, 0.5)


def run(client: Consumer, seconds: float) -> None:
    read(client, seconds)
    client.close()


def sink() -> None:
    """Commits when it closes a file, every ten minutes."""
    client = subscriber("sink", commits=False)
    while client.poll(1) is None:
        pass
    while True:
        client.commit(asynchronous=True)
        read(client, 600)


def paused_partition() -> None:
    client = subscriber("pausing")
    read(client, 30)
    while True:
        client.pause([it for it in client.assignment() if it.partition == 0])
        read(client, 5)


def autoscaling() -> None:
    """One member stays, and three more come and go."""
    start(lambda: read(subscriber("autoscaled"), float("inf")))

    def come_and_go(seconds: int) -> None:
        start(lambda: repeat(lambda: run(subscriber("autoscaled"), seconds), 70 - seconds))

    for seconds in (60, 40, 20):
        time.sleep(10)
        come_and_go(seconds)


def nightly_job() -> None:
    repeat(lambda: run(subscriber("nightly"), 20), 24 * 3600)


def frequent_job() -> None:
    repeat(lambda: run(subscriber("job"), 8), 22)


def random_group_ids() -> None:
    repeat(lambda: run(subscriber("disposable", group=str(uuid.uuid4())), 15), 15)


def broadcast() -> None:
    """Never commits."""
    read(subscriber("broadcast", commits=False), float("inf"))


def assigned(name: str, topic: str, offset: int, seconds: float) -> None:
    client = consumer(name, commits=False)
    client.assign([TopicPartition(topic, 0, offset)])
    run(client, seconds)


def live_view() -> None:
    """Reads only the latest records."""
    repeat(lambda: assigned("live-view", TOPIC, OFFSET_END, 10), 20)


def cache() -> None:
    """Keeps reloading a compacted topic."""
    repeat(lambda: assigned("flag-cache", "flags", OFFSET_BEGINNING, 2), 8)


def readiness_probe() -> None:
    repeat(lambda: AdminClient({**BOOTSTRAP, "client.id": "readiness-probe"}).list_topics(TOPIC, timeout=60), 5)


def short_lived_producer() -> None:
    """It also auto-creates topics with similar names."""
    def write() -> None:
        producer = Producer({**BOOTSTRAP, "client.id": "function"})
        for topic in ("flags", "clicks-eu", "clicks-us"):
            producer.produce(topic, "on", "key")
        producer.flush(60)
    repeat(write, 2)


def repeat(action: Callable[[], object], pause_s: float) -> None:
    while True:
        action()
        time.sleep(pause_s)


def start(pattern: Callable[[], object]) -> None:
    """A pattern that fails ends the program, which the suite notices."""
    def guarded() -> None:
        try:
            pattern()
        except Exception:
            traceback.print_exc()
            os._exit(1)
    threading.Thread(target=guarded, daemon=True).start()


for each in (sink, paused_partition, autoscaling, nightly_job, frequent_job, random_group_ids, broadcast, live_view, cache, readiness_probe,
             short_lived_producer):
    start(each)
threading.Event().wait()
