"""Cases of the suite `helm` for the chart as a dependency, and for its zones, brokers, topics and ACLs."""

import json
import subprocess

from cluster.helm.chart import CHART, NAMESPACE, Helm, Tree, binary, container, last_chart, one, parent_chart, settings_files
from cluster.helm.rendered import ADDRESSES, AUTH, EVERYTHING, HOSTILE, SUITE, check_upgrades, installed, refusal
from harness import tools
from harness.context import Context
from harness.release import VERSION

ZONE = "topology.kubernetes.io/zone"


def names(resources: list[Tree]) -> list[str]:
    return sorted(f"{resource['kind']}/{resource['metadata']['name']}" for resource in resources)


def pod_of(resource: Tree) -> Tree:
    return resource["spec"]["template"]["spec"]


def settings(resources: list[Tree]) -> list[str]:
    return settings_files(resources)["server.properties"].splitlines()


@SUITE.case
def subcharts_keep_out_of_each_others_way(context: Context) -> None:
    """Two of them and their parent share no name, and each selector takes only the nodes of its own chart."""
    helm = Helm(context)
    parent = parent_chart(helm.home, "kafka", "audit", "unused")
    resources = helm.render({"kafka": {**EVERYTHING, "enabled": True}, "audit": EVERYTHING, "unused": {"enabled": False}}, "shop", parent)
    assert len(set(names(resources))) == len(resources) and "unused" not in json.dumps(resources), names(resources)
    labels = {f"{resource['kind']}/{resource['metadata']['name']}": resource["spec"]["template"]["metadata"]["labels"]
              for resource in resources if resource["kind"] in ("StatefulSet", "Job")}
    assert len(labels) == 6, labels
    for resource in resources:
        name, spec = resource["metadata"]["name"], resource.get("spec", {})
        if resource["kind"] in ("Service", "StatefulSet", "PodDisruptionBudget", "NetworkPolicy"):
            selector = spec.get("selector") or spec["podSelector"]
            wanted = {key: value for key, value in selector.get("matchLabels", selector).items() if not key.endswith("/pod-name")}
            selected = [owner for owner, has in labels.items() if has.items() >= wanted.items()]
            assert selected == [f"StatefulSet/{own}" for own in ("shop-kafka", "shop-audit") if name.startswith(own)], (name, selected)


@SUITE.case
def names_can_be_overridden(context: Context) -> None:
    """Everywhere, also in the settings of the nodes. An upgrade cannot change them."""
    helm = Helm(context)
    for values, name in (({"nameOverride": "bus"}, "shop-bus"), ({"nameOverride": "bus", "fullnameOverride": "x" * 52}, "x" * 52)):
        resources = helm.render({**EVERYTHING, **values}, "shop")
        assert all(resource["metadata"]["name"].startswith(name) and len(resource["metadata"]["name"]) <= 63 for resource in resources)
        assert "shop" not in json.dumps(resources).replace(name, "").replace('"app.kubernetes.io/instance": "shop"', ""), name
    check_upgrades(helm, {}, ({"fullnameOverride": "bus"}, "Set fullnameOverride=ottla"), ({"nameOverride": "bus"}, "names cannot change"),
                   ({"fullnameOverride": "ottla"}, ""))


@SUITE.case
def global_values_reach_all_pods(context: Context) -> None:
    """The registry replaces that of each image, the pull secrets add up, and the chart's own storage class wins."""
    helm = Helm(context)
    parent = parent_chart(helm.home, "kafka")
    shared = {"imageRegistry": "mirror.example/all", "imagePullSecrets": ["a", {"name": "b"}, "123"], "storageClass": "slow", "theirs": [1]}

    def render(shared: Tree, values: Tree) -> list[Tree]:
        return helm.render({"global": shared, "kafka": {**EVERYTHING, **values}}, "shop", parent)
    resources = render(shared, {"upgrade": {"shrinkImage": "team/ottla-drop-in:1"}})
    pods = [pod_of(resource) for resource in resources if resource["kind"] in ("StatefulSet", "Job")]
    assert [pod["imagePullSecrets"] for pod in pods] == [[{"name": "a"}, {"name": "b"}, {"name": "123"}]] * 3, pods
    images = {each["image"] for pod in pods for each in pod["containers"] + pod.get("initContainers", [])}
    assert images == {"mirror.example/all/ottla:1", "mirror.example/all/team/ottla-drop-in:1"}, images
    for given, own, expected in ((shared, "fast", "fast"), (shared, "", "slow"), ({"defaultStorageClass": "-"}, "", ""), ({}, "", None)):
        [claim] = one(render(given, {"persistence": {"storageClass": own}}), "StatefulSet")["spec"]["volumeClaimTemplates"]
        assert claim["spec"].get("storageClassName") == expected, (given, own, claim)


@SUITE.case
def the_last_release_keeps_its_names(context: Context) -> None:
    """With its values, all resources but the pods stay as they are. So do the settings, also if the new defaults are missing."""
    helm = Helm(context)
    old_chart = last_chart(helm.home)
    [defaults] = helm.parse((old_chart / "values.yaml").read_text())
    # `helm upgrade --reuse-values` gives the new templates the old defaults.
    reusing = helm.chart_that_finds({})
    (reusing / "values.yaml").write_text(json.dumps(defaults))
    everything = {key: value for key, value in EVERYTHING.items() if key in defaults}
    everything["auth"] = {key: value for key, value in EVERYTHING["auth"].items() if key in defaults["auth"]}
    for values in ({}, {"nodes": 5, "config": {"broker.rack": "a", "ottla.create.topics": "a:1:1"}}, everything):
        for chart in (CHART, reusing):
            old, new = ([resource for resource in helm.render(values, "kafka", each) if resource["metadata"]["name"] != "kafka-shrink"]
                        for each in (old_chart, chart))
            assert sorted(settings(old)) == sorted(settings(new)), values
            for resources in (old, new):
                container(resources)["env"].sort(key=lambda variable: variable["name"])
                del container(resources)["image"], one(resources, "StatefulSet")["spec"]["template"]["metadata"]["annotations"]
                one(resources, "StatefulSet")["metadata"]["annotations"].pop("ottla/min-insync-replicas", None)
                for resource in resources:
                    del resource["metadata"]["labels"]["helm.sh/chart"]
                    if resource["kind"] == "NetworkPolicy" and "networkPolicy" not in values:
                        # The last release admitted all namespaces by default.
                        del resource["spec"]["ingress"]
            assert old == new, values


@SUITE.case
def values_of_bitnami_name_their_replacement(context: Context) -> None:
    """All at once, also in a subchart."""
    helm = Helm(context)
    theirs = {"replicaCount": 3, "provisioning": {"enabled": True}, "sasl": {"client": {}}, "externalAccess": {}, "image": {"registry": "a"}}
    reason = refusal(helm, {"kafka": theirs}, "shop", parent_chart(helm.home, "kafka"))
    for replacement in ("nodes and extraBrokers", "topics and acls", "auth", "external", "image.repository"):
        assert f"use {replacement}" in reason, reason


@SUITE.case
def zones_set_the_rack(context: Context) -> None:
    """From the pod's label or from the list. Only `strict` can keep a pod pending, and it counts only the voters."""
    helm = Helm(context)
    selector = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"

    def spread(resources: list[Tree]) -> list[tuple[str, str]]:
        return [(rule["topologyKey"], rule["whenUnsatisfiable"]) for rule in pod_of(one(resources, "StatefulSet"))["topologySpreadConstraints"]]
    labelled = helm.render({"nodes": 3, "extraBrokers": 2, "zones": {"enabled": True, "strict": True}})
    [variable] = [each["name"] for each in container(labelled)["env"] if ZONE in json.dumps(each)]
    assert {f"broker.rack=${{env:{variable}}}", selector} <= set(settings(labelled))
    assert f"$({variable})" in [mount.get("subPathExpr") for mount in container(labelled)["volumeMounts"]]
    assert spread(labelled)[1:] == [(ZONE, "ScheduleAnyway"), (ZONE, "DoNotSchedule")]
    [voters] = pod_of(one(labelled, "StatefulSet"))["topologySpreadConstraints"][2]["labelSelector"]["matchExpressions"]
    assert voters["values"] == ["1", "2", "3"], voters

    listed = helm.render({"nodes": 3, "zones": {"enabled": True, "ofPods": ["b", "a", "1"]}})
    assert [settings_files(listed)[f"zone-{node}"] for node in (1, 2, 3)] == ["b", "a", "1"] and selector in settings(listed)
    assert container(listed)["args"][-1] == "broker.rack=${dir:/etc/ottla:zone-$(NODE_ID)}" and ZONE not in json.dumps(container(listed))
    assert spread(listed)[1:] == [(ZONE, "ScheduleAnyway")]

    own = {"maxSkew": 2, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}
    replaced = one(helm.render({"nodes": 3, "topologySpreadConstraints": [own, {**own, "labelSelector": {}}]}), "StatefulSet")
    expected = [{**own, "labelSelector": replaced["spec"]["selector"]}, {**own, "labelSelector": {}}]
    assert pod_of(replaced)["topologySpreadConstraints"] == expected, replaced


@SUITE.case
def further_brokers_are_no_voters(context: Context) -> None:
    """They get their Services, and no field changes that Kubernetes does not let change."""
    helm = Helm(context)
    addresses = [*ADDRESSES, {"host": "kafka-4.example", "port": 30004}]
    old, new = helm.render(EVERYTHING), helm.render({**EVERYTHING, "extraBrokers": 1, "external": {"addresses": addresses}})
    assert settings(old) == settings(new) and settings_files(new)["external-4"] == "kafka-4.example:30004"
    assert {name for name in names(new) if "Service/" in name} - set(names(old)) == {"Service/ottla-4-external", "Service/ottla-4-internal"}
    before, after = (one(resources, "StatefulSet")["spec"] for resources in (old, new))
    assert after["replicas"] == 4 and {key for key in after if before[key] != after[key]} == {"replicas", "template"}


@SUITE.case
def only_a_shrink_needs_the_second_image(context: Context) -> None:
    """Without a cluster the hook is always there, and finds an entry just if it shrinks. Pods from `kubectl scale` are not removed."""
    helm = Helm(context)
    objects = installed(helm, {"nodes": 3, "extraBrokers": 2})
    entries, chart = objects["ConfigMap/ottla-shrink"]["data"], helm.chart_that_finds(objects)
    for brokers, leaving in ((0, "4, 5"), (1, "5"), (2, ""), (3, "")):
        blind, seeing = (one(helm.render({"nodes": 3, "extraBrokers": brokers}, chart=each), "Job") for each in (CHART, chart))
        [guard], [check] = pod_of(blind)["containers"], pod_of(seeing)["containers"]
        assert blind["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade,pre-rollback" and guard["image"] == f"ottla:{VERSION}"
        assert ("pre-upgrade" in seeing["metadata"]["annotations"]["helm.sh/hook"]) == ("drop-in" in check["image"]) == bool(leaving), brokers
        keys = {variable["name"]: variable["valueFrom"]["configMapKeyRef"]["key"] for variable in guard["env"]}
        done = subprocess.run([binary(context), *guard["args"]], env={name: entries[key] for name, key in keys.items() if key in entries},
                              capture_output=True, text=True, check=False)
        assert bool(done.returncode) == (f"`ottla cluster decommission ID --execute` for the IDs {leaving}." in done.stderr) == bool(leaving), done
    objects = installed(helm, {"nodes": 3})
    objects["StatefulSet/ottla"]["spec"]["replicas"] = 4
    scaled = helm.chart_that_finds(objects)
    assert "Set extraBrokers=1" in refusal(helm, {"nodes": 3}, chart=scaled) and not refusal(helm, {"nodes": 3, "extraBrokers": 1}, chart=scaled)


@SUITE.case
def only_evidence_lets_a_shrink_pass(context: Context) -> None:
    """The hook's script gets these answers in place of those of `ottla cluster status`."""
    jq, folder = tools.conda("jq", "jq=1.7.1"), Helm(context).home
    (folder / "ottla").write_text('#!/bin/sh\nprintf %s "$ANSWER"\nexit 1\n')
    (folder / "ottla").chmod(0o755)

    def answer(*further: tuple[str, int | None], controller: str = "active") -> str:
        brokers = [{"broker": number, "state": state, "replicas": replicas}
                   for number, (state, replicas) in enumerate([*[("running", 9)] * 3, *further], 1)]
        return json.dumps({"brokers": brokers, "controllers": [{"controller": 1, "state": controller}]})
    answers = [(answer(("cordoned", 0), ("down", 0)), ""), (answer(), ""), (answer(("cordoned", 0), ("cordoned", 1)), "decommission 5 --execute"),
               *((answer(broker), "decommission 4 --execute") for broker in (("running", 0), ("down", 2), ("unreachable", 0), ("down", None))),
               *((text, "does not tell") for text in (answer(("cordoned", 0), controller="standby"), "", "{}", "no JSON",
                                                      '{"brokers": [], "controllers": [{"state": "active"}]}'))]
    for text, cause in answers:
        done = subprocess.run([CHART / "files/check-shrink", "3"], capture_output=True, text=True, check=False,
                              env={"PATH": f"{folder}:{jq.parent}", "SHRINK": "yes", "ANSWER": text})
        assert bool(done.returncode) == bool(cause) and cause in done.stdout, (text, done)


@SUITE.case
def the_broker_accepts_the_topics(context: Context) -> None:
    """With large numbers, missing counts and both cleanup policies."""
    helm, file = Helm(context), context.temp() / "topics.properties"
    topics = [{"name": "a", "partitions": 1_000_000, "config": {"cleanup.policy": "compact,delete", "retention.ms": 10**10}},
              {"name": "delete"}, {"name": "1", "replicationFactor": 1, "config": {"preallocate": True, "min.cleanable.dirty.ratio": 0.25}}]
    resources = helm.render({"topics": topics})
    expected = "a:1000000::cleanup.policy=compact,delete:retention.ms=10000000000;delete::;1::1:min.cleanable.dirty.ratio=0.25:preallocate=true"
    assert f"ottla.create.topics={expected}" in settings(resources), settings(resources)
    file.write_text(settings_files(resources)["server.properties"])
    subprocess.run([binary(context), "config", "print", "--strict", "--config", file], env={"NAMESPACE": NAMESPACE}, capture_output=True, check=True)


@SUITE.case
def acls_stay_text(context: Context) -> None:
    """No shell and no expansion of Kubernetes gets at a name. Denials come first. Other ACLs make another Job, and restart no node."""
    helm, auth = Helm(context), {**AUTH, "admins": ["admin"]}
    acls = [{"principals": ["--deny", "$(NAMESPACE) $$"], "operations": ["read", "write"], "groups": [HOSTILE], "prefix": True},
            {"principals": ["*"], "operations": ["all"], "cluster": True, "deny": True, "hosts": ["192.0.2.1"]}]
    both, first = helm.render({"auth": auth, "acls": acls}), helm.render({"auth": auth, "acls": acls[:1]})
    pod = pod_of(one(both, "Job"))
    [denial], [grant] = pod["initContainers"], pod["containers"]
    assert denial["args"][3:] == ["--host=192.0.2.1", "--operation=all", "--principal=*", "--cluster", "--deny"], denial
    assert "command" not in grant and grant["args"] == ["acl", "add", "--wait=600", f"--group={HOSTILE}", "--operation=read", "--operation=write",
                                                        "--principal=--deny", "--principal=$$(NAMESPACE) $$$$", "--prefix"], grant
    assert one(both, "Job")["metadata"]["name"] != one(first, "Job")["metadata"]["name"] and one(both, "StatefulSet") == one(first, "StatefulSet")
