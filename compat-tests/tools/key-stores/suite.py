"""Keystores, truststores and keys, made by keytool and openssl in their usual variants, are read as Apache Kafka reads them.

For each set of `ssl.*` keys, Apache Kafka's `DefaultSslEngineFactory` and the broker either both refuse, or both show the same
certificates and let the same clients in.
"""

import shlex
import socket
import ssl
import struct
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from harness import certificates, tools
from harness.broker import PROTOCOLS, free_port
from harness.context import Context
from harness.suite import Skip, Suite

SUITE = Suite("key-stores", "keytool, openssl, Apache Kafka 4.4.0")
SUITES = [SUITE]
PASSWORD, OWN = "store-secret", "key-secret"
LEGACY = "-provider legacy -provider default"
CLIENTS = ("alice", "bob")
API_VERSIONS = struct.pack(">ihhih", 10, 18, 0, 1, -1)


@dataclass(frozen=True)
class Variant:
    """The settings of a listener, without `ssl.` in front."""

    settings: dict[str, str]
    # What the broker says if it must refuse them.
    refusal: str = ""
    # Java does not read them, or not in all its versions, but the broker must.
    is_extra: bool = False


class Site:
    """A folder with certificates, and the JVM. `rsa`, `ec` and `alice` are signed by an intermediate CA, and `bob` by another CA."""

    def __init__(self, context: Context) -> None:
        if context.options.broker == "kafka" or context.brokers.external:
            raise Skip("compares this broker with Apache Kafka")
        self.context, self.folder = context, context.temp() / "stores"
        self.folder.mkdir()
        java, *arguments = tools.java_client(Path(__file__).parent / "Stores.java", tools.ROOT / "apache-kafka")
        with open(self.folder / "java.log", "wb") as log:
            self.java = subprocess.Popen([java, "--add-exports=java.base/sun.security.tools.keytool=ALL-UNNAMED", *arguments],
                                         stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, cwd=self.folder, encoding="utf-8")
        context.on_close(self.close)
        self.write("openssl.cnf", certificates.CONFIG.encode())
        for name, issuer in [("root", ""), ("other", ""), ("middle", "root")]:
            self.certificate(name, issuer, certificates.EC, "basicConstraints=critical,CA:TRUE")
        for name, issuer in [("rsa", "middle"), ("ec", "middle"), ("ec2", "middle"), ("alice", "middle"), ("bob", "other")]:
            self.certificate(name, issuer, certificates.RSA if name == "rsa" else certificates.EC, "subjectAltName=IP:127.0.0.1")
            issuers = ["middle.crt", "root.crt"] if issuer == "middle" else ["other.crt"]
            self.write(f"{name}.chain", *map(self.read, [f"{name}.crt", *issuers]))
            self.write(f"{name}.pem", self.read(f"{name}.key"), self.read(f"{name}.chain"))
            self.export(f"{name}.p12", f"-in {name}.pem -name {name}")

    def close(self) -> None:
        self.java.kill()
        self.java.communicate()

    def certificate(self, name: str, issuer: str, kind: list[str], extension: str) -> None:
        signed = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else ""
        self.openssl(f"req -x509 -config openssl.cnf -days 2 -nodes {' '.join(kind)} -subj /CN={name} -out {name}.crt "
                     f"-keyout {name}.key {signed} -addext {extension}")

    def read(self, name: str) -> bytes:
        return (self.folder / name).read_bytes()

    def write(self, name: str, *pieces: bytes) -> str:
        (self.folder / name).write_bytes(b"".join(pieces))
        return name

    def openssl(self, line: str) -> None:
        subprocess.run([tools.program("openssl", "openssl"), *shlex.split(line)], cwd=self.folder, check=True, capture_output=True)

    def export(self, name: str, options: str, password: str = PASSWORD) -> str:
        self.openssl(f"pkcs12 -export -out {name} -passout pass:{password} {options}")
        return name

    def ask(self, *words: str) -> str:
        print(*words, sep="\t", file=self.java.stdin, flush=True)
        answer = self.java.stdout.readline().strip()
        assert answer, f"{words}: {self.read('java.log').decode()[-500:]}"
        return answer

    def keytool(self, line: str) -> None:
        self.ask("keytool", *shlex.split(line), "-noprompt")

    def convert(self, name: str, kind: str, *keys: str, options: str = "", password: str = PASSWORD) -> str:
        for key in keys:
            self.keytool(f"-importkeystore -srckeystore {key}.p12 -srcstorepass {PASSWORD} -srcalias {key} -destkeystore {name} "
                         f"-deststoretype {kind} -deststorepass {password} {options or f'-destkeypass {password}'}")
        return name

    def trust(self, name: str, kind: str, *trusted: str, options: str = "") -> str:
        for one in trusted:
            self.keytool(f"-importcert -alias {one} -file {one}.crt -keystore {name} -storetype {kind} -storepass {PASSWORD} {options}")
        return name

    def shown(self, port: int, client: str | None = None, suite: str | None = None) -> str | None:
        """The name in the certificate of a listener, if it leads to the root, and the listener answers this client."""
        context = ssl.create_default_context(cafile=self.folder / "root.crt")
        # The certificates have no more extensions than Java needs.
        context.verify_flags = ssl.VERIFY_DEFAULT
        if client:
            context.load_cert_chain(self.folder / f"{client}.pem")
        if suite:
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            context.set_ciphers(suite)
        try:
            with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 60), server_hostname="127.0.0.1") as connection:
                connection.sendall(API_VERSIONS)
                return str(connection.getpeercert()["subject"][0][0][1]) if connection.recv(1) else None
        except (ssl.SSLError, ConnectionError):
            return None

    def behaviour(self, port: int, variant: Variant) -> list[str | None]:
        if "client.auth" in variant.settings:
            return [self.shown(port, client) for client in CLIENTS]
        return [self.shown(port, suite=suite) for suite in (None, "ECDHE+aRSA+AESGCM", "ECDHE+ECDSA+AESGCM")]

    def full(self, variant: Variant) -> dict[str, str]:
        return {f"ssl.{key}": str(self.folder / value) if key.endswith("location") else value for key, value in variant.settings.items()}

    def compare(self, variants: list[Variant]) -> None:
        ports = {free_port(): variant for variant in variants if not variant.refusal}
        self.listen(ports)
        for port, variant in ports.items():
            ours, theirs = self.behaviour(port, variant), self.apache_kafka(variant)
            assert any(ours), f"{variant}: no client gets in"
            assert variant.is_extra or ours == theirs, f"{variant}: {ours}, but Apache Kafka {theirs}"
        for variant in (variant for variant in variants if variant.refusal):
            theirs = self.apache_kafka(variant)
            assert isinstance(theirs, str) or not any(theirs), f"{variant}: Apache Kafka serves"
            file = self.properties({"listeners": "SSL://127.0.0.1:0", **self.full(variant)})
            done = self.ottla("config", "check", file)
            assert done.returncode == 1 and variant.refusal in done.stdout, f"{variant}: {done.stdout}{done.stderr}"
            assert ("damaged" in done.stdout) == ("damaged" in variant.refusal), f"{variant}: {done.stdout}"

    def apache_kafka(self, variant: Variant) -> list[str | None] | str:
        answer = self.ask("serve", *(f"{key}={value}" for key, value in self.full(variant).items()))
        return self.behaviour(int(answer), variant) if answer.isdigit() else answer

    def listen(self, ports: dict[int, Variant]) -> None:
        """Starts a broker with a listener for each variant."""
        self.context.own_broker({
            "listeners": f"PLAINTEXT://127.0.0.1:{free_port()}," + ",".join(f"L{port}://127.0.0.1:{port}" for port in ports),
            "listener.security.protocol.map": f"{PROTOCOLS}," + ",".join(f"L{port}:SSL" for port in ports),
            **{f"listener.name.l{port}.{key}": value for port, variant in ports.items() for key, value in self.full(variant).items()}})

    def properties(self, settings: dict[str, str]) -> str:
        return self.write("settings.properties", "".join(f"{key}={value}\n" for key, value in settings.items()).encode())

    def ottla(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.context.broker().binary, *arguments], cwd=self.folder, capture_output=True, text=True, check=False,
                              timeout=120)


site_of = cache(Site)


def keystore(file: str, kind: str = "JKS", password: str | None = PASSWORD, key: str | None = None) -> dict[str, str]:
    settings = {"keystore.location": file, "keystore.type": kind, "keystore.password": password, "key.password": key}
    return {name: value for name, value in settings.items() if value is not None}


def truststore(file: str, kind: str = "JKS", password: str | None = PASSWORD) -> dict[str, str]:
    own = {} if password is None else {"truststore.password": password}
    return {**keystore("ec.pem", "PEM", None), "client.auth": "required", "truststore.location": file, "truststore.type": kind, **own}


def elements(der: bytes) -> Iterator[tuple[int, bytes, bytes]]:
    """Tag, content and all bytes of each element."""
    while der:
        start = 2 + (der[1] & 0x7f if der[1] > 0x80 else 0)
        end = start + (int.from_bytes(der[2:start]) if start > 2 else der[1])
        yield der[0], der[start:end], der[:end]
        der = der[end:]


def indefinite(der: bytes) -> bytes:
    """The same with indefinite lengths and long strings in pieces, as Bouncy Castle writes it."""
    def encode(tag: int, content: bytes, whole: bytes) -> bytes:
        if tag == 4 and len(content) > 100:
            pieces = (content[at:at + 100] for at in range(0, len(content), 100))
            return b"\x24\x80" + b"".join(bytes([4, len(piece)]) + piece for piece in pieces) + b"\0\0"
        return bytes([tag, 0x80]) + indefinite(content) + b"\0\0" if tag & 0x20 else whole
    return b"".join(encode(*element) for element in elements(der))


@SUITE.case
def keystores_of_keytool(context: Context) -> None:
    """JKS, JCEKS and PKCS#12, under each other's type, with passwords of keys, and with several keys."""
    site = site_of(context)
    jks, p12 = site.convert("k.jks", "JKS", "rsa"), site.convert("k.p12", "PKCS12", "ec")
    own = site.convert("own.jks", "JKS", "ec", options=f"-destkeypass {OWN}")
    # The recipe of Apache Kafka's documentation.
    made = f"-keystore made.jks -storetype JKS -storepass {PASSWORD} -alias localhost"
    site.keytool(f"-genkeypair {made} -keypass {PASSWORD} -keyalg EC -dname CN=made")
    site.keytool(f"-certreq {made} -file made.csr -ext SAN=IP:127.0.0.1")
    site.openssl("x509 -req -in made.csr -CA root.crt -CAkey root.key -set_serial 2 -copy_extensions copy -out made.crt")
    site.trust("made.jks", "JKS", "root")
    site.keytool(f"-importcert {made} -file made.crt")
    site.keytool(f"-genseckey -keystore {p12} -storepass {PASSWORD} -alias secret -keyalg AES -keysize 128")
    site.compare([
        *(Variant(keystore(file, kind)) for file in (jks, p12) for kind in ("JKS", "PKCS12")),
        Variant(keystore(jks, "JCEKS")),
        Variant(keystore("made.jks", "jks", key=PASSWORD)),
        Variant(keystore(own, key=OWN)),
        Variant(keystore(site.convert("k.jceks", "JCEKS", "ec", options=f"-destkeypass {OWN}"), "JCEKS", key=OWN)),
        Variant(keystore(site.convert("umlaut.jks", "JKS", "ec", password="sécret€"), password="sécret€")),
        Variant(keystore(site.convert("legacy.p12", "PKCS12", "ec", options="-J-Dkeystore.pkcs12.legacy="))),
        *(Variant(keystore(site.convert(f"several-{kind}-{keys[0]}", kind, *keys)))
          for kind, keys in [("JKS", ["ec", "rsa", "ec2"]), ("PKCS12", ["ec", "ec2"]), ("PKCS12", ["ec2", "rsa", "ec"])]),
        Variant(keystore(site.write("more.jks", site.read(jks), b"\n"))),
        Variant(keystore(jks, password="wrong"), "the password is wrong"),
        Variant(keystore(p12, password="wrong"), "the password is wrong"),
        Variant(keystore(jks, password=None), "also needs ssl.keystore.password"),
        Variant(keystore(own), "set ssl.key.password"),
        Variant(keystore(own, key="wrong"), "ssl.key.password does not decrypt"),
        Variant(keystore(jks, "PEM", None), "is a JKS file: set ssl.keystore.type=JKS"),
        Variant(keystore(site.trust("empty.jks", "JKS", "root")), "it looks like a truststore"),
        *(Variant(keystore(site.write(f"cut-{file}", site.read(file)[:-30])), "is damaged or cut off") for file in (jks, p12)),
    ])


@SUITE.case
def keystores_of_openssl(context: Context) -> None:
    """PKCS#12 with old and new algorithms, an empty password, a password of the key, and indefinite lengths."""
    site = site_of(context)

    def exported(options: str, password: str = PASSWORD) -> dict[str, str]:
        name = "".join(filter(str.isalnum, options + password)) + ".p12"
        return keystore(site.export(name, f"-in ec.pem {options}", password), "PKCS12", password)

    # No tool gives a key a password of its own, but Java's `KeyStore` does. Two encrypted keys of one length can be exchanged.
    site.openssl(f"pkcs8 -topk8 -v1 PBE-SHA1-3DES -in ec.key -passout pass:{OWN} -outform DER -out own.der")
    plain, own = site.read(exported("-keypbe PBE-SHA1-3DES -nomac")["keystore.location"]), site.read("own.der")
    at = plain.index(own[:20])
    site.write("own.p12", plain[:at], own, plain[at + len(own):])
    site.compare([
        *(Variant(exported(options)) for options in [
            "", "-legacy", "-legacy -descert", "-nomac", "-certpbe NONE", "-nomaciter -noiter", "-macalg sha1", "-macalg sha512",
            "-keypbe AES-128-CBC -certpbe AES-128-CBC", "-legacy -keypbe PBE-SHA1-RC4-128 -certpbe PBE-SHA1-RC2-128",
            "-certfile other.crt -name Broker -caname one -caname two"]),
        *(Variant(exported(options, "")) for options in ["", "-legacy"]),
        *(Variant(exported(options), is_extra=True) for options in ["-keypbe NONE", "-keypbe AES-192-CBC -certpbe DES-EDE3-CBC"]),
        Variant(exported("", "sécret€"), is_extra=True),
        Variant(keystore("own.p12", key=OWN)),
        Variant(keystore(site.write("ber.p12", indefinite(site.read("rsa.p12"))))),
        Variant(keystore(site.write("more.p12", site.read("rsa.p12"), b"\n"))),
        Variant(keystore("own.p12"), "set ssl.key.password"),
        Variant(exported("-keypbe CAMELLIA-256-CBC"), "which is not supported"),
        Variant(exported("-nocerts"), "contains no certificate for its private key"),
        Variant(keystore("ec.pem"), "set ssl.keystore.type=PEM"),
        Variant(keystore(site.write("nothing.p12")), "is empty"),
    ])


@SUITE.case
def encrypted_pem_keys(context: Context) -> None:
    """Each scheme of `openssl pkcs8`."""
    site = site_of(context)

    def encrypted(options: str, password: str | None = OWN) -> dict[str, str]:
        name = "".join(filter(str.isalnum, options))
        site.openssl(f"pkcs8 -topk8 {LEGACY} {options} -in rsa.key -passout pass:{OWN} -out {name}.key")
        return keystore(site.write(f"{name}.pem", site.read(f"{name}.key"), site.read("rsa.chain")), "PEM", None, password)

    site.compare([
        *(Variant(encrypted(f"-v1 PBE-{scheme}")) for scheme in ["SHA1-3DES", "MD5-DES", "SHA1-RC2-40", "SHA1-RC2-128", "SHA1-RC4-40",
                                                                  "SHA1-RC4-128"]),
        *(Variant(encrypted(f"-v1 PBE-{scheme}"), is_extra=True) for scheme in ["SHA1-2DES", "SHA1-DES", "SHA1-RC2-64", "MD5-RC2-64"]),
        *(Variant(encrypted(options), is_extra=True) for options in ["-v2 aes-256-cbc", "-v2 des3 -v2prf hmacWithSHA1", "-scrypt"]),
        *(Variant(encrypted(f"-v1 PBE-{scheme}", "wrong"), "ssl.key.password does not decrypt") for scheme in ["MD5-DES", "SHA1-RC4-128"]),
        Variant(encrypted("-v1 PBE-SHA1-3DES -noiter", None), "set ssl.key.password"),
        Variant(encrypted("-v2 camellia-128-cbc"), "whose encryption is not supported"),
    ])


@SUITE.case
def truststores(context: Context) -> None:
    """The same clients get in; without a password, too. Of a key's certificates only the first is trusted."""
    site = site_of(context)
    jks, p12 = site.trust("t.jks", "JKS", "root"), site.trust("t.p12", "PKCS12", "other")
    plain = "-J-Dkeystore.pkcs12.certProtectionAlgorithm=NONE"
    site.openssl("x509 -in other.crt -addtrust clientAuth -out trusted.pem")
    site.openssl("x509 -in other.crt -outform DER -out other.der")
    site.compare([
        *(Variant(truststore(file, kind)) for file in (jks, p12) for kind in ("JKS", "PKCS12")),
        Variant(truststore(jks, password=None)),
        Variant(truststore(site.trust("both.jks", "JKS", "root", "other"))),
        Variant(truststore(site.trust("t.jceks", "JCEKS", "other"), "JCEKS", None)),
        Variant(truststore(site.trust("legacy-trust.p12", "PKCS12", "root", options="-J-Dkeystore.pkcs12.legacy="))),
        Variant(truststore(site.trust("plain.p12", "PKCS12", "root", options=plain), password=None)),
        *(Variant(truststore(site.trust(site.convert(f"mixed-{kind}", kind, "ec"), kind, "other"))) for kind in ("JKS", "PKCS12")),
        Variant(truststore("bob.p12")),
        Variant(truststore("trusted.pem", "PEM", None)),
        Variant(truststore(site.export("unmarked.p12", "-nokeys -in root.crt")), is_extra=True),
        Variant({**keystore("ec.p12"), "truststore.location": p12}),
        Variant(truststore(p12, password=None), "set ssl.truststore.password"),
        Variant(truststore(jks, password="wrong"), "the password is wrong"),
        Variant(truststore("other.der"), "is a single certificate in DER"),
    ])


@SUITE.case
def command_line(context: Context) -> None:
    """`--command-config` reads JKS stores, and of several keys takes the one whose CA the broker trusts."""
    site = site_of(context)
    ports = {free_port(): Variant(truststore(f"{trusted}.crt", "PEM", None)) for trusted in ("root", "other")}
    site.listen(ports)
    own = keystore(site.convert("client.jks", "JKS", *CLIENTS, options=f"-destkeypass {OWN}"), key=OWN)
    client = Variant({**own, "truststore.location": site.trust("client-trust.jks", "JKS", "root")})
    file = site.properties({"security.protocol": "SSL", **site.full(client)})
    for port in ports:
        done = site.ottla("topic", "list", "--bootstrap-server", f"127.0.0.1:{port}", "--command-config", file)
        assert done.returncode == 0, done.stderr
