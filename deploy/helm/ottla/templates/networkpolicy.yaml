{{- $policy := .Values.networkPolicy -}}
{{- $isQuorum := include "ottla.isQuorum" . -}}
{{- if and $policy.enabled (or $isQuorum $policy.clientsFrom $policy.metricsFrom $policy.externalFrom) -}}
{{- $namespace := list (dict "podSelector" dict) -}}
{{- $monitoring := dict "namespaceSelector" (dict "matchLabels" (dict "kubernetes.io/metadata.name" "monitoring")) -}}
{{- $clients := $policy.clientsFrom | default $namespace -}}
{{- $sources := dict "9092" $clients "9404" ($policy.metricsFrom | default (append $namespace $monitoring)) -}}
{{- if .Values.external.addresses -}}
{{- if not $policy.externalFrom -}}
{{- fail "external.addresses needs networkPolicy.externalFrom, or the NetworkPolicy would keep outside clients out. To admit all, set it to [{ipBlock: {cidr: 0.0.0.0/0}}]." -}}
{{- end -}}
{{- $_ := set $sources "9095" $policy.externalFrom -}}
{{- end -}}
{{- with include "ottla.registryPort" . }}{{ $_ := set $sources . $clients }}{{ end -}}
# Only the nodes may reach the ports that they use with each other. This takes effect only with a network plugin that
# enforces NetworkPolicies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "ottla.fullname" . | quote }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "ottla.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- if or $isQuorum $policy.clientsFrom }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "ottla.selector" . | nindent 14 }}
      ports:
        {{- if $policy.clientsFrom }}
        # Without TLS and users the nodes replicate here, and commands in their pods connect here.
        - port: 9092
        {{- end }}
        {{- if $isQuorum }}
        - port: 9093
        {{- end }}
        {{- if include "ottla.hasReplicationPort" . }}
        - port: 9094
        {{- end }}
    {{- end }}
    {{- if or .Values.extraBrokers .Values.acls }}
    # The Jobs connect where the nodes replicate.
    - from:
        - podSelector:
            matchLabels:
              {{- include "ottla.jobSelector" . | nindent 14 }}
      ports:
        - port: {{ if include "ottla.hasReplicationPort" . }}9094{{ else }}9092{{ end }}
    {{- end }}
    {{- range $port, $from := $sources }}
    - from:
        {{- toYaml $from | nindent 8 }}
      ports:
        - port: {{ $port }}
    {{- end }}
{{- end }}
