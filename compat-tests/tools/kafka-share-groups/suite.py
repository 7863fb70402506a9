"""Apache Kafka's kafka-share-groups prints against our broker what it prints against Apache Kafka.

Both brokers get the same topics, and a group with a member. Each case runs a list of command lines on both and
compares the output, without ports, random ids and the order of lines.
"""

import datetime
import re
import time

from harness import schema, session, wire
from harness.batch import batch
from harness.broker import ApacheKafka
from harness.commands import Tool, with_sorted_groups
from harness.context import Context
from harness.suite import IN_ORDER, Suite
from harness.waiting import wait_until

SUITE = Suite("kafka-share-groups", "kafka-share-groups 4.4.0", needs=IN_ORDER)
SUITES = [SUITE]
# Records of each partition of the first topic; the second has one partition.
COUNTS, SECOND_COUNT = (20, 10, 0), 5
MINUTE_MS = 60_000
# The oldest record is so old, and each younger than the one before by this much.
OLDEST_MS, STEP_MS = 245 * MINUTE_MS, 10 * MINUTE_MS


class Side:
    """A broker with its topics and a member, and the tool."""

    def __init__(self, bootstrap: str, names: dict[str, str], now_ms: int) -> None:
        self.names = names
        self.connection = wire.Connection(bootstrap, timeout=60)
        session.finalize(self.connection, "share.version", 2)
        session.create_topic(self.connection, names["t"], partitions=len(COUNTS))
        session.create_topic(self.connection, names["u"])
        places = [("t", partition, count) for partition, count in enumerate(COUNTS)] + [("u", 0, SECOND_COUNT)]
        for topic, partition, count in places:
            for index in range(count):
                records = batch([b"x"], timestamp=now_ms - OLDEST_MS + index * STEP_MS)
                body = session.produce_body(names[topic], records, partition=partition)
                answer = self.connection.call(schema.PRODUCE, 7, body)["topics"][0]["partitions"][0]
                session.ok("Produce", answer["error_code"])
        session.find_coordinator(self.connection, names["live"])
        self.epoch = 0
        self.heartbeat()
        self.tool = Tool("org.apache.kafka.tools.consumer.group.ShareGroupCommand", bootstrap)

    def heartbeat(self, epoch: int | None = None) -> None:
        """Keeps the member in its group; repeated while the coordinator is not there yet."""
        epoch = self.epoch if epoch is None else epoch
        body = {"group_id": self.names["live"], "member_id": "AAAAAAAAAAAAAAAAAAAAAQ", "member_epoch": epoch,
                "subscribed_topic_names": [self.names["u"]] if epoch == 0 else None}

        def is_answered() -> bool:
            answer = self.connection.call(schema.SHARE_GROUP_HEARTBEAT, 1, body)
            self.epoch = answer["member_epoch"]
            return answer["error_code"] == 0
        wait_until(is_answered, "the member is in its group")

    def close(self) -> None:
        self.tool.close()
        self.connection.socket.close()


# The member sends no heartbeats while the tool runs, which takes long on a busy machine.
LONG_SESSIONS = {"group.share.session.timeout.ms": "900000", "group.share.max.session.timeout.ms": "900000"}
SIDES: list[Side] = []
NAMES: dict[str, str] = {}
NOW_MS = int(time.time() * 1000)


def setup(context: Context) -> None:
    SIDES.clear()
    NAMES.update({name: context.topic(name) for name in ("t", "u", "live", "one", "two", "three", "gone")})
    context.on_close(lambda: [side.close() for side in SIDES])
    for broker in (context.own_broker(LONG_SESSIONS), context.brokers.adopt(ApacheKafka(LONG_SESSIONS)).start()):
        SIDES.append(Side(broker.bootstrap, NAMES, NOW_MS))


SUITE.prepare = setup


def normal(text: str) -> list[str]:
    """Output without what may differ: ports, widths of columns, the order of lines, and where in the tool an error came up."""
    text = re.sub(r"127\.0\.0\.1:\d+", "127.0.0.1:PORT", with_sorted_groups(text))
    lines = [" ".join(line.split()) for line in text.splitlines() if line.strip()]
    return sorted(line for line in lines if not re.match(r"at [\w.$/]+\(|\.\.\. \d+ more", line))


def same(context: Context, *lines: str) -> None:
    """Runs each command line (names in braces) on both brokers and compares."""
    differing = []
    for side in SIDES:
        side.heartbeat()
    for line in lines:
        words = line.format(**NAMES).split()
        (ours, our_code), (theirs, their_code) = (side.tool.run(words) for side in SIDES)
        context.note(f"$ {' '.join(words)}\n{ours}")
        if (normal(ours), our_code) != (normal(theirs), their_code):
            differing.append(line)
            context.note(f"Apache Kafka (exit {their_code}, ours {our_code}):\n{theirs}")
    assert not differing, f"{len(differing)} of {len(lines)} outputs differ: {'; '.join(differing[:4])}"


@SUITE.case
def reset_offsets(context: Context) -> None:
    """Every scenario, first dry, then executed, and what describe says after it; the first one creates the group."""
    moment = datetime.datetime.fromtimestamp((NOW_MS - OLDEST_MS + 5 * STEP_MS + MINUTE_MS) / 1000, datetime.UTC)
    scenarios = ["--to-earliest", "--to-latest", "--to-offset 3", "--to-offset 1000", f"--to-datetime {moment:%Y-%m-%dT%H:%M:%S}.000",
                 "--to-current"]
    for scenario in scenarios:
        reset = f"--reset-offsets --group {{one}} {scenario}"
        same(context, f"{reset} --topic {{t}} --dry-run", f"{reset} --topic {{t}} --execute", "--describe --group {one}",
             "--describe --group {one} --offsets --verbose")
    same(context, "--reset-offsets --group {one} --topic {t}:0,2 --to-earliest --execute",
         "--reset-offsets --group {one} --topic {t}:1 --topic {u} --to-latest --execute",
         "--reset-offsets --group {one} --all-topics --to-earliest --execute", "--describe --group {one}",
         "--describe --group {one} --state", "--list --state")
    # Ours raises the group's epoch with each reset, as Apache Kafka does after 4.4.0 (KAFKA-20910).
    words = "--describe --group {one} --state --verbose".format(**NAMES).split()
    ours, theirs = ([re.sub(r"Empty \d+", "Empty EPOCH", line) for line in normal(side.tool.run(words)[0])] for side in SIDES)
    assert ours == theirs, (ours, theirs)


@SUITE.case
def reset_offsets_from_file(context: Context) -> None:
    """What --export prints is what --from-file reads."""
    same(context, "--reset-offsets --group {two} --topic {t} --to-offset 4 --execute",
         "--reset-offsets --group {two} --all-topics --to-current --export --dry-run")
    file = context.temp() / "offsets.csv"
    file.write_text(f"{NAMES['t']},0,7\n{NAMES['t']},1,1000\n{NAMES['u']},0,2\n")
    for how in ("--dry-run", "--execute"):
        same(context, f"--reset-offsets --group {{two}} --all-topics --from-file {file} {how}")
    same(context, "--describe --group {two}")


@SUITE.case
def reset_offsets_refused(context: Context) -> None:
    """A group with a member, topics and partitions that do not exist, no scenario, and no scope."""
    same(context, "--reset-offsets --group {live} --topic {u} --to-earliest --execute",
         "--reset-offsets --group {one} --topic {gone} --to-earliest --execute",
         "--reset-offsets --group {one} --topic {t}:9 --to-earliest --execute",
         "--reset-offsets --group {one} --topic {t} --dry-run", "--reset-offsets --group {one} --to-earliest --dry-run",
         "--reset-offsets --group {gone} --all-topics --to-earliest --execute", "--describe --group {gone}")


@SUITE.case
def delete_offsets(context: Context) -> None:
    """Of one topic, of two, again; refused while the group has a member, and for what is not there."""
    same(context, "--reset-offsets --group {three} --topic {t} --topic {u} --to-latest --execute",
         "--delete-offsets --group {three} --topic {u}", "--describe --group {three}", "--delete-offsets --group {three} --topic {u}",
         "--delete-offsets --group {three} --topic {t} --topic {gone}", "--describe --group {three}",
         "--delete-offsets --group {live} --topic {u}", "--delete-offsets --group {gone} --topic {u}")


@SUITE.case
def delete(context: Context) -> None:
    """Empty groups go, one with a member stays, an unknown one is an error; the member leaves, and its group goes too."""
    same(context, "--delete --group {one}", "--delete --group {live}", "--delete --group {gone}", "--delete --group {one} --group {two}",
         "--list --state", "--describe --group {one}")
    for side in SIDES:
        side.heartbeat(-1)
    lines = ["--describe --group {live}", "--delete --group {live}", "--delete --all-groups", "--list"]
    for side in SIDES:
        side.epoch = 0
    left = [[normal(side.tool.run(line.format(**NAMES).split())[0]) for line in lines] for side in SIDES]
    assert left[0] == left[1], left
