"""The systemd unit lets the broker write where the manual puts its data, and not where it puts settings and backups. The unit is only
read, because test machines do not run systemd."""

import re
from pathlib import PurePosixPath

from harness.context import Context
from harness.suite import Suite
from harness.tools import ROOT

SUITE = Suite("service-unit", "deploy/systemd")
SUITES = [SUITE]
REPOSITORY = ROOT.parent


def values(key: str) -> list[str]:
    """All words that the unit gives this key."""
    unit = (REPOSITORY / "deploy/systemd/ottla.service").read_text()
    return " ".join(re.findall(rf"^{key}=(.*)", unit, re.MULTILINE)).split()


def is_writable(path: str) -> bool:
    """Whether the path is exempt from `ProtectSystem=strict`."""
    exempt = [f"/var/lib/{name}" for name in values("StateDirectory")] + [one.removeprefix("-") for one in values("ReadWritePaths")]
    return any(map(PurePosixPath(path).is_relative_to, exempt))


def paths(page: str, before: str) -> list[str]:
    """The absolute paths that follow a pattern in a page. There must be one."""
    found = re.findall(rf"{before}(/[\w/]+)", (REPOSITORY / "docs" / page).read_text())
    assert found, f"{page} has no path after {before}"
    return found


@SUITE.case
def data_is_writable(_context: Context) -> None:
    """The first data directory, a further disk and a tier in a directory."""
    named = paths("secured-cluster.md", r"log\.dirs=") + paths("production.md", "install -d [^/]*") + paths("tiered-storage.md", "file://")
    assert all(map(is_writable, named)), named
    required = [path for path in values("ReadWritePaths") if not path.startswith("-")]
    assert not required, f"the service would not start on a machine without {required}"


@SUITE.case
def the_rest_is_read_only(_context: Context) -> None:
    """Backups belong to the broker's user, so only the unit protects them from the broker."""
    assert values("ProtectSystem") == ["strict"]
    named = ["/etc/ottla", "/usr/bin", *paths("backup.md", "ottla backup ")]
    assert not any(map(is_writable, named)), named
