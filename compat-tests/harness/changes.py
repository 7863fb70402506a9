"""Which steps of `.ci/run` and which quick suites a change touches. A file that no rule knows touches everything."""

import functools
import re
import subprocess
from collections.abc import Iterable
from fnmatch import fnmatchcase
from pathlib import Path

from . import catalogue
from .tools import ROOT

STEPS = ("clippy", "scripts", "tests")
RUST = "clippy tests"
# Patterns of paths, and patterns of the steps and suites that they touch. The first rule that fits counts, and `*` matches slashes too.
RULES = {
    "docs/configuration-keys.md docs/limits.md docs/metrics.md docs/performance.md": "tests documentation",
    "docs/backup.md": "documentation backup",
    "docs/command-line.md": "documentation command-line",
    "docs/delay-topics.md docs/testing.md": "documentation in-tests testcontainers-manual",
    "docs/helm.md": "documentation helm",
    "*.md docs/*": "documentation",
    ".github/* tests/ktls/* tests/model/* tests/vm/* compat-tests/mypy.ini compat-tests/ruff.toml": "scripts",
    "deploy/python/* deploy/java/* deploy/node/* examples/*": "scripts in-tests",
    "deploy/*": "scripts tests documentation drop-in-* helm installation prometheus* service-unit",
    "grafana/*": "scripts tests documentation prometheus*",
    "crates/broker/tests/*": f"{RUST} jar-tests prometheus",
    "tests/* crates/bench/* crates/*/tests/* crates/*/tests.rs crates/*/benches/*": RUST,
    "crates/schema/src/* crates/broker/src/schema_registry*": f"{RUST} documentation avro-oracle schema-registry schema-values",
    "crates/tiering/src/*": f"{RUST} documentation prometheus tiered-storage*",
    "crates/quorum/src/*": f"{RUST} documentation cluster* power-cuts quorum* replication",
    "crates/replication/src/mirror*": f"{RUST} documentation histories mirror",
    "crates/broker/src/status_page*": f"{RUST} schema-registry console status-page",
}


def changed_files(base: str, repository: Path = ROOT.parent) -> list[str]:
    """The files that have changed since the branch left `base`, committed or not. One that has moved counts in both places."""
    commands = (["diff", "-z", "--name-only", "--no-renames", "--merge-base", base, "--"], ["ls-files", "-z", "--others", "--exclude-standard"])
    return "".join(subprocess.check_output(["git", *words], cwd=repository, text=True) for words in commands).split("\0")[:-1]


def touched(paths: Iterable[str]) -> list[str]:
    """The names of the steps and suites for these paths, which begin at the root of the repository."""
    folders = quick_suites()
    wanted = " ".join(patterns_for(path, folders) for path in paths)
    return [name for names in (STEPS, *folders.values()) for name in names if fits(name, wanted)]


@functools.cache
def quick_suites() -> dict[Path, list[str]]:
    return {folder: [one.name for one in suites if one.quick] for folder, suites in catalogue.by_folder().items()}


def fits(text: str, patterns: str) -> bool:
    return any(fnmatchcase(text, pattern) for pattern in patterns.split())


def patterns_for(path: str, folders: dict[Path, list[str]]) -> str:
    for paths, patterns in RULES.items():
        if fits(path, paths):
            return patterns
    home = next((folder for folder in (ROOT.parent / path).parents if folder in folders), None)
    if home is None or uses(ROOT / "harness", home):
        return "*"
    names = [name for folder in folders if folder == home or uses(folder, home) for name in folders[folder]]
    # The suite `security` has most clients, and the manual has a table of their cases.
    return " ".join(["scripts", *names, *(["security", "documentation"] if home.parent.name == "clients" else [])])


def uses(folder: Path, other: Path) -> bool:
    """Whether the Python source in `folder` imports from `other`, or names a path in it."""
    path = other.relative_to(ROOT).as_posix()
    mention = re.compile(rf'from {re.escape(path.replace("/", "."))}[. ]| / "{re.escape(path)}["/]')
    return any(mention.search(file.read_text()) for file in folder.rglob("*.py"))
