# Each gives a node an address that outlives its pod, so that nobody has to wait for a DNS cache after a restart.
apiVersion: v1
kind: Service
metadata:
  name: ottla-1-internal
spec:
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: ottla, statefulset.kubernetes.io/pod-name: ottla-1}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: controller, port: 9093, targetPort: controller}
---
apiVersion: v1
kind: Service
metadata:
  name: ottla-2-internal
spec:
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: ottla, statefulset.kubernetes.io/pod-name: ottla-2}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: controller, port: 9093, targetPort: controller}
---
apiVersion: v1
kind: Service
metadata:
  name: ottla-3-internal
spec:
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: ottla, statefulset.kubernetes.io/pod-name: ottla-3}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
    - {name: controller, port: 9093, targetPort: controller}
