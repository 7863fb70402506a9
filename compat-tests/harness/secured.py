"""A broker with listeners for TLS and SASL, and the users that it knows."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import product
from pathlib import Path

from . import certificates, tools
from .broker import free_port

# Listeners by name, with their protocols. PLAINTEXT is for setting things up; STORE has its key in a PKCS#12 store, and
# takes PLAIN alone.
LISTENERS = {name: name for name in ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")} | {"STORE": "SASL_SSL"}
MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]
# Users of PLAIN and of SCRAM have passwords of their own, so that neither can stand in for the other.
PASSWORDS = {"PLAIN": "plain, \"quoted\" = secret", "SCRAM-SHA-256": "scram-256-secret", "SCRAM-SHA-512": "scram-512-secret"}


@dataclass
class Secured:
    """The files, addresses and properties of such a broker."""

    folder: Path
    users: list[str]

    def __post_init__(self) -> None:
        self.authority = certificates.Authority(self.folder, "authority")
        self.stranger = certificates.Authority(self.folder, "stranger")
        self.ports = {name: free_port() for name in LISTENERS}

    def address(self, listener: str) -> str:
        return f"127.0.0.1:{self.ports[listener]}"

    def properties(self) -> dict[str, str]:
        """What the broker is started with."""
        server = self.authority.issue("server", certificates.RSA)
        store = self.authority.store(self.authority.issue("server-of-store", certificates.EC))
        found = {
            "listeners": ",".join(f"{name}://{self.address(name)}" for name in LISTENERS),
            "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in LISTENERS.items()),
            "ssl.keystore.type": "PEM", "ssl.keystore.location": str(server),
            "ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.authority.certificate),
            "ssl.client.auth": "requested",
            "listener.name.store.ssl.keystore.type": "PKCS12", "listener.name.store.ssl.keystore.location": str(store),
            "listener.name.store.ssl.keystore.password": certificates.PASSWORD,
            "listener.name.store.ssl.key.password": certificates.PASSWORD,
            "sasl.enabled.mechanisms": ",".join(MECHANISMS), "listener.name.store.sasl.enabled.mechanisms": "PLAIN",
        }
        for listener in ("sasl_plaintext", "sasl_ssl", "store"):
            found[f"listener.name.{listener}.plain.sasl.jaas.config"] = self.plain_users()
            for mechanism in MECHANISMS[1:]:
                key = f"listener.name.{listener}.{mechanism.lower()}.sasl.jaas.config"
                found[key] = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        return found

    def plain_users(self) -> str:
        users = "".join(f" user_{name}={quoted(PASSWORDS['PLAIN'])}" for name in self.users)
        return f"org.apache.kafka.common.security.plain.PlainLoginModule required{users};"

    def add_scram_users(self) -> None:
        """Gives the users their SCRAM passwords, as an administrator does. One request changes a user's password for one
        mechanism; Apache Kafka refuses a second."""
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda one: self.kafka_configs(
                "--alter", "--entity-type", "users", "--entity-name", one[0],
                "--add-config", f"{one[1]}=[iterations=4096,password={PASSWORDS[one[1]]}]"), product(self.users, MECHANISMS[1:])))

    def kafka_configs(self, *arguments: str) -> str:
        """What kafka-configs prints."""
        done = subprocess.run(
            [tools.java(), "-Xmx128m",
             "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", tools.maven(tools.ROOT / "apache-kafka"),
             "org.apache.kafka.tools.ConfigCommand", "--bootstrap-server", self.address("PLAINTEXT"), *arguments],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 0, f"kafka-configs exited with {done.returncode}: {done.stdout[-300:]} {done.stderr[-500:]}"
        return done.stdout


def quoted(text: str) -> str:
    """A value as a JAAS line has it."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
