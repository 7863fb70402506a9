"""Mirrors, commands and nodes log in with the tokens of an identity provider, and with those of Amazon MSK's IAM login."""

import base64
import json
import os
import socket
import struct
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlparse

from harness import schema, tools, wire
from harness.apart import Apart
from harness.broker import ApacheKafka, Ottla, free_port
from harness.context import Context
from harness.tokens import AUDIENCE, Provider
from harness.voters import REPLICATED, VOTERS, Voters
from harness.waiting import assert_eventually, wait_until

from .machines import PATIENCE_S, lines_of

SUITE = Apart("migration-logins", "Apache Kafka 4.4.0, aws-msk-iam-sasl-signer-python 1.0.2")
SIGNER = Path(__file__).resolve().parent / "msk-signer"
CLIENT, SECRET = "ottla-mirror", "client-secret-9f2"
HANDLERS = "org.apache.kafka.common.security.oauthbearer"


class Issuer:
    """Gives out tokens that last for `seconds` to the one client that it knows, unless it `is_down`."""

    def __init__(self, context: Context, name: str, seconds: int) -> None:
        self.provider, self.seconds = Provider(context.temp(), name), seconds
        self.is_down, self.tokens, self.refusals, lock = False, [], 0, threading.Lock()
        issuer = self

        class Handler(BaseHTTPRequestHandler):
            """Answers the request of a grant."""

            def do_POST(self) -> None:
                form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
                with lock:
                    status, body = issuer.answer(self.headers["Authorization"], form)
                self.send_response(status)
                self.end_headers()
                self.wfile.write(json.dumps(body).encode())

            def log_message(self, format: str, *args: object) -> None:
                """Not needed."""

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        context.on_close(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}/token"

    def answer(self, login: str, form: dict[str, list[str]]) -> tuple[int, dict[str, object]]:
        if self.is_down:
            self.refusals += 1
            return 503, {}
        if login != f"Basic {base64.b64encode(f'{CLIENT}:{SECRET}'.encode()).decode()}":
            return 401, {"error": "invalid_client", "error_description": base64.b64decode(login.split()[1]).decode()}
        assert form == {"grant_type": ["client_credentials"], "scope": ["kafka"]}, form
        self.tokens.append(self.provider.token(CLIENT, self.seconds))
        return 200, {"access_token": self.tokens[-1], "expires_in": self.seconds}

    def client(self) -> dict[str, str]:
        """The settings in the page, for this provider."""
        of_page = dict(line.split("=", 1) for line in lines_of("oauth", ["properties"]))
        assert of_page["sasl.oauthbearer.client.credentials.client.id"] == CLIENT
        return of_page | {"security.protocol": "SASL_PLAINTEXT", "sasl.oauthbearer.token.endpoint.url": self.url,
                          "sasl.oauthbearer.client.credentials.client.secret": SECRET}

    def listener(self, name: str) -> dict[str, str]:
        """The settings of a listener that takes its tokens, and ends each session with its token."""
        prefix = f"listener.name.{name.lower()}."
        return {"sasl.oauthbearer.jwks.endpoint.url": self.provider.jwks.as_uri(), "sasl.oauthbearer.expected.audience": AUDIENCE,
                "sasl.oauthbearer.allow.unverified.issuer": "true", "sasl.oauthbearer.clock.skew.seconds": "0",
                "connections.max.reauth.ms": "3600000", f"{prefix}sasl.enabled.mechanisms": "OAUTHBEARER",
                f"{prefix}oauthbearer.sasl.jaas.config": f"{HANDLERS}.OAuthBearerLoginModule required;",
                f"{prefix}oauthbearer.sasl.server.callback.handler.class": f"{HANDLERS}.OAuthBearerValidatorCallbackHandler"}

    def check_secrets(self, *texts: str) -> None:
        assert not any(secret in text for text in texts for secret in (SECRET, *self.tokens))


def write(file: Path, settings: dict[str, str]) -> Path:
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return file


def run(node: Ottla, *words: str | Path, text: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run([node.binary, *words], input=text, capture_output=True, text=True, timeout=PATIENCE_S, check=False)


def ottla(node: Ottla, *words: str | Path, text: str = "") -> str:
    done = run(node, *words, text=text)
    assert done.returncode == 0, done
    return done.stdout


@SUITE.case
def a_mirror_and_the_commands_log_in_at_apache_kafka(context: Context) -> None:
    """The mirror goes on through several tokens. While the provider is down, it uses its token, also on new connections."""
    issuer, secured = Issuer(context, "source", 6), f"127.0.0.1:{free_port()}"
    source = context.brokers.adopt(ApacheKafka(issuer.listener("SASL_PLAINTEXT") | {
        "listeners": f"PLAINTEXT://127.0.0.1:{free_port()},SASL_PLAINTEXT://{secured}"})).start()
    file = write(context.temp() / "old.properties", issuer.client() | {"bootstrap.servers": secured, "sasl.login.refresh.window.factor": "0.5"})
    mirror = context.own_broker({"ottla.mirror.old.config": str(file), "auto.create.topics.enable": "false"})
    ottla(mirror, "topic", "create", "orders", "--command-config", file)
    ottla(mirror, "mirror", "start", "old", "-b", mirror.bootstrap)
    written: list[str] = []

    def copies() -> None:
        written.append(str(len(written)))
        ottla(mirror, "produce", "orders", "-b", source.bootstrap, text=written[-1])
        assert_eventually(lambda: run(mirror, "consume", "orders", "-b", mirror.bootstrap).stdout.split() == written, "the copy", pause_s=0.5)

    enough = len(issuer.tokens) + 4
    while len(issuer.tokens) < enough:
        copies()
    wrong = write(context.temp() / "wrong.properties", issuer.client() | {"sasl.oauthbearer.client.credentials.client.secret": f"{SECRET}x"})
    refusal = run(mirror, "topic", "list", "-b", secured, "--command-config", wrong)
    assert refusal.returncode == 1 and "invalid_client" in refusal.stderr, refusal

    issuer.seconds, enough = 80, len(issuer.tokens) + 1
    wait_until(lambda: len(issuer.tokens) >= enough, "a long token")
    issuer.is_down = True
    source.restart()
    wait_until(lambda: "token_not_renewed" in run(mirror, "cluster", "status", "--json", "-b", mirror.bootstrap).stdout, "the warning",
               PATIENCE_S, pause_s=1)
    copies()
    issuer.is_down = False
    wait_until(lambda: len(issuer.tokens) > enough, "a new token")
    assert issuer.refusals < 20, issuer.refusals
    issuer.check_secrets(refusal.stderr, mirror.log.read_text())


@SUITE.case
def nodes_log_in_at_each_other(context: Context) -> None:
    """Three nodes use tokens on the listeners for brokers and for controllers, and replicate through several of them."""
    issuer = Issuer(context, "nodes", 4)
    settings = {**REPLICATED, **issuer.listener("INNER"), **issuer.listener("CONTROLLER"), "inter.broker.listener.name": "INNER",
                **{key: value for key, value in issuer.client().items() if key.startswith("sasl.oauthbearer.")},
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INNER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
                "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER", "sasl.mechanism.controller.protocol": "OAUTHBEARER"}
    voters = Voters(context, dict.fromkeys(VOTERS, settings))
    for node in voters.nodes.values():
        node.properties["listeners"] += f",INNER://127.0.0.1:{free_port()}"
    voters.start()
    first, count = voters.nodes[1], 0
    ottla(first, "topic", "create", "orders", "-b", first.bootstrap)
    while len(issuer.tokens) < 5 * len(VOTERS):
        count += 1
        ottla(first, "produce", "orders", "-b", first.bootstrap, text="record")
    voters.nodes[voters.leader() % 3 + 1].restart()
    voters.wait_until_whole()
    assert len(ottla(first, "consume", "orders", "-b", first.bootstrap).split()) == count
    issuer.check_secrets(*(node.log.read_text() for node in voters.nodes.values()))


def token_for(node: Ottla, secured: str, file: Path, variables: dict[str, str]) -> str:
    """The token that a command sends. The listener at `secured` answers the requests before it."""
    with socket.create_server(("127.0.0.1", 0)) as server, wire.Connection(secured) as broker:
        server.settimeout(PATIENCE_S)
        command = [node.binary, "topic", "list", "--command-config", file, "-b", f"127.0.0.1:{server.getsockname()[1]}"]
        with subprocess.Popen(command, env=variables, stderr=subprocess.DEVNULL), server.accept()[0] as client, client.makefile("rb") as requests:
            while True:
                frame = requests.read(struct.unpack(">i", requests.read(4))[0])
                if struct.unpack_from(">h", frame)[0] == schema.SASL_AUTHENTICATE.key:
                    return frame.split(b"auth=Bearer ")[1].split(b"\x01")[0].decode()
                broker.send_frame(frame)
                answer = broker.read_frame()
                client.sendall(struct.pack(">i", len(answer)) + answer)


def url_in(token: str) -> tuple[str, dict[str, list[str]]]:
    """The address and the signed query."""
    url = urlparse(base64.urlsafe_b64decode(token + "==").decode())
    query = parse_qs(url.query, strict_parsing=True)
    del query["User-Agent"]
    return url._replace(query="").geturl(), query


@SUITE.case
def the_iam_token_is_that_of_amazons_signer(context: Context) -> None:
    """For lasting and for temporary keys, and for the files of both mechanisms."""
    secured = f"127.0.0.1:{free_port()}"
    node = context.own_broker(Issuer(context, "iam", 60).listener("SASL_PLAINTEXT") | {
        "listeners": f"PLAINTEXT://127.0.0.1:{free_port()},SASL_PLAINTEXT://{secured}"})
    of_page = dict(line.split("=", 1) for line in lines_of("amazon-msk", ["properties"])) | {"security.protocol": "SASL_PLAINTEXT"}
    of_oauthbearer = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER",
                      "sasl.login.callback.handler.class": "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler"}
    keys = {"PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": "AKIDEXAMPLE",
            "AWS_SECRET_ACCESS_KEY": "not/a+real=secret"}
    for settings, more in ((of_page, {"AWS_REGION": "eu-west-1"}),
                           (of_oauthbearer, {"AWS_REGION": "us-east-2", "AWS_SESSION_TOKEN": "a/b+c=d~e_f.g-h*%"})):
        ours = url_in(token_for(node, secured, write(context.temp() / "msk.properties", settings), keys | more))
        theirs = tools.run([tools.python(SIGNER), SIGNER / "sign.py", more["AWS_REGION"], *ours[1]["X-Amz-Date"]], "the signer", env=keys | more)
        assert ours == url_in(theirs.strip()), (ours, url_in(theirs.strip()))
