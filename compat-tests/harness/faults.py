"""What can be done to three nodes with both roles, each in a network namespace of its own. A fault lasts for its block."""

import contextlib
import ctypes
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from . import tools
from .broker import STOP_TIMEOUT_S, Started
from .cluster import launch
from .network import Cut
from .voters import Voters

CLONE_NEWNS = 0x2_0000


@contextlib.contextmanager
def ended(nodes: Sequence[Started], sign: signal.Signals) -> Iterator[None]:
    """The nodes get the signal at the same moment, and are started again at the end."""
    for node in nodes:
        node.process.send_signal(sign)
    for node in nodes:
        # A process that has only just been started does not handle SIGTERM yet.
        assert node.process.wait(STOP_TIMEOUT_S) in (0, -sign), f"exit code {node.process.returncode} after {sign.name}:\n{node.tail()}"
    yield
    for node in nodes:
        launch(node)


@contextlib.contextmanager
def paused(nodes: Sequence[Started]) -> Iterator[None]:
    for node in nodes:
        node.process.send_signal(signal.SIGSTOP)
    yield
    for node in nodes:
        node.process.send_signal(signal.SIGCONT)


def cut_off(voters: Voters, node: int, peers: Sequence[int], cut: Cut) -> contextlib.AbstractContextManager[None]:
    """Clients still reach the node, so that a leader that was replaced without knowing it gets their records."""
    return voters.network.cut(voters.host(node), [voters.host(peer) for peer in peers], cut)


def wipe(node: Started) -> None:
    """Gives a node an empty disk. If it is running, it is killed for that and started again."""
    with ended([node] if node.process.poll() is None else [], signal.SIGKILL):
        shutil.rmtree(node.data)


class Disks:
    """A file system for each node, which can be made to stall. This needs root and loop devices. The file systems are mounted in a
    mount namespace of this process, so they are gone with its last child."""

    def __init__(self) -> None:
        self.mkfs, self.fsfreeze = tools.program("mkfs.ext4", "e2fsprogs"), tools.program("fsfreeze", "util-linux")
        if os.geteuid() or ctypes.CDLL(None).unshare(CLONE_NEWNS):
            raise tools.Unavailable("a disk that stalls needs root")
        tools.run(["mount", "--make-rprivate", "/"], "mount --make-rprivate")
        self.mounted: dict[Started, Path] = {}

    def attach(self, node: Started) -> None:
        """Puts the data directory of a node that has not been started on a file system of its own."""
        image, folder = node.directory / "disk.img", node.directory / "disk"
        folder.mkdir()
        tools.run([self.mkfs, "-q", "-E", "lazy_journal_init=1,nodiscard", image, "2G"], "mkfs.ext4")
        tools.run(["mount", "-o", "loop,noinit_itable", image, folder], "mount -o loop")
        self.mounted[node], node.data = folder, folder / "data"

    @contextlib.contextmanager
    def stalled(self, node: Started) -> Iterator[None]:
        """All writes of the node wait."""
        folder = self.mounted[node]
        assert folder.is_mount(), f"{folder} is on a file system that others use too"
        # A process of its own thaws the disk when its input ends, also if this one is killed.
        script = '"$0" --freeze "$1" && echo && { cat; "$0" --unfreeze "$1"; }'
        with subprocess.Popen(["sh", "-c", script, self.fsfreeze, folder], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              start_new_session=True) as freezer:
            assert freezer.stdout.readline(), f"{folder} cannot be frozen"
            yield

    def close(self) -> None:
        for folder in self.mounted.values():
            subprocess.run(["umount", "--lazy", folder], check=False)
