"""The suite `helm-pods`: Helm installs and upgrades the chart in a real Kubernetes, while clients write and read."""

import base64
import contextlib
import http.client
import json
import socket
import ssl
import time
from dataclasses import replace
from pathlib import Path

from cluster.helm.chart import CHART, DEPLOY, Tree, last_chart
from cluster.helm.release import OUTSIDE, PASSWORDS, RELEASE, Client, Release, case, with_orders
from cluster.upgrade.suite import last_release
from harness import schema, session, wire
from harness.engines.docker import IMAGE, copy_program
from harness.engines.sandbox import PATIENCE_S
from harness.waiting import wait_until

PORTS = {"controller": 9093, "replication": 9094, "external": 9095, "http": 9404}
SASL_AUTHENTICATION_FAILED = 58


def tls(release: Release, pod: str, port: str) -> ssl.SSLSocket:
    """A connection to a port of a pod, whose certificate must have the name of the Service."""
    context = ssl.create_default_context(cafile=release.world.authority.certificate)
    address = release.pods()[pod]["status"]["podIP"]
    with release.world.sandbox.network():
        return context.wrap_socket(socket.create_connection((address, PORTS[port]), PATIENCE_S), server_hostname=release.service)


def login_error(release: Release, pod: str, port: str, user: str, password: str) -> int:
    """The error code of a login with PLAIN."""
    address = release.pods()[pod]["status"]["podIP"]
    with release.world.sandbox.network(), wire.Connection(f"{address}:{PORTS[port]}", PATIENCE_S) as connection:
        context = ssl.create_default_context(cafile=release.world.authority.certificate)
        connection.socket = context.wrap_socket(connection.socket, server_hostname=release.service)
        session.ok("SaslHandshake", connection.call(schema.SASL_HANDSHAKE, 1, {"mechanism": "PLAIN"})["error_code"])
        return connection.call(schema.SASL_AUTHENTICATE, 1, {"auth_bytes": f"\0{user}\0{password}".encode()})["error_code"]


def check_scrapes(release: Release) -> None:
    """A scrape as the ServiceMonitor describes it reaches each pod once, and fails without the password."""
    monitor = release.get("servicemonitor", RELEASE)["spec"]
    [endpoint] = monitor["endpoints"]
    labels = ",".join(f"{key}={value}" for key, value in monitor["selector"]["matchLabels"].items())
    targets = [target["targetRef"]["name"] for part in release.get("endpointslices", f"--selector={labels}")["items"]
               if any(port["name"] == endpoint["port"] for port in part["ports"]) for target in part["endpoints"]]
    assert sorted(targets) == sorted(release.pods()), targets
    authority, user, password = (release.secrets[entry["name"]][entry["key"]] for entry in (
        endpoint["tlsConfig"]["ca"]["secret"], endpoint["basicAuth"]["username"], endpoint["basicAuth"]["password"]))
    assert (endpoint["scheme"], endpoint["tlsConfig"]["serverName"]) == ("https", release.service), endpoint
    assert authority == release.world.authority.certificate.read_text()
    login = {"Authorization": f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"}

    def get(pod: str, path: str, headers: dict[str, str]) -> tuple[int, bytes]:
        with contextlib.closing(http.client.HTTPConnection(release.service)) as connection:
            connection.sock = tls(release, pod, endpoint["port"])
            connection.request("GET", path, headers=headers)
            response = connection.getresponse()
            return response.status, response.read()
    for pod in targets:
        status, page = get(pod, endpoint["path"], login)
        assert status == 200 and b"ottla_build_info" in page and get(pod, endpoint["path"], {})[0] == 401, status
        assert b"ottla.http.records.enable" in get(pod, "/topics/orders/records", login)[1], "the password opens the records"


def check_tier(release: Release, admin: Client, bucket: Path) -> None:
    """Records that are only in the bucket any more are read back."""
    configs = ("remote.storage.enable=true", "segment.bytes=1048576", "local.retention.ms=1")
    admin.administer("topic", "create", "archived", *(f"--config={config}" for config in configs))
    for _ in range(3):
        admin.write("archived", 1, size=600_000)
    wait_until(lambda: any(bucket.rglob("*.log")) and not any(release.world.sandbox.folder.glob(f"volume*/archived-0/{0:020}.log")),
               "the first segment is only in the bucket", PATIENCE_S, pause_s=0.5)
    admin.check_records("archived")


def secured(nodes: int, tier: Tree) -> Tree:
    """The values for TLS, users, the tier, outside access and a ServiceMonitor."""
    return {"nodes": nodes, "tls": {"existingSecret": "certificate"}, "tier": tier, "external": {"addresses": OUTSIDE[:nodes], "type": "NodePort"},
            "auth": {"users": list(PASSWORDS), "existingSecret": "passwords", "admins": ["admin"]},
            "metrics": {"existingSecret": "scraper", "serviceMonitor": {"enabled": True}},
            "networkPolicy": {"externalFrom": [{"ipBlock": {"cidr": "0.0.0.0/0"}}]},
            "config": {"remote.log.manager.task.interval.ms": 500, "log.retention.check.interval.ms": 500,
                       "rlmm.config.remote.log.metadata.topic.num.partitions": 1}}


def let_alice_in(release: Release, pod: str, partitions: int) -> None:
    release.execute(pod, "ottla", "topic", "create", "orders", "--partitions", str(partitions))
    release.execute(pod, "ottla", "acl", "add", "--principal", "alice", "--operation", "read,write", "--topic", "orders")


@case
def one_node(release: Release) -> None:
    """With the defaults, records outlive the pod. A second pod does not start. An upgrade then opens a node port and the registry."""
    release.apply({})
    client = with_orders(release.inside(), 1)
    release.kubectl("scale", f"statefulset/{RELEASE}", "--replicas=2")
    wait_until(lambda: "Scale the StatefulSet back to 1" in release.attempt("logs", "kafka-1").stdout, "the refusal", PATIENCE_S, pause_s=1)
    release.kubectl("scale", f"statefulset/{RELEASE}", "--replicas=1")
    release.apply({"external": {"addresses": OUTSIDE[:1], "type": "NodePort", "allowInsecure": True}, "schemaRegistry": {"enabled": True}})
    outside = replace(release.outside(), written=client.written)
    outside.write("orders", 1)
    outside.check_records("orders")
    client.check_records("orders")
    release.world.sandbox.wait_for(release.world.docker.binary, "schema", "list", "-r", f"http://{release.service}:8081")


@case
def a_mirror_as_any_user(release: Release) -> None:
    """A release with the user ids of OpenShift copies another one. It backs itself up to a further volume."""
    release.apply({}, name="old")
    source = with_orders(replace(release.inside(), bootstrap=f"old.{release.namespace}.svc:9092"), 1)
    release.give({"client": {"client.properties": f"bootstrap.servers={source.bootstrap}\n"}})
    release.apply({"mirrors": {"old": {"existingSecret": "client"}, "again": {"bootstrapServers": source.bootstrap}},
                   "podSecurityContext": {"runAsUser": 1000670000, "runAsGroup": 0, "fsGroup": 1000670000},
                   "extraVolumes": [{"name": "backups", "emptyDir": {}}], "extraVolumeMounts": [{"name": "backups", "mountPath": "/backups"}]})
    release.wait_until_healthy("kafka-0")
    assert "orders" in release.execute("kafka-0", "ottla", "mirror", "plan", "again")
    release.execute("kafka-0", "ottla", "mirror", "start", "old")
    replace(release.inside(), written=source.written).check_records("orders")
    release.execute("kafka-0", "ottla", "backup", "/backups")


@case
def one_secured_node(release: Release) -> None:
    """TLS, SCRAM, ACLs, the tier and outside access work, also after a restart."""
    with release.world.store() as (tier, keys, bucket):
        values = secured(1, tier)
        values["auth"]["mechanism"] = "SCRAM-SHA-512"
        release.give_credentials(list(PASSWORDS))
        release.give(keys)
        release.apply(values)
        release.wait_until_healthy("kafka-0")
        admin = replace(release.inside(), protocol="SASL_SSL", mechanism="SCRAM-SHA-512", user="admin")
        alice = replace(release.outside(), protocol="SASL_SSL", mechanism="SCRAM-SHA-512", user="alice", written=admin.written)
        let_alice_in(release, "kafka-0", 1)
        alice.write("orders", 1)
        replace(alice, user="bob").check_refused("authorization failed")
        check_tier(release, admin, bucket)
        check_scrapes(release)
        release.restart()
        alice.write("orders", 1)
        alice.check_records("orders")
        admin.check_records("archived")


@case
def three_nodes(release: Release) -> None:
    """They take records while one loses its volume, and while a fourth joins. After a stop of all pods the four go on with TLS."""
    release.give_credentials([])
    release.apply({"nodes": 3})
    client = with_orders(release.inside(), 3)
    with client.writing("orders"):
        release.kubectl("delete", "persistentvolumeclaim/data-kafka-2", "--wait=false")
        release.replace_pods(["kafka-2"])
        release.wait_until_healthy("kafka-2")
        release.kubectl("scale", f"statefulset/{RELEASE}", "--replicas=4")
        release.wait_for_rollout()
        assert "kafka-4." in release.wait_until_healthy("kafka-1")
        release.kubectl("scale", f"statefulset/{RELEASE}", "--replicas=3")
        wait_until(lambda: "kafka-4" not in release.pods(), "the fourth pod is gone", PATIENCE_S, pause_s=1)
        release.execute("kafka-1", "ottla", "cluster", "unregister", "4")
    client.check_records("orders")
    release.uninstall()
    with_tls = {"nodes": 3, "tls": {"existingSecret": "certificate"}}
    release.apply({**with_tls, "extraBrokers": 1})
    release.wait_until_healthy("kafka-4")
    # Without users, the hook gets in with the certificate of the nodes. A broker that is not cordoned could still get replicas.
    assert "broker 4 has 0 replicas, and is running" in release.refusal("upgrade", RELEASE, CHART, values=with_tls)
    client = replace(client, protocol="SSL")
    client.write("orders", 3)
    client.check_records("orders")
    assert not any("certificate is not valid for" in release.kubectl("logs", pod) for pod in release.pods()), "a node is known by another name"
    for port in ("controller", "replication"):
        try:
            with tls(release, "kafka-1", port) as connection:
                connection.recv(1)
        except ssl.SSLError as error:
            assert "CERTIFICATE_REQUIRED" in str(error), error
        else:
            raise AssertionError(f"the port {port} has not asked for a certificate")


@case
def five_nodes_restart_in_turn(release: Release) -> None:
    """`helm upgrade --wait` ends within its five minutes, and no write fails. Then all pods are killed at once, and come back."""
    release.apply({"nodes": 5})
    client = with_orders(release.inside(), 5)
    with client.writing("orders"):
        before, began = release.pods(), time.monotonic()
        release.apply({"nodes": 5, "config": {"num.partitions": 2}})
        print(f"    five nodes have restarted in {time.monotonic() - began:.0f} s", flush=True)
        assert all(pod["metadata"]["uid"] != before[name]["metadata"]["uid"] for name, pod in release.pods().items())
    release.replace_pods(release.pods(), "--grace-period=1")
    release.wait_until_healthy("kafka-5")
    client.check_records("orders")


@case
def an_upgrade_from_the_last_release(release: Release) -> None:
    """Its chart and its binary run three nodes. They are upgraded under load, with the values that they have, and rolled back."""
    world = release.world
    root = world.folder()
    copy_program(last_release(world.context), root, "/ottla")
    world.docker.build("ottla:last-release", IMAGE, root)
    release.kubernetes.load("ottla:last-release")
    release.apply({"nodes": 3, "catchUpSeconds": 0, "image": {"tag": "last-release"}}, chart=last_chart(world.folder()))
    client = with_orders(release.inside(), 3)
    with client.writing("orders"):
        release.apply({"image": {"tag": IMAGE.partition(":")[2]}}, "--reuse-values")
        assert {pod["spec"]["containers"][0]["image"] for pod in release.pods().values()} == {IMAGE}
        release.wait_until_healthy("kafka-1")
        # Only its first pod is waited for.
        release.helm("rollback", RELEASE)
        wait_until(lambda: "last-release" in release.attempt("get", "pod/kafka-3", "--output=yaml").stdout, "an old pod", PATIENCE_S, pause_s=1)
    client.check_records("orders")


@case
def three_secured_nodes(release: Release) -> None:
    """With TLS, PLAIN, ACLs and the tier, a client outside writes throughout an upgrade that removes a user. No client's user can
    log in at the ports of the nodes. A renewed certificate needs no restart."""
    with release.world.store() as (tier, keys, bucket):
        values = secured(3, tier)
        values["tls"]["combinedPem"] = "tls-combined.pem"
        release.give_credentials(list(PASSWORDS))
        release.give(keys)
        release.apply(values)
        admin = replace(release.inside(), protocol="SASL_SSL", user="admin")
        alice = replace(release.outside(), protocol="SASL_SSL", user="alice", written=admin.written)
        let_alice_in(release, "kafka-1", 3)
        check_tier(release, admin, bucket)
        alice.write("orders", 3)
        replace(alice, user="bob").check_refused("authorization failed")
        check_scrapes(release)
        passwords = release.secrets["passwords"]
        for port, entry in (("controller", "controller-password"), ("replication", "inter-broker-password")):
            assert login_error(release, "kafka-1", port, "admin", PASSWORDS["admin"]) == SASL_AUTHENTICATION_FAILED, port
            assert login_error(release, "kafka-1", port, "ottla-node", passwords[entry]) == 0, port
            assert login_error(release, "kafka-1", "external", "ottla-node", passwords[entry]) == SASL_AUTHENTICATION_FAILED, port

        values["auth"]["users"] = ["admin", "alice"]
        release.give({"passwords": {**passwords, "client-passwords": f"{PASSWORDS['admin']},{PASSWORDS['alice']}"}})
        with alice.writing("orders"):
            began = time.monotonic()
            release.apply(values)
            print(f"    three nodes with TLS have restarted in {time.monotonic() - began:.0f} s", flush=True)
        release.wait_until_healthy("kafka-2")
        alice.check_records("orders")
        admin.check_records("archived")
        replace(alice, user="bob").check_refused("Authentication failed")

        renewed = release.world.certificate(release.names)
        release.give({"certificate": renewed})

        def shows_the_new_certificate() -> bool:
            with tls(release, "kafka-1", "external") as connection:
                return connection.getpeercert(True) == ssl.PEM_cert_to_DER_cert(renewed["tls.crt"])
        wait_until(shows_the_new_certificate, "the renewed certificate", PATIENCE_S, pause_s=1)


@case
def five_nodes_with_scram(release: Release) -> None:
    """A new quorum takes its users of SCRAM from the Secret, here without TLS."""
    release.give_credentials(["admin", "alice"])
    release.apply({"nodes": 5, "auth": {"users": ["admin", "alice"], "existingSecret": "passwords", "mechanism": "SCRAM-SHA-256",
                                        "allowFullAccess": True}})
    alice = replace(release.inside(), protocol="SASL_PLAINTEXT", mechanism="SCRAM-SHA-256", user="alice")
    admin = replace(alice, user="admin")
    wait_until(lambda: "survives 2 failures" in admin.ottla("quorum", "status").stdout, "five voters", PATIENCE_S, pause_s=0.5)
    admin.administer("topic", "create", "orders", "--partitions", "5")
    alice.write("orders", 5)
    alice.check_records("orders")
    replace(alice, user="bob").check_refused("Authentication failed")


def with_users(nodes: int, mechanism: str) -> Tree:
    return {"nodes": nodes, "auth": {"users": ["admin", "bob"], "existingSecret": "passwords", "mechanism": mechanism, "allowFullAccess": True}}


def prepare_for_scram(release: Release, values: Tree) -> Client:
    """Installs the release, writes a record and adds bob as docs/helm.md says. Returns his client for the time after the switch."""
    release.give_credentials(["admin", "bob"])
    release.apply(values)
    client = release.inside()
    with_orders(replace(client, protocol="SASL_PLAINTEXT", user="admin") if "auth" in values else client, 1)
    release.execute(min(release.pods()), "ottla", "user", "add", "bob", "--mechanism", "SCRAM-SHA-512", text=f"{PASSWORDS['bob']}\n")
    return replace(client, protocol="SASL_PLAINTEXT", mechanism="SCRAM-SHA-512", user="bob")


def switch_to_scram(release: Release, before: Tree) -> None:
    """The user that was added before the upgrade is let in."""
    bob = prepare_for_scram(release, before)
    release.apply({**with_users(before["nodes"], "SCRAM-SHA-512"), "upgrade": {"scramUsersAdded": True}})
    bob.write("orders", 1)
    bob.check_records("orders")


@case
def one_node_without_users_switches_to_scram(release: Release) -> None:
    switch_to_scram(release, {"nodes": 1})


@case
def a_quorum_with_plain_switches_to_scram(release: Release) -> None:
    switch_to_scram(release, with_users(3, "PLAIN"))


@case
def a_quorum_is_installed_again_with_scram(release: Release) -> None:
    """On old volumes only the user that was added before can log in. The command in docs/helm.md lets another one in."""
    bob = prepare_for_scram(release, {"nodes": 3})
    release.uninstall()
    release.apply(with_users(3, "SCRAM-SHA-512"))
    bob.write("orders", 1)
    admin = replace(bob, user="admin")
    assert "does not accept the login" in admin.ottla("topic", "list").stderr
    release.execute("kafka-1", "ottla", "user", "add", "admin", "--mechanism", "SCRAM-SHA-512", "--node-config", "/etc/ottla/server.properties",
                    text=f"{PASSWORDS['admin']}\n")
    admin.check_records("orders")


@case
def the_overlay_for_a_quorum(release: Release) -> None:
    """`kubectl apply -k` starts three nodes, which advertise their Services."""
    release.kubectl("apply", "--kustomize", DEPLOY / "kubernetes-quorum")
    release.kubectl("rollout", "status", "statefulset/ottla", f"--timeout={PATIENCE_S}s")
    release.wait_until_healthy("ottla-1")
    client = with_orders(replace(release.inside(), bootstrap=f"ottla.{release.namespace}.svc:9092"), 3)
    client.check_records("orders")
    brokers = json.loads(client.kcat("-L", "-J").stdout)["brokers"]
    assert sorted(broker["name"] for broker in brokers) == [f"ottla-{node}-internal.{release.namespace}.svc:9092" for node in (1, 2, 3)]
