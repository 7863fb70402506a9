"""A Docker that has both images, built by the Dockerfile.

If this machine has a Docker, that one is used, and it builds the images from the sources. Otherwise Debian's runs in a sandbox.
There the two base images are made from packages, and the one for Rust has a `cargo` that delivers the binary under test.
"""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from .. import tools
from ..context import Context
from ..release import VERSION
from ..suite import Skip
from . import packages
from .sandbox import Machine, Sandbox, Word

IMAGE, DROP_IN = f"ottla:{VERSION}", f"ottla-drop-in:{VERSION}"
DOCKERFILE = packages.DOCKER / "Dockerfile"


def binary_under_test(context: Context) -> Path:
    path = None if context.brokers.external else getattr(context.brokers.make({}), "binary", None)
    if path is None:
        raise Skip("is about Ottla's images")
    return Path(path).resolve()


def copy_program(program: Path, root: Path, path: str) -> None:
    """Puts a program into a root directory, with the shared libraries that it needs."""
    listed = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
    for source, target in [(str(program), path), *((library, library) for library in re.findall(r"(/\S+) \(0x", listed))]:
        (root / target[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, root / target[1:])


def has_docker() -> bool:
    is_named = "DOCKER_HOST" in os.environ or Path("/var/run/docker.sock").exists()
    return bool(is_named and shutil.which("docker")) and Machine().attempt("docker", "info").returncode == 0


class Docker:
    """`sandbox` is `None` if it is this machine's. With the `archive` of a release, the images get its binary."""

    def __init__(self, context: Context, archive: Path | None = None) -> None:
        self.context, self.binary = context, binary_under_test(context)
        self.sandbox = None if has_docker() else Sandbox(context)
        self.machine = self.sandbox or Machine()
        self.machine.environment["DOCKER_BUILDKIT"] = "1"
        if self.sandbox:
            self.start(self.sandbox)
        if archive:
            self.machine.run(packages.DOCKER / "build", archive, limit_s=tools.LIMIT_S)
            return
        for image, options in ((IMAGE, ()), (DROP_IN, ("--target=drop-in",))):
            self.machine.run("docker", "build", "--build-arg=OTTLA_GIT_REV", f"--file={DOCKERFILE}", f"--tag={image}", *options,
                             tools.ROOT.parent, limit_s=tools.LIMIT_S)

    def start(self, sandbox: Sandbox) -> None:
        debian = packages.debian()
        sandbox.environment["DOCKER_HOST"] = "unix:///run/docker.sock"
        sandbox.serve("dockerd", {"data-root": sandbox.folder / "docker", "storage-driver": "overlay2"})
        sandbox.wait_for("docker", "info")
        rust_image, debian_image, _ = re.findall(r"^FROM ((?:rust|debian):\S+)", DOCKERFILE.read_text(), re.MULTILINE)
        sandbox.run("sh", "-c", 'tar -cC "$0" . | docker import - "$1"', debian, debian_image)
        root = self.folder()
        copy_program(self.binary, root / "delivery", "/ottla")
        scripts = {"apk": "", "python3": "",
                   "cargo": "cp -r /delivery /rootfs && mkdir -p target/release && mv /rootfs/ottla target/release"}
        (root / "usr/local/bin").mkdir(parents=True)
        for name, script in scripts.items():
            (root / "usr/local/bin" / name).write_text(f"#!/bin/sh\n{script}\n")
            (root / "usr/local/bin" / name).chmod(0o755)
        self.build(rust_image, debian_image, root)

    def folder(self) -> Path:
        return Path(tempfile.mkdtemp(dir=self.context.temp()))

    def build(self, image: str, base: str, root: Path, *instructions: str) -> None:
        """An image with the files of `root` over those of `base`."""
        self.machine.run("docker", "build", f"--tag={image}", "--file=-", root, text="\n".join([f"FROM {base}", "COPY . /", *instructions]))

    def run(self, *arguments: Word, text: str = "") -> str:
        return self.machine.run("docker", *arguments, text=text)
