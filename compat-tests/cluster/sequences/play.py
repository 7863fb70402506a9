"""Plays one sequence on a new cluster, and describes it if it fails."""

import contextlib
import random
import shlex
import signal
import threading
import time
from collections import Counter
from functools import partial
from pathlib import Path

from cluster.sequences.admin import Admin
from cluster.sequences.checks import Checks
from cluster.sequences.load import Load, Transactor
from cluster.sequences.nodes import Interrupted, Nodes
from cluster.sequences.operations import NotTaken, Operations
from cluster.sequences.renewal import Certificates
from cluster.sequences.steps import BROKERS, SHAPES, TOPICS, Sequence, Step
from harness.broker import Brokers
from harness.context import Context
from harness.power_cuts.client import Unanswered


class Failed(AssertionError):
    """A sequence has broken a guarantee."""


class Play:
    """It has a context of its own, so that several can run side by side. The nodes begin with `previous` if the sequence upgrades them."""

    def __init__(self, suite: Context, name: str, sequence: Sequence, bound_s: float, previous: Path | None,
                 interrupted: threading.Event) -> None:
        self.name, self.sequence, self.options = name, sequence, suite.options
        self.context = Context(Brokers(suite.brokers.make), suite.options)
        kinds = sequence.kinds()
        certificates = Certificates(self.context.temp()) if "renew-certificates" in kinds else None
        self.nodes = Nodes(self.context, BROKERS, SHAPES[sequence.shape], certificates.settings() if certificates else {},
                           previous if "upgrade" in kinds else None, interrupted)
        self.admin = Admin(self.nodes.bootstraps, self.nodes.running_brokers, self.watch)
        self.load = Load(self.admin, random.Random(sequence.shape + str(sequence.groups[:1])))
        self.checks = Checks(self.nodes, self.admin, self.load, bound_s)
        self.operations = Operations(self.checks, certificates)
        self.counts: Counter[str] = Counter()
        self.story: list[str] = []
        self.began = time.monotonic()

    def watch(self) -> None:
        self.nodes.check_running()
        self.load.raise_failure()

    def run(self) -> Counter[str]:
        """Counts the steps of each kind that were taken, and what the load has written."""
        with contextlib.closing(self.load), contextlib.closing(self.context):
            try:
                self.play()
            except Interrupted:
                raise
            except Exception as error:
                raise Failed(self.report(error)) from error
        return self.counts + self.load.counts()

    def play(self) -> None:
        self.nodes.start(*self.nodes.nodes)
        self.checks.await_brokers()
        for topic, assignment in {**TOPICS, Transactor.topic: [[1, 2, 3], [2, 3, 1]]}.items():
            self.admin.insist(partial(self.admin.create, topic, assignment))
        self.load.start_coordinated_streams()
        for group in self.sequence.groups:
            self.checks.settle()
            for position, step in enumerate(group):
                self.take(step, follows_checks=position == 0)
        self.tell("the final checks")
        self.checks.finish()
        panics = self.context.brokers.take_panics()
        assert not panics, f"a node has panicked: {panics[0]}"

    def take(self, step: Step, follows_checks: bool) -> None:
        self.tell(str(step))
        try:
            self.operations.take(step, follows_checks)
            self.counts[step.kind] += 1
        except (NotTaken, Unanswered) as reason:
            self.story[-1] += f" (not taken: {str(reason)[:200]})"
            self.counts["steps not taken"] += 1

    def tell(self, text: str) -> None:
        self.story.append(f"{time.monotonic() - self.began:6.1f} s  {text}")
        self.nodes.note(text)

    def report(self, error: Exception) -> str:
        with contextlib.suppress(Unanswered):
            self.checks.last_states = self.admin.states() or self.checks.last_states
        paths = {"--binary": self.options.binary, "--last-release": self.options.last_release}
        binaries = [f"{flag} {path}" for flag, path in paths.items() if path]
        lines = [f"{self.name}: {type(error).__name__}: {error}", *self.story,
                 f"running: {sorted(self.nodes.running)}, voters: {sorted(self.nodes.voters)}",
                 *(f"{topic}-{index}: {state}" for (topic, index), state in sorted(self.checks.last_states.items())),
                 *self.context.brokers.take_panics()[:3],
                 " ".join(["repeat it with: compat-tests/run", *binaries, "sequences-long --sequence", shlex.quote(str(self.sequence))])]
        if self.options.logs:
            for node in self.nodes.nodes.values():
                if node.process:
                    node.process.send_signal(signal.SIGKILL)
                    node.process.wait()
            folder = self.options.logs / f"sequences-{self.name.replace(' ', '-')}"
            self.nodes.keep(folder)
            (folder / "report").write_text("\n".join(lines) + "\n")
            lines.append(f"the logs are in {folder}")
        return "\n    ".join(lines)
