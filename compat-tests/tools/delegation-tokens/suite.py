"""Apache Kafka's kafka-delegation-tokens gets from our broker what it gets from Apache Kafka, and clients use the tokens.

Both brokers have the same secret key, the same users and the same ACLs. Only alice, bob, carol and dave ask: ANONYMOUS is a
super user, for the listener through which they are set up.
"""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

from harness import schema, session, tools, wire
from harness.broker import ApacheKafka, Started
from harness.commands import Tool
from harness.context import Context
from harness.secured import PASSWORDS, Secured, quoted
from harness.suite import Suite

SUITE = Suite("delegation-tokens", "kafka-delegation-tokens 4.4.0", needs={"*": "!console-clients"})
SUITES = [SUITE]
TOKEN_COMMAND = "org.apache.kafka.tools.DelegationTokenCommand"
ACL_COMMAND = "org.apache.kafka.tools.AclCommand"
PROPERTIES = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
              "super.users": "User:ANONYMOUS", "delegation.token.secret.key": "a secret of the cluster"}
HOUR_MS = 3_600_000
# carol may make tokens for alice, and dave may see hers.
ACLS = ["--add --allow-principal User:carol --operation CreateTokens --user-principal User:alice",
        "--add --allow-principal User:dave --operation DescribeTokens --user-principal User:alice",
        "--add --allow-principal User:alice --operation Write --operation Read --topic {t}"]
# Of one run: times, ids and HMACs.
FLEETING = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d|\b[\w-]{22}(?![\w=+/-])|[A-Za-z0-9+/]{86}==")


@dataclass
class Side:
    """A broker, the tool for it, and the tokens that were made there."""

    site: Secured
    broker: Started
    tool: Tool
    tokens: list[tuple[str, str]]

    def login(self, user: str) -> str:
        """A file for --command-config with the login of a user, or with the number of a token."""
        file = self.site.folder / f"{user}.properties"
        if user.isdigit():
            token, hmac = self.tokens[int(user)]
            mechanism, module = "SCRAM-SHA-256", f"scram.ScramLoginModule required tokenauth=true username={quoted(token)} password={quoted(hmac)}"
        else:
            mechanism, module = "PLAIN", f"plain.PlainLoginModule required username={user} password={quoted(PASSWORDS['PLAIN'])}"
        text = (f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n"
                f"sasl.jaas.config=org.apache.kafka.common.security.{module};\n")
        file.write_text(text.replace("\\", "\\\\"))
        return str(file)

    def run(self, user: str, line: str) -> tuple[str, int]:
        """What the tool prints for a user's command line, {0} in which is the first token's HMAC."""
        words = line.format(*(hmac for _, hmac in self.tokens)).split()
        text, code = self.tool.run([*words, "--command-config", self.login(user)])
        if made := re.search(r"tokenId : (\S+)", text):
            found = re.search(r"[A-Za-z0-9+/]{86}==", text)
            assert found, text
            self.tokens.append((made.group(1), found.group(0)))
        with wire.Connection(self.broker.bootstrap, timeout=60) as connection:
            STATE["settled"] += 1
            # Apache Kafka answers before its broker has heard of the change.
            session.settle(connection, f"settled-{STATE['settled']}")
        return text, code


STATE: dict = {}


def setup(context: Context) -> None:
    STATE.clear()
    STATE.update(sides=[], settled=0, topic=context.topic("t"))
    context.on_close(lambda: [side.tool.close() for side in STATE["sides"]])
    for name in ("ours", "theirs"):
        folder = context.temp() / name
        folder.mkdir()
        site = Secured(folder, ["alice", "bob", "carol", "dave"])
        properties = {**site.properties(), **PROPERTIES}
        broker = context.own_broker(properties) if name == "ours" else context.brokers.adopt(ApacheKafka(properties)).start()
        STATE["sides"].append(Side(site, broker, Tool(TOKEN_COMMAND, site.address("SASL_PLAINTEXT")), []))
        acls = Tool(ACL_COMMAND, broker.bootstrap)
        context.on_close(acls.close)
        for line in ACLS:
            text, code = acls.run(line.format(t=STATE["topic"]).split())
            assert code == 0, text
        with wire.Connection(broker.bootstrap, timeout=60) as connection:
            session.create_topic(connection, STATE["topic"])


SUITE.prepare = setup


def normal(text: str) -> list[str]:
    """Output without stack traces, what the client logs, the order of lines, and what differs between two runs."""
    lines = (" ".join(FLEETING.sub("*", line).split()) for line in text.splitlines()
             if not re.match(r"\s+at |\s+\.\.\. \d+ more|\[kafka-admin-client", line))
    return sorted(line for line in lines if line)


def same(context: Context, *lines: tuple[str, str, str]) -> None:
    """Runs each user's command line on both brokers, compares, and looks for a word in what is printed."""
    for user, line, expected in lines:
        (ours, our_code), (theirs, their_code) = (side.run(user, line) for side in STATE["sides"])
        context.note(f"{user}$ {line}\n{ours}\nApache Kafka:\n{theirs}")
        assert (normal(ours), our_code) == (normal(theirs), their_code), f"{user} {line}: {ours[:300]}, Apache Kafka: {theirs[:300]}"
        assert expected in ours, f"{user} {line}: no {expected} in {ours[:300]}"


@SUITE.case
def create_and_describe(context: Context) -> None:
    """Tokens of one's own, and of others by ACL; who sees them."""
    create = "--create --max-life-time-period -1"
    same(context, ("alice", f"{create} --renewer-principal User:bob", "Created delegation token"),
         ("carol", f"{create} --owner-principal User:alice", "Created delegation token"),
         ("bob", f"{create} --owner-principal User:alice", "DelegationTokenAuthorizationException"),
         ("bob", f"{create} --renewer-principal Group:ops", "InvalidPrincipalTypeException"),
         ("alice", "--describe", "number of tokens : 0"), ("alice", "--describe --owner-principal User:alice", "number of tokens : 2"),
         ("bob", "--describe --owner-principal User:bob", "number of tokens : 1"),
         ("carol", "--describe --owner-principal User:alice", "number of tokens : 1"),
         ("dave", "--describe --owner-principal User:alice", "number of tokens : 2"),
         ("dave", "--describe --owner-principal User:dave", "number of tokens : 0"))


@SUITE.case
def console_clients(context: Context) -> None:
    """kafka-console-producer writes with a token as its owner may, kafka-console-consumer reads with it."""
    def console(side: Side, name: str, *words: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [tools.java(), "-Xmx128m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
             "-cp", tools.maven(tools.ROOT / "apache-kafka"), name, "--bootstrap-server", side.site.address("SASL_PLAINTEXT"), *words],
            input=text, capture_output=True, text=True, timeout=60, check=False)
    for side in STATE["sides"]:
        for number in ("0", "1"):
            done = console(side, "org.apache.kafka.tools.ConsoleProducer", "--topic", STATE["topic"],
                           "--command-config", side.login(number), text=f"with token {number}\n")
            assert done.returncode == 0 and "ERROR" not in done.stderr, done.stderr[-500:]
        done = console(side, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--topic", STATE["topic"], "--partition", "0",
                       "--offset", "earliest", "--max-messages", "2", "--timeout-ms", "30000", "--command-config", side.login("0"))
        assert done.stdout.split("\n")[:2] == ["with token 0", "with token 1"], f"{done.stdout} {done.stderr[-500:]}"


@SUITE.case
def tokens_make_no_tokens(context: Context) -> None:
    """A client that came with a token, and one that did not log in, may not ask."""
    for line in ("--create --max-life-time-period -1", "--describe", "--renew --hmac {0} --renew-time-period -1",
                 "--expire --hmac {0} --expiry-time-period -1"):
        same(context, ("0", line, "UnsupportedByAuthenticationException"))


@SUITE.case
def renew_and_expire(context: Context) -> None:
    """Owner and renewers renew, and end a token now or later; others may not. An ended token is no login."""
    renew, expire = "--renew --hmac {0} --renew-time-period", "--expire --hmac {0} --expiry-time-period"
    same(context, ("bob", f"{renew} {HOUR_MS}", "Completed renew operation"), ("alice", f"{renew} -1", "Completed renew operation"),
         ("carol", f"{renew} -1", "DelegationTokenOwnerMismatchException"), ("carol", f"{expire} -1", "DelegationTokenOwnerMismatchException"),
         ("alice", f"{expire} {HOUR_MS}", "Completed expire operation"), ("alice", f"{expire} -1", "Completed expire operation"),
         ("alice", f"{renew} -1", "DelegationTokenNotFoundException"), ("alice", f"{expire} -1", "DelegationTokenNotFoundException"),
         ("0", "--describe", "SaslAuthenticationException"), ("alice", "--describe --owner-principal User:alice", "number of tokens : 1"))


def logged_in(side: Side, user: str) -> wire.Connection:
    connection = wire.Connection(side.site.address("SASL_PLAINTEXT"), timeout=60)
    connection.call(schema.SASL_HANDSHAKE, 1, {"mechanism": "PLAIN"})
    login = f"\0{user}\0{PASSWORDS['PLAIN']}".encode()
    answer = connection.call(schema.SASL_AUTHENTICATE, 2, {"auth_bytes": login})
    assert answer["error_code"] == 0, answer
    return connection


BOB = {"principal_type": "User", "principal_name": "bob"}
# What is special about a request for a token.
CREATIONS: dict[str, dict[str, object]] = {
    "own": {}, "short": {"max_lifetime_ms": 60_000}, "longer than allowed": {"max_lifetime_ms": 2**62},
    "no lifetime": {"max_lifetime_ms": 0}, "other type": {"renewers": [{**BOB, "principal_type": "Group"}]},
    "for another": {"owner_principal_type": "User", "owner_principal_name": "bob"},
    "for nobody": {"owner_principal_type": "User", "owner_principal_name": ""},
}


def answers(side: Side) -> Iterator[tuple[str, dict]]:
    """Of good and bad requests in every version, with times relative to the creation."""
    with logged_in(side, "alice") as connection:
        for version in range(1, 4):
            for what, change in CREATIONS.items():
                made = connection.call(schema.CREATE_DELEGATION_TOKEN, version, {"max_lifetime_ms": -1, "renewers": [BOB], **change})
                issued, hmac = made["issue_timestamp_ms"], made.pop("hmac")
                times = [made.pop(name) - issued for name in ("issue_timestamp_ms", "expiry_timestamp_ms", "max_timestamp_ms")]
                yield f"create {what} {version}", {**made, "token_id": len(made["token_id"]), "hmac": len(hmac), "times": times}
                if made["error_code"] == 0 and version < 3:
                    yield from ends(side, connection, version, hmac)
        for version in range(1, 3):
            for api, period in ((schema.RENEW_DELEGATION_TOKEN, "renew_period_ms"), (schema.EXPIRE_DELEGATION_TOKEN, "expiry_time_period_ms")):
                for hmac in (b"", b"x" * 64):
                    yield f"{api.name} unknown {version}", connection.call(api, version, {"hmac": hmac, period: -1})


def ends(side: Side, connection: wire.Connection, version: int, hmac: bytes) -> Iterator[tuple[str, dict]]:
    """A token is renewed for ever, described, and removed."""
    with wire.Connection(side.broker.bootstrap, timeout=60) as other:
        STATE["settled"] += 1
        session.settle(other, f"settled-{STATE['settled']}")
    renewed = connection.call(schema.RENEW_DELEGATION_TOKEN, version, {"hmac": hmac, "renew_period_ms": 2**62})
    yield f"renew {version}", {**renewed, "expiry_timestamp_ms": renewed["expiry_timestamp_ms"] > 0}
    described = connection.call(schema.DESCRIBE_DELEGATION_TOKEN, version, {"owners": None})
    [token] = [one for one in described["tokens"] if one["hmac"] == hmac]
    yield f"describe {version}", {name: token[name] for name in ("principal_type", "principal_name", "renewers")}
    yield f"describe none {version}", connection.call(schema.DESCRIBE_DELEGATION_TOKEN, version, {"owners": []})
    expired = connection.call(schema.EXPIRE_DELEGATION_TOKEN, version, {"hmac": hmac, "expiry_time_period_ms": -1})
    yield f"expire {version}", {**expired, "expiry_timestamp_ms": expired["expiry_timestamp_ms"] > 0}


@SUITE.case
def raw_requests(context: Context) -> None:
    """Good and bad requests in every version: the same errors, lifetimes and fields."""
    ours, theirs = (list(answers(side)) for side in STATE["sides"])
    context.note("\n".join(map(str, ours)))
    different = [(a, b) for a, b in zip(ours, theirs, strict=True) if a != b]
    assert not different, f"{len(different)} of {len(ours)} answers differ, the first: ours {different[0][0]}, Apache Kafka's {different[0][1]}"
