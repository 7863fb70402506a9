"""Which cases of which suites run. `--only`, the names on the command line and `schedule.toml` all select through this module.

A selector is `SUITE`, or `SUITE/PATTERN,PATTERN`. A pattern is the name of a case, its beginning up to a dash, or a glob. A pattern
that begins with `!` removes cases. A case brings along the earlier ones that it needs.
"""

from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase

from .suite import Suite


class BadSelection(Exception):
    """A selector names nothing, or removes a case that another one needs."""


def matching(pattern: str, names: Sequence[str]) -> list[str]:
    """A whole name matches only itself. Underscores count as dashes, so the name of a case's function works too."""
    pattern = pattern.replace("_", "-")
    spelled = {name: name.replace("_", "-") for name in names}
    exact = [name for name in names if spelled[name] == pattern]
    return exact or [name for name in names if fnmatchcase(spelled[name], pattern) or spelled[name].startswith(f"{pattern}-")]


def find(suite: Suite, pattern: str) -> list[str]:
    """A suite that learns its cases only when it runs says with `accepts` which names may be among them."""
    if hasattr(suite, "accepts") and suite.accepts(pattern):
        return [pattern]
    return matching(pattern, suite.names())


def with_needs(suite: Suite, cases: Iterable[str]) -> set[str]:
    """These cases, and all that they need, directly or not."""
    names, found = suite.names(), set(cases)
    for position in reversed(range(len(names))):
        for case, patterns in getattr(suite, "needs", {}).items():
            if names[position] in found and fnmatchcase(names[position], case):
                found |= set(names[:position]) & cases_of(suite, patterns.split(","))[0]
    return found


def cases_of(suite: Suite, patterns: Sequence[str]) -> tuple[set[str], set[str]]:
    """The cases that the patterns keep, and those that they remove. If all patterns remove, they begin with the whole suite."""
    kept = set(suite.names()) if all(pattern.startswith("!") for pattern in patterns) else set()
    removed: set[str] = set()
    for pattern in patterns:
        found = find(suite, pattern.removeprefix("!"))
        if not found:
            raise BadSelection(f"no case of {suite.name} matches {pattern.removeprefix('!')}; --list names the cases")
        (removed if pattern.startswith("!") else kept).update(found)
    return kept - removed, removed


def select(suites: Mapping[str, Suite], selectors: Iterable[str]) -> list[Suite]:
    """Each suite that a selector names, once and in that order, with the cases of all its selectors."""
    chosen: dict[str, set[str]] = {}
    for selector in selectors:
        name, _, patterns = selector.partition("/")
        if name not in suites:
            raise BadSelection(f"no suite {name}; there are: {', '.join(suites)}")
        kept, removed = cases_of(suites[name], patterns.split(",") if patterns else [])
        kept = with_needs(suites[name], kept)
        if kept & removed:
            raise BadSelection(f"{selector} removes what its other cases need: {', '.join(sorted(kept & removed))}")
        if not kept:
            raise BadSelection(f"{selector} leaves no case")
        chosen.setdefault(name, set()).update(kept)
    return [narrowed(suites[name], cases) for name, cases in chosen.items()]


def narrowed(suite: Suite, cases: set[str]) -> Suite:
    """A suite without the method `only` is one program, which runs all its cases."""
    return suite.only(cases) if hasattr(suite, "only") and cases != set(suite.names()) else suite


def only(suites: Mapping[str, Suite], names: Sequence[str], patterns: Sequence[str]) -> list[str]:
    """The selectors for `--only`, in those of the named suites that have a match. Each pattern has to match somewhere."""
    found = {name: [one for one in patterns if find(suites[name], one.removeprefix("!"))] for name in names}
    unused = [one for one in patterns if not any(one in some for some in found.values())]
    if unused:
        raise BadSelection(f"no case matches --only {','.join(unused)}; --list names the cases")
    return [f"{name}/{','.join(some)}" for name, some in found.items() if some]
