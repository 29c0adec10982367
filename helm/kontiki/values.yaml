# See docs/operate/kubernetes.md. For options that are not listed here, use `settings` (node configuration)
# and `podSpec` (pod fields).

# Number of nodes: 1, 3, 5 or 7. `helm upgrade` moves data to added nodes, and off nodes before it
# removes them.
replicas: 3
# After `helm upgrade` has added nodes, it adds shards until there are this many per node. Shards
# cannot be removed again. 0 adds none.
scaleOutShardsPerNode: 0

# A HorizontalPodAutoscaler that adds nodes, from `replicas` up to maxReplicas, and never removes
# any. Requires Kubernetes 1.23 or later, and the autopilot's mode `balance`.
autoscaling:
  enabled: false
  maxReplicas: 7
  # Average CPU usage of the nodes above which a node is added, such as 2 or 1500m.
  cpuPerNode: 2
  # Metrics of the HorizontalPodAutoscaler, instead of cpuPerNode.
  metrics: []
  # Whether the StatefulSet has no `replicas`. Must be set for an installation: false with Helm and
  # Flux, which look up the current size; true with Argo CD and `helm template`, which cannot.
  omitReplicas: null

image:
  repository: kontiki
  # Image tag. Default: the chart's appVersion.
  tag: ""
  # Image digest (sha256:...). Overrides the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of image pull Secrets.
  pullSecrets: []

# Replaces "kontiki" in names and selector labels, so that one release can contain this chart under
# several aliases. Cannot be changed after installation.
nameOverride: ""
# Base name of all objects. Default: the release name, with "-kontiki" appended unless it already
# contains "kontiki".
fullnameOverride: ""

# Node settings in the form SECTION.NAME: VALUE, as listed by `kontiki config print`. Durations and
# sizes accept units; a value can also be a list or a table. A change triggers a rolling restart.
settings: {}
#  cluster.shards: 8             # at installation; later, run `kontiki cluster add-shards`
#  console.mode: read            # default: full with access.enabled, otherwise status
#  console.allowed_hosts: kontiki.example.com   # an ingress; the Services' names are included
#  node.labels: {tier: gold}
#  telemetry.otlp_endpoint: http://collector.monitoring:4317   # or OTEL_* in containerSpec.env

# TLS for all ports.
tls:
  enabled: true
  # Policy for plaintext connections. Use "preferred", then "accepted", only while migrating a
  # running release to TLS (see docs/reference/kubernetes.md); otherwise "refused".
  plainText: refused
  # Name of an existing Secret with tls.crt, tls.key and ca.crt.
  secretName: ""
  # A cert-manager issuer, instead of secretName. Example: {kind: ClusterIssuer, name: internal}.
  # If neither is set, the chart generates a CA and a certificate, and keeps them across upgrades.
  issuerRef: {}
  # Name of an existing Secret whose ca.crt replaces that of the certificate's Secret. While you
  # change the CA, it has the old and the new one (see docs/reference/kubernetes.md).
  caSecretName: ""
  # Additional DNS names for the certificate. The names of the Services are always included.
  dnsNames: []

# Authentication and authorization. If TLS is enabled, an upgrade can turn them on.
access:
  enabled: true
  # Name of an existing Secret with username, password, administrator (username:password) and
  # peer-secret. Default: the chart generates a Secret and keeps it across upgrades.
  secretName: ""

# Encryption at rest (see docs/operate/encryption.md). Only new volumes are encrypted.
encryption:
  # Name of an existing Secret whose entry `keys` is a file from `kontiki key generate`.
  secretName: ""

persistence:
  # Volume size per node. To increase it later, see docs/reference/kubernetes.md.
  size: 10Gi
  # Storage class of the volumes. Default: the Kubernetes cluster's default class.
  storageClass: null
  # Whether `helm uninstall` also deletes the volumes. Requires Kubernetes 1.27 or later.
  deleteWithRelease: false

resources:
  requests:
    cpu: 100m
    memory: 256Mi
  limits:
    memory: 1Gi

# Maximum time that a terminating node waits for all shards to become healthy, for example while
# another node catches up.
stopWaitSeconds: 60
# Whether an upgrade fails, before changing anything, if a node or replica is missing.
upgradeOnlyIfHealthy: false
# Whether a Job checks the settings with the new image before an upgrade. Default: true with Helm and
# Flux. With Argo CD, set it after the first sync, which creates the Job's ServiceAccount.
checkSettings: null

scheduling:
  # Pod anti-affinity: avoid running two nodes on one machine (preferred), or forbid it (required).
  spread: preferred
  # Pod label that contains the availability zone; shard replicas are spread across zones.
  # Kubernetes 1.35 and later set this label.
  zoneLabel: topology.kubernetes.io/zone
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# Whether OpenShift assigns the user and group ids of all pods. Default: true for a new release on a
# cluster that has OpenShift's API.
openshift: null

# IP families of all Services: [IPv6], [IPv4, IPv6] and so on. An IPv6-only cluster requires [IPv6].
ipFamilies: []
# SingleStack, PreferDualStack or RequireDualStack. Default: RequireDualStack with two ipFamilies.
ipFamilyPolicy: ""

# Service for clients and the console inside the Kubernetes cluster.
service:
  type: ClusterIP
  annotations: {}

# Access from outside the Kubernetes cluster. Each node gets its own address: NAME-0.DOMAIN:PORT and
# so on.
external:
  enabled: false
  domain: ""
  port: 9650
  # External port for Kafka clients.
  kafkaPort: 9092
  # Additional protocols to expose, each on its default port: any of sqs, amqp, management,
  # kurrentdb and registry.
  protocols: []
  # Service type: LoadBalancer, or ClusterIP behind your own TCP proxy.
  type: LoadBalancer
  annotations: {}

networkPolicy:
  # Whether to create a NetworkPolicy. The policy allows only Kontiki nodes to reach the peer port.
  enabled: true
  # NetworkPolicyPeers that may reach the client ports and the HTTP port (console and metrics).
  # Default: all sources.
  clients: []
  # NetworkPolicyPeers for Prometheus and the trace collector. They may reach the HTTP port, and
  # nodes may connect to them.
  monitoring: []
  # Whether nodes may connect only to each other, to DNS and to the `monitoring` peers.
  restrictEgress: false
  # With `restrictEgress`: further NetworkPolicyEgressRules, such as one for an identity provider.
  egress: []

monitoring:
  # Whether to create a ServiceMonitor, alert rules and dashboards. Requires the Prometheus
  # Operator.
  enabled: false
  # Additional labels for the monitoring objects, such as {release: prometheus}.
  labels: {}
  # URL of the directory with the runbooks. Without it, alerts and panels have no links.
  runbookUrl: ""
  # Name of an existing Secret whose entry `token` is the bearer token for scraping, also without
  # `enabled`. Default: the chart generates a Secret and keeps it across upgrades.
  secretName: ""

# Scheduled backups, to either s3Url or claimName.
backup:
  enabled: false
  # Schedule in cron format.
  schedule: "0 2 * * *"
  # Time zone of the schedule, such as Etc/UTC. Requires Kubernetes 1.27 or later.
  timeZone: ""
  # Location in an S3-compatible store: s3://BUCKET/PREFIX.
  s3Url: ""
  # Name of an existing Secret whose keys become environment variables: AWS_ACCESS_KEY_ID,
  # AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL.
  secretName: ""
  # Name of an existing PersistentVolumeClaim.
  claimName: ""
  # Number of backups to keep. Older ones are deleted after a successful backup. 0: keep all.
  keep: 7
  # Whether a backup copies only the changes. It then needs the earlier ones back to the last full
  # backup, which `keep` does not delete.
  incremental: false
  # With incremental, the interval between full backups.
  fullEvery: 7d
  # Name of an existing Secret whose entry `keys` encrypts the backups. Default:
  # encryption.secretName, if that is set.
  keySecretName: ""
  # Whether encrypted nodes may be backed up without a key, because the store encrypts the backups.
  allowUnencrypted: false
  # Age of the last backup at which the alert KontikiBackupOld fires; must exceed the interval of
  # the schedule. "": no alert. This is a node setting, so a change triggers a rolling restart.
  alertAfter: 26h
  # Time after which an unfinished backup is stopped.
  timeoutSeconds: 21600
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    limits:
      memory: 1Gi
  # Additional Kubernetes fields for the backup pods and their container, applied after `jobs`.
  podSpec: {}
  containerSpec: {}

# A Job that restores a backup into this release, which must have no data. It uses the store, key and
# pod fields of `backup`. Scheduled backups and links are paused until you disable it again.
restore:
  enabled: false
  # Name of the backup. Default: the newest. Required if the store has backups of several clusters.
  backup: ""
  # Whether to accept a backup that is not encrypted, although this release has a key.
  allowUnencrypted: false
  # Whether retention and expiry delete restored data at once, without a grace period.
  allowExpiry: false

# A Job that runs `kontiki apply` after each installation and upgrade.
apply:
  enabled: false
  # The definitions, in TOML format: --set-file apply.file=definitions.toml
  file: ""
  # Instead of `file`: an existing ConfigMap with definitions.toml and the schema files it names.
  configMapName: ""
  # Whether to delete the objects of the file's owner that it no longer defines. The default owner
  # is the release name.
  prune: false
  # With `prune`: delete only names with this prefix, and only these kinds, such as [binding, rule].
  prefix: ""
  kinds: []
  # The one revision of the release that may make changes that can drop data. In any other, such a
  # change fails the job.
  allowDataLossInRevision: 0

# A Deployment that runs `kontiki link`: migration from Kafka, webhooks, or a standby.
link:
  enabled: false
  # The link file, in TOML format: --set-file link.file=links.toml
  file: ""
  # Name of an existing Secret whose entries appear beside the file: passwords, keys and CAs.
  secretName: ""
  # Name of an existing Secret whose keys become environment variables, for a standby's S3 store.
  envSecretName: ""
  replicas: 1
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 1Gi
  # Additional Kubernetes fields for the link pods and their container, applied after `jobs`.
  podSpec: {}
  containerSpec: {}

# Annotations and labels for all pods: nodes, jobs and tests.
podAnnotations: {}
podLabels: {}
# Additional Kubernetes fields for the node pods and their container. Lists, such as `volumes` or
# `env`, are appended to the chart's lists, and null removes a field. Jobs and tests also get
# securityContext, hostUsers, serviceAccountName, imagePullSecrets, dnsPolicy and dnsConfig.
podSpec: {}
containerSpec: {}
# Additions for the Jobs, the CronJob, their pods and the test pod. They override the values above.
jobs:
  annotations: {}
  labels: {}
  podAnnotations: {}
  podLabels: {}
  podSpec: {}
  containerSpec: {}
serviceAccount:
  annotations: {}
