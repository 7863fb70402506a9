"""What people install: the static binary alone, the Debian package, the manifests for Kubernetes."""

import json
import os
import re
import shutil
import subprocess
import tomllib
from pathlib import Path

from harness import tools
from harness.broker import Ottla
from harness.context import Context
from harness.engines.docker import Docker
from harness.engines.packages import HELM_VERSION
from harness.kcat import kcat
from harness.release import VERSION
from harness.suite import Skip, Suite

SUITE = Suite("installation", "crates, Compose, Kubernetes")
PACKAGES = Suite("packages", "the files of a release")
SUITES = [SUITE, PACKAGES]
HERE = Path(__file__).resolve().parent
DEPLOY = tools.ROOT.parent / "deploy"
TARGET = "x86_64-unknown-linux-musl"
# What the Debian package must contain, besides manual pages.
CONTENT = {"usr/bin/ottla", "etc/ottla/server.properties", "usr/lib/systemd/system/ottla.service",
           "usr/lib/sysusers.d/ottla.sysusers.conf", "usr/share/doc/ottla/copyright",
           "usr/share/doc/ottla/LICENSE", "usr/share/doc/ottla/THIRD-PARTY-NOTICES",
           "usr/share/bash-completion/completions/ottla", "usr/share/zsh/vendor-completions/_ottla",
           "usr/share/fish/vendor_completions.d/ottla.fish"}


class Alone(Ottla):
    """The binary in a root directory that contains nothing else but `/dev/null`."""

    def before_start(self) -> None:
        self.root = self.directory / "root"
        if not self.root.exists():
            (self.root / "dev").mkdir(parents=True)
            (self.root / "dev/null").touch()
            shutil.copy(self.binary, self.root / "ottla")

    def command(self) -> list[str]:
        _, *arguments = super().command()
        return [tools.program("chroot", "coreutils"), str(self.root), "/ottla", *arguments]


def binary(context: Context) -> Path:
    """The binary under test."""
    if context.brokers.external:
        raise Skip("needs the binary")
    path = getattr(context.brokers.make({}), "binary", None)
    if path is None:
        raise Skip("is about ottla")
    return path


def run(*command: str | Path, **environment: str) -> str:
    """What a command prints; it must succeed."""
    # The broker would take the caller's `KAFKA_*` variables for settings.
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("KAFKA_")}
    done = subprocess.run(command, env={**inherited, **environment}, capture_output=True, text=True, timeout=600, check=False)
    assert done.returncode == 0, f"{command[0]} exited with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


@PACKAGES.case
def binary_needs_nothing(context: Context) -> None:
    """The static binary starts in a root directory without any library; kcat writes and reads, also after a restart."""
    path = binary(context)
    if TARGET not in path.parts:
        raise Skip(f"needs a static binary: --binary target/{TARGET}/release/ottla")
    broker = context.brokers.adopt(Alone({"log.dirs": "/data"}, path)).start()
    kcat("-b", broker.bootstrap, "-P", "-t", "greetings", input=b"hello\n")
    broker.restart()
    read = kcat("-b", broker.bootstrap, "-C", "-t", "greetings", "-o", "beginning", "-e", "-q", stdout=subprocess.PIPE)
    assert read.stdout == b"hello\n", read.stdout


@SUITE.case
def crates_are_complete(context: Context) -> None:
    """`cargo package` accepts them, and they contain every file that the binary was compiled from."""
    root = tools.ROOT.parent
    sources = binary(context).with_suffix(".d")
    if not sources.exists():
        raise Skip(f"{sources}, which cargo writes beside the binary, is missing")
    # The build script also watches the commit.
    compiled = {str(Path(word).relative_to(root)) for word in sources.read_text().split()[1:] if not re.search("/(HEAD|reftable)$", word)}
    packaged = set()
    crates = sorted(folder.name for folder in (root / "crates").iterdir() if folder.name != "bench")
    cargo = (tools.program("cargo", "cargo"), "package", "--manifest-path", root / "Cargo.toml", "--locked", "--allow-dirty")
    for crate in crates:
        listed = run(*cargo, "--quiet", "--list", "--package", f"ottla-{crate}").splitlines()
        assert {"LICENSE", "README.md"} <= set(listed), crate
        packaged |= {f"crates/{crate}/{file}" for file in listed}
    assert compiled <= packaged, sorted(compiled - packaged)
    run(*cargo, "--no-verify", *(f"--package=ottla-{crate}" for crate in crates))


@PACKAGES.case
def debian_package_is_complete(context: Context) -> None:
    """It contains the binary under test, a unit that systemd accepts, and settings that the broker accepts."""
    path = binary(context)
    packages = sorted((path.parent.parent / "debian").glob("ottla_*.deb"))
    if not packages:
        raise Skip("no Debian package: deploy/debian/build makes it")
    package, root = packages[-1], context.temp() / "package"
    run("dpkg-deb", "--extract", package, root)
    files = {str(file.relative_to(root)) for file in root.rglob("*") if file.is_file()}
    pages = {file for file in files if file.startswith("usr/share/man/man1/ottla")}
    assert files - pages == CONTENT and "usr/share/man/man1/ottla-serve.1.gz" in pages, files
    assert (root / "usr/bin/ottla").read_bytes() == path.read_bytes(), f"{package} is older than {path}"
    assert run("dpkg-deb", "--info", package, "conffiles").split() == ["/etc/ottla/server.properties"]
    assert (root / "etc/ottla/server.properties").stat().st_mode & 0o007 == 0, "everybody can read the settings"
    after_install = run("dpkg-deb", "--info", package, "postinst")
    assert "dpkg-statoverride --update --add root ottla 0640" in after_install
    assert "try-restart" in after_install and "_dh_action=start" not in after_install, "only an upgrade starts the service"
    if TARGET in path.parts:
        assert "libc6" not in run("dpkg-deb", "--field", package, "Depends")

    unit = context.temp() / "ottla.service"
    text = (root / "usr/lib/systemd/system/ottla.service").read_text()
    unit.write_text(text.replace("/usr/bin/ottla", str(root / "usr/bin/ottla")))
    complaints = run(tools.program("systemd-analyze", "systemd"), "verify", unit)
    assert not complaints, complaints
    run(path, "config", "check", "--strict", root / "etc/ottla/server.properties")


def released(name: str) -> Path:
    path = DEPLOY.parent / "target/dist" / name
    if not path.exists():
        raise Skip(f"no {name}: deploy/release makes it")
    return path


@PACKAGES.case
def each_package_serves_a_record(_context: Context) -> None:
    """The archive, the wheel, the jar and the npm package have the same binary and the same notices."""
    assert "the package for Node.js: ok" in run(DEPLOY / "try-release", released("SHA256SUMS").parent)


@PACKAGES.case
def images_have_the_released_binary(context: Context) -> None:
    """The script compares it, and writes and reads a record in each image."""
    docker = Docker(context, released(f"ottla-{VERSION}-x86_64-linux.tar.gz"))
    assert docker.run("run", "--rm", f"ottla:{VERSION}", "--version") == run(binary(context), "--version")


@PACKAGES.case
def chart_needs_no_values(_context: Context) -> None:
    """`deploy/release` has written the variable IMAGE into it."""
    rendered = run(tools.conda("helm", f"kubernetes-helm={HELM_VERSION}"), "template", released(f"ottla-{VERSION}.tgz"))
    assert re.search(rf'image: "\S+:{VERSION}"', rendered), rendered


@SUITE.case
def one_command_sets_the_version(context: Context) -> None:
    """Afterwards cargo accepts the lock file, and no name of an image or a package has the old version."""
    root, copy = DEPLOY.parent, context.temp() / "clone"
    copy.mkdir()
    run("sh", "-c", 'cd "$0" && git ls-files -z | tar --create --null --files-from=- | tar -xC "$1" && cd "$1" && git init && git add .', root, copy)
    (copy / "CHANGELOG.md").write_text(f"# Changelog\n\n## Unreleased\n\nNews.\n\n## {VERSION} (2027-01-01)\n")
    for wrong in ("9.8", "9.8.7-rc1", VERSION):
        assert subprocess.run([copy / "deploy/set-version", wrong], capture_output=True, check=False).returncode == 2, wrong
    run(copy / "deploy/set-version", "9.8.7")
    run("cargo", "metadata", "--locked", "--format-version=1", "--manifest-path", copy / "Cargo.toml")
    dependencies = tomllib.loads((copy / "Cargo.toml").read_text())["workspace"]["dependencies"]
    assert {it["version"] for name, it in dependencies.items() if name.startswith("ottla-")} == {"=9.8.7"}
    assert re.search(r"\n## 9\.8\.7 \(\S+\)\n\nNews", (copy / "CHANGELOG.md").read_text())
    names = run("git", "-C", copy, "grep", "-oE", r"(ottla[a-z-]*[:_-]|newTag: |appVersion: )[0-9]+\.[0-9]+\.[0-9]+", "--", ":!*.rs")
    assert not [name for name in names.splitlines() if not name.endswith("9.8.7")], names


@SUITE.case
def notices_have_bundled_libraries(_context: Context) -> None:
    """They have what is linked in, with the C libraries inside of crates, and nothing that only tests use."""
    notices = run(DEPLOY / "notices")
    for heading in (r"tokio \S+: LICENSE", r"zstd-sys \S+: zstd/LICENSE", r"object_store \S+: NOTICE.txt", r"openraft \S+"):
        assert re.search(f"^{heading}$", notices, re.MULTILINE), heading
    assert "proptest" not in notices and "GNU GENERAL PUBLIC LICENSE" not in notices


def check_settings(context: Context, properties: Path, expected: str, **environment: str) -> None:
    """The broker knows all keys of a file, and one has the expected value."""
    run(binary(context), "config", "check", "--strict", properties, **environment)
    settings = run(binary(context), "config", "print", "--config", properties, **environment)
    assert f"\n{expected}\n" in settings, settings


def manifests(context: Context, folder: str) -> list[str]:
    """Renders a folder with `kubectl kustomize` and returns the kinds of its resources, which follow the schema."""
    file = context.temp() / f"{folder}.yaml"
    file.write_text(run(tools.conda("kubectl", "kubernetes-client=1.34.3"), "kustomize", DEPLOY / folder))
    passed = run(tools.python(HERE).parent / "kubernetes-validate", "--strict", file)
    return re.findall(r"resource (\w+)/", passed)


@SUITE.case
def kubernetes_manifests_are_valid(context: Context) -> None:
    """They follow the schema, and the broker advertises the name of the Service."""
    kinds = manifests(context, "kubernetes")
    assert kinds == ["configmap", "service", "statefulset"], kinds
    check_settings(context, DEPLOY / "kubernetes/server.properties", "advertised.listeners=PLAINTEXT://ottla.events.svc:9092", NAMESPACE="events")


@SUITE.case
def kubernetes_cluster_is_valid(context: Context) -> None:
    """The same for three brokers with three controllers, where each broker advertises its own name."""
    kinds = manifests(context, "kubernetes-cluster")
    assert sorted(kinds) == ["configmap", "networkpolicy", *["poddisruptionbudget"] * 2, *["service"] * 3, *["statefulset"] * 2], kinds
    check_settings(context, DEPLOY / "kubernetes-cluster/server.properties",
                   "advertised.listeners=PLAINTEXT://ottla-2.ottla-brokers.events.svc:9092", NAMESPACE="events", NODE_ID="2")


@SUITE.case
def kubernetes_quorum_is_valid(context: Context) -> None:
    """The same for three nodes with both roles, of which nothing is Apache Kafka's."""
    kinds = manifests(context, "kubernetes-quorum")
    assert sorted(kinds) == ["configmap", "networkpolicy", "poddisruptionbudget", *["service"] * 5, "statefulset"], kinds
    check_settings(context, DEPLOY / "kubernetes-quorum/server.properties", "process.roles=broker,controller", NAMESPACE="events", NODE_ID="2")


@SUITE.case
def compose_files_are_valid(context: Context) -> None:
    """Docker Compose accepts them, and the broker all settings of its services."""
    for file in sorted((DEPLOY / "compose").glob("*.yaml")):
        found = json.loads(run(tools.conda("docker-compose", "docker-compose=5.1.4"), "--file", file, "config", "--format", "json"))
        published = [port for one in found["services"].values() for port in one.get("ports", [])]
        assert published and all(port.get("host_ip") == "127.0.0.1" for port in published), f"{file.name}: {published}"
        brokers = [one["environment"] for one in found["services"].values() if "build" in one]
        empty = context.temp() / "empty.properties"
        empty.touch()
        for environment in brokers:
            given = {name: value for name, value in environment.items() if value is not None}
            settings = run(binary(context), "config", "print", "--config", empty, "--strict", **given)
            listeners = environment["KAFKA_ADVERTISED_LISTENERS"]
            assert f"\nadvertised.listeners={listeners}\n" in settings, settings
        assert len(brokers) == (1 if file.name == "compose.yaml" else 3), brokers


@SUITE.case
def dockerfile_is_accepted(_context: Context) -> None:
    """hadolint has nothing to say about the Dockerfile."""
    complaints = run(tools.python(HERE).parent / "hadolint", DEPLOY / "docker/Dockerfile")
    assert not complaints, complaints
