# Whoever reaches the controller listener can change all metadata, so only the nodes may.
# This namespace may reach 9092 and 9404, and the namespace `monitoring` 9404. Add further sources and listeners here.
# It takes effect only with a network plugin that enforces NetworkPolicies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ottla
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: ottla
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: ottla
      ports:
        - port: 9093
    - from:
        - podSelector: {}
      ports:
        - port: 9092
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - port: 9404
