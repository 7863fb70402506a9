"""Keycloak on loopback, with TLS and one realm."""

import json
import os
import shutil
import signal
import ssl
import subprocess
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from harness import certificates, tools
from harness.broker import free_port
from harness.context import Context
from harness.waiting import wait_until

LOCK = Path(__file__).with_name("keycloak.sha256")
VERSION = LOCK.read_text().split(":")[2]
REALM = "corp"
JAVA = {"JAVA_OPTS": "-Xmx640m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dfile.encoding=UTF-8"}
Json = dict[str, Any]


def distribution() -> Path:
    """The folder of the server, which `LOCK` names as `SHA256  MAVEN-COORDINATES`."""
    digest, artifact = LOCK.read_text().split()
    tools.java()
    maven = tools.program("mvn", "maven")

    def build(target: Path) -> None:
        tools.run([maven, "-q", "-B", "dependency:copy", f"-Dartifact={artifact}", f"-DoutputDirectory={target}"], "maven for Keycloak", cwd=target)
        [archive] = target.glob("*.tar.gz")
        tools.run(["tar", "xzf", tools.checked(archive, digest), "--strip-components=1", "-C", target], "tar")
        archive.unlink()
        tools.run([target / "bin/kc.sh", "build", "--db=dev-file"], "the build of Keycloak", env=os.environ | JAVA)
    return Path(tools.installed("maven-keycloak", [LOCK], build))


class Keycloak:
    """It runs until the case ends. `realm` has the groups, users and clients."""

    def __init__(self, context: Context, realm: Json) -> None:
        home, authority, port = context.temp() / "keycloak", certificates.Authority(context.temp(), "keycloak-ca"), free_port()
        shutil.copytree(distribution(), home)
        pem = authority.issue("keycloak", certificates.EC)
        self.ca, self.url, self.log = authority.certificate, f"https://localhost:{port}", home / "output"
        self.issuer = f"{self.url}/realms/{REALM}"
        self.endpoints = f"{self.issuer}/protocol/openid-connect"
        tls = ssl.create_default_context(cafile=self.ca)
        tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [home / "bin/kc.sh", "start", "--optimized", "--cache=local", "--http-host=127.0.0.1", f"--https-port={port}", f"--hostname={self.url}",
                 f"--https-certificate-file={pem.with_suffix('.crt')}", f"--https-certificate-key-file={pem.with_suffix('.key')}"],
                env=os.environ | JAVA | {"KC_BOOTSTRAP_ADMIN_USERNAME": "admin", "KC_BOOTSTRAP_ADMIN_PASSWORD": "admin"},
                stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, start_new_session=True)
        context.on_close(self.close)
        wait_until(self.is_ready, "the start of Keycloak", 600, pause_s=1)
        self.administer("POST", "", {"realm": REALM, "enabled": True, **realm})

    def is_ready(self) -> bool:
        assert self.process.poll() is None, self.log.read_text()[-2000:]
        try:
            return bool(self.token_of_administrator())
        except OSError:
            return False

    def ask(self, request: urllib.request.Request) -> Any:
        with self.opener.open(request, timeout=120) as answer:
            return json.loads(answer.read() or "null")

    def token(self, realm: str = REALM, **form: str) -> str:
        url = f"{self.url}/realms/{realm}/protocol/openid-connect/token"
        return str(self.ask(urllib.request.Request(url, urllib.parse.urlencode(form).encode()))["access_token"])

    def token_of_administrator(self) -> str:
        return self.token("master", grant_type="password", client_id="admin-cli", username="admin", password="admin")

    def administer(self, method: str, path: str, body: Json | None = None) -> Any:
        headers = {"Authorization": f"Bearer {self.token_of_administrator()}", "Content-Type": "application/json"}
        return self.ask(urllib.request.Request(f"{self.url}/admin/realms{path}", json.dumps(body).encode() if body else None, headers, method=method))

    def add_key(self, priority: int) -> None:
        """All further tokens are signed with a new key."""
        self.administer("POST", f"/{REALM}/components", {
            "name": f"key-{priority}", "providerId": "rsa-generated", "providerType": "org.keycloak.keys.KeyProvider",
            "config": {"priority": [str(priority)]}})

    def join(self, user: str, group: str) -> None:
        [found] = self.administer("GET", f"/{REALM}/users?exact=true&username={user}")
        self.administer("PUT", f"/{REALM}/users/{found['id']}/groups/{self.administer('GET', f'/{REALM}/group-by-path{group}')['id']}")

    def hang(self) -> None:
        os.killpg(self.process.pid, signal.SIGSTOP)

    def resume(self) -> None:
        os.killpg(self.process.pid, signal.SIGCONT)

    def close(self) -> None:
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
