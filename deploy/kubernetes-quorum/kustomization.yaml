# Three nodes that are their own controllers, without Java: kubectl apply -k deploy/kubernetes-quorum
# They are the brokers of deploy/kubernetes-cluster, with both roles.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes-cluster
  - networkpolicy.yaml
  - services.yaml
configMapGenerator:
  - name: ottla
    behavior: merge
    files:
      - server.properties
patches:
  - path: statefulset.yaml
  - target:
      labelSelector: app.kubernetes.io/name=ottla-controller
    patch: |
      $patch: delete
      kind: any
      metadata:
        name: any
