"""Clients log in with Kerberos on three nodes. Apache Kafka with the same keytab is the oracle."""

import json
import os
import shutil
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

from harness import tools
from harness.apart import Apart
from harness.broker import Started
from harness.context import Context
from harness.waiting import assert_eventually

from .kdc import AWAY, HOME, MUTUAL, SEQUENCE, TYPES, Initiator, Kdc
from .nodes import AUTHORIZER, REFUSED, address, oracle, ottla, problems, settings_of_page, three_nodes, verdict

SUITE = Apart("kerberos", "MIT's KDC, Apache Kafka 4.4.0")
CLIENTS = tools.ROOT / "clients/security"
LISTENER = "SASL_PLAINTEXT"
SERVICE = f"kafka/localhost@{HOME}"
ALICE = f"alice@{HOME}"
RULES = "sasl.kerberos.principal.to.local.rules"


class Site:
    """A KDC, and the example of the manual for each listener. `services` are their names and encryption types."""

    def __init__(self, context: Context, services: dict[str, tuple[str, str]]) -> None:
        self.context, self.kdc, self.listeners = context, Kdc(context), list(services)
        self.keytab = context.temp() / "kafka.keytab"
        self.kdc.add(ALICE, self.kdc.users)
        self.settings = settings_of_page("kerberos")
        del self.settings["listeners"]
        jaas = self.settings.pop("listener.name.sasl_plaintext.gssapi.sasl.jaas.config").replace("/etc/ottla/kafka.keytab", str(self.keytab))
        for listener, (service, kind) in services.items():
            self.kdc.add(service, self.keytab, kind)
            self.settings[f"listener.name.{listener.lower()}.gssapi.sasl.jaas.config"] = jaas.replace(f"kafka/broker1.example.com@{HOME}", service)
        self.launcher = ("env", *(f"{name}={value}" for name, value in self.kdc.variables.items()))

    def start(self, more: dict[str, str]) -> None:
        self.voters = three_nodes(self.context, self.listeners, self.settings | more)
        self.nodes = list(self.voters.nodes.values())
        for node in self.nodes:
            node.launcher = self.launcher
        self.voters.start()

    def start_oracle(self, more: dict[str, str]) -> Started:
        kafka = oracle(self.context, self.listeners, self.settings | more | {"sasl.kerberos.service.name": "kafka"})
        kafka.launcher = self.launcher
        kafka.start()
        return kafka


def log_in(cache: Path, node: Started, service: str = SERVICE, flags: int = MUTUAL | SEQUENCE, claimed: bytes = b"") -> str:
    return verdict(Initiator(cache, service, flags).login(address(node, LISTENER), claimed))


def without_headers(cache: Path, node: Started) -> str:
    """kafka-python 2.0 logs in like this. One of its frames is empty."""
    return verdict(Initiator(cache, SERVICE).login(address(node, LISTENER), version=0))


def repeated(cache: Path, node: Started) -> str:
    first = Initiator(cache, SERVICE, SEQUENCE)
    assert verdict(first.login(address(node, LISTENER))) == "User:alice"
    return verdict(first.login(address(node, LISTENER)))


def is_logged(cause: str, attempt: Callable[[Started], str], node: Started) -> bool:
    """A node logs only some of the refusals of one address, so this makes the attempt again."""
    attempt(node)
    return cause in node.log.read_text()


@SUITE.case
def verdicts_and_principals_are_those_of_apache_kafka(context: Context) -> None:
    """Each refusal has its true cause in the log, and a lasting one in the status."""
    site = Site(context, {LISTENER: (SERVICE, "")})
    kdc, other, foreign = site.kdc, f"http/localhost@{HOME}", f"kafka/localhost@{AWAY}"
    names = {f"alice/app@{HOME}": "User:alice", f"Bob@{AWAY}": "User:bob", f"bob/app@{AWAY}": REFUSED, f"Batch/nightly@{HOME}": "User:NIGHTLY",
             f"a-a-a@{HOME}": "User:a_a_a", f"keep@{HOME}": REFUSED, f"a/b/c@{HOME}": REFUSED}
    for name in names:
        kdc.add(name, kdc.users)
    for service in (other, foreign):
        kdc.add(service, site.keytab)
    rules = {RULES: f"RULE:[2:$1-$2](Batch-.*)s/.*?-//U,RULE:[1:$1](a-.*)s/-/_/g,RULE:[1:$1@$0](keep@.*),{site.settings[RULES]}"}
    site.start(rules)
    kafka, usual, wrong_clock = site.start_oracle(rules), kdc.tickets(ALICE, SERVICE), kdc.tickets(ALICE, SERVICE, 600)
    cases: list[tuple[Callable[[Started], str], str, str]] = [
        *((partial(log_in, kdc.tickets(name, SERVICE)), user, "no user name" * (user == REFUSED)) for name, user in names.items()),
        *((partial(log_in, usual, flags=flags), "User:alice", "") for flags in (0, MUTUAL, SEQUENCE)),
        (partial(log_in, usual, claimed=b"admin"), "User:alice", ""),
        (partial(log_in, kdc.tickets(ALICE, SERVICE, -200)), "User:alice", ""),
        (partial(without_headers, usual), "User:alice", ""),
        (partial(repeated, usual), REFUSED, "was used before"),
        (partial(log_in, kdc.expired_tickets(ALICE, SERVICE)), REFUSED, "the ticket expired 6"),
        (partial(log_in, kdc.tickets(ALICE, other), service=other), REFUSED, "http/localhost"),
        (partial(log_in, kdc.tickets(f"Bob@{AWAY}", foreign), service=foreign), REFUSED, "is for the realm"),
        (partial(log_in, wrong_clock), REFUSED, "s ahead of that of this node"),
    ]
    for number, (attempt, expected, cause) in enumerate(cases):
        found = [attempt(node) for node in (kafka, *site.nodes)]
        assert found == [expected] * 4, f"case {number}: Apache Kafka and the nodes say {found}, and not {expected}"
        assert_eventually(partial(is_logged, cause, attempt, site.nodes[0]), f"`{cause}` in the log", pause_s=0.5)
    assert_eventually(lambda: log_in(wrong_clock, site.nodes[2]) == REFUSED and "s ahead of that" in problems(site.nodes[0]),
                      "the cause in the status", pause_s=1)


@SUITE.case
def a_renewed_keytab_is_taken_at_once(context: Context) -> None:
    """Tickets for the previous key work while the keytab has it. A keytab that is cut off changes nothing, and is a problem."""
    site = Site(context, {LISTENER: (SERVICE, "")})
    site.start({})
    kdc, node, renewed = site.kdc, site.nodes[1], context.temp() / "renewed.keytab"
    old = kdc.tickets(ALICE, SERVICE)
    shutil.copy(site.keytab, renewed)
    kdc.admin(f"ktadd -k {renewed} {SERVICE}")
    new = kdc.tickets(ALICE, SERVICE)
    site.keytab.write_bytes(renewed.read_bytes()[:-9])
    assert [log_in(old, node), log_in(new, node)] == ["User:alice", REFUSED]
    assert_eventually(lambda: "needs version 3" in node.log.read_text() and "keytab_unusable" in problems(site.nodes[0]), "both causes")
    renewed.replace(site.keytab)
    assert [log_in(cache, one) for cache in (new, old) for one in site.nodes] == ["User:alice"] * 6
    kdc.admin(f"ktremove -k {site.keytab} {SERVICE} old")
    assert [log_in(old, node), log_in(new, node)] == [REFUSED, "User:alice"]
    assert_eventually(lambda: "keytab_unusable" not in problems(site.nodes[0]), "the end of the problem")


def by_java(site: Site, logins: list[dict[str, str]]) -> list[dict[str, str]]:
    folder = site.context.temp() / "java"
    folder.mkdir()
    for login in logins:
        (folder / f"{login['case']}.properties").write_text(
            f"topic={login['case']}\nbootstrap.servers={login['bootstrap']}\nsecurity.protocol=SASL_PLAINTEXT\n"
            f"sasl.kerberos.service.name={login['service']}\nsasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required "
            f'useKeyTab=true keyTab="{site.kdc.users}" principal="{ALICE}";\n')
    return reports([*site.launcher, *tools.java_client(CLIENTS / "Login.java", tools.ROOT / "apache-kafka"), str(folder)])


def by_go(program: str, version: int, site: Site, logins: list[dict[str, str]]) -> list[dict[str, str]]:
    file = site.context.temp() / "logins.json"
    file.write_text(json.dumps([{"case": login["case"], "topic": login["case"], "settings": {
        **login, "mechanism": "GSSAPI", "version": version, "user": "alice", "realm": HOME, "keytab": str(site.kdc.users),
        "conf": str(site.kdc.conf)}} for login in logins]))
    return reports(["env", f"COMPAT_LOGINS={file}", str(tools.go(CLIENTS / "go") / program)])


def by_kcat(site: Site, logins: list[dict[str, str]]) -> list[dict[str, str]]:
    if not any(Path("/usr/lib").glob("*/sasl2/libgssapiv2.so")):
        tools.debian("Cyrus SASL's GSSAPI", "libsasl2-modules-gssapi-mit")
    found = []
    for login in logins:
        cache = site.kdc.tickets(ALICE, f"{login['service']}/localhost@{HOME}")
        command = [tools.program("kcat", "kcat"), "-b", login["bootstrap"], "-t", login["case"], "-X", "security.protocol=SASL_PLAINTEXT",
                   "-X", f"sasl.kerberos.service.name={login['service']}", "-X", "sasl.kerberos.min.time.before.relogin=0"]
        run = partial(subprocess.run, env=os.environ | {"KRB5CCNAME": str(cache)}, capture_output=True, text=True, timeout=60)
        written, read = run([*command, "-P"], input=login["case"]), run([*command, "-C", "-e", "-q"])
        found.append({"case": login["case"], "read": read.stdout.strip() or written.stderr + read.stderr})
    return found


def reports(command: list[str]) -> list[dict[str, str]]:
    return [json.loads(line) for line in tools.run(command, "the client").splitlines() if line.startswith("{")]


@SUITE.case
def each_client_logs_in_with_each_encryption_type(context: Context) -> None:
    """It writes and reads a topic for which only its user has an ACL. With version 0, sarama sends no handshake."""
    site = Site(context, {f"TYPE{number}": (f"kafka{number}/localhost@{HOME}", kind) for number, kind in TYPES.items()})
    site.start(AUTHORIZER)
    clients: dict[str, Callable[[Site, list[dict[str, str]]], list[dict[str, str]]]] = {
        "java": by_java, "kcat": by_kcat, "franz-go": partial(by_go, "franz-go", 1), "sarama": partial(by_go, "sarama", 1),
        "sarama-0": partial(by_go, "sarama", 0)}
    topics = [f"{name}-{number}" for name in clients for number in TYPES]
    ottla(site.nodes[0], "acl", "add", "--principal", "alice", "--operation", "read,write", "--topic", "*")
    ottla(site.nodes[0], "topic", "create", *topics, "--partitions", "1")
    for name, client in clients.items():
        logins = [{"case": f"{name}-{number}", "service": f"kafka{number}", "bootstrap": address(site.nodes[number % 3], f"TYPE{number}")}
                  for number in TYPES]
        found = client(site, logins)
        assert found == [{"case": login["case"], "read": login["case"]} for login in logins], found


@SUITE.case
def kerberos_between_nodes_is_refused_with_lines_that_work(context: Context) -> None:
    """The lines of the message make a cluster."""
    site = Site(context, {LISTENER: (SERVICE, "")})
    voters = three_nodes(context, site.listeners, site.settings | {"inter.broker.listener.name": LISTENER})
    first = voters.nodes[1]
    refusal = subprocess.run([*site.launcher, *first.command()], capture_output=True, text=True, timeout=60, check=False)
    lines = [line.split("cli: ")[-1].strip() for line in refusal.stderr.splitlines()]
    advised = dict(line.split("=", 1) for line in lines if line.startswith(("sasl.mechanism.inter.broker.protocol=", "listener.name.")))
    assert refusal.returncode != 0 and len(advised) == 3, refusal
    for node in voters.nodes.values():
        node.launcher = site.launcher
        node.properties |= advised
    voters.start()
    ottla(first, "topic", "create", "replicated")
    voters.wait_until_whole()
    assert log_in(site.kdc.tickets(ALICE, SERVICE), first) == "User:alice"
