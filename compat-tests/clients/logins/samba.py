"""Samba as the domain controller of an Active Directory. Only its KDC runs, on loopback."""

import os
import subprocess
from pathlib import Path

from harness import tools
from harness.broker import free_port
from harness.cluster import listens
from harness.context import Context
from harness.waiting import wait_until

REALM, USERS = "CORP.TEST", "CN=Users,DC=corp,DC=test"
PASSWORD = "Pass-w0rd-1"
PACKAGES = ("samba", "samba-ad-provision", "samba-dsdb-modules", "samba-vfs-modules", "ldb-tools", "krb5-user", "libsasl2-modules-gssapi-mit")


def install() -> None:
    """The packages would start Samba's file server on all addresses, unless a policy forbids that."""
    if os.geteuid() != 0:
        raise tools.Unavailable("Samba needs root")
    query = tools.program("dpkg-query", "dpkg")
    states = {name: subprocess.run([query, "-Wf", "${db:Status-Status}", name], capture_output=True, text=True, check=False).stdout
              for name in PACKAGES}
    missing = [name for name, state in states.items() if state != "installed"]
    if not missing:
        return
    policy = Path("/usr/sbin/policy-rc.d")
    is_ours = not policy.exists()
    try:
        if is_ours:
            policy.write_text("#!/bin/sh\nexit 101\n")
            policy.chmod(0o755)
        for package in missing:
            tools.debian(package, package)
    finally:
        if is_ours:
            policy.unlink()


class Domain:
    """Until the case ends, this process uses its `krb5.conf`."""

    def __init__(self, context: Context) -> None:
        install()
        self.folder, self.port, self.caches = context.temp() / "samba", free_port(), 0
        self.database, self.conf = self.folder / "private/sam.ldb", context.temp() / "krb5.conf"
        self.smb_conf = self.folder / "etc/smb.conf"
        self.smb_conf.parent.mkdir(parents=True)
        self.smb_conf.touch()
        self.conf.write_text(f"[libdefaults]\n default_realm = {REALM}\n dns_lookup_kdc = false\n dns_lookup_realm = false\n rdns = false\n"
                             f" dns_canonicalize_hostname = false\n udp_preference_limit = 1\n"
                             f"[realms]\n {REALM} = {{\n  kdc = 127.0.0.1:{self.port}\n }}\n")
        os.environ["KRB5_CONFIG"] = str(self.conf)
        context.on_close(lambda: os.environ.pop("KRB5_CONFIG"))
        options = {"interfaces": "127.0.0.1", "bind interfaces only": "yes", "server services": "kdc", "krb5 port": self.port,
                   "kpasswd port": free_port(), "pid directory": self.folder, "ncalrpc dir": self.folder / "rpc", "log file": self.folder / "log"}
        self.tool("domain", "provision", f"--targetdir={self.folder}", f"--realm={REALM}", "--domain=CORP", "--server-role=dc",
                  "--dns-backend=NONE", "--host-name=dc1", "--host-ip=127.0.0.1", *(f"--option={name}={value}" for name, value in options.items()))
        self.start()
        context.on_close(self.stop)

    def start(self) -> None:
        self.process = subprocess.Popen(["samba", "--foreground", "--no-process-group", "--model=single", "-s", self.smb_conf],
                                        stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_until(lambda: listens(f"//127.0.0.1:{self.port}"), "the KDC", 120)

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    def run(self, *words: str | Path, text: str = "", folder: Path | None = None) -> None:
        done = subprocess.run(words, input=text, cwd=folder, capture_output=True, text=True, timeout=600, check=False)
        assert done.returncode == 0, done

    def tool(self, *words: str) -> None:
        self.run("samba-tool", *words, "-s", self.smb_conf)

    def shell(self, script: str, folder: Path) -> None:
        """Runs commands that are written for the usual paths of a domain controller."""
        tool = f'samba-tool() {{ command samba-tool "$@" -s {self.smb_conf}; }}\n'
        self.run("bash", "-e", "-c", tool + script.replace("/var/lib/samba/private/sam.ldb", str(self.database)), folder=folder)

    def add_users(self, *names: str) -> None:
        for name in names:
            self.tool("user", "create", name, PASSWORD)

    def add_to_groups(self, user: str, count: int) -> None:
        """Each new group makes the user's tickets larger."""
        groups = (f"dn: CN=team-{number},{USERS}\nobjectClass: group\nmember: CN={user},{USERS}\n" for number in range(count))
        self.run("ldbadd", "--nosync", "-H", self.database, text="\n".join(groups))

    def tickets(self, user: str, *services: str) -> Path:
        """A cache with a forwardable ticket of the user, and with tickets for these services."""
        self.caches += 1
        cache = self.folder / f"cache-{self.caches}"
        self.run("kinit", "-f", "-c", cache, user, text=f"{PASSWORD}\n")
        if services:
            self.run("kvno", "-c", cache, *services)
        return cache
