"""Backups of a running broker: the commands of `docs/backup.md` as they stand there, and Apache Kafka on a backup."""

import os
import re
import shutil
import socket
import subprocess
import time
from pathlib import Path

from harness import kcat, session, tools, wire
from harness.broker import ApacheKafka, Ottla
from harness.context import Context
from harness.suite import Suite
from harness.traffic import committed

SUITE = Suite("backup", "kcat")
KAFKA = Suite("backup-apache-kafka", "Apache Kafka 4.4.0")
SUITES = [SUITE, KAFKA]
PAGE = tools.ROOT.parent / "docs/backup.md"
GROUP = "readers"


def commands(language: str, broker: Ottla, backups: Path, backup: str) -> list[str]:
    """The page's commands in blocks of `language`, with the directories of this test."""
    text = PAGE.read_text()
    blocks = re.findall(rf"^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    lines = [line.removeprefix("$ ") for block in blocks for line in block.splitlines() if language == "cron" or line.startswith("$ ")]
    names = {"/var/lib/ottla": str(broker.data), "/backup": str(backups), "2026-12-22T22-50-00Z": backup}
    for name, ours in names.items():
        lines = [line.replace(name, ours) for line in lines]
    return lines


def shell(broker: Ottla, line: str) -> str:
    """What a command prints in a directory with the broker's configuration."""
    (broker.directory / "server.properties").write_text(f"log.dirs={broker.data}\n")
    path = f"{Path(broker.binary).resolve().parent}{os.pathsep}{os.environ['PATH']}"
    done = subprocess.run(["sh", "-ec", line], cwd=broker.directory, env={**os.environ, "PATH": path},
                          capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, f"{line}: {done.stderr}"
    return done.stdout


def backed_up(broker: Ottla, line: str) -> str:
    """The name of the backup that this command makes."""
    return Path(shell(broker, line).split(": ")[0]).name


def produce(broker: Ottla, topic: str, first: int, count: int) -> None:
    lines = "".join(f"{number}\n" for number in range(first, first + count))
    kcat.kcat("-b", broker.bootstrap, "-P", "-t", topic, "-X", "enable.idempotence=true", input=lines.encode())


def values(bootstrap: str, topic: str) -> list[int]:
    done = kcat.kcat("-b", bootstrap, "-C", "-t", topic, "-o", "beginning", "-e", "-q", stdout=subprocess.PIPE)
    return [int(line) for line in done.stdout.split()]


@SUITE.case
def page(context: Context) -> None:
    """Backed up while a producer writes, by hand and by cron; restored."""
    broker, topic = context.own_broker(), context.topic("t")
    backups = context.temp() / "backups"
    backups.mkdir()
    produce(broker, topic, 0, 1000)
    writer = subprocess.Popen([tools.program("kcat", "kcat"), "-b", broker.bootstrap, "-P", "-t", topic],
                              stdin=subprocess.PIPE, text=True)
    with writer:
        assert writer.stdin
        writer.stdin.writelines(f"{number}\n" for number in range(1000, 50_000))
        back_up, *_ = commands("console", broker, backups, "")
        name = backed_up(broker, back_up)
        writer.stdin.close()
    assert writer.returncode == 0
    [cron] = commands("cron", broker, backups, "")
    settings = context.temp() / "server.properties"
    settings.write_text(f"log.dirs={broker.data}\n")
    shell(broker, cron.split("* * * * ")[1].replace("--keep 48", "--keep 2").replace("/etc/ottla/server.properties", str(settings)))
    assert len(list(backups.glob("2*"))) == 2
    broker.stop()
    [restore] = [line for line in commands("console", broker, backups, name) if line.startswith("ottla restore") and name in line]
    shell(broker, restore)
    broker.start()
    found = values(broker.bootstrap, topic)
    assert len(found) >= 1000 and found == list(range(len(found))), f"{len(found)} records"
    produce(broker, topic, len(found), 10)
    assert values(broker.bootstrap, topic) == list(range(len(found) + 10))


@KAFKA.case
def apache_kafka(context: Context) -> None:
    """Apache Kafka starts on the backup of a running broker, and our broker after it, among what a kill leaves."""
    broker, topic = context.own_broker(), context.topic("t")
    backups = context.temp() / "backups"
    backups.mkdir()
    with wire.Connection(broker.bootstrap) as connection:
        session.create_topic(connection, topic, configs={"segment.bytes": "1048576"})
    produce(broker, topic, 0, 300_000)
    kcat.kcat("-b", broker.bootstrap, "-G", GROUP, "-c", "1000", "-q", "-X", "auto.offset.reset=earliest", topic,
              stdout=subprocess.DEVNULL)
    expected, offsets = values(broker.bootstrap, topic), group_offsets(broker.bootstrap, topic)
    name = backed_up(broker, f"ottla backup {backups}")
    produce(broker, topic, 0, 10)
    data = context.temp() / "data"
    shutil.copytree(backups / name, data)
    leave_behind(data, topic)
    theirs = context.brokers.adopt(ApacheKafka({}, data))
    ours = context.brokers.adopt(context.brokers.make({}))
    ours.data = data
    for restored in (theirs, ours, theirs):
        restored.start()
        try:
            assert values(restored.bootstrap, topic) == expected, restored.name
            assert group_offsets(restored.bootstrap, topic) == offsets, restored.name
        finally:
            context.note(restored.tail())
        restored.stop()


def leave_behind(data: Path, topic: str) -> None:
    """What a broker leaves that is killed during a backup: its socket, and linked files."""
    shutil.copytree(data / f"{topic}-0", data / f"backup-0.{'0' * 32}-delete" / f"{topic}-0")
    with socket.socket(socket.AF_UNIX) as left:
        left.bind(str(data / "backup.sock"))


def group_offsets(bootstrap: str, topic: str) -> dict[int, int]:
    """The committed offsets of the group."""
    deadline = time.monotonic() + 30
    with wire.Connection(bootstrap) as connection:
        session.find_coordinator(connection, GROUP)
        while (found := committed(connection, GROUP, topic, [0])) is None:
            assert time.monotonic() < deadline, "no coordinator"
            time.sleep(0.1)
    return found
