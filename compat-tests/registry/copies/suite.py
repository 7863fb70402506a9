"""Records that are read and written again keep their bytes, and stay with the other records of their keys.

`copy_paths.py` generates them from a seed with Confluent's serializers, and sends them through each path. It writes and
reads with librdkafka, so nothing of Ottla's own client judges the result.
"""

import json
import subprocess
from functools import cache
from pathlib import Path

from harness import tools
from harness.broker import free_port
from harness.context import Context
from harness.registry import broker_with_registry, url_of
from harness.suite import Suite
from harness.waiting import assert_eventually

HERE = Path(__file__).resolve().parent
SUITE = Suite("record-copies", "confluent-kafka 2.17.0")
SUITES = [SUITE]
SEEDS = range(6)


@cache
def setting(context: Context) -> dict[str, str]:
    page = f"127.0.0.1:{free_port()}"
    broker = broker_with_registry(context, {"ottla.http.listener": page, "ottla.http.console.enable": "true"})
    assert_eventually(broker.page_token, "the token")
    return {"binary": str(broker.binary), "bootstrap": broker.bootstrap, "registry": url_of(broker), "page": page,
            "token": broker.page_token(), "data": str(broker.data), "temp": str(context.temp())}


def check(context: Context, path: str, seeds: range = SEEDS) -> None:
    options = context.options
    for seed in seeds if options.seed is None else range(options.seed, options.seed + options.seeds):
        command = [tools.python(HERE.parent / "serializers"), HERE / "copy_paths.py", path, str(seed), json.dumps(setting(context))]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=900)
        assert done.returncode == 0, f"--seed {seed}: {done.stderr[-3000:]}"


@SUITE.case
def pipe(context: Context) -> None:
    """`consume --json` and the console's download, each into `produce --json`."""
    check(context, "pipe")


@SUITE.case
def decoded_pipe(context: Context) -> None:
    """With the same schemas, a record that was decoded keeps its Protobuf message and the place of its schema id."""
    check(context, "decoded_pipe")


@SUITE.case
def restore(context: Context) -> None:
    """Also after the topic's configs have changed so that it refuses its own records."""
    check(context, "restore")


@SUITE.case
def send_again(context: Context) -> None:
    check(context, "send_again")


@SUITE.case
def edit(context: Context) -> None:
    """Each record is sent unchanged, with another value, with another header, and as a tombstone."""
    check(context, "edit")


@SUITE.case
def dead_letters(context: Context) -> None:
    check(context, "dead_letters")


@SUITE.case
def by_key(context: Context) -> None:
    """New keys, and records from other topics, go where librdkafka puts them with the topic's partitioner."""
    check(context, "by_key")


@SUITE.case
def added_partitions(context: Context) -> None:
    """A key with values in two partitions gets a warning, and then a tombstone in each."""
    check(context, "added_partitions", range(3))


@SUITE.case
def large_record(context: Context) -> None:
    """It fits into its topic only because its producer has compressed it, with each codec in turn."""
    check(context, "large_record", range(4))
