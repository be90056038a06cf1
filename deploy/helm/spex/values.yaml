# How many servers run. Scaling down moves their data away first, see scaleDown.
replicas: 3

# The image, built from deploy/docker/Dockerfile. An empty tag is the version of the chart.
image:
  repository: spex
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The name of the Service, and the beginning of all other names. Empty: it comes from the names of the release and the chart.
# Set it before the installation: servers with another name get new, empty volumes.
# The certificate needs this name too. As a dependency of your own chart, this chart takes an alias and condition: spex.enabled.
fullnameOverride: ""

# Leaves Helm's namespace out of the objects' metadata, so that the output of 'helm template' can be applied to another namespace.
# The certificates of cert-manager and the alert rules still name Helm's namespace.
omitNamespace: false

# Numbers of a new cluster. They have no effect on one that exists.
cluster:
  name: spex
  shards: 0 # 0: two for each server, at least 6
  replication: 3 # replicas of each shard; 3 survive the loss of one server

# A new cluster refuses programs until a backup is restored into it. Set it for the replacement of a lost cluster.
# It has no effect after the restore, but removing it restarts the pods.
awaitRestore: false

# Any other setting of 'spex server', for example space_low: 15. See docs/production.md#settings.
# They go into a ConfigMap: give a secret one, such as the address of a Slack webhook, with extraEnv.
# With ready_needs_majority, a pod that is cut off leaves the Service. While most pods are down, a command in a pod then needs
# --addr with that pod's own DNS name.
config: {}

persistence:
  size: 10Gi # about 1 GiB for a million orders on a server; see docs/production.md#sizing
  storageClass: "" # empty: the default of the Kubernetes cluster

# Instances are on disk. The server sizes its caches by the limit of its memory.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 2Gi}

# TLS for programs, and between servers.
#   none         plain text
#   secret       existing secrets
#   certManager  cert-manager makes the certificates
tls:
  mode: none
  # The certificate for programs (tls.crt, tls.key).
  secret: ""
  # The chart's jobs, and commands in a pod, trust the ca.crt beside that certificate. If there is none, name another
  # secret with a ca.crt, or trust the public authorities.
  caSecret: ""
  systemCA: false
  # The name that they expect in the certificate, if it lacks the short name of the service.
  serverName: ""
  # The certificate between servers (tls.crt, tls.key, ca.crt). It must have the name node.CLUSTER.spex, where
  # CLUSTER is cluster.name.
  peerSecret: ""
  # A secret with the ca.crt for that certificate, if its issuer puts none beside it.
  peerCASecret: ""
  # With certManager: who signs. An external issuer has its own kind and group. The issuer of peers should sign for nothing else.
  issuer: {kind: Issuer, name: "", group: cert-manager.io}
  peerIssuer: {kind: Issuer, name: "", group: cert-manager.io}
  # With certManager: the certificate for programs has the names of the services, also in this domain, and these
  # further ones, for example of a load balancer.
  clusterDomain: cluster.local
  extraDnsNames: []
  extraIPAddresses: []
  # accept, dial or clients, while a running cluster changes to TLS. See docs/security.md#switch-tls-on-in-a-running-cluster.
  upgrade: ""

# A secret with the key 'keys': one base64 key a line. It encrypts gossip.
gossip:
  keysSecret: ""

# Who may call. A secret with the key 'tokens' has the admin tokens, one a line. Mode on needs TLS.
auth:
  mode: "off" # off, log or on
  adminTokenSecret: ""
  # The grants of the tokens in further secrets, for example {spex-ingest: [writer:shop]}. Each secret has the key 'tokens', from
  # 'spex token generate'. A change here restarts the servers; a change of a secret does not.
  tokens: {}

service:
  type: ClusterIP
  annotations: {}

# Spread the servers over machines (soft or hard) and over zones (true, false or hard). With hard, a server rather waits than
# shares a machine, or goes to a zone that has its share; that needs a machine for each server, or three zones. Set both
# before the installation: volumes keep servers where they began. See docs/kubernetes.md#zones.
# zoneSpread: hard needs the label topology.kubernetes.io/zone on the machines. It counts every zone with a machine that nodeSelector
# admits, even a tainted one.
antiAffinity: soft
zoneSpread: true
# The label of a pod that has its zone, for 'spex server --zone'. Kubernetes 1.35 and later copy this one from the
# machine. A pod without the label has no zone. Empty: no server has one.
# Without zones, one zone may hold the majority of a shard once there are more than three nodes.
#   1.34     needs the feature gate PodTopologyLabelsAdmission.
#   1.33     That gate copies only topology.k8s.io/zone. Give the machines that label too, and name it here.
#   earlier  An admission policy must set a label when the pod is bound. Name it here.
zoneLabel: topology.kubernetes.io/zone

podDisruptionBudget: true

# 'helm upgrade' refuses to restart a ready server while another one is not ready. true accepts the outage.
restartWhileDegraded: false

# Only servers of this cluster reach the ports between servers. 'clients' limits who reaches the others: a list of
# peers as in a NetworkPolicy; empty: everybody. Pods of ingest accept only scrapes, and may connect to anything.
networkPolicy:
  enabled: true
  clients: []

# Before an upgrade or a rollback lowers the number of servers, a job moves the replicas off those that go.
# 'kubectl scale' does not do that. With decommission: false, run 'spex cluster shrink' yourself.
# The volumes stay. A later pod renames the old data to spex.removed-*, which you can delete, and joins as a new node.
scaleDown:
  decommission: true
  timeout: 30m

# Regular backups, see docs/kubernetes.md#backups. The target is s3://BUCKET/PREFIX, or a directory below /backups, where the volume of
# the claim is mounted. The secret has the variables for S3, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
backup:
  schedule: "" # for example "15 * * * *"; empty: no backups
  target: ""
  keep: 48
  claim: ""
  secret: ""
  # A secret whose key 'tokens' has a token with the role backup. Empty: the job has the admin tokens, if there are any.
  tokenSecret: ""
  iam: false # let the role of the service account give the credentials
  activeDeadlineSeconds: 43200 # a job that takes longer is ended, so that the next one can begin

# The texts of specifications in YAML or JSON, by their namespace in Spex and a name for their file.
# Each installation, upgrade and rollback applies them. Removing one here does not delete it from the cluster.
# After 'spex spec amend', put the amended text here too.
#   --set-file specifications.shop.order=order.yaml
specifications: {}
# If a changed specification removes a step, old code may still take it, until it has not done so for this long.
rolloutFinishAfter: 1h

# A Deployment of 'spex ingest' for each entry, see docs/kubernetes.md#ingest.
#   mapping      the mapping as YAML, or as the text of its file. It goes into a ConfigMap, and its name into the Deployment's
#                (from a file: --set-file 'ingest[0].mapping=jobs.yaml')
#   outbox       in place of a mapping: {name: shop, table: spex_outbox} relays this table of the database at DATABASE_URL
#   replicas     1 by default; further copies stand by, or share the partitions of Kafka
#   podDisruptionBudget  true lets a drain evict only one copy at a time
#   affinity     as in a pod; it replaces the spreading of the copies by antiAffinity and zoneSpread
#   namespace    the namespace in Spex
#   tokenSecret  a secret whose key 'tokens' has a token with the role writer; required if there are admin tokens
#   resources    by default 100m of a processor and 128Mi, with a limit of 1Gi
#   extraArgs    further flags of the command
# and, as under jobs: extraEnv, extraVolumes, extraVolumeMounts, podAnnotations, podLabels, nodeSelector and tolerations;
# also extraEnvFrom.
# A mapping that follows files needs the files and its state_dir on a persistent volume. Copies that mount a claim or a hostPath
# are spread only by their own affinity.
ingest: []

# Port 7390 always has metrics. These objects need the Prometheus operator, and Grafana's sidecar.
metrics:
  serviceMonitor: false # also a PodMonitor for ingest
  rules: false # with serviceMonitor, the alerts cover only this Helm release
  dashboard: false
  labels: {} # by which your Prometheus selects monitors and rules
  # The rules warn after this many hours without a backup. 0 means 3, or 48 if backup.schedule skips hours.
  backupMaxAgeHours: 0

# For the pods of the backup, of the specifications, of scaleDown and of 'helm test'.
jobs:
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 2Gi}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  podLabels: {}
  nodeSelector: {}
  tolerations: []

# For all pods and their containers. Each replaces the default as a whole: user and group 65532, no privileges, and a
# read-only root.
podSecurityContext: {}
securityContext: {}

# For the servers, written as in a pod. For example, a secret setting:
#   extraEnv: [{name: SPEX_NOTIFY_URL, valueFrom: {secretKeyRef: {name: spex-notify, key: url}}}]
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
serviceAccount:
  annotations: {}
