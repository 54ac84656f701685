# docs/kubernetes.md has examples.

# The objects are named RELEASE, or RELEASE-nameOverride, or fullnameOverride. The name cannot be changed later.
# As in other charts, nameOverride is left out if the release name contains it.
# Set an override if the chart is a subchart, or if another application's selectors would match Quorate's pods. The
# objects' name then takes the place of $RELEASE in docs/kubernetes.md, except in helm commands. The chart itself selects
# its pods by the label quorate/node-of, so it leaves other pods alone.
nameOverride: ""
fullnameOverride: ""
# For `condition: quorate.enabled` in a parent chart.
enabled: true

# "controllers" for a Kafka controller quorum, or "ensemble" for a ZooKeeper ensemble. It cannot be changed later.
kind: controllers
# An odd number. Before lowering it, run `quorate quorum remove-controller` for each pod that will go.
replicas: 3
# Confirms a lower number of replicas: set it to that number. Set it back to 0 when you grow again.
shrinkTo: 0
# Ensembles only. The running members must list a new member before it starts. To grow, first set this to the new size
# and replace the pods. Then raise replicas, and set this back to 0.
plannedReplicas: 0
# The id of the first node, and the number in its pod's name. No broker may have a controller's id.
# It cannot be changed later.
firstNodeId: 0

image:
  repository: quorate
  # The default is the chart's version.
  tag: ""
  # sha256:..., which replaces the tag.
  digest: ""
  # Always, IfNotPresent or Never. Empty: Kubernetes' default.
  pullPolicy: ""
  pullSecrets: []

# Controllers only. Empty: the quorum generates its cluster id, which is safer. With an id, an empty pod only joins an
# existing quorum, unless you set bootstrapWithClusterId.
clusterId: ""
# If the cluster has run before, leave this off, and recover lost volumes (docs/kubernetes.md).
# Only if it has never run: this lets empty controllers create a quorum with that clusterId. Once the pods are ready,
# turn it off and replace them. Until then, losing all volumes creates an empty quorum, which brokers may follow.
bootstrapWithClusterId: false
# Controllers only. The Kafka release whose feature levels a new cluster gets, such as "3.9". Name that of the oldest
# broker. Empty: the newest. It does not change an existing cluster.
releaseVersion: ""

storage:
  # The default is 5Gi for a controller, and 10Gi for an ensemble member.
  size: ""
  className: ""
# The names of claims that an earlier installation has left, and beside which an empty cluster may start.
ignoredClaims: []
# The default is half a core, and 1Gi for a controller or 2Gi for an ensemble member.
# An ensemble needs more memory if you raise quorate.tree.max.bytes (docs/ensemble-containers.md#install-on-kubernetes).
resources: {}

tls:
  # A Secret that turns on mutual TLS on the controller listener, or on an ensemble's quorum port.
  secretName: ""
  # Ensembles only. A Secret that replaces the client port 2181 by 2281, with mutual TLS. Use a separate authority.
  clientSecretName: ""
  # The keys in these Secrets: the private key with its certificate chain, and the trusted authorities.
  # cert-manager writes tls-combined.pem with `additionalOutputFormats: [{type: CombinedPEM}]`.
  keystoreKey: tls-combined.pem
  truststoreKey: ca.crt

# More settings for controller.toml or zoo.cfg, such as `num.partitions: 3`, or --set 'settings.num\.partitions=3'.
# Controllers have `min.insync.replicas: 2` by default. A new cluster stores it, which overrides the brokers' values.
# The settings are stored in a ConfigMap, so pass secrets in extraEnv or extraVolumes.
settings: {}
# More settings for /etc/quorate/client.properties, which the backup job and `kubectl exec` commands use.
clientSettings: {}
# These apply to the nodes, the backup job, the recovery pods and the pod of `helm test`.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
nodeSelector: {}
tolerations: []
podLabels: {}
podAnnotations: {}
priorityClassName: ""
# podAffinity and podAntiAffinity apply only to the nodes.
affinity: {}
# Quorate does not use the Kubernetes API, so no token is mounted.
serviceAccount:
  create: false
  # The default is the objects' name with create, and otherwise the namespace's default account.
  name: ""
  annotations: {}

# The pods must spread over this many Kubernetes nodes. Use 1 for a trial on a single machine.
minMachines: 3
# How long cluster DNS caches an address. A new pod waits 5 s longer before it starts.
dnsCacheSeconds: 30

networkPolicy:
  enabled: true
  # Who may reach the controller listener, or an ensemble's client port. The default is every pod of the namespace.
  clients:
    - podSelector: {}

backup:
  enabled: false
  schedule: "17 * * * *"
  keep: 48
  # On the same schedule, a job for each node runs `quorate log verify`. It mounts that node's volume read-only.
  verify: true
  storage:
    # The default is 10Gi for controllers, and 30Gi for an ensemble.
    size: ""
    # Choose a class that does not fail together with the nodes' volumes.
    className: ""
    # A claim of this namespace that you have created for the backups. The chart then creates none, and ignores size
    # and className. `helm upgrade --wait` may need it (docs/kubernetes.md#backups).
    existingClaim: ""
  # A backup needs up to twice a node's memory. The default limit is 2Gi for controllers, and 4Gi for an ensemble.
  resources: {}

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

# Stops every node, and starts an idle pod on each node's volume for `quorate storage` commands.
# With backups, another idle pod mounts the backup volume.
recovery: false
