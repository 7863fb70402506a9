"""Which steps of `.ci/run` and which suites a change can break, by the rules in `changes.toml`."""

import functools
import re
import subprocess
import tomllib
from collections.abc import Iterable
from fnmatch import fnmatchcase
from pathlib import Path

from . import catalogue
from .schedule import Schedule
from .tools import ROOT

STEPS = ("clippy", "scripts", "tests", "gate")
RULES: list[dict[str, str]] = tomllib.loads((ROOT / "changes.toml").read_text())["rule"]
# In a rule, this stands for all quick suites.
QUICK = "quick"
EVERYTHING = " ".join([*STEPS, QUICK])


def changed_files(base: str, repository: Path = ROOT.parent) -> list[str]:
    """The files that have changed since the branch left `base`, committed or not. One that has moved counts in both places."""
    commands = (["diff", "-z", "--name-only", "--no-renames", "--merge-base", base, "--"], ["ls-files", "-z", "--others", "--exclude-standard"])
    return "".join(subprocess.check_output(["git", *words], cwd=repository, text=True) for words in commands).split("\0")[:-1]


def touched(paths: Iterable[str]) -> list[str]:
    """The names of the steps and suites for these paths, which begin at the root of the repository."""
    schedule, wanted = Schedule.read(), " ".join(patterns_for(path) for path in paths)
    suites = [name for names in suites_by_folder().values() for name in names if not schedule.is_special(name)]
    wants_quick = QUICK in wanted.split()
    return [*(step for step in STEPS if fits(step, wanted)),
            *(name for name in suites if fits(name, wanted) or (wants_quick and schedule.is_quick(name)))]


@functools.cache
def suites_by_folder() -> dict[Path, list[str]]:
    return {folder: [one.name for one in suites] for folder, suites in catalogue.by_folder().items()}


def fits(text: str, patterns: str) -> bool:
    return any(fnmatchcase(text, pattern) for pattern in patterns.split())


def patterns_for(path: str) -> str:
    compiled = "clippy tests " if fits(path, "crates/* tests/*.rs tests/Cargo.toml") and not path.endswith(".md") else ""
    for rule in RULES:
        if fits(path, rule["paths"]):
            return compiled + rule["run"]
    folders = suites_by_folder()
    home = next((folder for folder in (ROOT.parent / path).parents if folder in folders), None)
    if home is None:
        return EVERYTHING
    names = [name for folder in folders if folder == home or uses(folder, home) for name in folders[folder]]
    # The suite `security` has most clients, and the manual has a table of their cases.
    of_clients = ["security", "documentation"] if home.parent.name == "clients" else []
    return " ".join([EVERYTHING if uses(ROOT / "harness", home) else "scripts", *names, *of_clients])


@functools.cache
def uses(folder: Path, other: Path) -> bool:
    """Whether the Python source in `folder` imports from `other`, or names a path in it."""
    path = other.relative_to(ROOT).as_posix()
    mention = re.compile(rf'from {re.escape(path.replace("/", "."))}[. ]| / "{re.escape(path)}["/]')
    return any(mention.search(file.read_text()) for file in folder.rglob("*.py"))
