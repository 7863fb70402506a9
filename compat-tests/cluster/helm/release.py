"""A release of the chart in a real Kubernetes, and its clients."""

import contextlib
import json
import os
import secrets
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from cluster.helm.chart import CHART, Tree
from harness import rclone, tools
from harness.certificates import EC, Authority, openssl
from harness.context import Context
from harness.engines.docker import DROP_IN, IMAGE, Docker
from harness.engines.kubernetes import Kubernetes
from harness.engines.packages import HELM_VERSION, KUBERNETES_VERSION
from harness.engines.sandbox import ADDRESS, PATIENCE_S
from harness.suite import Suite
from harness.waiting import assert_eventually, wait_until

SUITE = Suite("helm-pods", f"Kubernetes {KUBERNETES_VERSION}, Helm {HELM_VERSION}")
RELEASE = "kafka"
OUTSIDE = [{"host": f"kafka-{node}.example", "port": 30000 + node} for node in range(1, 6)]
PASSWORDS = {"admin": "admin-secret", "alice": 'a"l\\i${env:HOME}ce', "bob": "bob-secret"}
# The Prometheus Operator would define this kind.
SERVICE_MONITOR = {
    "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "servicemonitors.monitoring.coreos.com"},
    "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": "ServiceMonitor", "plural": "servicemonitors"},
             "versions": [{"name": "v1", "served": True, "storage": True,
                           "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}}

# The entries of Secrets, by their names.
Secrets = dict[str, dict[str, str]]


class World:
    """What the cases share: Kubernetes, the tools and a CA."""

    def __init__(self, context: Context) -> None:
        self.context, self.kcat = context, tools.program("kcat", "kcat")
        self.rclone, self.python = tools.conda("rclone", f"rclone={rclone.VERSION}"), tools.python(tools.ROOT / "clients/confluent-kafka")
        self.authority, self.docker = Authority(context.temp(), "authority"), Docker(context)
        self.kubernetes = Kubernetes(context, self.docker, ["store.example", *(str(address["host"]) for address in OUTSIDE)])
        self.sandbox = self.kubernetes.sandbox
        self.sandbox.environment["AWS_EC2_METADATA_DISABLED"] = "true"
        self.kubernetes.load(IMAGE)
        self.kubernetes.load(DROP_IN)
        self.kubernetes.apply(SERVICE_MONITOR)

    def folder(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self.context.temp()))

    def certificate(self, names: list[str]) -> dict[str, str]:
        """The entries of a Secret as cert-manager makes it."""
        folder, authority = self.folder(), self.authority
        openssl("req", "-x509", "-config", authority.folder / "openssl.cnf", "-days", "2", "-nodes", *EC, "-subj", "/CN=server",
                "-CA", authority.certificate, "-CAkey", authority.key, "-out", folder / "crt", "-keyout", folder / "key",
                "-addext", "basicConstraints=critical,CA:FALSE", "-addext", f"subjectAltName={','.join(f'DNS:{name}' for name in names)}")
        key, chain = (folder / "key").read_text(), (folder / "crt").read_text()
        return {"tls.key": key, "tls.crt": chain, "tls-combined.pem": key + chain, "ca.crt": authority.certificate.read_text()}

    @contextlib.contextmanager
    def store(self) -> Iterator[tuple[Tree, Secrets, Path]]:
        """An S3 server with TLS. Yields the values and Secrets for it, and the folder of its bucket."""
        folder, certificate = self.folder(), self.certificate(["store.example"])
        keys = {"AWS_ACCESS_KEY_ID": secrets.token_hex(8), "AWS_SECRET_ACCESS_KEY": secrets.token_hex(16)}
        (folder / "buckets/archive").mkdir(parents=True)
        (folder / "both.pem").write_text(certificate["tls-combined.pem"])
        with open(folder / "log", "wb") as log:
            server = self.sandbox.popen(self.rclone, "serve", "s3", f"--addr={ADDRESS}:8443",
                                        f"--auth-key={','.join(keys.values())}", f"--cert={folder}/both.pem", f"--key={folder}/both.pem",
                                        folder / "buckets", stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        try:
            self.sandbox.wait_for("bash", "-c", f": </dev/tcp/{ADDRESS}/8443")
            values = {"url": "s3://archive/kafka", "endpoint": "https://store.example:8443", "existingSecret": "keys", "caSecret": "store"}
            yield values, {"keys": keys, "store": certificate}, folder / "buckets/archive"
        finally:
            os.killpg(server.pid, signal.SIGKILL)
            server.wait()


@cache
def world_of(context: Context) -> World:
    return World(context)


class Release:
    """It has a namespace of its own, so that no DNS cache knows its names. That ends with the `with` block."""

    def __init__(self, context: Context) -> None:
        self.world = world_of(context)
        self.kubernetes, self.namespace = self.world.kubernetes, f"events-{secrets.token_hex(3)}"
        self.service = f"{RELEASE}.{self.namespace}.svc"
        # The names that docs/helm.md asks for.
        self.names = [self.service, f"*.{RELEASE}-brokers.{self.namespace}.svc", *(str(address["host"]) for address in OUTSIDE)]
        self.secrets: Secrets = {}

    def __enter__(self) -> Release:
        self.kubernetes.kubectl("create", "namespace", self.namespace)
        self.kubernetes.add_volumes(6)
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure:
            self.world.context.note(self.kubectl("get", "pods", "--output=wide"))
            for pod in self.kubectl("get", "pods", "--output=name").split():
                self.world.context.note(f"--- {pod}\n{self.attempt('logs', pod, '--all-containers', '--tail=25').stdout}")
        self.kubectl("delete", "statefulsets,jobs,services", "--all")
        self.kubectl("delete", "pods", "--all", "--grace-period=1")

    def kubectl(self, *arguments: str | Path, text: str = "") -> str:
        return self.kubernetes.kubectl(f"--namespace={self.namespace}", *arguments, text=text)

    def attempt(self, *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return self.kubernetes.attempt(f"--namespace={self.namespace}", *arguments, text=text)

    def helm(self, *arguments: str | Path, text: str = "") -> str:
        return self.world.sandbox.run(self.kubernetes.programs["helm"], f"--namespace={self.namespace}", *arguments, text=text)

    def give(self, given: Secrets) -> None:
        """Creates or changes Secrets."""
        self.secrets |= given
        self.kubernetes.apply(*({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": self.namespace},
                                 "stringData": entries} for name, entries in given.items()))

    def give_credentials(self, users: list[str]) -> None:
        passwords = {"client-passwords": ",".join(PASSWORDS[user] for user in users), "inter-broker-password": secrets.token_urlsafe(),
                     "controller-password": secrets.token_urlsafe()}
        self.give({"certificate": self.world.certificate(self.names), "passwords": passwords,
                   "scraper": {"username": "prometheus", "password": "scrape"}})

    def apply(self, values: Tree, *options: str, chart: Path = CHART, name: str = RELEASE) -> None:
        """Installs or upgrades it, within Helm's own time limit."""
        image = {"repository": "ottla", **values.get("image", {})}
        self.helm("upgrade", "--install", name, chart, "--wait", "--values=-", *options, text=json.dumps({**values, "image": image}))

    def refusal(self, *arguments: str | Path, values: Tree | None = None) -> str:
        """All that Helm prints for a command that has to fail."""
        given = () if values is None else ("--values=-",)
        done = self.world.sandbox.attempt(self.kubernetes.programs["helm"], f"--namespace={self.namespace}", *arguments, *given,
                                          text=json.dumps({"image": {"repository": "ottla"}, **(values or {})}))
        assert done.returncode != 0, done
        return done.stdout + done.stderr

    def uninstall(self) -> None:
        self.helm("uninstall", RELEASE)
        wait_until(lambda: not self.pods(), "the pods are gone", PATIENCE_S, pause_s=1)

    def get(self, *what: str) -> Tree:
        return json.loads(self.kubectl("get", *what, "--output=json"))

    def pods(self) -> dict[str, Tree]:
        """Without those of Jobs."""
        return {pod["metadata"]["name"]: pod for pod in self.get("pods", "--selector=!batch.kubernetes.io/job-name")["items"]}

    def wait_for_rollout(self) -> None:
        self.kubectl("rollout", "status", f"statefulset/{RELEASE}", f"--timeout={PATIENCE_S}s")

    def replace_pods(self, pods: Iterable[str], *options: str) -> None:
        """Deletes them, and waits for their successors. kubectl's own wait may take a successor for the pod, and never end."""
        old = {name: self.pods()[name]["metadata"]["uid"] for name in pods}
        self.kubectl("delete", "pods", *old, "--wait=false", *options)

        def are_replaced() -> bool:
            now = self.pods()
            return all(name in now and now[name]["metadata"]["uid"] != uid for name, uid in old.items())
        wait_until(are_replaced, "new pods", PATIENCE_S, pause_s=1)
        self.wait_for_rollout()

    def restart(self) -> None:
        self.kubectl("rollout", "restart", f"statefulset/{RELEASE}")
        self.wait_for_rollout()

    def execute(self, pod: str, *command: str, text: str = "") -> str:
        return self.kubectl("exec", "--stdin", pod, "--", *command, text=text)

    def wait_until_healthy(self, pod: str) -> str:
        """The command of the manual, which is given neither an address nor a login. Returns its output."""
        wait_until(lambda: self.attempt("exec", pod, "--", "ottla", "cluster", "status").returncode == 0, "a healthy cluster", PATIENCE_S, pause_s=1)
        return self.execute(pod, "ottla", "cluster", "status", "--verbose")

    def inside(self) -> Client:
        return Client(self.world, f"{self.service}:9092")

    def outside(self) -> Client:
        return Client(self.world, ",".join(f"{address['host']}:{address['port']}" for address in OUTSIDE[:len(self.pods())]))


def case(function: Callable[[Release], None]) -> None:
    """Registers a case that gets an empty namespace."""
    name = function.__name__.replace("_", "-")

    def run(context: Context) -> None:
        with Release(context) as release:
            function(release)
    SUITE.cases.append((name, run))


@dataclass(frozen=True)
class Client:
    """kcat and the commands of `ottla` on the machine of Kubernetes."""

    world: World
    bootstrap: str
    protocol: str = "PLAINTEXT"
    mechanism: str = "PLAIN"
    user: str = ""
    # What has been written to each topic. The copies of a client share it.
    written: dict[str, list[str]] = field(default_factory=dict)

    def settings(self) -> dict[str, str]:
        """For librdkafka."""
        settings = {"bootstrap.servers": self.bootstrap, "security.protocol": self.protocol}
        if "SSL" in self.protocol:
            settings |= {"ssl.ca.location": str(self.world.authority.certificate), "ssl.endpoint.identification.algorithm": "https"}
        if self.user:
            settings |= {"sasl.mechanism": self.mechanism, "sasl.username": self.user, "sasl.password": PASSWORDS[self.user]}
        return settings

    def kcat(self, *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return self.world.sandbox.attempt(self.world.kcat, "-m", "60", *(f"-X{key}={value}" for key, value in self.settings().items()),
                                          *arguments, text=text)

    def ottla(self, *arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        file = self.world.folder() / "client.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in self.settings().items()))
        return self.world.sandbox.attempt(self.world.docker.binary, *arguments, "--wait=60", "--command-config", file, text=text)

    def administer(self, *arguments: str, text: str = "") -> None:
        done = self.ottla(*arguments, text=text)
        assert done.returncode == 0, done

    def write(self, topic: str, partitions: int, size: int = 0) -> None:
        """One record to each partition, which all replicas in sync must acknowledge."""
        lines = self.written.setdefault(topic, [])
        for partition in range(partitions):
            line = str(len(lines)).ljust(size, "x")
            done = self.kcat("-P", "-E", "-t", topic, "-p", str(partition), "-Xenable.idempotence=true", "-Xmessage.max.bytes=2000000",
                             f"-Xmessage.timeout.ms={PATIENCE_S * 1000}", text=f"{line}\n")
            assert done.returncode == 0, done.stderr
            lines.append(line)

    @contextlib.contextmanager
    def writing(self, topic: str) -> Iterator[None]:
        """A producer writes to all partitions throughout the block, and none of its writes may fail."""
        lines = self.written.setdefault(topic, [])
        producer = self.world.sandbox.popen(self.world.python, Path(__file__).with_name("writer.py"), json.dumps(self.settings()), topic,
                                            str(len(lines)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        try:
            assert producer.stdout.readline(), "the producer has ended"
            yield
        finally:
            output, _ = producer.communicate(timeout=PATIENCE_S)
        report = json.loads(output)
        print(f"    {topic}: {report}", flush=True)
        assert not report["failures"], report
        lines += map(str, range(len(lines), len(lines) + report["acknowledged"]))

    def check_records(self, topic: str) -> None:
        """The topic has each record that was written, once."""
        def has_all() -> bool:
            found = self.kcat("-C", "-t", topic, "-o", "beginning", "-e", "-q").stdout.splitlines()
            assert len(set(found)) == len(found) and set(found) <= set(self.written[topic]), [line[:20] for line in found[:100]]
            return len(found) == len(self.written[topic])
        assert_eventually(has_all, f"all records of {topic} at {self.bootstrap}", PATIENCE_S, pause_s=0.5)

    def check_refused(self, cause: str) -> None:
        """This client cannot write, and says why."""
        def is_refused() -> bool:
            done = self.kcat("-P", "-t", "orders", "-Xmessage.timeout.ms=20000", text="intruder\n")
            assert done.returncode != 0, f"{self.user or 'a client without a login'} has written"
            return cause in done.stderr
        wait_until(is_refused, cause, PATIENCE_S)


def with_orders(client: Client, partitions: int) -> Client:
    client.administer("topic", "create", "orders", "--partitions", str(partitions))
    client.write("orders", partitions)
    return client
