"""Three nodes and an Apache Kafka with the same SASL listeners, and raw logins at them."""

import contextlib
import json
import subprocess
import urllib.request
from collections.abc import Iterable, Iterator

from documentation.page import blocks
from harness import schema, tools, wire
from harness.broker import ApacheKafka, Ottla, Started, free_port
from harness.context import Context
from harness.voters import REPLICATED, VOTERS, Voters

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
# The owner of a new delegation token shows who has logged in.
DELEGATION = {"delegation.token.secret.key": "secret"}
REFUSED = "refused"


class Refused(Exception):
    """The broker has refused a login, with this message."""


def settings_of_page(section: str) -> dict[str, str]:
    """The first example in a section of docs/sasl.md."""
    block = next(one for one in blocks(tools.ROOT.parent / "docs/sasl.md") if (one.section, one.language) == (section, "properties"))
    lines = "\n".join(command.text for command in block.commands()).replace("\\\n", "").splitlines()
    return {key: value.strip() for key, value in (line.split("=", 1) for line in lines if line and not line.startswith("#"))}


def with_listeners(names: Iterable[str]) -> dict[str, str]:
    """The protocols of these listeners, and of those that set a node up."""
    return {"listener.security.protocol.map": ",".join(["PLAINTEXT:PLAINTEXT", *(f"{name}:SASL_PLAINTEXT" for name in names)])}


def addresses(names: Iterable[str]) -> str:
    return "".join(f",{name}://localhost:{free_port()}" for name in names)


def three_nodes(context: Context, listeners: list[str], settings: dict[str, str], short_sessions: bool = True) -> Voters:
    """They are not started yet. With `short_sessions` they start sooner, but cannot register on an overloaded machine."""
    protocols = {key: f"{value},CONTROLLER:PLAINTEXT" for key, value in with_listeners(listeners).items()}
    voters = Voters(context, dict.fromkeys(VOTERS, REPLICATED | DELEGATION | protocols | settings), short_sessions=short_sessions)
    for node in voters.nodes.values():
        node.properties["listeners"] += addresses(listeners)
    return voters


def oracle(context: Context, listeners: list[str], settings: dict[str, str]) -> ApacheKafka:
    """It is not started yet."""
    own = {"listeners": f"PLAINTEXT://127.0.0.1:{free_port()}{addresses(listeners)}", "num.network.threads": "1"}
    kafka = ApacheKafka(DELEGATION | with_listeners(listeners) | own | settings)
    context.brokers.adopt(kafka)
    return kafka


def address(node: Started, listener: str) -> str:
    return str(dict(one.split("://") for one in node.properties["listeners"].split(","))[listener])


@contextlib.contextmanager
def shaken(at: str, mechanism: str, version: int = 1) -> Iterator[wire.Connection]:
    with wire.Connection(at, 60) as connection:
        answer = connection.call(schema.SASL_HANDSHAKE, version, {"mechanism": mechanism})
        assert answer["error_code"] == 0, answer
        yield connection


def send(connection: wire.Connection, token: bytes) -> bytes:
    """The broker's answer to a token of a mechanism."""
    try:
        answer = connection.call(schema.SASL_AUTHENTICATE, 1, {"auth_bytes": token})
    except wire.Closed as closed:
        raise Refused("the connection was closed") from closed
    if answer["error_code"]:
        raise Refused(answer["error_message"])
    return bytes(answer["auth_bytes"])


@contextlib.contextmanager
def with_token(at: str, token: str) -> Iterator[wire.Connection]:
    with shaken(at, "OAUTHBEARER") as connection:
        challenge = send(connection, f"n,,\x01auth=Bearer {token}\x01\x01".encode())
        if challenge:
            raise Refused(challenge.decode())
        yield connection


@contextlib.contextmanager
def with_password(at: str, user: str, password: str) -> Iterator[wire.Connection]:
    with shaken(at, "PLAIN") as connection:
        send(connection, f"\0{user}\0{password}".encode())
        yield connection


def verdict(login: contextlib.AbstractContextManager[wire.Connection]) -> str:
    """The principal that a login gets, or `REFUSED`."""
    try:
        with login as connection:
            answer = connection.call(schema.CREATE_DELEGATION_TOKEN, 2, {"max_lifetime_ms": 1000})
    except (Refused, wire.Closed):
        return REFUSED
    assert answer["error_code"] == 0, answer
    return f"User:{answer['principal_name']}"


def ottla(node: Ottla, *words: str, text: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
    done = subprocess.run([node.binary, *words, "-b", node.bootstrap], input=text, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0 or not check, done
    return done


def problems(node: Ottla) -> str:
    """The status of the cluster, as text."""
    return json.dumps(json.loads(ottla(node, "cluster", "status", "--json", check=False).stdout))


def open_url(request: urllib.request.Request) -> str:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as answer:
        return str(answer.read().decode())
