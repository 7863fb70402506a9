"""Apache Avro's Java library is the oracle for the registry: generated pairs of schemas get its texts and its verdicts."""

import json
import subprocess
import tempfile
from collections import Counter
from pathlib import Path

from harness import tools
from harness.context import Context
from harness.registry import Registry, broker_with_registry
from harness.suite import Suite
from registry.avro.pairs import pair

HERE = Path(__file__).resolve().parent
INVALID, INCOMPATIBLE = 42201, 409


def ours(registry: Registry, seed: int, texts: list[str]) -> list:
    """What `AvroOracle` prints, as the registry has it."""
    (first, writer), (second, reader) = (registry.call("POST", f"/subjects/{seed}/versions", {"schema": text}) for text in texts)
    assert first in (0, INVALID) and second in (0, INVALID, INCOMPATIBLE), (writer, reader)
    if second == INCOMPATIBLE:
        reader = registry.ok("POST", f"/subjects/{seed}-alone/versions", {"schema": texts[1]})
    return [writer.get("schema"), reader.get("schema"), not first and not second]


def compare(context: Context, count: int) -> None:
    # In memory, because each registration waits for the disk.
    folder = tempfile.TemporaryDirectory(dir="/dev/shm")
    context.on_close(folder.cleanup)
    broker = broker_with_registry(context, {"ottla.schema.registry.max.bytes": str(1 << 31), "log.dirs": folder.name, "ottla.journal.bytes": "0"})
    first = (context.options.seed or 0) * count
    pairs = {seed: pair(seed) for seed in range(first, first + count)}
    printed = subprocess.run(tools.java_client(HERE / "AvroOracle.java", HERE), input="\n".join(map(json.dumps, pairs.values())).encode(),
                             stdout=subprocess.PIPE, check=True).stdout
    registry, kinds, different = Registry(broker), Counter(), []
    for (seed, texts), line in zip(pairs.items(), printed.splitlines(), strict=True):
        wanted, found = json.loads(line), ours(registry, seed, texts)
        kinds["invalid" if None in wanted[:2] else wanted[2]] += 1
        if found[:2] != wanted[:2] or wanted[2] not in (None, found[2]):
            different.append(f"seed {seed}: {texts}\n  Java:  {wanted}\n  Ottla: {found}")
    broker.stop()
    print(f"the verdicts of Java: {dict(kinds)}")
    context.note("\n".join(sorted(different, key=len)[:8]))
    assert not different, f"{len(different)} of {count} pairs differ"
    assert min(kinds[kind] for kind in (True, False, "invalid")) > count / 10, f"the pairs are one-sided: {kinds}"


SUITES = [
    Suite("avro-oracle", "Apache Avro 1.12.2", cases=[("texts-and-verdicts", lambda context: compare(context, 1000))]),
    Suite("avro-oracle-long", "Apache Avro 1.12.2", cases=[("texts-and-verdicts", lambda context: compare(context, 100_000))]),
]
