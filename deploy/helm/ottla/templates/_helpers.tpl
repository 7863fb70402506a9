{{/* The helpers that answer a question print "true" or nothing. */}}

{{- define "ottla.isQuorum" -}}
{{- if gt (int .Values.nodes) 1 }}true{{ end -}}
{{- end -}}

{{- define "ottla.isSecured" -}}
{{- if or .Values.tls.existingSecret .Values.auth.users }}true{{ end -}}
{{- end -}}

{{/* The nodes of a secured quorum replicate on a port of their own, at which the users of clients cannot log in. */}}
{{- define "ottla.hasReplicationPort" -}}
{{- and (include "ottla.isQuorum" .) (include "ottla.isSecured" .) -}}
{{- end -}}

{{/* The security protocol of all Kafka listeners. */}}
{{- define "ottla.protocol" -}}
{{- if .Values.auth.users }}SASL_{{ end }}{{ if .Values.tls.existingSecret }}SSL{{ else }}PLAINTEXT{{ end -}}
{{- end -}}

{{/* The user as whom the nodes log in at each other. */}}
{{- define "ottla.nodeUser" -}}ottla-node{{- end -}}

{{/* .Chart.Name is the alias, if a parent chart gives one. */}}
{{- define "ottla.name" -}}
{{- .Values.nameOverride | default .Chart.Name -}}
{{- end -}}

{{/* The name of the resources. A subchart shares the name of the release with its parent, so it adds its own. */}}
{{- define "ottla.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride -}}
{{- else if or .Values.nameOverride (contains "/charts/" .Template.BasePath) -}}
{{- printf "%s-%s" .Release.Name (include "ottla.name" .) -}}
{{- else -}}
{{- .Release.Name -}}
{{- end -}}
{{- end -}}

{{/* The number of pods: the voters, and then the further brokers. */}}
{{- define "ottla.pods" -}}
{{- add .Values.nodes (.Values.extraBrokers | default 0) -}}
{{- end -}}

{{- define "ottla.selector" -}}
app.kubernetes.io/name: {{ include "ottla.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* No Service, PodDisruptionBudget or spread constraint may take the pod of a Job for a node. */}}
{{- define "ottla.jobSelector" -}}
app.kubernetes.io/name: {{ printf "%s-job" (include "ottla.name" .) | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "ottla.labels" -}}
{{ include "ottla.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service | quote }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | quote }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* The name of the pod with the given number, which is in a list after the root. Nodes are numbered from 1. */}}
{{- define "ottla.pod" -}}
{{- printf "%s-%d" (include "ottla.fullname" (first .)) (empty (include "ottla.isQuorum" (first .)) | ternary 0 (last .)) -}}
{{- end -}}

{{/* The port of the schema registry, or nothing if other pods cannot reach one. `config` can turn it on as well. */}}
{{- define "ottla.registryPort" -}}
{{- $listener := get (.Values.config | default dict) "ottla.schema.registry.listener" | toString -}}
{{- if (.Values.schemaRegistry).enabled -}}
8081
{{- else if regexMatch `^(https?://)?(0\.0\.0\.0|\[::\])?:[0-9]+` $listener -}}
{{- regexFind `:[0-9]+` $listener | trimPrefix ":" -}}
{{- end -}}
{{- end -}}

{{/* The first of two security contexts, with the fields of the second. One that is empty there is left out. */}}
{{- define "ottla.securityContext" -}}
{{- $fields := first . -}}
{{- range $key, $value := last . -}}
{{- $_ := set $fields $key $value -}}
{{- if or (kindIs "invalid" $value) (eq (toString $value) "") }}{{ $_ := unset $fields $key }}{{ end -}}
{{- end -}}
{{- toYaml $fields -}}
{{- end -}}

{{/* What all nodes must agree on, so that a rolling restart cannot change it. */}}
{{- define "ottla.layout" -}}
ottla/nodes: {{ .Values.nodes | quote }}
{{- if include "ottla.isQuorum" . }}
ottla/protocol: {{ include "ottla.protocol" . | quote }}
{{- end }}
{{- end -}}

{{/* What an upgrade is compared with. */}}
{{- define "ottla.record" -}}
{{ include "ottla.layout" . }}
{{- if not (include "ottla.isQuorum" .) }}
ottla/protocol: {{ include "ottla.protocol" . | quote }}
{{- end }}
ottla/tier: {{ .Values.tier.url | default "" | trimSuffix "/" | quote }}
ottla/tier-endpoint: {{ .Values.tier.endpoint | default "amazon" | trimSuffix "/" | quote }}
{{- if eq .Values.auth.mechanism "PLAIN" }}
ottla/scram-users: ""
{{- else }}
ottla/scram-users: {{ printf "%s: %s" .Values.auth.mechanism (join "," .Values.auth.users) | quote }}
{{- end }}
{{- end -}}
