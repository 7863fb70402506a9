"""writer.py SETTINGS TOPIC FIRST: writes the numbers from FIRST on, 50 a second, until its input ends.

It prints an empty line at the first acknowledgement, and a report as JSON at the end.
"""

import itertools
import json
import select
import sys

from confluent_kafka import KafkaError, Message, Producer

# The default of Java's producer.
TIMEOUT_MS = 120_000
latencies: list[float] = []
failures: list[str] = []


def delivered(error: KafkaError | None, message: Message) -> None:
    if not latencies and not failures:
        print(flush=True)
    if error:
        failures.append(error.str())
    else:
        latencies.append(message.latency())


def main(settings: str, topic: str, first: str) -> None:
    producer = Producer({**json.loads(settings), "enable.idempotence": True, "message.timeout.ms": TIMEOUT_MS, "log_level": 0})
    for number in itertools.count(int(first)):
        if select.select([sys.stdin], [], [], 0.02)[0]:
            break
        producer.produce(topic, str(number), str(number), on_delivery=delivered)
        producer.poll(0)
    producer.flush()
    print(json.dumps({"acknowledged": len(latencies), "failures": failures[:5], "longest_s": round(max(latencies, default=0), 1)}))


main(*sys.argv[1:])
