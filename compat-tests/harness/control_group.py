"""A control group whose memory the kernel limits, as that of a container."""

import re
import uuid
from pathlib import Path

from .context import Context
from .engines.sandbox import GROUPS, hierarchies, remove_groups
from .suite import Skip
from .waiting import wait_until


class ControlGroup:
    """Programs that are started with `launcher` run in a group below the limited one, which has no limit of its own."""

    def __init__(self, context: Context, limit: int) -> None:
        parent = hierarchies().get("memory")
        self.is_version_1 = parent is not None
        # With version 2, a group that has processes cannot pass its controllers on, so the new one is at the top.
        self.folder = (parent or GROUPS) / f"compat-{uuid.uuid4().hex[:8]}"
        self.inner = self.folder / "inner"
        try:
            self.folder.mkdir()
        except OSError as error:
            raise Skip(f"needs the right to create control groups: {error}") from None
        context.on_close(lambda: self.remove(context))
        if self.is_version_1:
            # Version 1 counts the memory of sockets only in a group that limits it, and then apart from the rest.
            limits = {"memory.limit_in_bytes": limit, "memory.memsw.limit_in_bytes": limit, "memory.kmem.tcp.limit_in_bytes": 8 * limit}
        else:
            limits = {"memory.max": limit, "memory.swap.max": 0}
        for name, value in limits.items():
            if (self.folder / name).exists():
                (self.folder / name).write_text(str(value))
        self.inner.mkdir()
        if (of_sockets := self.inner / "memory.kmem.tcp.limit_in_bytes").exists():
            of_sockets.write_text(str(8 * limit))
        self.launcher = ("sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self.inner / "cgroup.procs"))

    def remove(self, context: Context) -> None:
        context.brokers.close_fresh()
        wait_until(lambda: remove_groups([self.folder]), f"the removal of {self.folder}")

    def anonymous(self) -> int:
        """The bytes of the programs' own memory."""
        return figure(self.folder / "memory.stat", "total_rss" if self.is_version_1 else "anon")

    def sockets(self) -> int:
        """The bytes in the buffers of their sockets."""
        if self.is_version_1:
            return int((self.folder / "memory.kmem.tcp.usage_in_bytes").read_text())
        return figure(self.folder / "memory.stat", "sock")


def figure(file: Path, name: str) -> int:
    """The number after `name` in a file of the kernel."""
    found = re.search(rf"^{name}:?\s+(\d+)", file.read_text(), re.MULTILINE)
    assert found, f"{file} has no {name}"
    return int(found.group(1))
