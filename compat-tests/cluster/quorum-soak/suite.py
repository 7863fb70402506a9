"""A minute of `compat-tests/quorum-soak`. That is a process of its own, because it leaves the network of the machine."""

import subprocess
import sys

from harness import tools
from harness.context import Context
from harness.raw_load import RECORDS_IN_BATCH, count_faults, transaction_faults
from harness.suite import Skip, Suite

SUITE = Suite("quorum-soak", "raw frames, kcat")
CALM = Suite("quorum-soak-no-false-alarms", "raw frames, kcat")
SUITES = [SUITE, CALM]
SEED = 1
UNAVAILABLE = 2


def soak(context: Context, *more: str) -> None:
    if context.brokers.external or context.options.broker == "kafka":
        raise Skip("is about Ottla's controllers")
    binary = context.brokers.adopt(context.brokers.make({})).binary
    seed = SEED if context.options.seed is None else context.options.seed
    logs = ["--logs", context.options.logs / f"quorum-soak-{seed}"] if context.options.logs else []
    command = [sys.executable, tools.ROOT / "quorum-soak", "--binary", binary, "--minutes", "1", "--seed", str(seed), *logs, *more]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            output, _ = process.communicate()
        finally:
            # After SIGTERM it ends its nodes.
            process.terminate()
    context.note(output)
    if process.returncode == UNAVAILABLE:
        raise tools.Unavailable(output.splitlines()[-1])
    assert process.returncode == 0, output[output.rfind("failed: "):]


@SUITE.case
def the_checks_see_each_kind_of_fault(_: Context) -> None:
    """Records that are lost, doubled or swapped are found, and so are transactions that are lost, torn, doubled or read after an abort."""
    def log(*values: int) -> list[tuple[int, int]]:
        return list(enumerate(values))
    count = RECORDS_IN_BATCH
    assert not list(count_faults([count, count], [log(*range(count)), log(*range(2 * count))]))
    for wrong in (log(), log(*range(count), *range(count)), log(1, 0, *range(2, count))):
        assert list(count_faults([count], [wrong])), wrong
    outcomes = ["committed", "aborted", "unknown"]
    assert not any(list(transaction_faults(outcomes, [right, right])) for right in (log(0), log(0, 2)))
    for logs in ([log(), log()], [log(0, 2), log(0)], [log(0, 0), log()], [log(0, 1), log(0, 1)], [log(2, 0), log(2, 0)]):
        assert list(transaction_faults(outcomes, logs)), logs


@SUITE.case
def a_minute_of_faults(context: Context) -> None:
    """Nodes with both roles are killed, paused, cut off and wiped, and lose nothing that they have acknowledged."""
    soak(context)


@CALM.case
def a_minute_of_hiccups(context: Context) -> None:
    """Pauses of a second and disks that stall for five get no broker fenced."""
    soak(context, "--no-false-alarms")
