{{/* Refuses values that are valid one by one, but would not do together what they ask for. */}}
{{- define "ottla.checkValues" -}}
{{- $auth := .Values.auth -}}
{{- $external := .Values.external -}}
{{- $tier := .Values.tier -}}
{{- $pods := include "ottla.pods" . | int -}}
{{- $config := .Values.config | default dict -}}

{{- if eq (toString .Values.enabled) "false" -}}
{{- fail (printf "enabled=false has no effect here. Give this dependency `condition: %s.enabled` in the parent's Chart.yaml." .Chart.Name) -}}
{{- end -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" (include "ottla.fullname" .)) -}}
{{- fail (printf "%s becomes a host name. Begin it with a letter, and use at most 52 letters, digits and hyphens. Rename the release, or set fullnameOverride." (include "ottla.fullname" .)) -}}
{{- end -}}
{{- if and .Values.extraBrokers (not (include "ottla.isQuorum" .)) -}}
{{- fail "extraBrokers needs a quorum: nodes must be 3 or 5." -}}
{{- end -}}
{{- if regexMatch `:[^/]*$` (.Values.image.repository | default "") -}}
{{- fail "image.repository must not have a tag. Put the tag into image.tag." -}}
{{- end -}}
{{- if and .Values.tls.combinedPem (not .Values.tls.existingSecret) -}}
{{- fail "tls.combinedPem needs tls.existingSecret." -}}
{{- end -}}

{{- if and .Values.tls.coversNodeServices (not .Values.tls.existingSecret) -}}
{{- fail "tls.coversNodeServices needs tls.existingSecret." -}}
{{- end -}}

{{- if and $auth.users (not $auth.existingSecret) -}}
{{- fail "auth.users needs auth.existingSecret, a Secret with their passwords." -}}
{{- end -}}
{{- if and (not $auth.users) (or $auth.existingSecret $auth.admins (ne $auth.mechanism "PLAIN")) -}}
{{- fail "auth.users is empty, so no client would have to log in. Name the users, or remove the other values of auth." -}}
{{- end -}}
{{- if and $auth.users (not $auth.admins) (not $auth.allowFullAccess) -}}
{{- fail "auth.users needs auth.admins, which turns on ACLs. To give every user full access instead, set auth.allowFullAccess=true." -}}
{{- end -}}
{{- if has (include "ottla.nodeUser" .) $auth.users -}}
{{- fail (printf "auth.users: %s is the user of the nodes." (include "ottla.nodeUser" .)) -}}
{{- end -}}
{{- range $auth.admins -}}
{{- if and (eq $auth.mechanism "PLAIN") (not (has . $auth.users)) -}}
{{- fail (printf "auth.admins: %s is not in auth.users." .) -}}
{{- end -}}
{{- end -}}

{{- if $external.addresses -}}
{{- if not (or (eq (include "ottla.protocol" .) "SASL_SSL") $external.allowInsecure) -}}
{{- fail "Outside access needs both tls.existingSecret and auth.users. To do without them, set external.allowInsecure=true." -}}
{{- end -}}
{{- $distinct := dict -}}
{{- range $external.addresses -}}
{{- $_ := set $distinct (printf "%s:%d" (eq $external.type "NodePort" | ternary "" (lower .host)) (int .port)) true -}}
{{- end -}}
{{- if or (ne (len $external.addresses) $pods) (ne (len $distinct) $pods) -}}
{{- fail "external.addresses must have one address for each node, also for extraBrokers, and no address or node port twice." -}}
{{- end -}}
{{- end -}}
{{- if and $external.sourceRanges (ne $external.type "LoadBalancer") -}}
{{- fail "external.sourceRanges needs external.type=LoadBalancer. A node port would let everybody in." -}}
{{- end -}}

{{- $zones := .Values.zones | default dict -}}
{{- if and (not $zones.enabled) (or $zones.strict $zones.ofPods) -}}
{{- fail "zones.enabled is false, so the other values of zones would have no effect." -}}
{{- end -}}
{{- if and $zones.enabled (hasKey $config "broker.rack") -}}
{{- fail "zones.enabled sets broker.rack. Remove that key from config." -}}
{{- end -}}
{{- if and $zones.ofPods (ne (len $zones.ofPods) $pods) -}}
{{- fail "zones.ofPods must have one zone for each node, also for extraBrokers." -}}
{{- end -}}
{{- if and $zones.strict .Values.topologySpreadConstraints -}}
{{- fail "topologySpreadConstraints replaces the chart's constraints, so zones.strict would have no effect." -}}
{{- end -}}

{{- if and .Values.topics (hasKey $config "ottla.create.topics") -}}
{{- fail "topics sets ottla.create.topics. Remove that key from config." -}}
{{- end -}}
{{- $topics := dict -}}
{{- range .Values.topics -}}
{{- /* Kafka takes a dot and an underscore in a name for the same. */ -}}
{{- if hasKey $topics (replace "." "_" .name) -}}
{{- fail (printf "topics: %s is there twice, or differs from another name only in dots and underscores." .name) -}}
{{- end -}}
{{- $_ := set $topics (replace "." "_" .name) true -}}
{{- if gt (int .replicationFactor) $pods -}}
{{- fail (printf "topics: %s asks for more replicas than there are brokers, so no node would get ready." .name) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.acls (not $auth.admins) -}}
{{- fail "acls needs auth.admins, which turns on ACLs." -}}
{{- end -}}
{{- if and .Values.acls (not (include "ottla.isQuorum" .)) -}}
{{- $hasLogin := false -}}
{{- range $auth.admins }}{{ $hasLogin = or $hasLogin (has . $auth.users) }}{{ end -}}
{{- if not $hasLogin -}}
{{- fail "acls: on a single node, one of auth.admins must be in auth.users, because the Job logs in with that password." -}}
{{- end -}}
{{- end -}}
{{- range $index, $_ := .Values.acls -}}
{{- if not (or .topics .groups .transactionalIds .cluster) -}}
{{- fail (printf "acls[%d] needs topics, groups, transactionalIds or cluster." $index) -}}
{{- end -}}
{{- end -}}

{{- $takesLogins := or (include "ottla.registryPort" .) (eq (toString (get $config "ottla.http.console.enable")) "true") -}}
{{- $isAllowed := or .Values.tls.existingSecret (eq (toString (get $config "ottla.http.cleartext.logins.enable")) "true") -}}
{{- if and $takesLogins $auth.users (ne $auth.mechanism "PLAIN") (not $isAllowed) -}}
{{- fail "The schema registry or the console would take SCRAM passwords unencrypted. Set tls.existingSecret, or ottla.http.cleartext.logins.enable=true in config." -}}
{{- end -}}

{{- $policy := .Values.networkPolicy -}}
{{- if and (not $policy.enabled) (or $policy.clientsFrom $policy.metricsFrom $policy.externalFrom) -}}
{{- fail "networkPolicy.enabled is false, so the other values of networkPolicy would have no effect." -}}
{{- end -}}
{{- if and $policy.externalFrom (not $external.addresses) -}}
{{- fail "networkPolicy.externalFrom needs external.addresses." -}}
{{- end -}}

{{- if and (not $tier.url) (or $tier.region $tier.endpoint $tier.existingSecret $tier.caSecret) -}}
{{- fail "tier.url is empty, so the other values of tier would have no effect." -}}
{{- end -}}
{{- if and $tier.caSecret (hasPrefix "http://" ($tier.endpoint | default "")) -}}
{{- fail "tier.caSecret needs an endpoint with https://." -}}
{{- end -}}

{{- if and (.Values.schemaRegistry).enabled (hasKey $config "ottla.schema.registry.listener") -}}
{{- fail "schemaRegistry.enabled sets ottla.schema.registry.listener. Remove that key from config." -}}
{{- end -}}
{{- range $name, $source := .Values.mirrors -}}
{{- if eq (empty $source.bootstrapServers) (empty $source.existingSecret) -}}
{{- fail (printf "mirrors.%s needs either bootstrapServers or existingSecret." $name) -}}
{{- end -}}
{{- end -}}
{{- range $key, $_ := merge dict (.Values.commonLabels | default dict) (.Values.podLabels | default dict) -}}
{{- if regexMatch `^(app\.kubernetes\.io/(name|instance|managed-by)|helm\.sh/chart)$` $key -}}
{{- fail (printf "The label %s belongs to the chart." $key) -}}
{{- end -}}
{{- end -}}
{{- range .Values.extraVolumeMounts -}}
{{- if regexMatch `^/(var/lib/kafka/data|etc/ottla)(/|$)` (.mountPath | default "" | clean) -}}
{{- fail (printf "extraVolumeMounts: %s would hide the data or the settings of the node." .mountPath) -}}
{{- end -}}
{{- end -}}

{{- $identity := `(node|broker)\.id|process\.roles|controller\.quorum\.(voters|bootstrap\.servers)|ottla\.(cluster\.id|controller\..*)` -}}
{{- $storage := `(metadata\.)?log\.dirs?|ottla\.remote\.storage\.url|remote\.log\.storage\.system\.enable` -}}
{{- $tierPlace := `rsm\.config\.(key\.prefix|storage\.(backend\.class|root|s3\.(bucket\.name|endpoint\.url)))` -}}
{{- $listeners := `(advertised\.)?listeners|listener\..*|.*\.listener\.names?|ottla\.http\.(listener|username|password)` -}}
{{- $security := `(sasl|security|authorizer)\..*|super\.users|ssl\.(key|trust|client\.auth|endpoint\.).*|config\.providers.*` -}}
{{- $reserved := printf "^(%s)$" (list $identity $storage $tierPlace $listeners $security | join "|") -}}
{{- range $key, $value := .Values.config -}}
{{- if regexMatch $reserved $key -}}
{{- fail (printf "config: %s belongs to the chart, which sets the nodes, listeners, security and storage from its other values." $key) -}}
{{- end -}}
{{- if and (regexMatch `password|secret|access\.key|session\.token` $key) (not (regexMatch `^\$\{env:\w+\}$` (toString $value))) -}}
{{- fail (printf "config: %s would be readable in the pod's annotations. Set it to ${env:NAME}, and take NAME from a Secret with extraEnv." $key) -}}
{{- end -}}
{{- end -}}

{{- range $key, $_ := .Values.podAnnotations -}}
{{- if hasPrefix "ottla/" $key -}}
{{- fail (printf "podAnnotations: %s would override the chart's settings. Use config for the keys of the broker." $key) -}}
{{- end -}}
{{- end -}}

{{- range .Values.extraEnv -}}
{{- if and $tier.url (regexMatch `^AWS_ENDPOINT_URL(_S3)?$` .name) -}}
{{- fail (printf "extraEnv: %s would move the tier without a check. Use tier.endpoint." .name) -}}
{{- end -}}
{{- if regexMatch `^(KAFKA_.*|OTTLA_.*|CLUSTER_ID|NAMESPACE|NODE_ID)$` .name -}}
{{- fail (printf "extraEnv: %s would override the chart's settings. Use config for the keys of the broker." .name) -}}
{{- end -}}
{{- if and .value (regexMatch `(?i)PASSWORD|SECRET|TOKEN$` .name) -}}
{{- fail (printf "extraEnv: take %s from a Secret, with valueFrom.secretKeyRef." .name) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Refuses changes that would lose data, split the quorum, or have no effect. */}}
{{- define "ottla.checkUpgrade" -}}
{{- $installed := include "ottla.installed" . | fromJson -}}
{{- $old := $installed.statefulSet -}}
{{- $new := include "ottla.record" . | fromYaml -}}

{{- if and $installed.names (not $old) -}}
{{- fail (printf "The names cannot change: new pods would start on empty volumes. Set fullnameOverride=%s." (first $installed.names)) -}}
{{- end -}}

{{- /* The volumes outlive `helm uninstall`. */ -}}
{{- range append $installed.volumes $old -}}
{{- $nodes := get . "ottla/nodes" -}}
{{- if and $nodes (ne $nodes (get $new "ottla/nodes")) -}}
{{- fail (printf "nodes cannot change: this release or its volumes were made with nodes=%s. To add brokers to a quorum, set extraBrokers. Otherwise install another release, and copy the topics." $nodes) -}}
{{- end -}}
{{- end -}}

{{- /* The hook in shrink.yaml knows only of the pods that the chart has asked for. */ -}}
{{- $pods := include "ottla.pods" . | int -}}
{{- if and (include "ottla.isQuorum" .) (gt (int $installed.pods) $pods) (not (hasKey $installed.shrinks (printf "to-%d" $pods))) -}}
{{- fail (printf "The StatefulSet was scaled to %d pods, and this upgrade would remove some. Set extraBrokers=%d. To shrink after that, run `ottla cluster decommission ID --execute`." (int $installed.pods) (sub $installed.pods .Values.nodes)) -}}
{{- end -}}

{{- if hasKey $old "ottla/nodes" -}}
{{- $oldProtocol := get $old "ottla/protocol" -}}
{{- $newProtocol := get $new "ottla/protocol" -}}
{{- $mechanism := .Values.auth.mechanism -}}
{{- $isNewScram := and (ne $mechanism "PLAIN") (not (hasPrefix (printf "%s:" $mechanism) (get $old "ottla/scram-users"))) -}}
{{- $addUsers := printf "SCRAM takes its users from auth.users only at the first start, so no client could log in. First add each user with `ottla user add NAME --mechanism %s`." $mechanism -}}
{{- if and (include "ottla.isQuorum" .) (ne $oldProtocol $newProtocol) -}}
{{- $steps := "Uninstall the release, wait until its pods are gone, and install it again. The volumes stay." -}}
{{- if $isNewScram -}}
{{- $steps = printf "%s Then uninstall the release, wait until its pods are gone, and install it again. The volumes stay." $addUsers -}}
{{- end -}}
{{- fail (printf "The nodes use %s with each other, so a rolling restart with %s would split the quorum. %s" $oldProtocol $newProtocol $steps) -}}
{{- end -}}
{{- range $part, $what := dict "SASL" "the login" "SSL" "TLS" -}}
{{- if and (contains $part $oldProtocol) (not (contains $part $newProtocol)) (ne $newProtocol ($.Values.upgrade.allowProtocol | default "")) -}}
{{- fail (printf "This upgrade would turn off %s: the node uses %s. If no value is missing by mistake, set upgrade.allowProtocol=%s." $what $oldProtocol $newProtocol) -}}
{{- end -}}
{{- end -}}
{{- if and (get $old "ottla/tier") (ne (get $old "ottla/tier") (get $new "ottla/tier")) -}}
{{- fail (printf "tier.url cannot change: the records in %s would be lost to the cluster." (get $old "ottla/tier")) -}}
{{- end -}}
{{- $from := get $old "ottla/tier-endpoint" -}}
{{- $to := get $new "ottla/tier-endpoint" -}}
{{- if and (get $old "ottla/tier") $from (ne $from $to) (ne $to (.Values.upgrade.tierMovedTo | default "" | trimSuffix "/")) -}}
{{- fail (printf "tier.endpoint cannot change: the records at %s would be lost to the cluster. If the new store has all of them, set upgrade.tierMovedTo=%s." $from $to) -}}
{{- end -}}
{{- if $isNewScram -}}
{{- if not .Values.upgrade.scramUsersAdded -}}
{{- fail (printf "%s Then set upgrade.scramUsersAdded=true." $addUsers) -}}
{{- end -}}
{{- else if and (get $new "ottla/scram-users") (ne (get $old "ottla/scram-users") (get $new "ottla/scram-users")) -}}
{{- fail "SCRAM takes its users from auth.users only at the first start, so this change would have no effect. Keep auth.users, and use `ottla user`." -}}
{{- end -}}
{{- end -}}
{{- end -}}
