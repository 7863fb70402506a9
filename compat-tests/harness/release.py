"""The version of this source, and the last release of Ottla, which upgrades begin with."""

import tomllib
from pathlib import Path

from . import tools
from .context import Context

VERSION: str = tomllib.loads((tools.ROOT.parent / "Cargo.toml").read_text())["workspace"]["package"]["version"]
# The commit of the last release.
RELEASE = "0e4bc5cd37a1b2e7a7e6813897d6b8cead27f1fc"


def last_release(context: Context, commit: str = RELEASE) -> Path:
    """The binary that `--last-release` names, or else one that is built from this commit of the repository."""
    if context.options.last_release:
        return context.options.last_release.resolve()

    def build(folder: Path) -> None:
        sources = context.temp() / "sources"
        sources.mkdir()
        tools.run(["git", "archive", "--output", sources / "all.tar", commit], "git archive of the last release", cwd=tools.ROOT.parent)
        tools.run(["tar", "--extract", "--touch", "--file", "all.tar"], "tar", cwd=sources)
        tools.run(["cargo", "install", "--locked", "--debug", "--path", "crates/broker", "--bin", "ottla", "--root", folder],
                  "cargo install of the last release", cwd=sources)
    return tools.installed(f"ottla-{commit[:7]}", [], build) / "bin/ottla"
