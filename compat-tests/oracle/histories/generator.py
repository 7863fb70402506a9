"""Histories from seeds. Pure.

Seeds come in rounds, whose histories have the same shared steps. Each history has its own liking for kinds of steps and for configs, so
that some go deep into compaction, and others into transactions or moves.
"""

import random
from collections.abc import Callable

from .groups import CLASSIC, CONSUMER
from .steps import HOUR_MS, NODES, History, Step, step

ROUND = 500
OWN_STEPS = 34
STEPS_AFTER_PROMOTION = 8
# Each turn of a round takes as long as its slowest step, so transactions time out only in these.
TIMEOUT_TURNS = (9, 24)
# The ages of records in hours. None is near a limit below, so it does not matter how long a round takes.
AGES = (700, 200, 100, 30, 2, 0)
CONFIGS: dict[str, list[object]] = {
    "cleanup.policy": ["compact", "compact", "delete", "compact,delete"],
    "retention.ms": [1, HOUR_MS, 24 * HOUR_MS, 72 * HOUR_MS, 480 * HOUR_MS, -1],
    "retention.bytes": [0, 300, 1000, 1 << 20],
    "segment.ms": [1, 1, HOUR_MS, 48 * HOUR_MS],
    "segment.bytes": [1 << 20],
    "index.interval.bytes": [1, 200],
    "min.cleanable.dirty.ratio": [0.01, 0.01, 0.9],
    "min.compaction.lag.ms": [HOUR_MS, 48 * HOUR_MS],
    "max.compaction.lag.ms": [72 * HOUR_MS],
    "delete.retention.ms": [0],
    "leader.replication.throttled.replicas": ["*"],
    "follower.replication.throttled.replicas": ["*"],
}
TRANSACTIONAL = ("v1", "v2")
GROUPS = ("g", "h")
# All closed segments leave the local disk.
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": 1}
# Apache Kafka compacts no tiered topic, and never copies a segment whose producer snapshot is missing.
NOT_IF_TIERED = {"cleanup.policy", "remove"}
BACKUP_TURN = 4
# In these turns, some tiered topics get a segment whose records expire before the backup, but not after it.
AROUND_BACKUP = {
    BACKUP_TURN - 2: step("fill", partition=0, age=100), BACKUP_TURN - 1: step("fill", partition=0, age=100),
    BACKUP_TURN: step("write", by="plain", partition=0, keys="a", ages=[30]), BACKUP_TURN + 1: step("alter", configs={"retention.ms": 72 * HOUR_MS})}


def shared_steps(number: int, is_slow: bool) -> dict[int, Step]:
    """The shared steps of a round, by the number of own steps before them."""
    chance = random.Random(f"round {number}")

    def absence(how: str, disks: list[str]) -> list[Step]:
        return [step(how, node=chance.choice(NODES)), step("start", disk=disks[number % len(disks)])]
    episodes = [absence("stop", ["kept", "copied", "without checkpoints"]), absence("kill", ["empty", "kept", "without checkpoints", "kept"]),
                [step("scrub")], [step("quotas", bytes_per_second=4 << 20)], [step("crash" if number % 2 else "restore")]]
    if is_slow:
        # A restored node leaves the tier alone. Without its checkpoints, a node does not know where a tiered log starts.
        episodes = [absence("stop", ["kept", "copied"]), absence("kill", ["empty", "kept"]), [step("scrub")], [step("backup")], [step("crash")]]
    chance.shuffle(episodes)
    steps = [*([step("upgrade")] if number % 4 == 3 and not is_slow else []), *(one for episode in episodes for one in episode)]
    first = {BACKUP_TURN: step("backup")} if is_slow else {}
    return first | dict(zip(sorted(chance.sample(range(8, OWN_STEPS, 2), len(steps))), steps))


def generate(seed: int, is_slow: bool = False) -> History:
    """In a slow round, every second topic is tiered, and offsets expire."""
    return Generator(seed, is_slow).history()


class Generator:
    """One history in the making."""

    def __init__(self, seed: int, is_slow: bool) -> None:
        self.seed, self.random = seed, random.Random(f"history {seed}")
        self.shared = shared_steps(seed // ROUND, is_slow)
        self.is_mirrored = seed % 5 == 4 and not is_slow
        self.is_tiered = seed % 2 == 0 and is_slow
        # A mirror stops when its source is deleted. Like any consumer, it relies on tombstones and markers staying for a while.
        self.never = {"recreate", "delete.retention.ms"} if self.is_mirrored else NOT_IF_TIERED if self.is_tiered else set()
        self.is_node_down = False
        self.partitions, self.age = 1, self.random.randrange(len(AGES))
        self.open: set[str] = set()
        self.altered: set[str] = set()
        self.producers = self.some(["plain", "idempotent", *TRANSACTIONAL])
        self.configs = ["cleanup.policy", "retention.ms", *self.some(list(CONFIGS))]
        weights: dict[Callable[[], Step | None], float] = {
            self.alter: 5, self.unset: 2, self.end: 6, self.commit: 2, self.reset: 1, self.trim: 1, self.reassign: 2, self.elect: 1,
            self.move: 0.7, self.repeat: 1, self.fence: 0.5, self.evict: 0.2, self.fill: 0.2, self.grow: 0.3, self.recreate: 0.3, self.remove: 8,
            self.join: 1, self.leave: 0.7}
        if is_slow:
            weights |= {self.commit: 4, self.join: 2, self.leave: 2}
        self.weights = {self.write: 10.0} | {kind: weight * self.random.choice([0, 1, 1, 2]) for kind, weight in weights.items()}

    def some(self, choices: list[str]) -> list[str]:
        return self.random.sample(choices, self.random.randint(1, len(choices)))

    def history(self) -> History:
        steps = [step("create", replicas=self.replicas(), configs=TIERED if self.is_tiered else {})]
        for turn in range(1, OWN_STEPS):
            if shared := self.shared.get(turn):
                steps.append(shared)
                self.is_node_down = shared.action in ("stop", "kill")
            steps.append(self.own_step(turn))
        # The transactions that are still open end with the promotion.
        self.open = set()
        later = [self.own_step(OWN_STEPS) for _ in range(STEPS_AFTER_PROMOTION if self.is_mirrored else 0)]
        return History(self.seed, steps, self.is_mirrored, later)

    def own_step(self, turn: int) -> Step:
        while True:
            found = self.opening(turn) or self.random.choices(list(self.weights), list(self.weights.values()))[0]()
            if found and self.is_possible(found.action):
                return found

    def is_possible(self, name: str) -> bool:
        return name not in self.never

    def opening(self, turn: int) -> Step | None:
        """Steps that have their own turns. With the default configs, few histories would ever get a second segment."""
        if self.is_tiered and self.seed % 8 == 0 and turn in AROUND_BACKUP:
            return AROUND_BACKUP[turn]
        if self.is_tiered and self.seed % 8 != 0 and turn == 1:
            self.altered.add("segment.ms")
            return step("alter", configs={"segment.ms": self.random.choice(CONFIGS["segment.ms"])})
        if not self.is_tiered and turn == 1 and self.random.random() < 0.6:
            policy = self.random.choice(CONFIGS["cleanup.policy"])
            self.altered |= {"cleanup.policy", "segment.ms"}
            return step("alter", configs={"cleanup.policy": policy, "segment.ms": 1, "min.cleanable.dirty.ratio": 0.01})
        if turn == 1 and self.random.random() < 0.08:
            return step("overtake")
        # A backup splits an active segment only if it is large.
        if self.seed % 10 == 3 and step("restore") in (self.shared.get(turn + 1), self.shared.get(turn + 2)):
            return step("fill", partition=0, age=AGES[self.age])
        if turn in TIMEOUT_TURNS and self.random.random() < 0.15:
            return step("time_out", partition=self.partition(), keys=self.keys())
        return None

    def replicas(self) -> list[int]:
        return self.random.sample(NODES, self.random.choice([2, 2, 3]))

    def partition(self) -> int:
        return self.random.randrange(self.partitions)

    def keys(self) -> str:
        """One letter for each record: a capital one is a tombstone, and a dot has no key."""
        return "".join(self.random.choices("abcdABC.", [8, 8, 4, 1, 2, 1, 1, 0.3], k=self.random.randint(1, 4)))

    def ages(self) -> list[int] | None:
        """Mostly, time goes forward. Some batches have mixed timestamps, and some have none."""
        if self.random.random() < 0.25:
            self.age = min(self.age + 1, len(AGES) - 1)
        return self.random.choices([[AGES[self.age]], self.random.sample(AGES, 1), self.random.sample(AGES, 2), None], [16, 2, 2, 1])[0]

    def write(self) -> Step:
        by = self.random.choice(self.producers)
        self.open |= {by} & set(TRANSACTIONAL)
        return step("write", by=by, partition=self.partition(), keys=self.keys(), ages=self.ages())

    def fill(self) -> Step:
        return step("fill", partition=self.partition(), age=AGES[self.age])

    def repeat(self) -> Step | None:
        return step("repeat") if "idempotent" in self.producers else None

    def finished(self) -> str:
        by = self.random.choice(sorted(self.open))
        self.open.remove(by)
        return by

    def end(self) -> Step | None:
        return step("end", by=self.finished(), commits=self.random.random() < 0.55) if self.open else None

    def fence(self) -> Step | None:
        return step("fence", by=self.finished()) if self.open else None

    def commit(self) -> Step:
        return step("commit", group=self.random.choice(GROUPS), partition=self.partition(), percent=self.random.choice([0, 30, 60, 100]),
                    by=self.random.choice([None, *sorted(self.open)]))

    def reset(self) -> Step:
        return step("reset", group=self.random.choice(GROUPS), partition=self.partition(), to=self.random.choice(["earliest", "latest", *AGES[1:4]]))

    def join(self) -> Step:
        return step("join", group=self.random.choice(GROUPS), protocol=self.random.choice([CLASSIC, CONSUMER]), subscribes=self.random.random() < 0.75)

    def leave(self) -> Step:
        return step("leave", group=self.random.choice(GROUPS))

    def evict(self) -> Step:
        return step("evict", group=self.random.choice(GROUPS))

    def alter(self) -> Step | None:
        name = self.random.choice(self.configs)
        if not self.is_possible(name):
            return None
        self.altered.add(name)
        return step("alter", configs={name: self.random.choice(CONFIGS[name])})

    def unset(self) -> Step | None:
        if not self.altered:
            return None
        name = self.random.choice(sorted(self.altered))
        self.altered.remove(name)
        return step("alter", configs={name: None})

    def trim(self) -> Step:
        return step("trim", partition=self.partition(), percent=self.random.choice([20, 50, 80, 100]))

    def grow(self) -> Step:
        self.partitions += 1
        return step("grow", replicas=self.replicas())

    def recreate(self) -> Step:
        return step("recreate")

    def reassign(self) -> Step | None:
        return None if self.is_node_down else step("reassign", partition=self.partition(), replicas=self.replicas())

    def elect(self) -> Step | None:
        return None if self.is_node_down else step("elect", partition=self.partition())

    def move(self) -> Step | None:
        return None if self.is_node_down else step("move", partition=self.partition(), replica=self.random.randrange(2))

    def remove(self) -> Step | None:
        files = self.random.choice(["*index", "*index", "*.index", "*.timeindex", "*.snapshot", "leader-epoch-checkpoint"])
        return step("remove", files=files) if self.is_node_down else None
