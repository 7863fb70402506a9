"""The broker under other kernels and on other file systems, in QEMU. The script `guest` has the steps that run there."""

import functools
import os
import signal
import subprocess
import tarfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import schema, session, tools, wire
from harness.batch import batch, record
from harness.context import Context
from harness.raw_load import TRANSACTIONAL, Client
from harness.suite import Suite
from harness.waiting import wait_until

SUITE = Suite("machines", "QEMU")
SUITES = [SUITE]
HERE = Path(__file__).resolve().parent
STEPS = ["cold_reads", "half_cached_reads", "tls", "transactions", "compaction"]
# The power is cut after this many acknowledged records.
BEFORE_CUT = 4000
MKFS = {"ext4": "e2fsprogs", "xfs": "xfsprogs", "btrfs": "btrfs-progs"}


@dataclass
class Machine:
    """A kernel by its suite of Debian, and what the broker gets there."""

    debian: str
    file_system: str
    cpus: int = 1
    memory_limit: int | None = None


MACHINES = {
    "5.10-ext4": Machine("bullseye", "ext4"),
    "5.10-xfs": Machine("bullseye", "xfs"),
    "6.1-btrfs": Machine("bookworm", "btrfs"),
    "6.1-overlayfs-with-a-memory-limit": Machine("bookworm", "overlay", memory_limit=192 << 20),
    "6.1-9p": Machine("bookworm", "9p"),
    "newest-ext4-with-16-cpus": Machine("trixie-backports", "ext4", cpus=16),
}


def write_payments(bootstrap: str) -> None:
    """600 transactions, of which two in three are aborted. Their index is longer than three pages."""
    client, named = Client([bootstrap]), {"transactional_id": "payments"}
    with wire.Connection(bootstrap) as connection:
        session.create_topic(connection, "payments")
        wait_until(lambda: not connection.call(schema.FIND_COORDINATOR, 2, {"key": "payments", "key_type": 1})["error_code"], "a coordinator")
    producer = client.init_producer(bootstrap, "payments")
    ids = {**named, "producer_id": producer[0], "producer_epoch": producer[1]}

    def is_added() -> bool:
        answer = client.call(bootstrap, schema.ADD_PARTITIONS_TO_TXN, 3, {**ids, "topics": [{"name": "payments", "partitions": [0]}]})
        return not answer["topics"][0]["partitions"][0]["error_code"]

    for number in range(600):
        wait_until(is_added, "the last transaction has ended")
        commits = number % 3 == 0
        records = record(bytes(10_000), b"committed" if commits else b"aborted")
        client.produce("payments", 0, batch([b""], int(time.time() * 1000), (*producer, number), attributes=TRANSACTIONAL, records=records), "payments")
        session.ok("EndTxn", client.call(bootstrap, schema.END_TXN, 3, {**ids, "committed": commits})["error_code"])
    client.forget()


@functools.cache
def shared_files(context: Context) -> tuple[Path, Path]:
    """The binary, and a folder with what each machine gets. An emulated processor would take minutes for the transactions."""
    folder = context.temp()
    broker = context.own_broker({"ottla.journal.bytes": "0"})
    write_payments(broker.bootstrap)
    broker.stop()
    with tarfile.open(folder / "data.tar", "w") as archive:
        archive.add(broker.data, ".")
    tools.run([tools.program("openssl", "openssl"), "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
               "-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "key.pem", "-out", "certificate.pem"], "openssl", cwd=folder)
    (folder / "keystore.pem").write_bytes((folder / "key.pem").read_bytes() + (folder / "certificate.pem").read_bytes())
    return Path(broker.binary).resolve(), folder


def new_disk(machine: Machine, home: Path) -> list[str | Path]:
    """The options that attach an empty file system."""
    if machine.file_system == "9p":
        (home / "share").mkdir()
        return ["--share", home / "share"]
    kind, image = machine.file_system.replace("overlay", "ext4"), home / "disk"
    with open(image, "wb") as file:
        file.truncate(512 << 20)
    tools.run([tools.program(f"mkfs.{kind}", MKFS[kind]), "-q", image], f"mkfs.{kind}")
    return ["--disk", image]


def boot(context: Context, machine: Machine, disk: list[str | Path], steps: list[str]) -> Iterator[str]:
    """The lines that the steps print. Closing the iterator cuts the power."""
    for name, package in {"qemu-system-x86_64": "qemu-system-x86", "busybox": "busybox-static", "cpio": "cpio"}.items():
        tools.program(name, package)
    kcat = Path(tools.program("kcat", "kcat")).resolve()
    ottla, folder = shared_files(context)
    files = [word for file in (ottla, kcat, folder / "data.tar", folder / "keystore.pem") for word in ("--file", file)]
    words = [tools.ROOT.parent / "tests/vm/run", "--suite", machine.debian, "--cpus", machine.cpus, "--timeout", 1800, *disk, *files,
             HERE / "guest", ottla, kcat, folder, machine.file_system, machine.memory_limit or "max", *steps]
    environment = {**os.environ, "TMPDIR": str(context.temp()), "OTTLA_VM_CACHE": str(tools.CACHE / "kernels")}
    with subprocess.Popen([str(word) for word in words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
                          env=environment, start_new_session=True) as process:
        try:
            for line in process.stdout or ():
                context.note(line.rstrip())
                yield line.strip()
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def check(name: str, context: Context) -> None:
    """Runs all steps, cuts the power under a producer, and starts again."""
    machine = MACHINES[name]
    disk, said = new_disk(machine, context.temp()), []
    # A shared folder is on the disk of this machine.
    steps = STEPS + ["memory_limit"] * bool(machine.memory_limit) + ["full_disk"] * (machine.file_system != "9p")
    for line in boot(context, machine, disk, [*steps, "writes"]):
        said.append(line)
        if line == f"acknowledged {BEFORE_CUT}":
            break
    assert said[-1:] == [f"acknowledged {BEFORE_CUT}"], "\n".join(said[-35:])
    said = list(boot(context, machine, disk, ["recovery"]))
    assert "passed recovery" in said, "\n".join(said[-35:])
    [recovered] = [int(line.split()[1]) for line in said if line.startswith("recovered ")]
    assert recovered >= BEFORE_CUT, f"only the first {recovered} of {BEFORE_CUT} acknowledged records are left"


SUITE.cases += [(name, functools.partial(check, name)) for name in MACHINES]
