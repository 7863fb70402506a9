"""What is wrong with the outcomes of a history. Pure."""

import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

from .player import Outcome
from .steps import History

ALLOWED = tomllib.loads((Path(__file__).parent / "allowed.toml").read_text())["allowed"]
WIDTH = 400
ON_KAFKA, IN_MIRROR = "on Apache Kafka, ", "in the mirror, "


@dataclass(frozen=True)
class Finding:
    """`number` is that of the history's own step at which it was seen. Findings of one `kind` count as one fault."""

    number: int
    kind: str
    details: str
    # Ottla has broken a guarantee.
    is_ours: bool = False

    def needs_kafka(self) -> bool:
        return not self.is_ours or self.kind.startswith(IN_MIRROR)


def faults(outcome: Outcome, whose: str = "") -> list[Finding]:
    """The first broken guarantee of each kind."""
    first = {kind: Finding(number, f"{whose}{kind}", details, whose != ON_KAFKA) for number, kind, details in reversed(outcome.faults)}
    return sorted(first.values(), key=lambda one: one.number)


def is_allowed(kind: str, history: History) -> bool:
    return any(kind in entry["kinds"] and all(re.search(pattern, repr(history.steps)) for pattern in entry["steps"]) for entry in ALLOWED)


def differences(history: History, kafka: Outcome, other: Outcome) -> list[Finding]:
    """The first fact that differs, since later ones follow from it. Facts count until Apache Kafka breaks a guarantee, which it may
    only do as `allowed.toml` says."""
    found = [one for one in faults(kafka, ON_KAFKA) if not is_allowed(one.kind.removeprefix(ON_KAFKA), history)]
    end = min((number for number, _, _ in kafka.faults), default=len(history.steps) + 1)
    for (number, kind, where), wanted in kafka.facts.items():
        if number < end and (got := other.facts.get((number, kind, where), "missing")) != wanted:
            name = f"the answer to {where}" if kind == "an answer" else kind
            return [*found, Finding(number, f"{name} differs", f"{where}: {str(got)[:WIDTH]}, and on Apache Kafka {str(wanted)[:WIDTH]}")]
    return found
