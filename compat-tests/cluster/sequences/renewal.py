"""The certificates that the nodes use between each other, and their renewal with a new CA as docs/secured-cluster.md describes it."""

import itertools
import socket
import ssl
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from harness import certificates

HANDSHAKE_S = 30


class Identity(NamedTuple):
    authority: Path
    key: Path


class Certificates:
    """All nodes read the same two files."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.generations = folder, itertools.count(1)
        self.keystore, self.truststore = folder / "keystore.pem", folder / "truststore.pem"
        self.current = self.issue()
        install(self.keystore, self.current.key)
        install(self.truststore, self.current.authority)

    def issue(self) -> Identity:
        authority = certificates.Authority(self.folder, f"authority-{next(self.generations)}")
        return Identity(authority.certificate, authority.issue("node", certificates.EC, "serverAuth,clientAuth"))

    def settings(self) -> dict[str, str]:
        return {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(self.keystore), "ssl.client.auth": "required",
                "ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.truststore)}

    def renew(self) -> Iterator[tuple[str, Callable[[int], bool]]]:
        """Changes one file at a time. After each change it yields what the listeners must do now, and a test for a port."""
        old, new = self.current, self.issue()
        self.current = new
        install(self.truststore, old.authority, new.authority)
        yield "trust both CAs", lambda port: connects(port, old.authority, new.key)
        install(self.keystore, new.key)
        yield "present the new certificate", lambda port: connects(port, new.authority, new.key)
        install(self.truststore, new.authority)
        yield "refuse the old CA", lambda port: connects(port, new.authority, new.key) and not connects(port, new.authority, old.key)


def install(store: Path, *sources: Path) -> None:
    """A node never sees half a file."""
    draft = store.with_suffix(".new")
    draft.write_text("".join(source.read_text() for source in sources))
    draft.replace(store)


def connects(port: int, trusted: Path, key: Path) -> bool:
    context = ssl.create_default_context(cafile=trusted)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    # In TLS 1.3, the handshake of a client ends before the server has checked its certificate.
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.load_cert_chain(key)
    try:
        with socket.create_connection(("127.0.0.1", port), HANDSHAKE_S) as plain, context.wrap_socket(plain, server_hostname="localhost"):
            return True
    except OSError:
        return False
