"""The runner itself: which ports it hands out, which failures it repeats, and what it selects. Also the timeout of Rust tests."""

import multiprocessing
import os
import re
import subprocess
from dataclasses import replace
from pathlib import Path

from harness import catalogue, changes, repeats, selection
from harness.broker import PORTS_IN_BLOCK, Brokers, Ottla, Ports, free_port
from harness.context import Context
from harness.schedule import Schedule
from harness.suite import FAILED, IN_ORDER, PASSED, SKIPPED, NotReached, Result, Suite
from harness.tools import ROOT
from harness.waiting import assert_eventually, wait_until
from harness.workers import Row

SUITE = Suite("runner", "the runner of the suites")
SUITES = [SUITE]
LATE = "TooLate: not within 40 s: a leader"
# The cases that prove what the README promises.
PROMISES = {
    "upgrade": "node-by-node", "directory-exchange": "there-and-back", "migration": "one-broker-and-rollback",
    "kerberos": "a-renewed-keytab-is-taken-at-once", "oauthbearer": "signed-tokens", "security": "confluent-kafka-SASL_SSL-OAUTHBEARER",
    "helm": "the-broker-accepts-the-topics", "power-cuts": "three-nodes", "sequences": "short-sequences",
}


def row(name: str, *reasons: str, outcome: str = FAILED) -> Row:
    """A suite with a case for each reason. Those with an empty reason have passed."""
    return name, "", [Result(f"case-{at}", outcome if reason else PASSED, reason) for at, reason in enumerate(reasons)], 0.0


@SUITE.case
def no_port_is_given_twice(_context: Context) -> None:
    """A forked worker gets other ports than its parent, and another run gets none from a block that is locked."""
    first = free_port()
    fork = multiprocessing.get_context("fork")
    receiver, sender = fork.Pipe(duplex=False)
    worker = fork.Process(target=lambda: sender.send(free_port()))
    worker.start()
    worker.join()
    sender.close()
    assert receiver.recv() // PORTS_IN_BLOCK != first // PORTS_IN_BLOCK
    start = first - first % PORTS_IN_BLOCK
    try:
        port = Ports(range(start, start + PORTS_IN_BLOCK)).take()
    except RuntimeError:
        return
    raise AssertionError(f"{port} is in a locked block")


@SUITE.case
def up_to_three_timeouts_are_repeated(_context: Context) -> None:
    """The limit is for the whole run."""
    rows = [row("a", LATE, "", "TimeoutError: timed out"), row("b", ""), row("c", "org.apache.kafka.common.errors.TimeoutException: x")]
    assert repeats.suites_to_repeat(rows) == ["a", "c"]
    assert not repeats.suites_to_repeat([*rows, row("d", LATE)])


@SUITE.case
def nothing_else_is_repeated(_context: Context) -> None:
    """Nor is a timeout beside another failure, or after a power cut."""
    for reason in ("AssertionError: 9 records read, 10 written", "was served, though the password is wrong", "thread 'main' panicked",
                   f"a broker has panicked. {LATE}", f"AssertionError: expected a refusal, got {LATE}", "TimeoutError: nothing was read",
                   "context deadline exceeded", "the program ended, or its time was up, before this case reported"):
        assert not repeats.suites_to_repeat([row("a", reason)]), reason
        assert not repeats.suites_to_repeat([row("a", LATE, reason)]), reason
    assert not repeats.suites_to_repeat([row("power-cuts", LATE)])


@SUITE.case
def a_wait_for_records_is_no_timeout(context: Context) -> None:
    """`wait_until` runs out of time, `assert_eventually` finds a fault, and the cases after either do not count."""
    def later(_context: Context) -> None:
        raise NotReached("the story ended before")
    for wait, expected in ((wait_until, ["a"]), (assert_eventually, [])):
        suite = Suite("a", "", cases=[("first", lambda _, wait=wait: wait(lambda: False, "it", 0)), *[("later", later)] * 4])
        assert repeats.suites_to_repeat([("a", "", list(suite.run(context)), 0.0)]) == expected


@SUITE.case
def the_second_run_counts_and_is_named(_context: Context) -> None:
    """There is no third one, and a skip is no pass."""
    for second, expected in ((row("a", ""), PASSED), (row("a", LATE), FAILED), (row("a", "no tool", outcome=SKIPPED), FAILED)):
        rows, lines = repeats.repeat([row("a", LATE), row("b", "")], {"a": second}.pop)
        assert [results[0].outcome for _, _, results, _ in rows] == [expected, PASSED], rows
        assert lines == [f"REPEATED a/case-0, whose suite then {expected}: {LATE}"], lines


@SUITE.case
def a_panic_is_reported_once(_context: Context) -> None:
    """Also that of a broker whose files are gone."""
    brokers = Brokers(None)
    closed = brokers.adopt(Ottla({}, Path("ottla")))
    shared = brokers.shared[()] = Ottla({}, Path("ottla"))
    closed.log.write_text("started\nthread 'a' panicked at a.rs:1:1:\ninvariant\nmore\n")
    shared.log.write_text("thread 'b' panicked at b.rs:1:1:\noverflow\n")
    closed.close()
    brokers.close_fresh()
    assert brokers.take_panics() == ["thread 'a' panicked at a.rs:1:1: invariant", "thread 'b' panicked at b.rs:1:1: overflow"]
    brokers.close()
    assert not brokers.take_panics()


@SUITE.case
def the_end_of_a_shared_broker_is_a_panic(_context: Context) -> None:
    """Unless the runner itself has ended it."""
    brokers = Brokers(None)
    for key, command in (("dead", ["false"]), ("running", ["sleep", "600"])):
        brokers.shared[key] = Ottla({}, Path("ottla"))
        brokers.shared[key].process = subprocess.Popen(command)
    brokers.shared["dead"].process.wait()
    found = brokers.take_panics()
    brokers.close()
    assert found == ["a shared broker has exited with 1: "], found
    assert not brokers.take_panics()


def selected(suite: Suite, *selectors: str) -> str:
    """The cases that the selectors choose, or why they are refused."""
    try:
        [chosen] = selection.select({suite.name: suite}, selectors)
    except selection.BadSelection as error:
        return str(error)
    return " ".join(chosen.names())


@SUITE.case
def a_case_is_selected_with_those_that_it_needs(_context: Context) -> None:
    """In the order of the suite. A case that another one needs cannot be removed."""
    names = "create write write-more read delete"
    suite = Suite("a", "", cases=[(name, None) for name in names.split()], needs={"write*": "create", "read": "write"})
    for selectors, expected in (("a", names), ("a/delete", "delete"), ("a/read", "create write read"), ("a/write", "create write"),
                                ("a/write_more", "create write-more"), ("a/*e,!write-more", "create write delete"),
                                ("a/!read", "create write write-more delete"), ("a/delete a/create", "create delete"), ("a/delete a", names),
                                ("a/!write", "a/!write removes what its other cases need: write"), ("a/!*", "a/!* leaves no case"),
                                ("a/read,wri", "no case of a matches wri; --list names the cases"), ("b", "no suite b; there are: a")):
        assert selected(suite, *selectors.split()) == expected, selectors
    assert selected(replace(suite, needs=IN_ORDER), "a/write-more") == "create write write-more"


@SUITE.case
def only_fails_when_it_matches_nothing(_context: Context) -> None:
    """Also if only one of its names, or one of the named suites, has no match. A suite that is one program runs whole."""
    def run(line: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([ROOT / "run", "--list", "--only", *line.split()], capture_output=True, text=True, check=False)
    for line in ("no-such-case group-ledger", "wrong-stories,no-such-case group-ledger", "wrong-stories group-ledger kcat"):
        done = run(line)
        assert done.returncode == 1 and "no case" in done.stderr, done
    done = run("wrong-stories,leave,0081-DeleteRecords,FetchRequestTest#testA,fencing group-ledger kcat-group librdkafka-suite kafka-suite "
               "java-transactions")
    assert [line.rpartition(": ")[2] for line in done.stdout.splitlines()] == [
        "wrong-stories", "join arrival leave", "0081-DeleteRecords", "FetchRequestTest", "commit-and-abort send-offsets fencing timeout"], done


@SUITE.case
def each_turn_of_the_gate_has_the_promises(_context: Context) -> None:
    """And at most one version of sarama. All turns together have each case of `security`."""
    suites, schedule = catalogue.load(), Schedule.read()
    logins: set[str] = set()
    for turn in range(schedule.turns()):
        gate = {one.name: one.names() for one in selection.select(suites, schedule.merge_gate(turn))}
        assert all(case in gate[name] for name, case in PROMISES.items()), turn
        assert not {"sarama", "sarama-new"} <= gate.keys(), turn
        logins.update(gate["security"])
    assert logins == set(suites["security"].names())


@SUITE.case
def faults_of_the_schedule_are_found(_context: Context) -> None:
    """Also in a turn that is not that of this commit."""
    suites = {name: Suite(name, "", cases=[("first", None), ("second", None)], needs=IN_ORDER) for name in "abc"}
    right = Schedule({"always": ["a"]}, {"in-turn": [["b/first"], ["b"]]}, {"nightly": ["c"]}, {})
    assert not right.faults(suites)
    assert [right.when(name) for name in suites] == ["gate, shipped-build", "rotation, shipped-build", "nightly"]
    for wrong, fault in ((replace(right, long={}), "the suite c never runs"), (replace(right, special={"other": ["c"]}), "c is in two parts"),
                         (replace(right, special={"other": ["d"]}), "no suite d"),
                         (replace(right, rotation={"in-turn": [["b"], ["b/!first"]]}), "b/!first removes what its other cases need: first")):
        assert wrong.faults(suites) == [fault], wrong.faults(suites)


@SUITE.case
def a_change_selects_what_it_can_break(_context: Context) -> None:
    """Pages, tests, features with long suites, code that all requests pass, and a suite that another one imports from."""
    for paths, expected in (("", ""), ("CHANGELOG.md", "documentation"), ("docs/limits.md docs/backup.md", "tests backup service-unit documentation"),
                            ("crates/storage/src/backup/tests.rs tests/src/lib.rs", "clippy tests"),
                            ("crates/security/src/sasl/gssapi/keytab.rs", "clippy tests active-directory group-denials kerberos"),
                            ("crates/controller/src/healing.rs", "clippy tests balancing full-disks healing sequences rebalance"),
                            ("crates/network/src/connection.rs", "clippy tests gate"),
                            ("deploy/python/ottla/__init__.py", "scripts in-tests in-tests-long"), ("docs/helm.md", "helm documentation"),
                            ("compat-tests/broker/torture/suite.py", "scripts torture")):
        found = changes.touched(paths.split())
        assert sorted(found) == sorted(expected.split()), f"{paths}: {found}"
    for path, expected in (("compat-tests/clients/logins/kerberos.py", "kerberos"), ("compat-tests/documentation/page.py", "migration"),
                           ("crates/broker/src/server/controller_migration/take_over.rs", "migration"), ("crates/cli/src/config/migrate.rs", "migration"),
                           ("crates/storage/src/log/shared_flush.rs", "power-cuts"), ("crates/cli/src/log/repair.rs", "power-cuts"),
                           ("crates/handlers/src/share_fetch.rs", "share-groups"), ("crates/cli/src/shim/acls.rs", "drop-in-tools"),
                           ("crates/cli/src/quorum.rs", "quorum"), ("crates/quorum/src/lib.rs", "sequences")):
        assert expected in changes.touched([path]), path


@SUITE.case
def a_page_selects_the_rust_tests_that_read_it(_context: Context) -> None:
    """The pages are found in the tests' sources, so a new one needs a rule."""
    reads = re.compile(r'(?:include_str!|read|keep_current)\("[./]*(?:docs/)?([\w-]+\.md)"')
    names = {name for file in (ROOT.parent / "crates").rglob("*.rs") for name in reads.findall(file.read_text())}
    assert {"README.md", "problems.md", "data-directory.md"} <= names, names
    for name in names:
        page = name if name == "README.md" else f"docs/{name}"
        assert "tests" in changes.touched([page]), page


@SUITE.case
def shared_and_unknown_files_select_all_quick_suites(_context: Context) -> None:
    """And each rule names only steps and suites that exist."""
    suites, schedule = catalogue.load(), Schedule.read()
    everything = [*changes.STEPS, *filter(schedule.is_quick, suites)]
    for path in ("Cargo.lock", "new", ".ci/run", "compat-tests/harness/wire.py", "compat-tests/broker/crash/producer.py"):
        assert set(changes.touched([path])) >= set(everything), path
    for pattern in " ".join(rule["run"] for rule in changes.RULES).split():
        assert any(changes.fits(name, pattern) for name in (*changes.STEPS, changes.QUICK, *suites)), pattern


@SUITE.case
def a_rust_test_that_hangs_fails_under_its_name(context: Context) -> None:
    """A script prints what Rust's test harness would. A slow test that has ended does not count, and other programs have no limit."""
    def run(name: str, limit_s: int, script: str) -> subprocess.CompletedProcess[str]:
        program = context.temp() / name
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
        return subprocess.run([ROOT.parent / ".ci/timed-tests", program], env={**os.environ, "TEST_TIMEOUT_S": str(limit_s)},
                              capture_output=True, text=True, timeout=120, check=False)
    tests, slow = "tests-0123456789abcdef", "has been running for over 60 seconds"
    for limit_s, script in ((61, f"printf 'test a::slow {slow}\\ntest a::hangs {slow}\\ntest a::slow ... ok\\n'; exec sleep 600"),
                            (3, "printf 'test a::slow ... ok\\ntest a::hangs ... '; exec sleep 600")):
        done = run(tests, limit_s, script)
        failed = [line.split()[1] for line in done.stdout.splitlines() if line.endswith("FAILED")]
        assert (done.returncode, failed) == (101, ["a::hangs"]), done
    done = run(tests, 60, "echo output; exit 7")
    assert (done.returncode, done.stdout) == (7, "output\n"), done
    assert run("ottla", 1, "sleep 2").returncode == 0


@SUITE.case
def each_kind_of_change_is_found(context: Context) -> None:
    """A move that is committed, an edit that is not, and a new file."""
    script = """git init; git config user.name test; git config user.email test@example.com
        echo 1 >kept; echo 2 >old; echo 3 >edited; git add .; git commit -m first; git branch base
        git mv old moved; git commit -m second; echo 4 >edited; touch 'a new one'"""
    subprocess.run(["sh", "-ec", script], cwd=context.temp(), env={"PATH": os.environ["PATH"]}, capture_output=True, check=True)
    assert sorted(changes.changed_files("base", context.temp())) == ["a new one", "edited", "moved", "old"]
