"""The runs of a test class, and whether they are as `not-passing.toml` says."""

import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# How a run ends.
PASSED = "passed"
FAILED = "failed"
DOES_NOT_APPLY = "does not apply"
LEFT_OUT = "left out"
NO_BROKER = "starts no broker"
# A method may skip some of its parameters. A run on combined nodes is also skipped if it stops only one role of a node.
SKIPPED = "skipped"
TABLES = {"fails": FAILED, "does-not-apply": DOES_NOT_APPLY, "left-out": LEFT_OUT}
# What is expected of the listed methods of one class. The name "" stands for all of its methods.
Expected = dict[str, str]


@dataclass(frozen=True)
class Run:
    """A method with one of its parameters, on one layout of its cluster."""

    method: str
    outcome: str
    message: str = ""
    milliseconds: int = 0


def read_list(file: Path) -> dict[str, Expected]:
    """What is expected, by the name of the class."""
    listed: dict[str, Expected] = {}
    for table, entries in tomllib.loads(file.read_text()).items():
        for entry in entries:
            assert entry["reason"], f"{file.name}: {entry['tests'][0]} has no reason"
            for test in entry["tests"]:
                name, _, method = test.partition("#")
                assert method not in listed.setdefault(name, {}), f"{file.name} has {test} twice"
                listed[name][method] = TABLES[table]
    return listed


def surprises(runs: list[Run], expected: Expected, only: list[str]) -> Iterator[str]:
    """A listed method must end as listed at least once. Its other runs, and all runs of other methods, must pass."""
    for method in dict.fromkeys([*(run.method for run in runs), *(only or filter(None, expected))]):
        own = [run for run in runs if run.method == method]
        wanted = expected.get(method, expected.get(""))
        wrong = [run for run in own if run.outcome not in (PASSED, NO_BROKER, SKIPPED, wanted)]
        if wrong:
            yield f"{method or 'the class'} {wrong[0].outcome}: {' '.join(wrong[0].message.split())[:400]}"
        elif all(run.outcome == SKIPPED for run in own):
            yield f"{method} has not run"
        elif wanted and all(run.outcome != wanted for run in own):
            yield f"{method} passes, but is listed as '{wanted}'"
    if all(run.outcome in (NO_BROKER, LEFT_OUT) for run in runs):
        yield "the class has run no test with a broker"
