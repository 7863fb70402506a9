{{- include "ottla.checkValues" . -}}
{{- include "ottla.checkUpgrade" . -}}
{{- $isQuorum := include "ottla.isQuorum" . -}}
{{- $tls := .Values.tls -}}
{{- $auth := .Values.auth -}}
{{- $tier := .Values.tier -}}
{{- $repository := required "Set image.repository. Only the chart of a release names an image. Otherwise build deploy/docker/Dockerfile, and push it to your registry." .Values.image.repository -}}

{{- /* The Secrets that are mounted under /mnt. A pod does not start while one of their entries is missing. */ -}}
{{- $secrets := dict -}}
{{- with $tls.existingSecret -}}
{{- $entries := empty $tls.combinedPem | ternary (list "tls.crt" "tls.key") (list $tls.combinedPem) -}}
{{- $_ := set $secrets "tls" (dict "name" . "entries" (append $entries "ca.crt")) -}}
{{- end -}}
{{- with $auth.existingSecret -}}
{{- $entries := empty $isQuorum | ternary list (list "inter-broker-password" "controller-password") -}}
{{- $_ := set $secrets "auth" (dict "name" . "entries" (append $entries "client-passwords")) -}}
{{- end -}}
{{- with $tier.caSecret -}}
{{- $_ := set $secrets "tier" (dict "name" . "entries" (list "ca.crt")) -}}
{{- end -}}
{{- with .Values.metrics.existingSecret -}}
{{- $_ := set $secrets "metrics" (dict "name" . "entries" (list "username" "password")) -}}
{{- end -}}

{{- $podSecurity := dict "runAsNonRoot" true "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000 "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}

{{- /*
The files in /etc/ottla are annotations of the pod, so each pod keeps the settings that it was made with. An upgrade
would rewrite or delete a ConfigMap under the old pods, and one wrong value would keep them all from restarting.
*/ -}}
{{- $files := include "ottla.files" . | fromYaml -}}
{{- $annotations := dict -}}
{{- range $file, $text := $files -}}
{{- $_ := set $annotations (printf "ottla/%s" $file) $text -}}
{{- end -}}
{{- if not (or .Values.metrics.serviceMonitor.enabled .Values.metrics.existingSecret $tls.existingSecret) -}}
{{- $annotations = merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9404") -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "ottla.labels" . | nindent 4 }}
  annotations:
    {{- include "ottla.record" . | nindent 4 }}
spec:
  replicas: {{ .Values.nodes }}
  {{- if $isQuorum }}
  serviceName: {{ .Release.Name }}-brokers
  # The number of a pod is its node.id.
  ordinals:
    start: 1
  # No voter is ready before the others run.
  podManagementPolicy: Parallel
  {{- else }}
  serviceName: {{ .Release.Name | quote }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "ottla.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ottla.selector" . | nindent 8 }}
        {{- with merge dict (.Values.podLabels | default dict) (.Values.commonLabels | default dict) }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        {{- merge dict (.Values.podAnnotations | default dict) $annotations | toYaml | nindent 8 }}
    spec:
      # The broker flushes its logs before it exits.
      terminationGracePeriodSeconds: 90
      # Variables for a Service named `kafka` would look like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        {{- include "ottla.securityContext" (list $podSecurity .Values.podSecurityContext) | nindent 8 }}
      {{- if $isQuorum }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "ottla.selector" . | nindent 14 }}
      {{- end }}
      {{- range $key, $value := pick .Values "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
      {{- if $value }}
      {{- dict $key $value | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: ottla
          image: {{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          args:
            - serve
            - --config
            - /etc/ottla/server.properties
            {{- if .Values.config }}
            - --strict
            {{- end }}
            {{- if .Values.external.addresses }}
            {{- $file := empty $isQuorum | ternary "external-1" "external-$(NODE_ID)" }}
            # Kubernetes names the file with this node's outside address, and the broker reads it.
            - --override
            - {{ printf "advertised.listeners=%s,EXTERNAL://${dir:/etc/ottla:%s}" (include "ottla.advertised" .) $file | quote }}
            {{- end }}
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # A further pod of a single node refuses to start.
            - name: OTTLA_POD_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- if $isQuorum }}
            - name: NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: OTTLA_HOST_ALIASES
              value: {{ include "ottla.hostAliases" . | quote }}
            {{- if or (not $tls.existingSecret) $tls.coversNodeServices }}
            - name: OTTLA_ADVERTISE_ALIASES
              value: "true"
            {{- end }}
            {{- end }}
            {{- with $auth.users }}
            - name: KAFKA_CLIENT_USERS
              value: {{ join "," . | quote }}
            - name: KAFKA_CLIENT_PASSWORDS_FILE
              value: /mnt/auth/client-passwords
            {{- end }}
            {{- with $tier.region }}
            - name: AWS_REGION
              value: {{ quote . }}
            {{- end }}
            {{- with $tier.endpoint }}
            - name: AWS_ENDPOINT_URL
              value: {{ quote . }}
            {{- end }}
            {{- if $tier.caSecret }}
            - name: AWS_CA_BUNDLE
              value: /mnt/tier/ca.crt
            {{- end }}
            {{- if $tier.existingSecret }}
            {{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
            - name: {{ . }}
              valueFrom:
                secretKeyRef: {name: {{ quote $tier.existingSecret }}, key: {{ . }}}
            {{- end }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - name: kafka
              containerPort: 9092
            {{- if $isQuorum }}
            - name: controller
              containerPort: 9093
            {{- end }}
            {{- if include "ottla.hasReplicationPort" . }}
            - name: replication
              containerPort: 9094
            {{- end }}
            {{- if .Values.external.addresses }}
            - name: external
              containerPort: 9095
            {{- end }}
            - name: http
              containerPort: 9404
            {{- with include "ottla.registryPort" . }}
            - name: registry
              containerPort: {{ . }}
            {{- end }}
          # While a broker recovers its logs, which can take long, it is alive but not ready.
          # Both paths answer in plain HTTP and without a login, also with TLS and a password.
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet:
              # After its start, a node of a quorum also has to be in sync before the next one may stop.
              path: /readyz{{ if $isQuorum }}?caught-up{{ end }}
              port: http
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 15
            {{- if and $isQuorum .Values.catchUpSeconds }}
            # A drain would not wait for minReadySeconds.
            successThreshold: {{ add1 .Values.catchUpSeconds }}
            {{- end }}
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            {{- include "ottla.securityContext" (list $security .Values.securityContext) | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
            - name: configuration
              mountPath: /etc/ottla
              readOnly: true
            {{- range $volume, $_ := $secrets }}
            - name: {{ $volume }}
              mountPath: /mnt/{{ $volume }}
              readOnly: true
            {{- end }}
            {{- range $source, $mirror := .Values.mirrors }}
            {{- if $mirror.existingSecret }}
            - name: mirror-{{ $source }}
              mountPath: /mnt/mirrors/{{ $source }}
              readOnly: true
            {{- end }}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: configuration
          downwardAPI:
            items:
              {{- range $file, $_ := $files }}
              - path: {{ $file }}
                fieldRef:
                  fieldPath: metadata.annotations['ottla/{{ $file }}']
              {{- end }}
        {{- range $volume, $secret := $secrets }}
        - name: {{ $volume }}
          secret:
            secretName: {{ quote $secret.name }}
            # 0440: the broker reads the files through fsGroup.
            defaultMode: 288
            items:
              {{- range $secret.entries }}
              - {key: {{ quote . }}, path: {{ quote . }}}
              {{- end }}
        {{- end }}
        {{- range $source, $mirror := .Values.mirrors }}
        {{- with $mirror.existingSecret }}
        - name: mirror-{{ $source }}
          secret:
            secretName: {{ quote . }}
            defaultMode: 288
        {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        # Kubernetes refuses a change of these, also if Helm could not look at the release before.
        annotations:
          {{- include "ottla.layout" . | nindent 10 }}
      spec:
        accessModes: ["ReadWriteOnce"]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size | quote }}
