"""The version of this source, and the last release of Ottla, which upgrades begin with."""

import os
import shutil
import subprocess
import tempfile
import tomllib
from pathlib import Path

from . import tools
from .context import Context

VERSION: str = tomllib.loads((tools.ROOT.parent / "Cargo.toml").read_text())["workspace"]["package"]["version"]
# The commit of the last release.
RELEASE = "e45bb1e617be432c3bb22e314f913eb5060460f2"


def last_release(context: Context) -> Path:
    """The binary that `--last-release` names, or else one that is built from the git history."""
    if context.options.last_release:
        return context.options.last_release.resolve()
    return built()


def built() -> Path:
    """The debug build of the last release. It is compiled once, and then comes from the cache."""
    return tools.installed(f"ottla-{RELEASE[:7]}", [], build) / "bin/ottla"


def build(folder: Path) -> None:
    """Uses the compiled dependencies of this checkout, so that only our own crates are compiled."""
    cargo = tools.program("cargo", "cargo")
    shared = os.environ.get("CARGO_BUILD_BUILD_DIR") or os.environ.get("CARGO_TARGET_DIR") or "target"
    variables = {
        "CARGO_BUILD_BUILD_DIR": str(tools.ROOT.parent / shared),
        "CARGO_INCREMENTAL": "0",
        "OTTLA_GIT_REV": RELEASE[:8],
        # Cargo goes by the times of files, and gives the crates of two checkouts the same names. A wrapper is part of the
        # names of the workspace's crates and of no others, so cargo cannot take the release's for this checkout's.
        "RUSTC_WORKSPACE_WRAPPER": tools.program("env", "coreutils"),
    }
    with tempfile.TemporaryDirectory(prefix="ottla-release-") as temporary:
        sources = Path(temporary)
        tools.run(["git", "archive", "--output", sources / "all.tar", RELEASE], "git archive of the last release", cwd=tools.ROOT.parent)
        # New times, so that the crates of an earlier release are not taken either.
        tools.run(["tar", "--extract", "--touch", "--file", "all.tar"], "tar", cwd=sources)
        # `--examples` turns on the features that `cargo test --workspace` gives the dependencies. `tools.run` would start a new
        # session, in which Linux's autogroups ignore that this process may have a low priority.
        command = [cargo, "build", "--locked", "--workspace", "--bin", "ottla", "--examples", "--target-dir", "target"]
        done = subprocess.run(command, cwd=sources, env=os.environ | variables, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, check=False)
        if done.returncode:
            raise tools.Unavailable(f"cargo build of the last release: {done.stderr[-1000:]}")
        (folder / "bin").mkdir()
        shutil.copy(sources / "target/debug/ottla", folder / "bin")
