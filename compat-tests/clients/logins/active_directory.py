"""Three nodes in a domain of Samba's Active Directory, set up by the commands and settings of the manual."""

import json
import os
import re
import subprocess
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from documentation.page import blocks
from harness import schema, tools
from harness.apart import Apart
from harness.broker import Ottla, Started, free_port
from harness.cluster import listens
from harness.context import Context
from harness.waiting import assert_eventually

from .kdc import MUTUAL, SEQUENCE, Initiator
from .nodes import AUTHORIZER, REFUSED, address, oracle, ottla, problems, settings_of_page, three_nodes, verdict
from .samba import REALM, Domain

SUITE = Apart("active-directory", "Debian's Samba, curl, Apache Kafka 4.4.0")
SECTION, LISTENER = "active-directory", "SASL_PLAINTEXT"
JAAS, REGISTRY = "listener.name.sasl_plaintext.gssapi.sasl.jaas.config", "ottla.schema.registry.listener"
DELEGATE = 1
NO_HTTP_KEY = "has no key for it"
SCHEMA = ("--header", "Content-Type: application/json", "--data", json.dumps({"schema": '"string"'}))


def host(number: int) -> str:
    return f"broker{number}.corp.test"


def service(number: int, name: str = "kafka") -> str:
    return f"{name}/{host(number)}@{REALM}"


def commands_of_page(number: int) -> list[str]:
    """Those that set a node up, or with the number 2 those that rotate its key."""
    wanted = (SECTION, "console", number)
    [block] = (one for one in blocks(tools.ROOT.parent / "docs/sasl.md") if (one.section, one.language, one.number) == wanted)
    return [command.text for command in block.commands()]


def of_node(text: str, number: int) -> str:
    """The manual is about the first node."""
    return re.sub("(kafka|broker)1", rf"\g<1>{number}", text, flags=re.IGNORECASE)


@dataclass
class Answer:
    """What curl has received last. `trace` has all headers that it has sent and received."""

    status: int
    body: str
    trace: str


class Site:
    """Each node has an account, a host name and a keytab of its own. The registry and the console are on."""

    def __init__(self, context: Context, commands: list[str], more: dict[str, str]) -> None:
        self.context, self.domain = context, Domain(context)
        self.hosts = context.temp() / "hosts"
        self.hosts.write_text("".join(f"127.0.0.1 {name}\n" for name in ("localhost", *map(host, (1, 2, 3)))))
        self.java_options = f"-Djava.security.krb5.conf={self.domain.conf} -Djdk.net.hosts.file={self.hosts}"
        self.voters = three_nodes(context, [LISTENER], more | {"ottla.http.console.enable": "true"}, short_sessions=False)
        self.nodes = self.voters.nodes
        for number, node in self.nodes.items():
            self.keytab(number).parent.mkdir()
            self.on_controller(commands, number)
            self.configure(node, number)
            node.properties[REGISTRY] = f"127.0.0.1:{free_port()}"
        self.voters.start()

    def keytab(self, number: int) -> Path:
        return self.context.temp() / f"node-{number}/kafka.keytab"

    def on_controller(self, commands: list[str], number: int) -> None:
        self.domain.shell(of_node("\n".join(commands), number), self.keytab(number).parent)

    def configure(self, node: Started, number: int) -> None:
        settings = {key: of_node(value, number) for key, value in settings_of_page(SECTION).items() if not key.endswith("listeners")}
        settings[JAAS] = settings[JAAS].replace("/etc/ottla/kafka.keytab", str(self.keytab(number)))
        advertised = [one for one in node.properties["listeners"].split(",") if not one.startswith("CONTROLLER")]
        node.properties |= settings | {"advertised.listeners": ",".join(advertised).replace("localhost", host(number))}
        node.launcher = ("env", f"JAVA_TOOL_OPTIONS={self.java_options}")

    def tickets(self, user: str) -> Path:
        """With the tickets for all listeners and registries."""
        return self.domain.tickets(user, *(service(number, name) for number in self.nodes for name in ("kafka", "HTTP")))

    def log_in(self, cache: Path, number: int, flags: int = MUTUAL | SEQUENCE) -> str:
        return verdict(Initiator(cache, service(number), flags).login(address(self.nodes[number], LISTENER)))

    def curl(self, cache: Path, number: int, path: str, *options: str, key: str = REGISTRY) -> Answer:
        at = f"{host(number)}:{self.nodes[number].properties[key].split(':')[1]}"
        command = [tools.program("curl", "curl"), "--silent", "--verbose", "--noproxy", "*", "--resolve", f"{at}:127.0.0.1",
                   "--write-out", "\n%{http_code}", *(options or ("--negotiate",)), "--user", ":", f"http://{at}{path}"]
        done = subprocess.run(command, env=os.environ | {"KRB5CCNAME": str(cache)}, capture_output=True, text=True, timeout=120, check=True)
        body, _, status = done.stdout.rpartition("\n")
        return Answer(int(status), body, done.stderr)

    def everywhere(self, cache: Path) -> list[tuple[str, int]]:
        """For each node, the principal at its listener and the status from its registry."""
        return [(self.log_in(cache, number), self.curl(cache, number, "/subjects").status) for number in self.nodes]

    def kcat(self, cache: Path, *words: str, text: str = "") -> str:
        """It finds the nodes in a hosts file of its own."""
        with_hosts = ["unshare", "--mount", "sh", "-c", f'mount --bind {self.hosts} /etc/hosts && exec "$@"', "sh"]
        command = [*with_hosts, tools.program("kcat", "kcat"), "-b", self.bootstrap(), "-X", "security.protocol=SASL_PLAINTEXT",
                   "-X", "sasl.kerberos.service.name=kafka", "-X", "sasl.kerberos.min.time.before.relogin=0", *words]
        done = subprocess.run(command, input=text, env=os.environ | {"KRB5CCNAME": str(cache)}, capture_output=True, text=True, timeout=180,
                              check=False)
        assert done.returncode == 0, done
        return done.stdout

    def java(self, cache: Path, topic: str) -> dict[str, str]:
        """Writes a record and reads it back."""
        folder = self.context.temp() / "java"
        folder.mkdir()
        (folder / "java.properties").write_text(
            f"topic={topic}\nbootstrap.servers={self.bootstrap()}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka\n"
            f'sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true ticketCache="{cache}";\n')
        client = tools.java_client(tools.ROOT / "clients/security/Login.java", tools.ROOT / "apache-kafka")
        output = tools.run(["env", f"JAVA_TOOL_OPTIONS={self.java_options} -Dfile.encoding=UTF-8", *client, folder], "the Java client")
        return next(json.loads(line) for line in output.splitlines() if line.startswith("{"))

    def bootstrap(self) -> str:
        return address(self.nodes[1], LISTENER).replace("localhost", host(1))


def is_healthy(node: Ottla) -> bool:
    return ottla(node, "cluster", "status", check=False).returncode == 0


@SUITE.case
def names_and_large_tickets_work_as_on_apache_kafka(context: Context) -> None:
    """The keytabs have the host names in capitals. One user is in 1,000 groups."""
    commands = [text.replace("/broker1.corp.test", "/BROKER1.CORP.TEST") for text in commands_of_page(1)]
    site = Site(context, commands, AUTHORIZER)
    assert b"BROKER1" in site.keytab(1).read_bytes() and b"broker1" not in site.keytab(1).read_bytes()
    domain, first = site.domain, site.nodes[1]
    domain.add_users("alice", "prüfer", "Иван", "ana maría", "busy")
    domain.add_to_groups("busy", 1000)
    kafka = oracle(context, [LISTENER], {"sasl.kerberos.service.name": "kafka"})
    site.configure(kafka, 1)
    kafka.properties[JAAS] = kafka.properties[JAAS].replace(" required", " required isInitiator=false")
    kafka.start()
    for name in ("alice", "ALICE", "prüfer", "Иван", "ana maría", "busy"):
        cache = site.tickets(name)
        for flags in (MUTUAL | SEQUENCE, MUTUAL | SEQUENCE | DELEGATE):
            found = [verdict(Initiator(cache, service(1), flags).login(address(kafka, LISTENER))),
                     *(site.log_in(cache, number, flags) for number in site.nodes)]
            assert found == [f"User:{name.lower()}"] * 4, f"Apache Kafka and the nodes say {found} for {name}"
    answer = site.curl(site.tickets("busy"), 2, "/subjects", "--negotiate", "--delegation", "always")
    assert answer.status == 200 and max(map(len, answer.trace.splitlines())) > 20_000, (answer.status, len(answer.trace))

    ottla(first, "topic", "create", "by-kcat", "by-java", "--partitions", "3")
    ottla(first, "acl", "add", "--principal", "prüfer", "--operation", "read,write", "--topic", "*")
    site.voters.wait_until_whole()
    cache = site.tickets("prüfer")
    for partition in "012":
        site.kcat(cache, "-P", "-t", "by-kcat", "-p", partition, text=partition)
    assert sorted(site.kcat(cache, "-C", "-t", "by-kcat", "-e", "-q").split()) == ["0", "1", "2"]
    assert site.java(cache, "by-java") == {"case": "java", "read": "java"}
    assert "Topic authorization failed" in site.kcat(site.tickets("alice"), "-L", "-t", "by-kcat")


@SUITE.case
def curl_logs_in_to_the_registry_and_the_console(context: Context) -> None:
    """The keytabs first lack the keys for HTTP, which the nodes say. ACLs apply, and a token works only once."""
    commands = commands_of_page(1)
    for_http = [text for text in commands if "HTTP/" in text]
    site = Site(context, [text for text in commands if text not in for_http], AUTHORIZER)
    first = site.nodes[1]
    site.domain.add_users("alice", "bob")
    for number, node in site.nodes.items():
        assert f"Add an AES key of {service(number, 'HTTP')}" in node.log.read_text(), node.tail()
    assert_eventually(lambda: NO_HTTP_KEY in problems(first) and "the console" in problems(first), "the warning in the status", pause_s=1)
    early = site.domain.tickets("alice")
    assert site.curl(early, 1, "/subjects").status == 401
    assert site.curl(early, 1, "/subjects", "--negotiate", "--service-name", "kafka").status == 200

    for number in site.nodes:
        site.on_controller(for_http, number)
    alice, bob = site.tickets("ALICE"), site.tickets("bob")
    ottla(first, "topic", "create", "orders")
    ottla(first, "acl", "add", "--principal", "alice", "--operation", "read,write", "--topic", "orders")
    path = "/subjects/orders-value/versions"

    def registers(number: int) -> bool:
        answer = site.curl(alice, number, path, "--negotiate", *SCHEMA)
        return answer.status == 200 and json.loads(answer.body)["id"] == 1

    for number in site.nodes:
        assert_eventually(partial(registers, number), "a schema", pause_s=1)
        denied = site.curl(bob, number, path, "--negotiate", *SCHEMA)
        assert denied.status == 403 and "User:bob needs" in denied.body, denied
        assert "< www-authenticate: Negotiate o" in denied.trace, denied
        pages = [site.curl(cache, number, "/topics/orders", key="ottla.http.listener").status for cache in (alice, bob)]
        assert pages == [200, 404], pages
    assert_eventually(lambda: NO_HTTP_KEY not in problems(first), "the end of the warning", pause_s=1)

    for key in (REGISTRY, "ottla.http.listener"):
        challenged = site.curl(alice, 1, "/subjects" if key == REGISTRY else "/topics", "--anyauth", key=key)
        assert challenged.status == 200 and "< www-authenticate: Negotiate\n" in challenged.trace, challenged
        assert "Basic" not in challenged.trace, challenged
    twice = site.curl(alice, 1, "/{subjects,config}")
    assert twice.status == 200 and '["orders-value"]\n200' in twice.body and "Re-using" in twice.trace, twice
    [sent] = re.findall("> (Authorization: Negotiate .*)", site.curl(alice, 1, "/subjects").trace)
    assert [site.curl(alice, number, "/subjects", "--header", sent).status for number in site.nodes] == [401] * 3


@SUITE.case
def logins_outlast_a_key_rotation_and_an_outage_of_the_kdc(context: Context) -> None:
    """No node is restarted for the new key. While the KDC is down, one is, and the tickets that clients have keep working."""
    site = Site(context, commands_of_page(1), {})
    domain, first, welcome = site.domain, site.nodes[1], [("User:alice", 200)] * 3
    domain.add_users("alice")
    ottla(first, "topic", "create", "orders", "--partitions", "3")
    old = site.tickets("alice")
    assert_eventually(lambda: site.everywhere(old) == welcome, "logins on all nodes", pause_s=1)
    with Initiator(old, service(1)).login(address(first, LISTENER)) as connection:
        change, *export = commands_of_page(2)
        for number in site.nodes:
            site.on_controller([change], number)
        new = site.tickets("alice")
        assert site.everywhere(new) == [(REFUSED, 401)] * 3
        assert_eventually(lambda: site.log_in(new, 1) == REFUSED and "needs version 3" in first.log.read_text(), "the cause", pause_s=1)
        for number in site.nodes:
            site.on_controller(export, number)
        assert [site.everywhere(old), site.everywhere(new)] == [welcome] * 2

        domain.stop()
        assert not listens(f"//127.0.0.1:{domain.port}")
        site.nodes[2].restart()
        site.voters.wait_until_whole()
        assert_eventually(lambda: [site.everywhere(old), site.everywhere(new)] == [welcome] * 2, "logins without the KDC", pause_s=1)
        site.kcat(new, "-P", "-t", "orders", "-X", "acks=all", text="during the outage")
        assert_eventually(lambda: is_healthy(first), "a healthy cluster", pause_s=1)
        assert len(connection.call(schema.METADATA, 5, {"topics": []})["brokers"]) == 3

    domain.start()
    assert site.kcat(domain.tickets("alice"), "-C", "-t", "orders", "-e", "-q") == "during the outage\n"
    site.keytab(3).unlink()
    site.on_controller(export, 3)
    assert site.everywhere(site.tickets("alice")) == welcome
