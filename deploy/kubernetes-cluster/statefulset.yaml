# What differs from the single broker.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla
spec:
  serviceName: ottla-brokers
  replicas: 3
  # The pods are ottla-1 to ottla-3, as their node.id.
  ordinals:
    start: 1
  # Time for DNS caches to forget the old address of a restarted broker, before the next one restarts.
  minReadySeconds: 30
  template:
    spec:
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: ottla
      containers:
        - name: ottla
          env:
            - name: NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
          readinessProbe:
            httpGet:
              # After its start, a broker also has to be in sync before the next one may stop.
              path: /readyz?caught-up
