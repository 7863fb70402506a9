"""Rounds on Ottla and on Apache Kafka side by side, and the shortest histories that show what was found in them."""

import contextlib
import functools
import itertools
import tempfile
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass, replace
from pathlib import Path

from harness.context import Context
from harness.release import last_release
from oracle.generated.shrink import fewer_at_once

from .comparison import IN_MIRROR, Finding, differences, faults
from .player import Outcome
from .promotion import promote
from .rounds import Round
from .sides import KafkaSide, OttlaSide, Side
from .steps import History, Step, step


@dataclass
class Result:
    """One play of a history."""

    history: History
    findings: list[Finding]
    ours: Outcome
    kafka: Outcome | None

    def finding(self, kind: str) -> Finding | None:
        return next((one for one in self.findings if one.kind == kind), None)


class Versus:
    """Apache Kafka starts once, and Ottla anew for each round."""

    def __init__(self, context: Context, interval_ms: int, promotes: bool = False, is_slow: bool = False) -> None:
        self.promotes, self.is_slow = promotes, is_slow
        self.context, self.interval_ms, self.numbers = context, interval_ms, itertools.count()
        # What Ottla has reported without naming the topic of a history.
        self.complaints: list[str] = []

    @functools.cached_property
    def kafka(self) -> KafkaSide:
        return KafkaSide(self.context, self.interval_ms, self.is_slow)

    @functools.cached_property
    def kept(self) -> Path:
        """The folder for the data of histories with findings."""
        return self.context.options.logs or Path(tempfile.mkdtemp(prefix="histories-"))

    def on_kafka(self, histories: Sequence[History]) -> list[Outcome]:
        [one] = played([self.kafka], histories, f"r{next(self.numbers)}")
        one.clear()
        return [player.outcome for player in one.players]

    def ottla(self, histories: Sequence[History], name: str, with_kafka: bool) -> OttlaSide:
        settings = {}
        if with_kafka and not self.is_slow:
            source = self.context.temp() / "kafka.properties"
            source.write_text(f"bootstrap.servers={','.join(node.bootstrap for node in self.kafka.nodes.values())}\n")
            settings = {"ottla.mirror.kafka.config": str(source), "ottla.mirror.kafka.topics": f"{name}-kafka-.*-mirrored.*"}
        first = last_release(self.context) if step("upgrade") in histories[0].steps else None
        return OttlaSide(self.context, self.interval_ms, self.is_slow, settings, first)

    def play(self, histories: Sequence[History], with_kafka: bool = True, keeps: bool = False) -> list[Result]:
        """One round. With `keeps`, the files of the histories with findings are kept, and all logs if the round itself fails."""
        name = f"r{next(self.numbers)}"
        with contextlib.closing(self.ottla(histories, name, with_kafka)) as ottla:
            sides = [ottla, self.kafka] if with_kafka else [ottla]
            try:
                rounds = played(sides, histories, name)
                results, complaints = judged(ottla, self.promotes, *rounds)
            except Exception:
                for side in sides:
                    side.keep([], self.kept / name)
                print(f"the logs are in {self.kept / name}", flush=True)
                raise
            self.complaints += complaints
            wrong = [index for index, one in enumerate(results) if one.findings]
            if keeps and (wrong or complaints):
                for side in sides:
                    side.keep([one.players[index].topic for one in rounds for index in wrong], self.kept / name)
                print(f"the data of {len(wrong)} histories with findings is in {self.kept / name}", flush=True)
        if with_kafka:
            rounds[1].clear()
        return results

    def shrink(self, found: list[tuple[History, Finding]]) -> list[tuple[History, Finding]]:
        """Histories of one round with a finding each, with as few steps as still show it. They lose the shared steps first, because
        these take a round for each attempt."""
        best = dict(enumerate(found))

        def attempt(candidates: list[tuple[int, list[Step]]]) -> list[bool]:
            """Plays candidates that have the same shared steps."""
            results = self.play([replace(best[index][0], steps=steps) for index, steps in candidates],
                                with_kafka=any(best[index][1].needs_kafka() for index, _ in candidates))
            shown = [result.finding(found[index][1].kind) for (index, _), result in zip(candidates, results)]
            for (index, steps), result, finding in zip(candidates, results, shown):
                if finding and len(steps) < len(best[index][0].steps):
                    best[index] = result.history, finding
            return [bool(one) for one in shown]

        shared = found[0][0].shared()
        for kept in episodes(shared):
            if left := [(index, history.keeping(kept, one.number).steps) for index, (history, one) in best.items() if history.shared() == shared]:
                attempt(left)
        for key in {repr(history.shared()) for history, _ in best.values()}:
            group = [index for index, (history, _) in best.items() if repr(history.shared()) == key]
            fewer_at_once({index: best[index][0].steps for index in group}, attempt, is_needed)
        return list(best.values())


def played(sides: Sequence[Side], histories: Sequence[History], name: str) -> list[Round]:
    """The sides play at the same time, so that mirrors copy from nodes that fail."""
    now_ms, cancelled = int(time.time() - 60) * 1000, threading.Event()
    with ThreadPoolExecutor() as pool:
        try:
            rounds = list(pool.map(lambda side: Round(side, histories, f"{name}-{side.name}", now_ms), sides))
            for play in as_completed([pool.submit(one.play, cancelled) for one in rounds]):
                play.result()
        finally:
            cancelled.set()
    return rounds


def is_needed(one: Step) -> bool:
    return one.is_shared() or one.action == "create"


def episodes(shared: list[Step]) -> list[range]:
    """The places of the shared steps that are tried alone: none, each absence of a node, and each other step."""
    absences = [range(at, at + 2) for at, one in enumerate(shared) if one.action in ("stop", "kill")]
    others = [range(at, at + 1) for at, one in enumerate(shared) if one.action not in ("stop", "kill", "start")]
    return [kept for kept in (range(0), *absences, *others) if len(kept) < len(shared)]


def judged(ottla: OttlaSide, promotes: bool, ours: Round, kafka: Round | None = None) -> tuple[list[Result], list[str]]:
    """The results, and the complaints of Ottla that belong to none of them."""
    mirrors = ours.look_at_mirrors(kafka, ottla.resume_mirrors) if kafka else {}
    if kafka and promotes:
        promote(ottla, ours, kafka, mirrors)
    players = [*ours.players, *mirrors.values()]
    complaints = ottla.complaints()
    for index, player in [*enumerate(ours.players), *mirrors.items()]:
        # If tombstones are not kept, any absence is too long.
        is_hasty = "delete.retention.ms" in repr(ours.histories[index].steps)
        lines = [line for line in complaints if player.topic in line]
        player.blame("Ottla says", [("a replica is discarded" if "missed deletions" in line else "damage or loss is reported", line)
                                    for line in lines if not (is_hasty and "missed deletions" in line)])
    results = []
    for index, (history, player) in enumerate(zip(ours.histories, ours.players)):
        theirs = kafka.players[index].outcome if kafka else None
        findings = faults(player.outcome) + (differences(history, theirs, player.outcome) if theirs else [])
        findings += faults(mirrors[index].outcome, IN_MIRROR) if index in mirrors else []
        results.append(Result(history, findings, player.outcome, theirs))
    return results, [line for line in complaints if not any(player.topic in line for player in players)]
