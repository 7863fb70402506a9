"""TLS and SASL as clients in use speak them: each writes a record and reads it back over every kind of listener, and is
refused, in its own words, where its credentials, its authority or its protocol are wrong."""

import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

from harness import certificates, kcat, schema, session, tokens, tools, wire
from harness.context import Context
from harness.secured import MECHANISMS, PASSWORDS, Secured, quoted
from harness.suite import FAILED, PASSED, Result, lines_of

HERE = Path(__file__).resolve().parent
APACHE_KAFKA, JAVA_2_1 = tools.ROOT / "apache-kafka", tools.ROOT / "clients/java-2.1"
USER = "alice"
LIMIT_S = 240
# How long a client waits for the broker. On a busy machine, it takes seconds to load its certificates.
PATIENCE_MS = 15_000
# Some clients report a refusal only when their time is up, so they get less of it at first.
REFUSAL_PATIENCE_MS = 2000
# Clients beside each other: most of their time is waiting.
ABREAST = 4
OAUTHBEARER = "OAUTHBEARER"
OAUTHBEARER_CLASSES = "org.apache.kafka.common.security.oauthbearer.OAuthBearer"


@dataclass(frozen=True)
class Login:
    """One way to talk to the broker, and what is to come of it."""

    case: str
    listener: str
    protocol: str
    mechanism: str = ""
    user: str = USER
    password: str = ""
    trusts: str = "authority"
    certificate: str = ""
    # The kind of token for OAUTHBEARER.
    token: str = "good"
    # The kind of error that the client is to report; empty where the login is good.
    refusal: str = ""
    patience_ms: int = PATIENCE_MS


def logins() -> list[Login]:
    good = [Login("SSL", "SSL", "SSL"), Login("SSL-client-certificate", "SSL", "SSL", certificate="authority")]
    good += [Login(f"{protocol}-{mechanism}", protocol, protocol, mechanism, password=PASSWORDS[mechanism])
             for protocol in ("SASL_PLAINTEXT", "SASL_SSL") for mechanism in MECHANISMS]
    good += [Login(f"{protocol}-{OAUTHBEARER}", protocol, protocol, OAUTHBEARER) for protocol in ("SASL_PLAINTEXT", "SASL_SSL")]
    good.append(Login("SASL_SSL-PLAIN-from-PKCS12", "STORE", "SASL_SSL", "PLAIN", password=PASSWORDS["PLAIN"]))
    bad = [Login(f"wrong-password-{mechanism}", "SASL_PLAINTEXT", "SASL_PLAINTEXT", mechanism, password="wrong",
                 refusal="credentials") for mechanism in MECHANISMS]
    bad += [Login(f"unknown-user-{mechanism}", "SASL_SSL", "SASL_SSL", mechanism, "nobody", PASSWORDS[mechanism],
                  refusal="credentials") for mechanism in MECHANISMS[:2]]
    bad += [Login(f"{token}-token", "SASL_PLAINTEXT", "SASL_PLAINTEXT", OAUTHBEARER, token=token, refusal="token")
            for token in ("expired", "forged")]
    bad += [
        Login("mechanism-not-enabled", "STORE", "SASL_SSL", "SCRAM-SHA-512", password=PASSWORDS["SCRAM-SHA-512"],
              refusal="mechanism"),
        Login("untrusted-authority", "SSL", "SSL", trusts="stranger", refusal="authority"),
        Login("untrusted-client-certificate", "SSL", "SSL", certificate="stranger", refusal="certificate"),
        Login("no-tls-on-tls-port", "SSL", "PLAINTEXT", refusal="no-tls"),
        Login("tls-on-plaintext-port", "PLAINTEXT", "SSL", refusal="no-tls-there"),
        Login("no-login-on-sasl-port", "SASL_PLAINTEXT", "PLAINTEXT", refusal="no-login"),
    ]
    return good + [replace(login, patience_ms=REFUSAL_PATIENCE_MS) for login in bad]


LOGINS = logins()


class Site(Secured):
    """The broker's side, with what clients need of it."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.authorities = {"authority": self.authority, "stranger": self.stranger}
        self.clients = {name: one.issue("client", certificates.EC, "clientAuth") for name, one in self.authorities.items()}
        self.trust_stores = {name: one.trust_store() for name, one in self.authorities.items()}
        self.client_stores = {name: one.store(self.clients[name]) for name, one in self.authorities.items()}
        self.provider = tokens.Provider(self.folder, "trusted")
        self.tokens = {"good": self.provider.token(USER), "expired": self.provider.token(USER, -60),
                       "forged": tokens.Provider(self.folder, "stranger").token(USER)}

    def properties(self) -> dict[str, str]:
        """With OAUTHBEARER, too."""
        found = super().properties()
        found["sasl.enabled.mechanisms"] += f",{OAUTHBEARER}"
        found["sasl.oauthbearer.jwks.endpoint.url"] = self.provider.jwks.as_uri()
        found["sasl.oauthbearer.expected.audience"] = tokens.AUDIENCE
        found["sasl.oauthbearer.allow.unverified.issuer"] = "true"
        for listener in ("sasl_plaintext", "sasl_ssl"):
            prefix = f"listener.name.{listener}.oauthbearer.sasl"
            found[f"{prefix}.jaas.config"] = f"{OAUTHBEARER_CLASSES}LoginModule required;"
            found[f"{prefix}.server.callback.handler.class"] = f"{OAUTHBEARER_CLASSES}ValidatorCallbackHandler"
        return found

    def token(self, login: Login) -> str:
        return self.tokens[login.token] if login.mechanism == OAUTHBEARER else ""

    def trusted(self, login: Login) -> Path | None:
        """The certificate that the client trusts; None without TLS."""
        return self.authorities[login.trusts].certificate if login.protocol.endswith("SSL") else None

    def pair(self, login: Login) -> tuple[Path, Path] | None:
        """The client's own certificate and key."""
        pem = self.clients.get(login.certificate)
        return (pem.with_suffix(".crt"), pem.with_suffix(".key")) if pem else None


Settings = dict[str, object]


def librdkafka(site: Site, login: Login) -> Settings:
    found: Settings = {"bootstrap.servers": site.address(login.listener), "security.protocol": login.protocol}
    if authority := site.trusted(login):
        found["ssl.ca.location"] = str(authority)
    if pair := site.pair(login):
        found |= {"ssl.certificate.location": str(pair[0]), "ssl.key.location": str(pair[1])}
    if token := site.token(login):
        found |= {"sasl.mechanisms": login.mechanism, "token": token}
    elif login.mechanism:
        found |= {"sasl.mechanisms": login.mechanism, "sasl.username": login.user, "sasl.password": login.password}
    return found


def java(site: Site, login: Login) -> Settings:
    """With PEM, which came with 2.7."""
    found: Settings = {"bootstrap.servers": site.address(login.listener), "security.protocol": login.protocol,
                       "max.block.ms": login.patience_ms}
    if authority := site.trusted(login):
        found |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(authority)}
    if login.certificate:
        found |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(site.clients[login.certificate])}
    if token := site.token(login):
        file = site.folder / f"{login.token}.jwt"
        file.write_text(token)
        found |= {"sasl.mechanism": login.mechanism, "sasl.jaas.config": f"{OAUTHBEARER_CLASSES}LoginModule required;",
                  "sasl.login.callback.handler.class": f"{OAUTHBEARER_CLASSES}LoginCallbackHandler",
                  "sasl.oauthbearer.token.endpoint.url": file.as_uri()}
    elif login.mechanism:
        module = "plain.Plain" if login.mechanism == "PLAIN" else "scram.Scram"
        found |= {"sasl.mechanism": login.mechanism, "sasl.jaas.config": (
            f"org.apache.kafka.common.security.{module}LoginModule required "
            f"username={quoted(login.user)} password={quoted(login.password)};")}
    return found


def java_with_stores(site: Site, login: Login) -> Settings:
    found = java(site, login)
    if "ssl.truststore.type" in found:
        found |= {"ssl.truststore.type": "PKCS12", "ssl.truststore.location": str(site.trust_stores[login.trusts]),
                  "ssl.truststore.password": certificates.PASSWORD}
    if "ssl.keystore.type" in found:
        found |= {"ssl.keystore.type": "PKCS12", "ssl.keystore.location": str(site.client_stores[login.certificate]),
                  "ssl.keystore.password": certificates.PASSWORD, "ssl.key.password": certificates.PASSWORD}
    return found


def go(site: Site, login: Login) -> Settings:
    certificate, key = site.pair(login) or ("", "")
    return {"bootstrap": site.address(login.listener), "mechanism": login.mechanism, "user": login.user,
            "password": site.token(login) or login.password, "authority": str(site.trusted(login) or ""),
            "certificate": str(certificate), "key": str(key), "version": 1}


def kafkajs(site: Site, login: Login) -> Settings:
    found: Settings = {"brokers": [site.address(login.listener)], "connectionTimeout": PATIENCE_MS}
    if authority := site.trusted(login):
        found["ssl"] = {"ca": str(authority), **dict(zip(("cert", "key"), map(str, site.pair(login) or ())))}
    if token := site.token(login):
        found["sasl"] = {"mechanism": login.mechanism.lower(), "token": token}
    elif login.mechanism:
        found["sasl"] = {"mechanism": login.mechanism.lower(), "username": login.user, "password": login.password}
    return found


def python_sasl(site: Site, login: Login) -> Settings:
    found: Settings = {"bootstrap_servers": site.address(login.listener), "security_protocol": login.protocol}
    if token := site.token(login):
        found |= {"sasl_mechanism": login.mechanism, "token": token}
    elif login.mechanism:
        found |= {"sasl_mechanism": login.mechanism, "sasl_plain_username": login.user, "sasl_plain_password": login.password}
    return found


def kafka_python(site: Site, login: Login) -> Settings:
    files = (site.trusted(login), *(site.pair(login) or ()))
    found = python_sasl(site, login) | {"patience_ms": login.patience_ms}
    return found | dict(zip(("ssl_cafile", "ssl_certfile", "ssl_keyfile"), map(str, filter(None, files))))


def aiokafka(site: Site, login: Login) -> Settings:
    files = (site.trusted(login), *(site.pair(login) or ()))
    return python_sasl(site, login) | dict(zip(("cafile", "certfile", "keyfile"), map(str, filter(None, files))))


def interpreter(folder: str, file: str) -> Callable[[], tuple[list, dict[str, str]]]:
    """A program in Python, with the packages of one of the other suites."""
    return lambda: ([tools.python(tools.ROOT / "clients" / folder), HERE / file], {"PYTHONDONTWRITEBYTECODE": "1"})


def binary(name: str) -> Callable[[], tuple[list, dict[str, str]]]:
    return lambda: ([tools.go(HERE / "go") / name], {})


def node() -> tuple[list, dict[str, str]]:
    packages = tools.npm(tools.ROOT / "clients/kafkajs")
    return [tools.program("node", "nodejs"), HERE / "kafkajs.js"], {"NODE_PATH": str(packages)}


def jvm(folder: Path) -> Callable[[], tuple[list, dict[str, str]]]:
    return lambda: ([tools.java(), "-Xmx128m",
                     "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
                     "-cp", tools.javac(HERE / "Login.java", folder), "Login"], {})


@dataclass
class Client:
    """A client library: its program, its names for the settings, and its words for each kind of refusal."""

    name: str
    command: Callable[[], tuple[list, dict[str, str]]] | None
    settings: Callable[[Site, Login], Settings]
    errors: dict[str, str]
    # Cases that the library cannot do.
    without: tuple[str, ...] = ()

    def logins(self) -> list[Login]:
        return [login for login in LOGINS if login.case not in self.without]

    def names(self) -> list[str]:
        return [f"{self.name}-{login.case}" for login in self.logins()]

    def run(self, context: Context, site: Site, wanted: set[str]) -> list[Result]:
        """A result for every wanted case."""
        todo = {f"{self.name}-{login.case}": login for login in self.logins() if f"{self.name}-{login.case}" in wanted}
        return self.attempt(context, site, todo)

    def attempt(self, context: Context, site: Site, todo: dict[str, Login]) -> list[Result]:
        """A result for each login. A client that may have run out of its short time before the refusal gets the full time."""
        if not todo:
            return []
        results, hurried, last = [], {}, time.monotonic()
        for report in (self.ask if self.command else by_kcat)(context, site, dict(todo)):
            login, now = todo.pop(report["case"]), time.monotonic()
            result = self.judge(login, report, now - last)
            is_hurried = login.patience_ms < PATIENCE_MS and result.seconds * 1000 >= login.patience_ms / 2
            if result.outcome == FAILED and "error" in report and is_hurried:
                hurried[result.case] = replace(login, patience_ms=PATIENCE_MS)
            else:
                results.append(result)
            last = now
        late = "the program ended, or its time was up, before this case reported"
        return results + [Result(case, FAILED, late) for case in todo] + self.attempt(context, site, hurried)

    def ask(self, context: Context, site: Site, todo: dict[str, Login]) -> Iterator[dict[str, str]]:
        """What the program says came of each login."""
        command, environ = self.command()
        tasks = [{"case": case, "topic": context.topic(case), "settings": self.settings(site, login)}
                 for case, login in todo.items()]
        folder = Path(tempfile.mkdtemp(dir=context.temp()))
        file = folder / "logins.json"
        file.write_text(json.dumps(tasks))
        if self.settings in (java, java_with_stores):
            command.append(properties_files(folder / "properties", tasks))
        for line in lines_of(command, {**os.environ, **environ, "COMPAT_LOGINS": str(file)}, LIMIT_S, context):
            if line.startswith("{"):
                yield json.loads(line)
            else:
                context.note(line)

    def judge(self, login: Login, report: dict[str, str], seconds: float) -> Result:
        case = report["case"]
        if not login.refusal:
            good = report.get("read") == case
            return Result(case, PASSED if good else FAILED, "" if good else str(report.get("error") or report), seconds)
        if "error" not in report:
            return Result(case, FAILED, f"was served, though the {login.refusal} is wrong", seconds)
        if not re.search(self.errors[login.refusal], report["error"]):
            return Result(case, FAILED, f"says {report['error']!r}, expected {self.errors[login.refusal]!r}", seconds)
        return Result(case, PASSED, "", seconds)


def properties_files(folder: Path, tasks: list[dict]) -> Path:
    """The tasks as files of Java properties."""
    folder.mkdir()
    for task in tasks:
        lines = {"topic": task["topic"], **task["settings"]}
        text = "".join(f"{key}={value}\n".replace("\\", "\\\\") for key, value in lines.items())
        (folder / f"{task['case']}.properties").write_text(text)
    return folder


def by_kcat(context: Context, site: Site, todo: dict[str, Login]) -> Iterator[dict[str, str]]:
    """What kcat says for each login: a line in, and the partition out."""
    for case, login in todo.items():
        settings = {**librdkafka(site, login), "message.timeout.ms": login.patience_ms}
        words = [tools.program("kcat", "kcat"), "-t", context.topic(case), "-p", "0",
                 *(word for key, value in settings.items() for word in ("-X", f"{key}={value}"))]
        done = subprocess.run([*words, "-P"], input=case, capture_output=True, text=True, timeout=30, check=False)
        if done.returncode == 0:
            done = subprocess.run([*words, "-C", "-e", "-q", "-m", str(PATIENCE_MS // 1000)], stdin=subprocess.DEVNULL,
                                  capture_output=True, text=True, timeout=30, check=False)
        yield {"case": case, **({"error": done.stderr} if done.returncode else {"read": done.stdout.rstrip("\n")})}


# The broker's own words, which these clients pass on.
WRONG_LOGIN = (r"Authentication failed: Invalid username or password"
               r"|Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-\d+")
BAD_CERTIFICATE = r"alert certificate unknown|alert unknown ca"
INVALID_TOKEN = r"\{\W*status\W*invalid_token\W*\}"
LIBRDKAFKA = {
    "credentials": WRONG_LOGIN, "token": INVALID_TOKEN,
    "mechanism": r"Unsupported SASL mechanism: broker's supported mechanisms: PLAIN\b",
    "authority": "certificate verify failed", "certificate": BAD_CERTIFICATE,
    "no-tls": r"connecting to a SSL listener\?|brokers are down", "no-tls-there": "SSL handshake failed|brokers are down",
    "no-login": "broker might require SASL authentication|brokers are down",
}
JAVA = {
    "credentials": f"SaslAuthenticationException: ({WRONG_LOGIN})",
    "token": f"SaslAuthenticationException: {INVALID_TOKEN}",
    "mechanism": r"UnsupportedSaslMechanismException: .*'SCRAM-SHA-512' not enabled .* enabled mechanisms are \[PLAIN\]",
    "authority": "SslAuthenticationException: SSL handshake failed",
    **dict.fromkeys(("no-tls", "no-tls-there", "no-login"), "TimeoutException: .*metadata"),
}
# It tells an end of the connection from an answer only now and then.
CLOSED = "Error receiving reply from server|socket disconnected"
KAFKA_PYTHON = {
    "credentials": f"SaslAuthenticationFailed|{CLOSED}",
    "token": f"SaslAuthenticationFailed|Unrecognized response during authentication|{CLOSED}",
    "mechanism": f"UnsupportedSaslMechanism|{CLOSED}",
    "authority": "CERTIFICATE_VERIFY_FAILED",
    "certificate": f"ALERT_CERTIFICATE_UNKNOWN|ALERT_UNKNOWN_CA|SSLEOFError|{CLOSED}",
    "no-tls": CLOSED, "no-tls-there": "closed by server during handshake|Handshake failed", "no-login": CLOSED,
}
# These send no certificate of an authority that the broker does not ask for.
CAREFUL = ("untrusted-client-certificate",)
# kcat has no callback for a token of one's own, and Java 2.1 makes only unsecured ones.
WITH_TOKEN = tuple(login.case for login in LOGINS if login.mechanism == OAUTHBEARER)
CLIENTS = [
    # Before 2.6.1 librdkafka sends a wrong nonce at the end of SCRAM, which Apache Kafka refuses since 3.8.1.
    Client("kcat", None, librdkafka, LIBRDKAFKA,
           tuple(f"{protocol}-{mechanism}" for protocol in ("SASL_PLAINTEXT", "SASL_SSL") for mechanism in MECHANISMS[1:])
           + WITH_TOKEN),
    Client("confluent-kafka", interpreter("confluent-kafka", "confluent.py"), librdkafka, LIBRDKAFKA, CAREFUL),
    Client("java", jvm(APACHE_KAFKA), java, JAVA, CAREFUL),
    Client("java-2.1", jvm(JAVA_2_1), java_with_stores, JAVA, CAREFUL + WITH_TOKEN),
    Client("franz-go", binary("franz-go"), go, {
        "credentials": f"SASL_AUTHENTICATION_FAILED: .*({WRONG_LOGIN})",
        "token": "SASL_AUTHENTICATION_FAILED: .*invalid_token", "mechanism": "UNSUPPORTED_SASL_MECHANISM",
        "authority": "signed by unknown authority", "no-tls": "is this a plaintext connection speaking to a tls endpoint",
        # Only the first request on the closed connection gets the hint, and a second one may be reported instead.
        "no-tls-there": "is TLS misconfigured", "no-login": "is SASL missing|the broker connection has died",
    }, CAREFUL),
    Client("sarama", binary("sarama"), go, {
        "credentials": f"SASL Authentication failed: ({WRONG_LOGIN})",
        "token": f"SASL Authentication failed: ({INVALID_TOKEN}|.* SASL mechanism OAUTHBEARER)",
        "mechanism": "run out of available brokers",
        "authority": "signed by unknown authority", **dict.fromkeys(("no-tls", "no-tls-there", "no-login"), "EOF$"),
    }, CAREFUL),
    Client("kafkajs", node, kafkajs, {
        "credentials": f"KafkaJSSASLAuthenticationError: .*({WRONG_LOGIN})",
        # It goes on as if the answer were good.
        "token": "Request is not valid given the current SASL state|Closed connection",
        "mechanism": "The broker does not support the requested SASL mechanism", "authority": "self-signed certificate",
        "certificate": BAD_CERTIFICATE, "no-tls": "Closed connection",
        "no-tls-there": "disconnected before secure TLS connection was established", "no-login": "Closed connection",
    }),
    Client("kafka-python", interpreter("kafka-python", "kafka_python.py"), kafka_python, KAFKA_PYTHON),
    Client("kafka-python-3", interpreter("kafka-python-3", "kafka_python.py"), kafka_python, KAFKA_PYTHON),
    Client("aiokafka", interpreter("aiokafka", "asynchronous.py"), aiokafka, {
        "credentials": f"SaslAuthenticationFailed: ({WRONG_LOGIN})",
        "token": "No broker metadata found|Connection at .* closed", "mechanism": "UnsupportedSaslMechanismError",
        "authority": "CERTIFICATE_VERIFY_FAILED", **dict.fromkeys(("certificate", "no-tls", "no-login"), "Connection at .* closed"),
        "no-tls-there": "Unable connect",
    }),
]


@dataclass
class SecuritySuite:
    """Cases CLIENT-PROTOCOL-MECHANISM, and CLIENT-FAULT."""

    name: str
    version: str
    cases: tuple[str, ...] = tuple(name for client in CLIENTS for name in client.names())

    def names(self) -> list[str]:
        return list(self.cases)

    def only(self, names: Collection[str]) -> SecuritySuite:
        return replace(self, cases=tuple(name for name in self.cases if name in names))

    def build(self, _context: Context) -> None:
        for client in CLIENTS:
            if client.command and not set(client.names()).isdisjoint(self.cases):
                client.command()

    def run(self, context: Context) -> Iterator[Result]:
        site = Site(context.temp(), [USER])
        broker = context.own_broker(site.properties())
        site.add_scram_users()
        wanted = set(self.cases)
        with wire.Connection(broker.bootstrap, timeout=60) as connection:
            topics = [{"name": context.topic(name), "num_partitions": 1, "replication_factor": 1} for name in wanted]
            connection.call(schema.CREATE_TOPICS, 5, {"timeout_ms": 60000, "topics": topics})
            session.settle(connection, context.topic("settled"))
        with ThreadPoolExecutor(ABREAST) as pool:
            for results in pool.map(lambda client: client.run(context, site, wanted), CLIENTS):
                yield from results


SUITES = [SecuritySuite("security", f"10 clients, {kcat.version()}")]
