"""The programs of Docker and Kubernetes, and the base system of the images. They are unpacked in the cache, and not installed."""

import re
import shutil
from pathlib import Path

from .. import tools

DOCKER = tools.ROOT.parent / "deploy/docker"
KUBERNETES_VERSION = "1.34.3"
HELM_VERSION = "4.2.0"
ENGINE = ("docker.io", "containernetworking-plugins", "conntrack", "iptables", "iproute2")
BASE = ("?essential", "apt", "mawk")


def download(target: Path, packages: tuple[str, ...], *, are_all_needed: bool) -> list[Path]:
    """Debian's archives of the packages and their dependencies. Those that this machine has count only with `are_all_needed`."""
    (target / "partial").mkdir(parents=True)
    settings = [f"Dir::Cache::archives={target}", "Dir::Cache::pkgcache=", "APT::Sandbox::User=root", "Debug::NoLocking=true"]
    if are_all_needed:
        settings.append("Dir::State::status=/dev/null")
    tools.run(["apt-get", *(f"-o{setting}" for setting in settings), "install", "-qq", "--download-only", "--no-install-recommends", *packages],
              f"apt-get install --download-only {' '.join(packages)}")
    return sorted(target.glob("*.deb"))


def unpack(root: Path, packages: tuple[str, ...], *, are_all_needed: bool) -> None:
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    for archive in download(root / "archives", packages, are_all_needed=are_all_needed):
        tools.run(["bash", "-o", "pipefail", "-c", 'dpkg-deb --fsys-tarfile "$0" | tar -x --keep-directory-symlink', archive],
                  f"unpacking {archive.name}", cwd=root)
    shutil.rmtree(root / "archives")


def engine() -> Path:
    """What has to lie over this machine's /usr."""
    def build(folder: Path) -> None:
        tools.run(["apt-get", "update", "-qq"], "apt-get update")
        unpack(folder, ENGINE, are_all_needed=False)
        # The installation would make these links.
        for family in ("iptables", "ip6tables"):
            for suffix in ("", "-save", "-restore"):
                (folder / f"usr/sbin/{family}{suffix}").symlink_to("xtables-nft-multi")
    return tools.installed("engine", [__file__], build) / "usr"


def debian() -> Path:
    """A root directory that stands for Debian's image. It has a repository with the packages of the drop-in image."""
    script = DOCKER / "drop-in/build"

    def build(folder: Path) -> None:
        root, repository = folder / "root", folder / "root/srv/repository"
        unpack(root, BASE, are_all_needed=True)
        (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\n")
        (root / "etc/group").write_text("root:x:0:\n")
        wanted = re.search(r"^packages=\((.*?)\)", script.read_text(), re.MULTILINE | re.DOTALL)[1].split()
        # Apt would take the % of a version with an epoch for an escape.
        for number, archive in enumerate(download(repository, (*BASE, *wanted), are_all_needed=True)):
            archive.rename(repository / f"{number}.deb")
        tools.program("dpkg-scanpackages", "dpkg-dev")
        tools.run(["sh", "-c", "dpkg-scanpackages . >Packages"], "dpkg-scanpackages", cwd=repository)
        (root / "etc/apt/sources.list").write_text("deb [trusted=yes] copy:/srv/repository ./\n")
    return tools.installed("debian-image", [__file__, script], build) / "root"


def compose() -> Path:
    """The last major version that works with Debian's Docker."""
    return tools.conda("docker-compose", "docker-compose=2.40.1")


def kubernetes() -> dict[str, Path]:
    """The programs by their names."""
    packages = {f"kubernetes-server={KUBERNETES_VERSION}": ("kube-apiserver", "kube-controller-manager", "kube-scheduler"),
                f"kubernetes-node={KUBERNETES_VERSION}": ("kubelet", "kube-proxy", "kubeadm"),
                f"kubernetes-client={KUBERNETES_VERSION}": ("kubectl",), f"kubernetes-helm={HELM_VERSION}": ("helm",),
                "etcd=3.4.16": ("etcd",), "coredns=1.8.4": ("coredns",)}
    return {name: tools.conda(name, package) for package, names in packages.items() for name in names}
