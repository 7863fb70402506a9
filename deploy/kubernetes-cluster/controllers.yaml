apiVersion: v1
kind: Service
metadata:
  name: ottla-controllers
  labels: &labels
    app.kubernetes.io/name: ottla-controller
spec:
  clusterIP: None
  # The controllers need each other to become ready.
  publishNotReadyAddresses: true
  selector: *labels
  ports:
    - name: controller
      port: 9093
      targetPort: controller
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ottla-controller
  labels: &labels
    app.kubernetes.io/name: ottla-controller
spec:
  maxUnavailable: 1
  selector:
    matchLabels: *labels
---
# Whoever reaches a controller can change all metadata, so only the brokers and the controllers may.
# It takes effect only with a network plugin that enforces NetworkPolicies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ottla-controller
  labels: &labels
    app.kubernetes.io/name: ottla-controller
spec:
  podSelector:
    matchLabels: *labels
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [ottla, ottla-controller]}
      ports:
        - port: 9093
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla-controller
  labels: &labels
    app.kubernetes.io/name: ottla-controller
spec:
  serviceName: ottla-controllers
  replicas: 3
  # The pods are ottla-controller-101 to ottla-controller-103, as their node.id, which no broker may have.
  ordinals:
    start: 101
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      containers:
        - name: controller
          image: apache/kafka:4.4.0
          env:
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # Any id in the format of `kafka-storage random-uuid`, the same for all.
            - name: CLUSTER_ID
              value: b3R0bGEtTGy1c3Rlci0wMQ
            - name: KAFKA_PROCESS_ROLES
              value: controller
            - name: KAFKA_LISTENERS
              value: CONTROLLER://:9093
            - name: KAFKA_CONTROLLER_LISTENER_NAMES
              value: CONTROLLER
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: >-
                101@ottla-controller-101.ottla-controllers:9093,102@ottla-controller-102.ottla-controllers:9093,103@ottla-controller-103.ottla-controllers:9093
            # In a directory of its own, because a new volume can contain lost+found.
            - name: KAFKA_LOG_DIRS
              value: /var/lib/kafka/data/metadata
            - name: KAFKA_DEFAULT_REPLICATION_FACTOR
              value: "3"
            - name: KAFKA_MIN_INSYNC_REPLICAS
              value: "2"
            - name: KAFKA_HEAP_OPTS
              value: -Xmx256m
          ports:
            - name: controller
              containerPort: 9093
          readinessProbe:
            tcpSocket:
              port: controller
            periodSeconds: 5
          resources:
            requests:
              cpu: 100m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: ["ALL"]
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: 1Gi
