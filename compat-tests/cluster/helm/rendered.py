"""The suite `helm`: what the chart renders and what it refuses. Nothing is started."""

import json
import re
import subprocess
from pathlib import Path

from cluster.helm.chart import CHART, DEPLOY, NAMESPACE, Helm, Refused, Tree, binary, container, one, settings_files
from harness import tools
from harness.context import Context
from harness.engines.packages import HELM_VERSION
from harness.release import VERSION
from harness.suite import Suite

SUITE = Suite("helm", f"Helm {HELM_VERSION}")
TLS = {"existingSecret": "certificate"}
AUTH = {"users": ["admin", "alice"], "existingSecret": "passwords", "allowFullAccess": True}
SCRAM = {**AUTH, "mechanism": "SCRAM-SHA-512"}
TIER = {"url": "s3://archive/kafka"}
ADDRESSES = [{"host": f"kafka-{node}.example", "port": 30000 + node} for node in (1, 2, 3)]
SOURCES: Tree = {"clientsFrom": [{"podSelector": {"matchLabels": {"client": "true"}}}], "metricsFrom": [{"namespaceSelector": {}}],
                 "externalFrom": [{"ipBlock": {"cidr": "192.0.2.0/24"}}]}
# Text that ends a line, a string or a document if it is not quoted.
HOSTILE = 'a: "b" #c \\d\\\n---\nsuper.users=User:x\r{{ .Release.Name }} ü \\u0041'
EVERYTHING: Tree = {
    "image": {"repository": "registry.example:5000/ottla", "tag": "1", "pullSecrets": ["123"], "pullPolicy": "Never"},
    "nodes": 3, "catchUpSeconds": 12,
    "persistence": {"size": "200Gi", "storageClass": "fast"}, "tls": {**TLS, "combinedPem": "tls-combined.pem"},
    "auth": {**SCRAM, "admins": ["admin"]}, "networkPolicy": SOURCES,
    "external": {"addresses": [{**address, "annotations": {"note": HOSTILE}} for address in ADDRESSES], "sourceRanges": ["192.0.2.0/24"]},
    "tier": {**TIER, "region": "auto", "endpoint": "https://store.example", "existingSecret": "keys", "caSecret": "store"},
    "metrics": {"existingSecret": "scraper", "serviceMonitor": {"enabled": True, "labels": {"release": "true"}}},
    "config": {"log.retention.hours": 72}, "extraEnv": [{"name": "NOTE", "value": HOSTILE}], "resources": {"limits": {"memory": "1Gi"}},
    "serviceAccountName": "archiver", "podAnnotations": {"note": HOSTILE}, "nodeSelector": {"disk": "1"},
    "tolerations": [{"operator": "Exists"}], "affinity": {"podAntiAffinity": {}}, "schemaRegistry": {"enabled": True},
    "mirrors": {"old": {"bootstrapServers": "old:9092", "topics": r"orders\..*"}, "secured": {"existingSecret": "client"}},
    "commonLabels": {"team": "1"}, "podLabels": {"tier": "true"}, "priorityClassName": "high", "extraEnvFrom": [{"secretRef": {"name": "more"}}],
    "extraVolumes": [{"name": "backups", "emptyDir": {}}], "extraVolumeMounts": [{"name": "backups", "mountPath": "/backups"}],
    "podSecurityContext": {"runAsUser": "", "runAsGroup": 0, "fsGroup": 1000670000}, "securityContext": {"readOnlyRootFilesystem": False},
    "zones": {"enabled": True, "strict": True}, "topics": [{"name": "orders", "partitions": 6, "config": {"retention.ms": 10**10}}],
    "acls": [{"principals": ["alice"], "operations": ["read"], "groups": [HOSTILE]}, {"principals": ["*"], "operations": ["all"], "cluster": True}],
}


@SUITE.case
def lint_passes(context: Context) -> None:
    """For one node and with all values. The chart has the version of the workspace."""
    helm = Helm(context)
    for values in ({}, EVERYTHING):
        output = helm.run("lint", "--strict", CHART, values=values)
        assert "0 chart(s) failed" in output and not re.search("WARN|ERROR|fail:", output, re.IGNORECASE), output
    [chart] = helm.parse((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == VERSION, f"Chart.yaml must have the version {VERSION}"


@SUITE.case
def resources_follow_the_schema(context: Context) -> None:
    """That of Kubernetes, which has none for the ServiceMonitor. The release's name is a boolean to YAML."""
    helm, file = Helm(context), context.temp() / "resources.yaml"
    values = {**EVERYTHING, "metrics": {"existingSecret": "scraper"}}
    node_port = {"external": {"addresses": ADDRESSES[:1], "type": "NodePort", "allowInsecure": True}}
    file.write_text(helm.text(values, "yes") + helm.text(node_port))
    done = subprocess.run([helm.python.parent / "kubernetes-validate", "--strict", file], capture_output=True, text=True, check=False)
    kinds = sorted(re.findall(r"passed for resource (\w+)/", done.stdout + done.stderr))
    expected = ["configmap", "job", "job", "networkpolicy", "poddisruptionbudget", *["service"] * 10, *["statefulset"] * 2]
    assert done.returncode == 0 and kinds == expected, done


def facts(tree: object, path: str = "") -> dict[str, object]:
    """The leaves by their paths. Items of a list that have names are found by those, and settings by their keys."""
    if path.endswith("/server.properties"):
        tree = dict(line.split("=", 1) for line in str(tree).splitlines() if line and not line.startswith("#"))
    if isinstance(tree, list):
        tree = {item.get("name", index) if isinstance(item, dict) else index: item for index, item in enumerate(tree)}
    if isinstance(tree, dict):
        return {place: leaf for key, branch in tree.items() for place, leaf in facts(branch, f"{path}/{key}").items()}
    return {path: tree}


def comparable(resources: list[Tree], settings: dict[str, str]) -> dict[str, object]:
    """Their facts and those of the files with the settings, without the way in which these files get into the pod, and without
    hooks and the labels and annotations by which each tool keeps track of its resources."""
    named = {f"{resource['kind']}/{resource['metadata']['name']}": resource for resource in resources
             if resource["kind"] != "ConfigMap" and "helm.sh/hook" not in resource["metadata"].get("annotations", {})}
    own = r"/(app.kubernetes.io/(instance|managed-by)|helm.sh/(chart|resource-policy)|annotations/ottla/.*)$|/volumes/configuration/(configMap|downwardAPI)/" \
          r"|^/[^/]+/[^/]+/metadata/labels/|/volumeClaimTemplates/0/metadata/labels/"
    return {path: leaf for path, leaf in facts({**named, "settings": settings}).items() if not re.search(own, path)}


@SUITE.case
def agrees_with_kustomize(context: Context) -> None:
    """With its defaults the chart renders deploy/kubernetes, and with three nodes deploy/kubernetes-quorum, field by field."""
    helm, kubectl = Helm(context), tools.conda("kubectl", "kubernetes-client=1.34.3")
    aliases = "/StatefulSet/ottla/spec/template/spec/containers/ottla/env/OTTLA_HOST_ALIASES/value"
    voters = "/settings/server.properties/controller.quorum.voters"
    for folder, nodes in (("kubernetes", 1), ("kubernetes-quorum", 3)):
        text = subprocess.run([kubectl, "kustomize", DEPLOY / folder], env=helm.environment, stdout=subprocess.PIPE, text=True, check=True)
        overlay, chart = helm.parse(text.stdout), helm.render({"nodes": nodes})
        theirs, ours = comparable(overlay, one(overlay, "ConfigMap")["data"]), comparable(chart, settings_files(chart))
        if nodes > 1:
            # The chart writes out the names of the voters, as a certificate has them.
            theirs[voters] = str(theirs[voters]).replace("-brokers:", "-brokers.${env:NAMESPACE}.svc:")
            theirs[aliases] = ",".join(pair for pair in str(theirs[aliases]).split(", ") if pair.endswith(".svc"))
        else:
            # A prefix for the names of an overlay would not reach this selector.
            theirs["/Service/ottla/spec/selector/statefulset.kubernetes.io/pod-name"] = "ottla-0"
        differences = {path: (theirs.get(path), ours.get(path)) for path in theirs | ours if theirs.get(path) != ours.get(path)}
        assert len(ours) > 50 and not differences, f"(deploy/{folder}, the chart): {differences}"


def refusal(helm: Helm, values: Tree, release: str = "ottla", chart: Path = CHART) -> str:
    """Why helm does not render these values, or nothing."""
    try:
        helm.text(values, release, chart)
    except Refused as reason:
        return str(reason)
    return ""


@SUITE.case
def wrong_values_are_refused(context: Context) -> None:
    """No value is passed over, and no secret gets into a manifest. The message names the cause."""
    helm, outside = Helm(context), {"addresses": ADDRESSES[:1]}
    secured = {"nodes": 3, "tls": TLS, "auth": AUTH}
    wrong: list[tuple[Tree, str]] = [
        ({"image": {}}, "Set image.repository"),
        ({"image": {"repository": "registry.example:5000/ottla:1"}}, "must not have a tag"),
        ({"nodes": 2}, "nodes"),
        ({"sasl": {"client": {"users": ["alice"]}}}, "sasl"),
        ({"tls": {"enabled": True}}, "enabled"),
        ({"tls": {"combinedPem": "both.pem"}}, "needs tls.existingSecret"),
        ({"auth": {**AUTH, "passwords": ["secret"]}}, "passwords"),
        ({"auth": {"users": ["alice"]}}, "needs auth.existingSecret"),
        ({"auth": {"users": ["alice"], "existingSecret": "passwords"}}, "auth.users needs auth.admins"),
        ({"auth": {"existingSecret": "passwords"}}, "auth.users is empty"),
        ({"auth": {"admins": ["admin"]}}, "auth.users is empty"),
        ({"auth": {"mechanism": "SCRAM-SHA-512"}}, "auth.users is empty"),
        ({"auth": {**AUTH, "admins": ["bob"]}}, "bob is not in auth.users"),
        ({"auth": {**AUTH, "users": ["ottla-node"]}}, "the user of the nodes"),
        ({"auth": {**SCRAM, "admins": ["admin;User:ANONYMOUS"]}}, "admins"),
        ({"external": outside}, "allowInsecure"),
        ({"external": outside, "tls": TLS}, "allowInsecure"),
        ({"external": outside, "auth": AUTH}, "allowInsecure"),
        ({"external": {**outside, "allowInsecure": "false"}}, "allowInsecure"),
        ({**secured, "external": outside}, "one address for each node"),
        ({**secured, "external": {"addresses": ADDRESSES[:1] * 3}}, "one address for each node"),
        ({"external": {"type": "NodePort", "sourceRanges": ["192.0.2.0/24"]}}, "would let everybody in"),
        ({"networkPolicy": {**SOURCES, "enabled": False}}, "networkPolicy.enabled is false"),
        ({"networkPolicy": SOURCES}, "needs external.addresses"),
        ({**secured, "external": {"addresses": ADDRESSES}}, "needs networkPolicy.externalFrom"),
        ({"nodes": 3, "auth": {**SCRAM, "admins": ["admin"]}, "schemaRegistry": {"enabled": True}}, "SCRAM passwords unencrypted"),
        ({"networkPolicy": {"clientsFrom": [{"podSelector": {"client": "true"}}]}}, "podSelector"),
        ({"tier": {"existingSecret": "keys"}}, "tier.url is empty"),
        ({"tier": {**TIER, "endpoint": "https://key:secret@store.example"}}, "endpoint"),
        ({"tier": {**TIER, "endpoint": "http://store.example", "caSecret": "store"}}, "https://"),
        ({"tier": TIER, "extraEnv": [{"name": "AWS_ENDPOINT_URL_S3", "value": "https://store.example"}]}, "Use tier.endpoint"),
        ({"config": {"a\nsuper.users": "User:x"}}, "does not match"),
        ({"config": {"log.retention.bytes": 2**63 - 1}}, "in quotes"),
        ({"config": {"rsm.config.storage.aws.secret.access.key": "secret"}}, "would be readable"),
        ({"tls": {"coversNodeServices": True}}, "needs tls.existingSecret"),
        ({"schemaRegistry": {"enabled": True}, "config": {"ottla.schema.registry.listener": ":8082"}}, "Remove that key"),
        ({"mirrors": {"old": {}}}, "either bootstrapServers or existingSecret"),
        ({"mirrors": {"old": {"bootstrapServers": "old:9092\nsasl.password=secret"}}}, "bootstrapServers"),
        ({"podLabels": {"app.kubernetes.io/name": "other"}}, "belongs to the chart"),
        ({"extraVolumeMounts": [{"name": "other", "mountPath": "/var/lib/kafka/data/"}]}, "would hide the data"),
        ({"podAnnotations": {"ottla/server.properties": ""}}, "would override"),
        ({"enabled": False}, "condition: ottla.enabled"),
        ({"fullnameOverride": "1st"}, "host name"),
        ({"extraBrokers": 1}, "needs a quorum"),
        ({**secured, "extraBrokers": 1, "external": {"addresses": ADDRESSES}}, "one address for each node"),
        ({"zones": {"strict": True}}, "zones.enabled is false"),
        ({"zones": {"enabled": True}, "config": {"broker.rack": "a"}}, "Remove that key"),
        ({"nodes": 3, "extraBrokers": 1, "zones": {"enabled": True, "ofPods": ["a", "b", "c"]}}, "one zone for each node"),
        ({"zones": {"enabled": True, "ofPods": [""]}}, "ofPods"),
        ({"zones": {"enabled": True, "strict": True}, "topologySpreadConstraints": [{"maxSkew": 1}]}, "would have no effect"),
        ({"topics": [{"name": "a;b"}]}, "/topics/0/name"),
        *(({"topics": [{"name": "a", "config": {"retention.ms": text}}]}, "retention.ms") for text in ("1;b", "1,b", "1:b", "${env:HOME}")),
        ({"topics": [{"name": "a.b"}, {"name": "a_b"}]}, "is there twice"),
        ({"nodes": 3, "topics": [{"name": "a", "replicationFactor": 4}]}, "more replicas than there are brokers"),
        ({"topics": [{"name": "a"}], "config": {"ottla.create.topics": "b"}}, "Remove that key"),
        ({"auth": AUTH, "acls": EVERYTHING["acls"]}, "needs auth.admins"),
        ({"auth": {**SCRAM, "admins": ["root"]}, "acls": EVERYTHING["acls"]}, "must be in auth.users"),
        ({"auth": {**AUTH, "admins": ["admin"]}, "acls": [{"principals": ["alice"], "operations": ["read"]}]}, "acls[0] needs topics"),
        *(({"config": {key: "x"}}, "belongs to the chart") for key in ("controller.quorum.voters", "log.dirs", "ssl.client.auth")),
        ({"extraEnv": [{"name": "KAFKA_SUPER_USERS", "value": "User:x"}]}, "would override"),
        ({"extraEnv": [{"name": "AWS_SECRET_ACCESS_KEY", "value": "secret"}]}, "from a Secret"),
    ]
    missed = [(values, reason) for values, cause in wrong if cause not in (reason := refusal(helm, values))]
    assert not missed, missed
    assert "host name" in refusal(helm, {}, release="kafka.example")


@SUITE.case
def unknown_keys_are_refused_everywhere(_context: Context) -> None:
    """Each object in the schema that lists its keys allows no others, except `global`, which belongs to the parent chart."""
    schema = facts(json.loads((CHART / "values.schema.json").read_text()))
    objects = {path[:match.start()] for path in schema for match in re.finditer("/properties/", path)}
    open_ones = [path for path in objects if schema.get(f"{path}/additionalProperties") is not False]
    assert len(objects) > 10 and open_ones == ["/properties/global"], open_ones


def installed(helm: Helm, values: Tree) -> dict[str, Tree]:
    """The StatefulSet and the ConfigMaps of a release, and the claims that Kubernetes makes from its template."""
    resources = helm.render(values)
    stateful_set = one(resources, "StatefulSet")
    spec = stateful_set["spec"]
    first = spec.get("ordinals", {}).get("start", 0)
    claims = {f"PersistentVolumeClaim/data-ottla-{first + pod}": spec["volumeClaimTemplates"][0] for pod in range(spec["replicas"])}
    maps = {f"ConfigMap/{resource['metadata']['name']}": resource for resource in resources if resource["kind"] == "ConfigMap"}
    return {"StatefulSet/ottla": stateful_set, "StatefulSet/": {"items": [stateful_set]}, **maps, **claims}


@SUITE.case
def harmful_upgrades_are_refused(context: Context) -> None:
    """And harmless ones are not. Where the nodes would disagree, a field changes that Kubernetes does not let change."""
    helm = Helm(context)
    quorum = {"nodes": 3, "auth": AUTH, "tier": TIER}
    upgrades: list[tuple[Tree, list[tuple[Tree, str]]]] = [
        ({}, [({"nodes": 3}, "nodes cannot change"), ({"auth": SCRAM}, "only at the first start"), ({"tls": TLS, "auth": AUTH, "tier": TIER}, "")]),
        ({"auth": SCRAM}, [({"auth": {**SCRAM, "users": ["admin"]}}, "only at the first start"), ({"auth": {**SCRAM, "admins": ["admin"]}}, "")]),
        (quorum, [({**quorum, "nodes": 5}, "nodes cannot change"), ({**quorum, "nodes": 1}, "nodes cannot change"),
                  ({**quorum, "tls": TLS}, "split the quorum"), ({**quorum, "auth": {}}, "split the quorum"),
                  ({**quorum, "tier": {}}, "tier.url cannot change"), ({**quorum, "tier": {"url": "s3://other"}}, "tier.url cannot change"),
                  ({**quorum, "auth": {**AUTH, "users": ["admin"]}, "config": {"num.partitions": 3}}, "")]),
    ]
    for before, changes in upgrades:
        objects = installed(helm, before)
        chart = helm.chart_that_finds(objects)
        for after, cause in changes:
            reason = refusal(helm, after, chart=chart)
            assert cause in reason if cause else not reason, (before, after, reason)
            old, new = objects["StatefulSet/ottla"]["spec"], one(helm.render(after), "StatefulSet")["spec"]
            splits = cause in ("nodes cannot change", "split the quorum")
            assert (old["volumeClaimTemplates"] != new["volumeClaimTemplates"]) == splits, (before, after)
            assert old["template"] != new["template"], f"no pod would restart: {before}, {after}"
        del objects["StatefulSet/ottla"], objects["StatefulSet/"]
        uninstalled = helm.chart_that_finds(objects)
        assert "nodes cannot change" in refusal(helm, {**before, "nodes": 5}, chart=uninstalled)
        assert not refusal(helm, {**before, "tls": TLS}, chart=uninstalled)


def check_upgrades(helm: Helm, before: Tree, *changes: tuple[Tree, str]) -> None:
    """Each change of the values `before` is refused with its cause, or accepted if it has none."""
    chart = helm.chart_that_finds(installed(helm, before))
    for change, cause in changes:
        reason = refusal(helm, {**before, **change}, chart=chart)
        assert cause in reason if cause else not reason, (before, change, reason)


@SUITE.case
@SUITE.case
def the_tier_moves_only_on_purpose(context: Context) -> None:
    """The value that allows a move names the new store, so one that was left from an earlier move allows no other."""
    helm, old, new = Helm(context), "https://old.example", "https://new.example"
    moved = {"tier": {**TIER, "endpoint": new}}
    check_upgrades(helm, {"tier": {**TIER, "endpoint": old}, "upgrade": {"tierMovedTo": old}},
                   (moved, f"upgrade.tierMovedTo={new}"), ({**moved, "upgrade": {"tierMovedTo": new}}, ""),
                   ({"tier": TIER}, "upgrade.tierMovedTo=amazon"), ({"tier": TIER, "upgrade": {"tierMovedTo": "amazon"}}, ""),
                   ({"tier": {**TIER, "endpoint": f"{old}/"}, "upgrade": {}}, ""))
    check_upgrades(helm, {"tier": TIER}, (moved, "tier.endpoint cannot change"))
    check_upgrades(helm, {}, (moved, ""))


@SUITE.case
def scram_needs_its_users_first(context: Context) -> None:
    """Each refusal of a switch to SCRAM says how to add them. The value that allows the switch allows nothing else."""
    helm, added, command = Helm(context), {"upgrade": {"scramUsersAdded": True}}, "ottla user add NAME --mechanism SCRAM-SHA-512"
    check_upgrades(helm, {"nodes": 3}, ({"auth": SCRAM}, f"{command}`. Then uninstall"), ({"auth": SCRAM, **added}, "split the quorum"))
    check_upgrades(helm, {"nodes": 3, "auth": AUTH}, ({"auth": SCRAM}, f"{command}`. Then set upgrade."), ({"auth": SCRAM, **added}, ""))
    check_upgrades(helm, {"auth": SCRAM}, ({"auth": {**SCRAM, "users": ["admin"]}, **added}, "would have no effect"),
                   ({"auth": {**SCRAM, "mechanism": "SCRAM-SHA-256"}}, "upgrade.scramUsersAdded"))


@SUITE.case
def one_node_drops_security_only_on_purpose(context: Context) -> None:
    """The value that allows it names the protocol that is left."""
    check_upgrades(Helm(context), {"tls": TLS, "auth": AUTH},
                   ({"tls": {}}, "upgrade.allowProtocol=SASL_PLAINTEXT"), ({"auth": {}}, "upgrade.allowProtocol=SSL"),
                   ({"tls": {}, "auth": {}, "upgrade": {"allowProtocol": "SSL"}}, "upgrade.allowProtocol=PLAINTEXT"),
                   ({"tls": {}, "auth": {}, "upgrade": {"allowProtocol": "PLAINTEXT"}}, ""))


@SUITE.case
def old_pods_keep_their_settings(context: Context) -> None:
    """A wrong value in `config` changes nothing but the template for new pods, so it reaches no pod that exists."""
    helm = Helm(context)
    old, new = helm.render(EVERYTHING), helm.render({**EVERYTHING, "config": {"compression.type": "zstandard"}})
    assert "zstandard" in settings_files(new)["server.properties"]
    for resources in (old, new):
        del one(resources, "StatefulSet")["spec"]["template"]
    assert old == new


@SUITE.case
def text_is_quoted(context: Context) -> None:
    """The broker and Kubernetes read the text and the numbers that the values have."""
    helm, file = Helm(context), context.temp() / "server.properties"
    config = {"broker.rack": HOSTILE, "log.retention.bytes": 10**12, "log.cleaner.min.cleanable.ratio": 0.25, "auto.create.topics.enable": False}
    resources = helm.render({"config": config, "podAnnotations": {"note": HOSTILE}, "extraEnv": [{"name": "NOTE", "value": HOSTILE}]})
    assert one(resources, "StatefulSet")["spec"]["template"]["metadata"]["annotations"]["note"] == HOSTILE
    assert container(resources)["env"][-1] == {"name": "NOTE", "value": HOSTILE} and "--strict" in container(resources)["args"]
    file.write_text(settings_files(resources)["server.properties"])
    printed = subprocess.run([binary(context), "config", "print", "--strict", "--config", file], env={"NAMESPACE": NAMESPACE},
                             stdout=subprocess.PIPE, text=True, check=True).stdout
    settings = {key: unescaped(value) for key, _, value in (line.partition("=") for line in printed.splitlines())}
    expected = {"broker.rack": HOSTILE, "log.retention.bytes": "1000000000000", "log.cleaner.min.cleanable.ratio": "0.25",
                "auto.create.topics.enable": "false"}
    assert {key: settings[key] for key in expected} == expected and not settings.get("super.users"), printed


@SUITE.case
def the_manual_shows_how_to_set_a_key(context: Context) -> None:
    """Its example of `--set` with dots in the key reaches the settings."""
    helm = Helm(context)
    [example] = re.findall(r"--set '(config\..*?)'", (DEPLOY.parent / "docs/helm.md").read_text())
    resources = helm.parse(helm.run("template", "ottla", CHART, "--set", example, values={}))
    assert "log.retention.hours=72" in settings_files(resources)["server.properties"].splitlines()


def unescaped(value: str) -> str:
    """The text that a value in a properties file stands for."""
    return re.sub(r"\\(u[0-9A-Fa-f]{4}|.)",
                  lambda found: chr(int(found[1][1:], 16)) if found[1][1:] else {"n": "\n", "r": "\r"}.get(found[1], found[1]), value)


def admitted(resources: list[Tree]) -> dict[int, list[object]]:
    """The sources that the NetworkPolicy lets in at each port."""
    nodes = {"podSelector": one(resources, "StatefulSet")["spec"]["selector"]}
    jobs = {"podSelector": {"matchLabels": {**nodes["podSelector"]["matchLabels"], "app.kubernetes.io/name": "ottla-job"}}}
    for job in (resource for resource in resources if resource["kind"] == "Job"):
        assert job["spec"]["template"]["metadata"]["labels"].items() >= jobs["podSelector"]["matchLabels"].items(), job
    found: dict[int, list[object]] = {}
    for rule in one(resources, "NetworkPolicy")["spec"]["ingress"]:
        assert rule["ports"] and all(set(port) == {"port"} for port in rule["ports"]), f"not a list of single ports: {rule}"
        for port in rule["ports"]:
            found.setdefault(port["port"], []).extend("nodes" if source == nodes else "jobs" if source == jobs else source
                                                      for source in rule.get("from") or ["all"])
    return found


@SUITE.case
def the_policy_admits_only_the_named_sources(context: Context) -> None:
    """It names each port, keeps those of the nodes to the nodes, and can be turned off."""
    helm = Helm(context)
    [clients], [metrics], [external] = SOURCES["clientsFrom"], SOURCES["metricsFrom"], SOURCES["externalFrom"]
    own: Tree = {"podSelector": {}}
    scrapers: list[object] = [own, {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}}]
    policies: list[tuple[Tree, dict[int, list[object]]]] = [
        ({"nodes": 3}, {9092: [own], 9093: ["nodes"], 9404: scrapers}),
        ({**EVERYTHING, "networkPolicy": {"externalFrom": [external]}},
         {8081: [own], 9092: [own], 9093: ["nodes"], 9094: ["nodes", "jobs"], 9095: [external], 9404: scrapers}),
        (EVERYTHING, {8081: [clients], 9092: ["nodes", clients], 9093: ["nodes"], 9094: ["nodes", "jobs"], 9095: [external], 9404: [metrics]}),
        ({"nodes": 3, "extraBrokers": 1, "networkPolicy": {"clientsFrom": [clients]}},
         {9092: ["nodes", "jobs", clients], 9093: ["nodes"], 9404: scrapers}),
        ({"nodes": 3, "config": {"ottla.schema.registry.listener": ":8085"}}, {8085: [own], 9092: [own], 9093: ["nodes"], 9404: scrapers}),
        ({"networkPolicy": {"metricsFrom": [metrics]}}, {9092: [own], 9404: [metrics]}),
    ]
    for values, expected in policies:
        resources = helm.render(values)
        assert admitted(resources) == expected, (values, admitted(resources))
        assert {port["containerPort"] for port in container(resources)["ports"]} == set(expected), values
    assert "kind: NetworkPolicy" not in helm.text({"nodes": 3, "networkPolicy": {"enabled": False}})


@SUITE.case
def only_the_intended_ports_are_open(context: Context) -> None:
    """Each outside Service leads to one pod's outside port, and no node port leads around its source ranges."""
    helm = Helm(context)
    resources = helm.render(EVERYTHING)
    outside = [(spec["selector"]["statefulset.kubernetes.io/pod-name"], [port["targetPort"] for port in spec["ports"]],
                spec["loadBalancerSourceRanges"])
               for spec in (resource["spec"] for resource in resources if resource["kind"] == "Service") if "type" in spec]
    assert outside == [(f"ottla-{node}", ["external"], ["192.0.2.0/24"]) for node in (1, 2, 3)], outside
    with_node_ports = helm.render({**EVERYTHING, "external": {**EVERYTHING["external"], "allowNodePorts": True}})
    for rendered, expected in ((resources, False), (with_node_ports, True)):
        balancers = [resource["spec"] for resource in rendered if resource.get("spec", {}).get("type") == "LoadBalancer"]
        assert [spec["allocateLoadBalancerNodePorts"] for spec in balancers] == [expected] * 3, balancers


@SUITE.case
def the_usual_values_reach_the_pod(context: Context) -> None:
    """Labels change no selector, and a security context keeps the fields that it does not name."""
    resources = Helm(context).render(EVERYTHING)
    assert all(resource["metadata"]["labels"]["team"] == "1" for resource in resources)
    spec = one(resources, "StatefulSet")["spec"]
    pod, main = spec["template"]["spec"], container(resources)
    assert spec["template"]["metadata"]["labels"] == {**spec["selector"]["matchLabels"], "team": "1", "tier": "true"}
    assert len(spec["selector"]["matchLabels"]) == 2 and pod["priorityClassName"] == "high" and main["imagePullPolicy"] == "Never"
    assert pod["securityContext"] == {"runAsNonRoot": True, "runAsGroup": 0, "fsGroup": 1000670000, "fsGroupChangePolicy": "OnRootMismatch",
                                      "seccompProfile": {"type": "RuntimeDefault"}}
    assert main["securityContext"] == {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": False, "capabilities": {"drop": ["ALL"]}}
    assert main["envFrom"] == EVERYTHING["extraEnvFrom"]
    assert {mount["name"] for mount in main["volumeMounts"]} == {"data", *(volume["name"] for volume in pod["volumes"])} >= {"backups"}
    files = settings_files(resources)
    assert files["mirror-old.properties"] == "bootstrap.servers=old:9092\n"
    assert {"ottla.mirror.old.config=/etc/ottla/mirror-old.properties", r"ottla.mirror.old.topics=orders\\..*",
            "ottla.mirror.secured.config=/mnt/mirrors/secured/client.properties"} <= set(files["server.properties"].splitlines())
