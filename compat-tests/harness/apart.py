"""A suite whose cases share nothing."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from .broker import PANIC, Brokers
from .context import Context
from .suite import FAILED, Result, Skip, Suite


@dataclass
class Apart(Suite):
    """Each case has brokers and a folder of its own. `at_once` cases run side by side, if they mostly wait for timers.
    `--logs` keeps the output of the brokers of those that fail."""

    at_once: int = 1

    def run(self, context: Context) -> Iterator[Result]:
        if context.brokers.external or context.options.broker == "kafka":
            raise Skip("needs brokers of ours that it starts itself")
        with ThreadPoolExecutor(self.at_once) as pool:
            yield from pool.map(lambda case: self.run_case(context, *case), self.cases)

    def run_case(self, context: Context, name: str, function: Callable[[Context], None]) -> Result:
        own = Context(Brokers(context.brokers.make), context.options)
        try:
            [result] = Suite(self.name, self.version, cases=[(name, function)]).run(own)
            logs = {broker: broker.log.read_bytes() for broker in own.brokers.fresh if broker.log.exists()}
            if any(PANIC.search(log) for log in logs.values()):
                result.outcome, result.reason = FAILED, f"a broker has panicked. {result.reason}"
            if result.outcome == FAILED:
                context.notes += own.notes
                for number, (broker, log) in enumerate(logs.items()):
                    context.note(f"{name}: {broker.name} at {broker.bootstrap}:\n{broker.tail()}")
                    if context.options.logs:
                        context.options.logs.mkdir(parents=True, exist_ok=True)
                        (context.options.logs / f"{self.name}-{name}-{number}.log").write_bytes(log)
            return result
        finally:
            own.close()
