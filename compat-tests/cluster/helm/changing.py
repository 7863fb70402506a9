"""Cases of the suite `helm-pods` for the chart as a dependency, and for its zones, brokers, topics and ACLs."""

import json
from dataclasses import replace

from cluster.helm.chart import CHART, Helm, Tree, last_chart, one, parent_chart
from cluster.helm.release import OUTSIDE, PASSWORDS, RELEASE, Client, Release, case, with_orders
from harness.engines.docker import DROP_IN, IMAGE
from harness.engines.kubernetes import ZONE, ZONED
from harness.engines.sandbox import PATIENCE_S
from harness.waiting import wait_until

ZONES = ("zone-a", "zone-b", "zone-c")
AWKWARD = "it's \"$(NAMESPACE)\" $$HOME; `id` \\ ü"
AUTH = {"users": list(PASSWORDS), "existingSecret": "passwords", "admins": ["admin"]}
ALICE = {"principals": ["alice"], "operations": ["read", "write"], "topics": ["orders"]}


def status(release: Release, pod: str = "kafka-1") -> Tree:
    release.wait_until_healthy(pod)
    return json.loads(release.attempt("exec", pod, "--", "ottla", "cluster", "status", "--json").stdout)


def replicas(client: Client) -> dict[str, list[list[int]]]:
    """The brokers of each partition of each topic."""
    return {topic["topic"]: [[replica["id"] for replica in partition["replicas"]] for partition in topic["partitions"]]
            for topic in json.loads(client.kcat("-L", "-J").stdout)["topics"]}


def identities(release: Release, kinds: str) -> dict[str, str]:
    return {f"{item['kind']}/{item['metadata']['name']}": item["metadata"]["uid"] for item in release.get(kinds)["items"]}


@case
def a_parent_chart_with_55_topics(release: Release) -> None:
    """They exist when Helm has waited, and so do the ACLs, here with TLS and SCRAM. An upgrade adds others, and deletes nothing."""
    world, name = release.world, f"{RELEASE}-bus"
    parent = parent_chart(world.folder(), "bus")
    world.docker.run("tag", IMAGE, "mirror.example/team/ottla:1")
    release.kubernetes.load("mirror.example/team/ottla:1")
    release.names = [f"{name}.{release.namespace}.svc", f"*.{name}-brokers.{release.namespace}.svc"]
    release.give_credentials(list(PASSWORDS))
    topics: list[Tree] = [{"name": f"events-{number}", "partitions": 1 + number % 2} for number in range(54)]
    topics.append({"name": "orders", "partitions": 3, "config": {"cleanup.policy": "compact,delete", "retention.ms": 10**10}})
    values = {"enabled": True, "image": {"repository": "registry.example/team/ottla", "tag": "1"}, "nodes": 3, "topics": topics,
              "tls": {"existingSecret": "certificate"}, "auth": {**AUTH, "mechanism": "SCRAM-SHA-512"},
              "acls": [ALICE, {"principals": [f"CN={AWKWARD},O=x"], "operations": ["read"], "groups": [AWKWARD]}]}
    shared = {"imageRegistry": "mirror.example"}
    release.apply({"global": shared, "bus": values}, "--wait-for-jobs", chart=parent)
    admin = Client(world, f"{release.names[0]}:9092", "SASL_SSL", "SCRAM-SHA-512", "admin")
    expected = {topic["name"]: [3] * topic["partitions"] for topic in topics}
    assert {topic: [len(brokers) for brokers in partitions] for topic, partitions in replicas(admin).items()} == expected
    described = admin.ottla("topic", "describe", "orders").stdout
    assert "compact,delete" in described and "10000000000" in described, described
    acls = admin.ottla("acl", "list", "--json").stdout.splitlines()
    assert any({AWKWARD, f"User:CN={AWKWARD},O=x"} <= set(map(str, json.loads(line).values())) for line in acls), acls
    alice, bob = replace(admin, user="alice"), replace(admin, user="bob")
    bob.check_refused("authorization failed")

    before = identities(release, "services,statefulsets,persistentvolumeclaims")
    values |= {"topics": [{"name": "orders", "partitions": 9}, {"name": "later"}], "acls": [{**ALICE, "principals": ["bob"]}]}
    with alice.writing("orders"):
        release.apply({"global": shared, "bus": values}, "--wait-for-jobs", chart=parent)
    assert {topic: [len(brokers) for brokers in partitions] for topic, partitions in replicas(admin).items()} == {**expected, "later": [3]}
    assert set(acls) < set(admin.ottla("acl", "list", "--json").stdout.splitlines())
    bob.check_records("orders")
    assert identities(release, "services,statefulsets,persistentvolumeclaims") == before


@case
def one_node_gets_its_acls(release: Release) -> None:
    """From the upgrade that turns them on. Its Job has no password of the nodes, and logs in as the administrator."""
    release.give_credentials(["alice", "bob", "admin"])
    auth = {**AUTH, "users": ["alice", "bob", "admin"]}
    release.apply({"auth": {**auth, "admins": [], "allowFullAccess": True}, "topics": [{"name": "orders"}]})
    release.apply({"auth": auth, "acls": [ALICE]}, "--wait-for-jobs")
    alice = replace(release.inside(), protocol="SASL_PLAINTEXT", user="alice")
    alice.write("orders", 1)
    alice.check_records("orders")
    replace(alice, user="bob").check_refused("authorization failed")


@case
def the_last_chart_is_upgraded(release: Release) -> None:
    """Its release keeps its resources and volumes. Racks without a zone then stop one pod, and no write. A list of zones mends that."""
    release.apply({"nodes": 3}, chart=last_chart(release.world.folder()))
    kinds = "services,statefulsets,persistentvolumeclaims,networkpolicies,poddisruptionbudgets"
    client, before = with_orders(release.inside(), 3), identities(release, kinds)
    with client.writing("orders"):
        release.apply({}, "--reuse-values")
        assert identities(release, kinds) == before
        assert "Set fullnameOverride=kafka" in release.refusal("upgrade", RELEASE, CHART, values={"nodes": 3, "nameOverride": "bus"})
        release.wait_until_healthy("kafka-1")
        pods = identities(release, "pods")
        release.apply({"nodes": 3, "zones": {"enabled": True}}, "--wait=hookOnly")
        wait_until(lambda: "missing value for OTTLA_ZONE_LABEL_OF_THE_POD" in release.attempt("get", "pod/kafka-3", "--output=json").stdout,
                   "a container that does not start", PATIENCE_S, pause_s=1)
        assert [name for name, uid in identities(release, "pods").items() if pods[name] != uid] == ["Pod/kafka-3"]
        release.apply({"nodes": 3, "zones": {"enabled": True, "ofPods": ["c", "a", "b"]}})
    assert [broker["rack"] for broker in status(release)["brokers"]] == ["c", "a", "b"]
    client.check_records("orders")


def retire(release: Release, broker: int) -> None:
    """The command empties the broker, and then waits in vain for its stop."""
    done = release.attempt("exec", "kafka-1", "--", "ottla", "cluster", "decommission", str(broker), "--execute")
    assert f"broker {broker} is empty, but still running" in done.stderr, done


@case
def three_nodes_grow_to_five_and_shrink(release: Release) -> None:
    """With TLS, users and ACLs, while a client outside writes. Before `decommission`, neither an upgrade nor a rollback removes a broker."""
    def with_brokers(count: int) -> Tree:
        return {"nodes": 3, "extraBrokers": count - 3, "tls": {"existingSecret": "certificate"}, "auth": AUTH, "acls": [ALICE],
                "topics": [{"name": "orders", "partitions": 10}], "external": {"addresses": OUTSIDE[:count], "type": "NodePort"},
                "networkPolicy": {"clientsFrom": [{"podSelector": {"matchLabels": {"client": "true"}}}],
                                  "externalFrom": [{"ipBlock": {"cidr": "0.0.0.0/0"}}]}}
    release.give_credentials(list(PASSWORDS))
    release.apply(with_brokers(3), "--wait-for-jobs")
    alice = replace(release.outside(), protocol="SASL_SSL", user="alice")
    with alice.writing("orders"):
        release.apply(with_brokers(5))
        release.wait_until_healthy("kafka-5")
        release.execute("kafka-1", "ottla", "cluster", "rebalance", "--execute")
        grown, pods = status(release), set(release.pods())
        assert [broker["replicas"] for broker in grown["brokers"]] == [6] * 5, grown
        assert [voter["controller"] for voter in grown["controllers"]] == [1, 2, 3], grown

        reason = release.refusal("upgrade", RELEASE, CHART, values=with_brokers(3))
        assert all(f"`ottla cluster decommission {broker} --execute`" in reason for broker in (4, 5)), reason
        assert "`ottla cluster decommission ID --execute` for the IDs 4, 5." in release.refusal("rollback", RELEASE, "1")
        # Helm has left the release pending.
        release.helm("rollback", RELEASE, "2")
        retire(release, 5)
        reason = release.refusal("upgrade", RELEASE, CHART, values=with_brokers(3))
        assert "decommission 4 --execute" in reason and "decommission 5" not in reason, reason
        assert release.get("statefulset", RELEASE)["spec"]["replicas"] == 5 and set(release.pods()) == pods

        retire(release, 4)
        release.apply(with_brokers(3))
        wait_until(lambda: len(release.pods()) == 3, "two pods are gone", PATIENCE_S, pause_s=1)
        for broker in (4, 5):
            release.execute("kafka-1", "ottla", "cluster", "decommission", str(broker), "--execute")
    assert [(broker["broker"], broker["replicas"]) for broker in status(release)["brokers"]] == [(1, 10), (2, 10), (3, 10)]
    alice.check_records("orders")


def synchronize(release: Release, values: Tree) -> str:
    """Does what Argo CD does: renders the chart without the cluster, runs the hook, and applies the rest if that succeeds.
    Returns the log of a hook that fails."""
    text = release.helm("template", RELEASE, CHART, "--values=-", text=json.dumps({"image": {"repository": "ottla"}, **values}))
    resources = Helm(release.world.context).parse(text)
    hook = one(resources, "Job")
    assert "pre-upgrade" in hook["metadata"]["annotations"]["helm.sh/hook"].split(",")
    job = f"job/{hook['metadata']['name']}"
    release.kubectl("delete", job, "--ignore-not-found", "--cascade=foreground")
    release.kubectl("apply", "--filename=-", text=json.dumps(hook))
    wait_until(lambda: release.get(job)["status"].keys() & {"succeeded", "failed"}, "the end of the hook", PATIENCE_S, pause_s=1)
    if "succeeded" not in release.get(job)["status"]:
        return release.kubectl("logs", job) or "no log"
    rest = [resource for resource in resources if resource is not hook]
    release.kubectl("apply", "--filename=-", text=json.dumps({"apiVersion": "v1", "kind": "List", "items": rest}))
    release.wait_for_rollout()
    return ""


@case
def a_shrink_under_helm_template(release: Release) -> None:
    """The hook lets the install pass, and other changes also while the cluster is down. A shrink passes only after `decommission`."""
    four, checked = {"nodes": 3, "extraBrokers": 1}, {"nodes": 3, "upgrade": {"shrinkImage": DROP_IN}}
    assert not synchronize(release, four)
    release.wait_until_healthy("kafka-4")
    client = with_orders(release.inside(), 4)
    assert "`ottla cluster decommission ID --execute` for the IDs 4." in synchronize(release, {"nodes": 3})
    assert "`ottla cluster decommission 4 --execute`" in synchronize(release, checked)
    retire(release, 4)
    release.kubectl("scale", f"statefulset/{RELEASE}", "--replicas=0")
    wait_until(lambda: not release.pods(), "the pods are gone", PATIENCE_S, pause_s=1)
    assert "the cluster does not tell" in synchronize(release, checked)
    assert not synchronize(release, {**checked, **four})
    release.wait_until_healthy("kafka-4")
    assert not synchronize(release, checked)
    wait_until(lambda: len(release.pods()) == 3, "the fourth pod is gone", PATIENCE_S, pause_s=1)
    assert not synchronize(release, {"nodes": 3})
    client.check_records("orders")


@case
def three_zones(release: Release) -> None:
    """Each has a voter, and a replica of each partition of five brokers. A consumer gets its records from its own zone."""
    kubernetes = release.kubernetes
    kubernetes.apply({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "zonal"},
                      "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"})
    for zone in ZONES:
        kubernetes.add_zone(zone)
        kubernetes.add_volumes(5, zone, "zonal")
    release.apply({"nodes": 3, "extraBrokers": 2, "zones": {"enabled": True, "strict": True}, "global": {"storageClass": "zonal"},
                   "tolerations": [{"key": ZONED, "operator": "Exists"}]})
    racks = {broker["broker"]: broker["rack"] for broker in status(release)["brokers"]}
    assert racks == {number: release.get("node", release.pods()[f"kafka-{number}"]["spec"]["nodeName"])["metadata"]["labels"][ZONE]
                     for number in range(1, 6)}
    assert sorted(racks[voter] for voter in (1, 2, 3)) == list(ZONES), racks
    client = with_orders(release.inside(), 10)
    assert [sorted(racks[broker] for broker in brokers) for brokers in replicas(client)["orders"]] == [list(ZONES)] * 10
    for zone in ZONES:
        def is_served_nearby(zone: str = zone) -> bool:
            lines = client.kcat("-C", "-t", "orders", "-o", "beginning", "-e", "-q", "-J", f"-Xclient.rack={zone}").stdout.splitlines()
            return [racks[json.loads(line)["broker"]] for line in lines] == [zone] * 10
        wait_until(is_served_nearby, f"all records from {zone}", 60, pause_s=1)
