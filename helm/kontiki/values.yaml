# The manual is docs/kubernetes.md. What isn't here can be set with `settings` (the nodes) and `podSpec`
# (their pods).

# Nodes: 1, 3, 5 or 7. `helm upgrade` moves data to new nodes, and off nodes before they go.
replicas: 3

image:
  repository: kontiki
  # Default: the chart's appVersion.
  tag: ""
  # sha256:...; in place of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Name of all objects. Default: the release's name, with "kontiki" in it.
fullnameOverride: ""

# Settings of the nodes, as `kontiki config print` shows them: SECTION.NAME: VALUE. Times and sizes may
# have units. A change restarts one node after the other.
settings: {}
#  cluster.shards: 8             # can't change after the installation
#  telemetry.otlp_endpoint: http://collector.monitoring:4317

# Encryption of all ports.
tls:
  enabled: true
  # Connections in plain text: refused; accepted or preferred while a running release is changed over, see
  # the manual.
  plainText: refused
  # A Secret with tls.crt, tls.key and ca.crt.
  secretName: ""
  # Or an issuer of cert-manager, such as {kind: ClusterIssuer, name: internal}.
  issuerRef: {}
  # With neither of them, the chart makes an authority and a certificate, and keeps them.
  # More names for the certificate. Those of the Services are in it.
  dnsNames: []

# Users and rights. With encryption, an upgrade can switch them on.
access:
  enabled: true
  # A Secret with username, password, administrator (username:password) and peer-secret. Default: the
  # chart makes one, and keeps it.
  secretName: ""

persistence:
  # Of each node. To enlarge it later, see the manual.
  size: 10Gi
  # Default: the cluster's default class.
  storageClass: null
  # `helm uninstall` deletes the volumes too. Kubernetes 1.27 and later.
  deleteWithRelease: false

resources:
  requests:
    cpu: 100m
    memory: 256Mi
  limits:
    memory: 1Gi

# How long a node that should stop waits for shards that aren't healthy: another one may be catching up.
stopWaitSeconds: 60
# An upgrade fails before it changes anything while a node or a replica is missing.
upgradeOnlyIfHealthy: false

scheduling:
  # Pods on one machine: avoid them where possible (preferred), or never start one there (required).
  spread: preferred
  # The label of pods that says in which zone they run; replicas are spread over zones. Kubernetes 1.35
  # and later set it.
  zoneLabel: topology.kubernetes.io/zone
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# For clients and the page, inside of the cluster.
service:
  type: ClusterIP
  annotations: {}

# For clients outside of the cluster: an address for each node, NAME-0.DOMAIN:PORT and so on.
external:
  enabled: false
  domain: ""
  port: 9650
  # The same for Kafka clients.
  kafkaPort: 9092
  # Further protocols, each at its usual port: any of sqs, amqp and management.
  protocols: []
  # LoadBalancer, or ClusterIP behind a proxy of your own that passes TCP on.
  type: LoadBalancer
  annotations: {}

networkPolicy:
  # Only nodes reach the port of nodes.
  enabled: true
  # Who may reach the ports for clients and for the page: NetworkPolicyPeers. Default: everybody.
  clients: []
  # Prometheus and the collector of traces, as NetworkPolicyPeers: they reach the page, and nodes reach them.
  monitoring: []
  # Nodes connect only to each other, to DNS and to `monitoring`.
  restrictEgress: false

monitoring:
  # For the Prometheus operator: a ServiceMonitor.
  enabled: false
  # More labels for it, such as {release: prometheus}.
  labels: {}

podAnnotations: {}
podLabels: {}
# Whatever Kubernetes has and isn't above, for the nodes' pods and their container. Lists, such as `volumes`
# or `env`, are added to the chart's.
podSpec: {}
containerSpec: {}
serviceAccount:
  annotations: {}
