"""A Kubernetes of one machine, in a sandbox. Commands in the sandbox reach its Services by their names.

Its DNS caches for 30 s, as that of many clusters does. It has no load balancers, and enforces no NetworkPolicy.
"""

import json
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from .. import tools
from ..context import Context
from . import packages
from .docker import Docker, copy_program
from .sandbox import ADDRESS, NAME, Sandbox, Word

PKI = "/etc/kubernetes/pki"
KUBECONFIG = "/etc/kubernetes/super-admin.conf"
RUNTIME = "/run/pods.sock"
PAUSE = "ottla-pause:1"
NETWORK = {"cniVersion": "1.0.0", "name": "pods", "plugins": [
    {"type": "bridge", "bridge": "pods", "isDefaultGateway": True, "hairpinMode": True,
     "ipam": {"type": "host-local", "subnet": "198.19.0.0/24"}}]}
CONTAINERD = f"""version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/{PAUSE}"
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
"""
# The plugin `hosts` serves the names in the machine's /etc/hosts.
COREFILE = f""". {{
    bind {ADDRESS}
    hosts {{
        fallthrough
    }}
    kubernetes cluster.local {{
        kubeconfig {KUBECONFIG}
        ttl 30
    }}
    cache 30
}}
"""


class Kubernetes:
    """`hosts` are further names of its machine, for pods and for commands."""

    def __init__(self, context: Context, docker: Docker, hosts: Sequence[str] = ()) -> None:
        self.programs, self.docker = packages.kubernetes(), docker
        self.sandbox = docker.sandbox or Sandbox(context)
        self.sandbox.environment["KUBECONFIG"] = KUBECONFIG
        self.sandbox.run("tee", "--append", "/etc/hosts", text="".join(f"{ADDRESS} {host}\n" for host in hosts))
        self.start_control_plane()
        self.start_node()

    def write(self, name: str, text: str) -> Path:
        (self.sandbox.folder / name).write_text(text)
        return self.sandbox.folder / name

    def start_control_plane(self) -> None:
        sandbox, programs = self.sandbox, self.programs
        for phase in (("certs", "all"), ("kubeconfig", "super-admin")):
            sandbox.run(programs["kubeadm"], "init", "phase", *phase, f"--apiserver-advertise-address={ADDRESS}",
                        f"--kubernetes-version={packages.KUBERNETES_VERSION}")
        sandbox.serve(programs["etcd"], {"data-dir": "/run/etcd"})
        sandbox.serve(programs["kube-apiserver"], {
            "etcd-servers": "http://127.0.0.1:2379", "advertise-address": ADDRESS, "service-cluster-ip-range": "198.19.128.0/20",
            "client-ca-file": f"{PKI}/ca.crt", "tls-cert-file": f"{PKI}/apiserver.crt", "tls-private-key-file": f"{PKI}/apiserver.key",
            "kubelet-client-certificate": f"{PKI}/apiserver-kubelet-client.crt", "kubelet-client-key": f"{PKI}/apiserver-kubelet-client.key",
            "service-account-key-file": f"{PKI}/sa.pub", "service-account-signing-key-file": f"{PKI}/sa.key", "service-account-issuer": NAME,
            # The cache needs a newer etcd than conda-forge has.
            "watch-cache": "false", "authorization-mode": "RBAC"})
        sandbox.wait_for(programs["kubectl"], "get", "--raw=/readyz")
        for name in ("kube-controller-manager", "kube-scheduler"):
            sandbox.serve(programs[name], {"kubeconfig": KUBECONFIG, "leader-elect": "false", "secure-port": 0})

    def start_node(self) -> None:
        sandbox, programs = self.sandbox, self.programs
        sandbox.run("install", "-D", self.write("network.json", json.dumps(NETWORK)), "/etc/cni/net.d/pods.conflist")
        sandbox.serve("containerd", {"config": self.write("containerd.toml", CONTAINERD), "address": RUNTIME, "state": "/run/pods",
                                     "root": sandbox.folder / "images"})
        root = self.docker.folder()
        copy_program(Path(tools.program("sleep", "coreutils")), root, "/sleep")
        self.docker.build(PAUSE, "scratch", root, 'ENTRYPOINT ["/sleep", "infinity"]')
        sandbox.wait_for("ctr", f"--address={RUNTIME}", "version")
        self.load(PAUSE)
        kubelet = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "containerRuntimeEndpoint": f"unix://{RUNTIME}",
                   "authentication": {"x509": {"clientCAFile": f"{PKI}/ca.crt"}}, "authorization": {"mode": "AlwaysAllow"},
                   "clusterDNS": [ADDRESS], "clusterDomain": "cluster.local", "resolvConf": "", "syncFrequency": "10s", "failSwapOn": False,
                   "maxOpenFiles": int(sandbox.run("sh", "-c", "ulimit -Hn")),
                   # Neither a full disk nor little memory on this machine may remove images or pods.
                   "imageGCHighThresholdPercent": 100, "evictionHard": {"memory.available": "1Mi"}}
        sandbox.serve(programs["kubelet"], {"kubeconfig": KUBECONFIG, "config": self.write("kubelet.json", json.dumps(kubelet)),
                                            "root-dir": sandbox.folder / "kubelet", "oom-score-adj": 0})
        sandbox.wait_for(programs["kubectl"], "wait", "--for=condition=Ready", f"node/{NAME}")
        sandbox.serve(programs["kube-proxy"], {"kubeconfig": KUBECONFIG, "conntrack-max-per-core": 0, "oom-score-adj": 0})
        sandbox.serve(programs["coredns"], {"conf": self.write("Corefile", COREFILE)})
        # Docker drops what is not for its own bridge.
        sandbox.run("iptables", "--policy", "FORWARD", "ACCEPT")
        sandbox.run("tee", "--append", "/etc/resolv.conf", text="search cluster.local\noptions ndots:5\n")
        sandbox.wait_for("getent", "hosts", "kubernetes.default.svc")

    def load(self, image: str) -> None:
        """Gives the node an image of Docker."""
        archive = self.docker.folder() / "image.tar"
        self.docker.run("save", f"--output={archive}", image)
        self.sandbox.run("ctr", f"--address={RUNTIME}", "--namespace=k8s.io", "images", "import", archive)
        archive.unlink()

    def attempt(self, *arguments: Word, text: str = "") -> subprocess.CompletedProcess[str]:
        return self.sandbox.attempt(self.programs["kubectl"], *arguments, text=text)

    def kubectl(self, *arguments: Word, text: str = "") -> str:
        return self.sandbox.run(self.programs["kubectl"], *arguments, text=text)

    def apply(self, *resources: dict[str, Any]) -> None:
        self.kubectl("apply", "--filename=-", text=json.dumps({"apiVersion": "v1", "kind": "List", "items": resources}))

    def add_volumes(self, count: int) -> None:
        """Empty volumes of 10 GiB that belong to root, as new file systems do."""
        folders = [Path(tempfile.mkdtemp(prefix="volume", dir=self.sandbox.folder)) for _ in range(count)]
        here = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [NAME]}]}]}
        for folder in folders:
            (folder / "lost+found").mkdir(mode=0o700)
            folder.chmod(0o755)
        self.apply(*({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"{folder.name.replace('_', '-')}0"},
                      "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "10Gi"}, "local": {"path": str(folder)},
                               "nodeAffinity": {"required": here}}} for folder in folders))
