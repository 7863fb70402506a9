# docs/helm.md in Ottla's repository explains these values. Unknown keys are refused.

# As a subchart, the chart takes imageRegistry, imagePullSecrets, and storageClass or defaultStorageClass from here.
global: {}
# For the `condition` of a parent chart.
enabled: true
# The resources are named RELEASE, in a subchart RELEASE-ottla, and with nameOverride RELEASE-NAME. An upgrade cannot
# change their names.
nameOverride: ""
fullnameOverride: ""

image:
  # The chart of a release names its image here. In a clone, build deploy/docker/Dockerfile, and push it to your registry.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  # Always, IfNotPresent or Never. The default is that of Kubernetes.
  pullPolicy: ""
  # Names of Secrets.
  pullSecrets: []

# 1, 3 or 5. Each of several nodes is a broker and a voter. An upgrade cannot change this number.
nodes: 1
# Further brokers of a quorum, which have no vote. Before you lower this, run `ottla cluster decommission ID --execute`.
extraBrokers: 0
# Kubernetes stops the next node of a quorum when the restarted one is in sync again. This adds a wait after that.
catchUpSeconds: 0

zones:
  # Spreads the pods over zones, and sets broker.rack from the pod's label topology.kubernetes.io/zone.
  enabled: false
  # A voter rather stays pending than makes the zones of the voters uneven. Leave it off if their volumes are uneven.
  strict: false
  # The zone of each pod's volume, if Kubernetes does not give the pods that label. It does so from 1.35 on.
  ofPods: []

# Created if they are missing, and never changed or deleted:
#   - {name: orders, partitions: 6, replicationFactor: 3, config: {retention.ms: 604800000}}
topics: []
# Added by a Job, and never removed. Further keys are hosts, transactionalIds, cluster, prefix and deny:
#   - {principals: [alice], operations: [read], topics: [orders], groups: [billing]}
acls: []

persistence:
  size: 10Gi
  # The default is the class in `global`, or else the cluster's default class.
  storageClass: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt. It turns on TLS for all ports.
  existingSecret: ""
  # An entry of that Secret with both the private key and the certificate, such as cert-manager's tls-combined.pem.
  # With it the nodes take a renewed certificate while they run. Without it they need a restart.
  combinedPem: ""
  # Whether the certificate is also valid for NAME-N-internal.NAMESPACE.svc. Clients of a quorum then use these
  # names, whose addresses outlive a restart.
  coversNodeServices: false

auth:
  # With users, every client must log in.
  users: []
  # A Secret with client-passwords: the passwords in the order of the users, separated by commas.
  # A quorum also needs inter-broker-password and controller-password.
  existingSecret: ""
  # PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512. SCRAM takes its users from the Secret only at the first start.
  mechanism: PLAIN
  # Required with users. All other users may do only what ACLs allow them.
  admins: []
  # Allows users without admins. There are no ACLs then, and every user has full access.
  allowFullAccess: false

external:
  # One address for each node, at which clients outside of Kubernetes reach it:
  #   - {host: kafka-1.example.com, port: 9095, annotations: {}}
  addresses: []
  # LoadBalancer, or NodePort. With NodePort, the port of each address is its node port.
  type: LoadBalancer
  # The networks that the load balancers let in. The default is all.
  sourceRanges: []
  # With sourceRanges the Services get no node ports, which would let everybody in. Some load balancers need them.
  allowNodePorts: false
  # Allows outside access although TLS or users are missing.
  allowInsecure: false

schemaRegistry:
  # A schema registry at port 8081 of the Service, with the TLS and the users of the clients.
  enabled: false

# The clusters from which topics can be copied, by name. Each has an address, or a Secret:
#   old: {bootstrapServers: "old-kafka:9092"}
#   secured: {existingSecret: old-client, topics: "orders.*", groups: ".*"}
# The Secret has client.properties, and is mounted at /mnt/mirrors/NAME with all its entries.
mirrors: {}

networkPolicy:
  # The policy closes the ports of the nodes to all other pods.
  enabled: true
  # Who may reach ports 9092 and 8081, 9404, and 9095, each as the `from` of a NetworkPolicy's rule.
  # An empty list admits the release's namespace, and for 9404 also the namespace `monitoring`. external.addresses
  # needs externalFrom.
  clientsFrom: []
  metricsFrom: []
  externalFrom: []

tier:
  # s3://BUCKET or s3://BUCKET/FOLDER. An upgrade can set it, but cannot change or remove it.
  url: ""
  region: ""
  # For a store that is not Amazon's.
  endpoint: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Without it the nodes use an IAM role.
  existingSecret: ""
  # A Secret with ca.crt, if a private CA has signed the store's certificate.
  caSecret: ""

metrics:
  # A Secret with username and password, which the metrics and the status page then ask for. Without it, nodes with
  # users or client certificates serve only the metrics that name no topic, group or client.
  existingSecret: ""
  serviceMonitor:
    enabled: false
    labels: {}

# Each of these allows a change that an upgrade refuses otherwise.
upgrade:
  # The new tier.endpoint, or `amazon` for none. That store must have all objects of the old one.
  tierMovedTo: ""
  # Allows a switch to a mechanism of SCRAM. Add the users for that mechanism with `ottla user add` first.
  scramUsersAdded: false
  # The protocol that is left when a single node drops TLS or its users: PLAINTEXT, SSL or SASL_PLAINTEXT.
  allowProtocol: ""
  # The drop-in image with its tag, in which a Job checks a shrink. Under `helm template` no shrink passes without it.
  # `helm upgrade` takes image.repository with the suffix -drop-in.
  shrinkImage: ""

# More keys for server.properties, such as `log.retention.hours: 72`.
config: {}
# More variables and volumes, as in a pod.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

resources:
  requests:
    cpu: 100m
    memory: 256Mi
serviceAccountName: ""
priorityClassName: ""
# For all resources and pods, and for the pods alone.
commonLabels: {}
podLabels: {}
podAnnotations: {}
# Fields that replace those of the chart, for the pod and its container. An empty text removes a field, as OpenShift
# needs: {runAsUser: "", runAsGroup: "", fsGroup: ""}
podSecurityContext: {}
securityContext: {}
nodeSelector: {}
tolerations: []
affinity: {}
# They replace those of the chart. One without a labelSelector gets that of the nodes.
topologySpreadConstraints: []
