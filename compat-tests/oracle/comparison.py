"""What two brokers answer to a script, field by field, and where they may differ."""

import importlib.util
import re
import time
import tomllib
from collections.abc import Callable, Iterable
from pathlib import Path

from harness import schema, wire
from harness.recording import Recorder, differences

HERE = Path(__file__).resolve().parent
SHOWN = 6
# Whether a member gets its share with one heartbeat or the next is not to depend on the time.
WITHOUT_DELAY = {"group.initial.rebalance.delay.ms": "0", "group.streams.initial.rebalance.delay.ms": "0",
                 **{f"group.{kind}.assignment.interval.ms": "0" for kind in ("consumer", "share", "streams")}}
SETTINGS = {"auto.create.topics.enable": "true", "num.partitions": "2", **WITHOUT_DELAY}
# Those that list all transactions and all groups come before those that make some.
FILES = ["cluster", "without_security", "client_quotas", "transactions_admin", "scripts", "transactions", "group_configs", "groups", "share_groups",
         "streams_groups", "fetch_sessions", "versions", "found"]

# Apache Kafka's refusal of some requests is the request itself, as its log has it.
REFUSAL = re.compile(r"Request Request\(.*", re.DOTALL)

Script = Callable[[Recorder], None]


def load_scripts() -> list[Script]:
    found: list[Script] = []
    for file in FILES:
        spec = importlib.util.spec_from_file_location(f"oracle_{file}", HERE / f"{file}.py")
        module = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
        found += module.SCRIPTS
    return found


def differences_allowed(*files: Path) -> list[dict]:
    """The entries of these files."""
    return [entry for file in files for entry in tomllib.loads(file.read_text()).get("allowed", [])]


class Comparison:
    """Two brokers with the same settings, the first judged by the second, and what has been compared so far."""

    def __init__(self, ours, oracle, allowed: list[dict]) -> None:
        self.ours, self.oracle, self.allowed = ours, oracle, allowed
        known = advertised(oracle)
        both = sorted(advertised(ours) & known)
        self.common = {key: [version for one, version in both if one == key] for key, _ in both}
        # API keys with versions and whether there was an answer that decodes; numbers of allowed differences that there were.
        self.compared: set[tuple[int, int, bool]] = set()
        self.used: set[int] = set()
        self.requests = 0

    def play(self, script: Script, prefix: str, login: tuple[str, str] | None = None) -> list[str]:
        """A line for each difference. With `login`, user and password, the script asks as that user, and may end early where
        what it needs is refused, as long as it does so with both."""
        now_ms = int(time.time() * 1000)
        oracle, ours = recorders = [Recorder(broker.bootstrap, prefix, now_ms, self.common, login=login and (broker.secured, *login))
                                    for broker in (self.oracle, self.ours)]
        endings = []
        for recorder in recorders:
            try:
                script(recorder)
                endings.append("")
            except (AssertionError, LookupError, TypeError, ValueError) as error:
                if not login:
                    raise
                endings.append(type(error).__name__)
            finally:
                recorder.close()
        if getattr(script, "counts", True):
            self.compared |= oracle.versions() & ours.versions()
        self.requests += len(oracle.answers)
        found = [(label, path, wanted, got) for label in oracle.answers.keys() | ours.answers.keys()
                 for path, wanted, got in differences(oracle.answers.get(label), ours.answers.get(label))
                 if not self.is_allowed(script, label, path, got)]
        found += [(label, ".messages", texts, got) for label, texts, got in reworded(oracle, ours)
                  if not self.is_allowed(script, label, ".messages", got)]
        ended = [f"the script ended with {endings[1]!r}, on Apache Kafka with {endings[0]!r}"] if endings[0] != endings[1] else []
        return ended + grouped(found)

    def is_allowed(self, script: Script, label: str, path: str, got: object) -> bool:
        """Whether there is an entry for this field of this step."""
        api, step = label.split(", ", 1)
        version = int(api.rsplit(" v", 1)[1])
        field = re.sub(r"\[[^\]]*\]", "[*]", path).rsplit(".", 1)[-1]
        matching = {index for index, entry in enumerate(self.allowed)
                    if entry["script"] in ("*", script.__name__) and (entry["steps"] == ["*"] or step in entry["steps"])
                    and entry["field"] in ("*", field) and entry.get("version", version) == version and entry.get("ours", str(got)) == str(got)}
        self.used |= matching
        return bool(matching)


def judge(lines: list[str], context) -> None:
    """Fails with the first differences where there are any."""
    context.note("\n".join(lines))
    assert not lines, f"{len(lines)} kinds of difference: {'; '.join(lines[:SHOWN])}"


def reworded(oracle: Recorder, ours: Recorder) -> list[tuple[str, list[str], list[str]]]:
    """`(label, texts, our texts)` of the answers whose error messages differ from Apache Kafka's, in whatever order; where
    it says nothing, what we say is our own."""
    found = [(label, [REFUSAL.sub("Cluster authorization failed.", text) for text in texts], ours.messages.get(label))
             for label, texts in oracle.messages.items() if texts]
    return [(label, texts, own) for label, texts, own in found if own is not None and sorted(texts) != sorted(own)]


def grouped(found: Iterable[tuple[str, str, object, object]]) -> list[str]:
    """A line for each difference, the versions of the API that show it put together."""
    versions: dict[tuple[str, ...], list[int]] = {}
    for label, path, wanted, got in found:
        api, step = label.split(", ", 1)
        name, version = api.rsplit(" v", 1)
        versions.setdefault((name, step, path, brief(got), brief(wanted)), []).append(int(version))
    return [f"{name} v{','.join(map(str, sorted(those)))} {step}: {path} is {got}, Apache Kafka's {wanted}"
            for (name, step, path, got, wanted), those in sorted(versions.items())]


def brief(value: object) -> str:
    return str(value)[:120]


def advertised(broker) -> set[tuple[int, int]]:
    """Every `(api key, version)` that the broker announces."""
    with wire.Connection(broker.bootstrap) as connection:
        ranges = connection.call(schema.API_VERSIONS, 0, {})["api_keys"]
    return {(one["api_key"], version) for one in ranges for version in range(one["min_version"], one["max_version"] + 1)}
