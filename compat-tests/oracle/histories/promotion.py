"""The end of a move from Apache Kafka: the applications stop there, the mirrors are promoted, and the applications go on here."""

import copy
import itertools
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

from .client import LATEST
from .groups import Group
from .ledger import COMMITTED
from .player import Player
from .rounds import THREADS, Round, ledgers
from .sides import OttlaSide


def groups_that_moved_back(player: Player) -> set[str]:
    """A copied offset never moves back, so `promote` rightly refuses these."""
    return {group for ledger in player.ledgers for group, commits in ledger.commits.items()
            if any(one.offset > following.offset
                   for one, following in itertools.pairwise(one for one in commits if one.transaction.state == COMMITTED))}


def promote(ottla: OttlaSide, ours: Round, source: Round, mirrors: Mapping[int, Player]) -> None:
    """A promoted topic has to keep the guarantees of its source, with the offsets of its groups, and also in the steps that follow."""
    pairs = [(source.players[index], mirror, source.histories[index]) for index, mirror in mirrors.items() if not mirror.is_stuck]
    if not pairs:
        return
    originals = [original for original, _, _ in pairs]
    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(Player.stop_applications, originals))
        source.settle([])
        ends = source.side.client.offsets(ledgers(originals), LATEST)
        ignored = [f"{one.topic}-{group}" for one in originals for group in groups_that_moved_back(one)]
        if refusal := ottla.promote([one.topic for one in originals], ignored):
            ottla.failed_commands.append(refusal)
            return
        for original, mirror, _ in pairs:
            take_over(mirror, original, ends)
        promoted = [mirror for _, mirror, _ in pairs]
        ours.settle(promoted)
        ours.sample(promoted, "after the promotion")
        for turn in zip(*(history.after_promotion for _, _, history in pairs)):
            ours.take_turn(pool, promoted, turn)
    ours.look(promoted)


def take_over(mirror: Player, original: Player, ends: Mapping[tuple[str, int], int]) -> None:
    """The aborts at the source have changed its ledgers. An operator corrects the groups that `promote` has ignored."""
    mirror.configs, mirror.groups = dict(original.configs), {name: Group() for name in original.groups}
    for (partition, ledger), of_source in zip(mirror.partitions().items(), copy.deepcopy(original.ledgers)):
        for entry, same in zip(ledger.entries, of_source.entries):
            entry.transaction = same.transaction
        ledger.commits, ledger.latest = of_source.commits, ends[partition]
        # The source may have deleted more after the aborts, and the mirror follows it.
        ledger.age(original.configs)
        for group in groups_that_moved_back(original):
            if ledger.committed(group) >= 0:
                mirror.store(group, partition[1], ledger.committed(group))
