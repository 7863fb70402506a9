# Whoever reaches the controller listener can change all metadata, so only the nodes may. The other ports stay open.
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
    - ports:
        - {port: 1, endPort: 9092}
        - {port: 9094, endPort: 65535}
