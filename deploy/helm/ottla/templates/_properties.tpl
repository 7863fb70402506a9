{{/* The listener for the clients inside of Kubernetes. */}}
{{- define "ottla.clientListener" -}}
{{- if include "ottla.isSecured" . }}CLIENTS{{ else }}PLAINTEXT{{ end -}}
{{- end -}}

{{/* The host name of a node, in its settings. */}}
{{- define "ottla.host" -}}
{{- $name := include "ottla.fullname" . -}}
{{- $name }}{{ if include "ottla.isQuorum" . }}-${env:NODE_ID}.{{ $name }}-brokers{{ end }}.${env:NAMESPACE}.svc
{{- end -}}

{{/* advertised.listeners without the address for outside access. */}}
{{- define "ottla.advertised" -}}
{{- $host := include "ottla.host" . -}}
{{ include "ottla.clientListener" . }}://{{ $host }}:9092
{{- if include "ottla.hasReplicationPort" . }},REPLICATION://{{ $host }}:9094{{ end -}}
{{- end -}}

{{/* For each node of a quorum, its name and that of its own Service, as OTTLA_HOST_ALIASES takes them. */}}
{{- define "ottla.hostAliases" -}}
{{- $pairs := list -}}
{{- range until (include "ottla.pods" . | int) -}}
{{- $pod := include "ottla.pod" (list $ (add1 .)) -}}
{{- $pairs = append $pairs (printf "%s.%s-brokers.$(NAMESPACE).svc=%s-internal.$(NAMESPACE).svc" $pod (include "ottla.fullname" $) $pod) -}}
{{- end -}}
{{- join "," $pairs -}}
{{- end -}}

{{/* An entry of `config`, given as a list of its key and value, as a line of a properties file. */}}
{{- define "ottla.property" -}}
{{- $key := first . -}}
{{- $value := last . -}}
{{- /* Helm reads every number as a float, and would print a million as 1e+06. */ -}}
{{- if and (kindIs "float64" $value) (eq (floor $value) $value) -}}
{{- if or (ge $value 9007199254740992.0) (le $value -9007199254740992.0) -}}
{{- fail (printf "config: put the value of %s in quotes, because Helm rounds so large a number." $key) -}}
{{- end -}}
{{- $value = int64 $value -}}
{{- end -}}
{{ $key }}={{ toString $value | replace `\` `\\` | replace "\n" `\n` | replace "\r" `\r` }}
{{- end -}}

{{/* `topics` as the value of ottla.create.topics. The schema lets none of its separators into a name or a config. */}}
{{- define "ottla.topics" -}}
{{- $topics := list -}}
{{- range .Values.topics -}}
{{- $fields := list .name (int .partitions | default "") (int .replicationFactor | default "") -}}
{{- range $key, $value := .config -}}
{{- $fields = append $fields (include "ottla.property" (list $key $value)) -}}
{{- end -}}
{{- $topics = append $topics (join ":" $fields) -}}
{{- end -}}
{{- join ";" $topics -}}
{{- end -}}

{{/* The listeners, the voters and their security. It takes a list of the root and the host of the listeners. */}}
{{- define "ottla.connectionProperties" -}}
{{- $root := first . -}}
{{- $host := last . -}}
{{- with $root -}}
{{- $name := include "ottla.fullname" . -}}
{{- $isQuorum := include "ottla.isQuorum" . -}}
{{- $hasReplicationPort := include "ottla.hasReplicationPort" . -}}
{{- $tls := .Values.tls -}}
{{- $auth := .Values.auth -}}
{{- $nodeUser := include "ottla.nodeUser" . -}}

{{- $listeners := list (printf "%s://%s:9092" (include "ottla.clientListener" .) $host) -}}
{{- if $isQuorum }}{{ $listeners = append $listeners "CONTROLLER://:9093" }}{{ end -}}
{{- if $hasReplicationPort }}{{ $listeners = append $listeners (printf "REPLICATION://%s:9094" $host) }}{{ end -}}
{{- if .Values.external.addresses }}{{ $listeners = append $listeners "EXTERNAL://:9095" }}{{ end -}}

log.dirs=/var/lib/kafka/data
listeners={{ join "," $listeners }}
advertised.listeners={{ include "ottla.advertised" . }}
{{- if or (include "ottla.isSecured" .) .Values.external.addresses }}
{{- $protocols := list }}
{{- range $listeners }}
{{- $protocols = append $protocols (printf "%s:%s" (splitList ":" . | first) (include "ottla.protocol" $root)) }}
{{- end }}
listener.security.protocol.map={{ join "," $protocols }}
inter.broker.listener.name={{ if $hasReplicationPort }}REPLICATION{{ else }}{{ include "ottla.clientListener" . }}{{ end }}
{{- end }}

{{- if $isQuorum }}
{{- /* The quorum stores these addresses. They have the names that a certificate needs, so that TLS can come later. */}}
{{- $voters := list }}
{{- range untilStep 1 (add1 .Values.nodes | int) 1 }}
{{- $voters = append $voters (printf "%d@%s-%d.%s-brokers.${env:NAMESPACE}.svc:9093" . $name . $name) }}
{{- end }}
process.roles=broker,controller
node.id=${env:NODE_ID}
controller.listener.names=CONTROLLER
controller.quorum.voters={{ join "," $voters }}
{{- end }}

{{- if $tls.existingSecret }}
ssl.keystore.type=PEM
{{- if $tls.combinedPem }}
ssl.keystore.location=/mnt/tls/{{ $tls.combinedPem }}
{{- else }}
ssl.keystore.key=${dir:/mnt/tls:tls.key}
ssl.keystore.certificate.chain=${dir:/mnt/tls:tls.crt}
{{- end }}
ssl.truststore.type=PEM
ssl.truststore.location=/mnt/tls/ca.crt
{{- if and $isQuorum (not $auth.users) }}
listener.name.controller.ssl.client.auth=required
listener.name.replication.ssl.client.auth=required
{{- end }}
{{- end }}

{{- if $auth.users }}
sasl.enabled.mechanisms={{ $auth.mechanism }}
{{- if $isQuorum }}
sasl.mechanism.controller.protocol=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
{{- range $listener, $entry := dict "controller" "controller-password" "replication" "inter-broker-password" }}
{{- $password := printf `"${dir:/mnt/auth:%s}"` $entry }}
listener.name.{{ $listener }}.sasl.enabled.mechanisms=PLAIN
listener.name.{{ $listener }}.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
  username="{{ $nodeUser }}" password={{ $password }} user_{{ $nodeUser }}={{ $password }};
{{- end }}
{{- end }}
{{- if $auth.admins }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:{{ join ";User:" $auth.admins }}{{ if $isQuorum }};User:{{ $nodeUser }}{{ end }}
{{- end }}
{{- end }}
{{- end -}}
{{- end -}}

{{- define "ottla.properties" -}}
{{- $isQuorum := include "ottla.isQuorum" . -}}
{{ include "ottla.connectionProperties" (list . "") }}
ottla.http.listener={{ if .Values.tls.existingSecret }}https://{{ end }}:9404
{{- if .Values.metrics.existingSecret }}
ottla.http.username=${dir:/mnt/metrics:username}
ottla.http.password=${dir:/mnt/metrics:password}
{{- end }}
{{- if (.Values.schemaRegistry).enabled }}
ottla.schema.registry.listener=:8081
ottla.schema.registry.security.listener={{ include "ottla.clientListener" . }}
{{- end }}
{{- with .Values.tier.url }}
ottla.remote.storage.url={{ . }}
{{- end }}
{{- if and (.Values.zones).enabled (not .Values.zones.ofPods) }}
broker.rack=${env:OTTLA_ZONE_LABEL_OF_THE_POD}
{{- end }}

{{- /* The defaults that `config` can override. */}}
{{- $config := dict }}
{{- if $isQuorum }}
{{- $config = dict "default.replication.factor" 3 "min.insync.replicas" 2 }}
{{- end }}
{{- if .Values.metrics.existingSecret }}
{{- /* Without users, the password would open the records to a Prometheus that the NetworkPolicy keeps from port 9092. */}}
{{- $_ := set $config "ottla.http.records.enable" false }}
{{- end }}
{{- if (.Values.zones).enabled }}
{{- $_ := set $config "replica.selector.class" "org.apache.kafka.common.replica.RackAwareReplicaSelector" }}
{{- end }}
{{- with include "ottla.topics" . }}
{{- $_ := set $config "ottla.create.topics" . }}
{{- end }}
{{- range $source, $mirror := .Values.mirrors }}
{{- $file := empty $mirror.existingSecret | ternary "/etc/ottla/mirror-%s.properties" "/mnt/mirrors/%s/client.properties" }}
{{- $_ := set $config (printf "ottla.mirror.%s.config" $source) (printf $file $source) }}
{{- range $key, $value := pick $mirror "topics" "groups" }}
{{- $_ := set $config (printf "ottla.mirror.%s.%s" $source $key) $value }}
{{- end }}
{{- end }}
{{- range $key, $value := .Values.config }}
{{- $_ := set $config $key $value }}
{{- end }}
{{- range $key, $value := $config }}
{{ include "ottla.property" (list $key $value) }}
{{- end }}
{{ end -}}

{{/* The files in /etc/ottla. Each node reads its zone and its address for outside access from files of its own. */}}
{{- define "ottla.files" -}}
{{- $files := dict "server.properties" (include "ottla.properties" .) -}}
{{- range $index, $address := .Values.external.addresses -}}
{{- $_ := set $files (printf "external-%d" (add1 $index)) (printf "%s:%d" $address.host (int $address.port)) -}}
{{- end -}}
{{- range $index, $zone := (.Values.zones).ofPods -}}
{{- $_ := set $files (printf "zone-%d" (add1 $index)) $zone -}}
{{- end -}}
{{- range $source, $mirror := .Values.mirrors -}}
{{- with $mirror.bootstrapServers -}}
{{- $_ := set $files (printf "mirror-%s.properties" $source) (printf "bootstrap.servers=%s\n" .) -}}
{{- end -}}
{{- end -}}
{{- toYaml $files -}}
{{- end -}}
