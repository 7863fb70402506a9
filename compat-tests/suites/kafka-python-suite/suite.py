"""kafka-python's own integration tests, from its source archive.

The client loses a subscription that is made while the answer to its first metadata request is read: that answer is about
no topics, it ends the wish for an update, and the consumer sees nothing for five minutes. Against a broker that answers
within a millisecond some tests meet this now and then, so a test that fails is run again, twice at most.
"""

import json
import os
import re
import shutil
import tarfile
from dataclasses import dataclass
from pathlib import Path

from harness import tools
from harness.secured import PASSWORDS, Secured
from harness.suite import FAILED, PASSED, SKIPPED, Result, lines_of

HERE = Path(__file__).resolve().parent
# What pytest prints for a test: its file and name, then its outcome and the progress. Threads that a test leaves behind can
# print between the two, so the outcome may stand on a later line.
TEST = re.compile(r"^(test/integration/test_(\w+)_integration\.py::(?:\w+::)?test_(\S+)) ")
OUTCOME = re.compile(r"(?:^|\s)(PASSED|FAILED|SKIPPED|ERROR)\b.*\[ *\d+%\]$")
REASONS = {"consumer-kafka_consumer_offsets_for_time_old": "for brokers before 0.10.1"}
OUTCOMES = {"PASSED": PASSED, "SKIPPED": SKIPPED}
# What a broker that runs elsewhere need not have.
SECURED = {"sasl": "SASL", "ssl": "TLS", "admin-create_describe_delete_acls": "an authorizer"}
# The user of the tests.
USER = "alice"
LIMIT_S = 900
ATTEMPTS = 3
# Two names that the tests import and that the archive leaves out; with an outside broker nothing calls them.
SERVICE = "class ExternalService:\n    def __init__(self, host, port):\n        pass\n\n    def dump_logs(self):\n        pass\n\n\nclass SpawnedService:\n    pass\n"


@dataclass
class PytestSuite:
    """Cases that are tests of `test/integration`, as `tests.txt` lists them: FILE-TEST."""

    name: str
    version: str

    def names(self):
        return (HERE / "tests.txt").read_text().split()

    def run(self, context):
        """Yields a `Result` for every test; one that did not report has failed."""
        source = unpacked()
        # What its client concludes from the announced versions.
        version = "4.1" if context.options.broker == "kafka" else "4.3"
        environ = {
            **os.environ, "KAFKA_ROOT": str(context.temp()), "KAFKA_VERSION": version, "PYTHONDONTWRITEBYTECODE": "1",
            "PYTHONPATH": str(HERE), "OUTSIDE_SITE": json.dumps(site(context)),
        }
        missing = {name: f"needs a broker with {what}" for name, what in SECURED.items()} if context.brokers.external else {}
        command = [tools.python(HERE), "-m", "pytest", "-v", "--timeout", "60", "-p", "outside", "-p",
                   "no:cacheprovider", "--timeout-method=signal", "--tb=short", "--show-capture=no", "--color=no"]
        left = set(self.names())
        tests = ["test/integration"]
        for attempt in range(1, ATTEMPTS + 1):
            again = []
            for test, outcome in outcomes(lines_of([*command, *tests], environ, LIMIT_S, context, cwd=source), context.note):
                result = self.result(test, outcome, left, missing)
                if result.outcome == FAILED and attempt < ATTEMPTS:
                    again.append(test[1])
                    left.add(result.case)
                else:
                    yield result
            if not (tests := again):
                break
        for case in sorted(left):
            yield Result(case, FAILED, "pytest ended, or its time was up, before this test reported")

    def result(self, test, outcome, left, missing):
        """The result of a test that pytest reported; `missing`: why tests of a file, or single ones, cannot pass."""
        case = f"{test[2]}-{test[3]}"
        if case not in left:
            return Result(case, FAILED, "tests.txt does not list this test")
        left.remove(case)
        if reason := missing.get(test[2]) or missing.get(case):
            return Result(case, SKIPPED, reason)
        return Result(case, OUTCOMES.get(outcome, FAILED), REASONS.get(case, ""))


def outcomes(lines, note):
    """Yields the match of `TEST` and the outcome for every test in pytest's output; `note` takes the other lines."""
    test = None
    for line in lines:
        test = TEST.match(line) or test
        if test and (outcome := OUTCOME.search(line)):
            yield test, outcome[1]
            test = None
        else:
            note(line)


def site(context):
    """What `outside.py` is to know of the broker."""
    if context.brokers.external:
        host, port = context.brokers.external.bootstrap.rsplit(":", 1)
        ports = dict.fromkeys(("PLAINTEXT", "SSL", "SASL_PLAINTEXT"), int(port))
        return {"host": host, "ports": ports, "passwords": {}, "ssl": ""}
    secured = Secured(context.temp(), [USER])
    properties = secured.properties()
    # What the tests take for granted: the id of the one broker, that its address is in its configuration, sessions of
    # 3 s, and that everybody may do everything.
    context.own_broker({
        **properties, "advertised.listeners": properties["listeners"], "num.partitions": "4", "node.id": "0", "group.min.session.timeout.ms": "1000",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true"})
    secured.add_scram_users()
    shutil.copy(secured.authority.certificate, context.temp() / "ca-cert")
    return {"host": "127.0.0.1", "ports": secured.ports, "passwords": PASSWORDS, "ssl": str(context.temp())}


def unpacked():
    """The folder of the source archive, with what its tests lack."""
    lock = HERE / "source.sha256"

    def build(target):
        archive = tools.python_source(lock, target)
        with tarfile.open(archive) as file:
            file.extractall(target, filter="data")
        [source] = target.glob("*/pyproject.toml")
        source.parent.rename(target / "source")
        (target / "source/test/__init__.py").touch()
        (target / "source/test/service.py").write_text(SERVICE)
    return tools.installed("kafka-python-suite", [lock, Path(__file__)], build) / "source"


SUITES = [PytestSuite("kafka-python-suite", "3.0.12")]
