# Three members of a ZooKeeper ensemble, for Kubernetes 1.31 or newer. docs/deploy.md shows updates and scaling.
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate-ensemble
data:
  zoo.cfg: |
    dataDir=/var/lib/quorate/zookeeper
    clientPort=2181
    server.0=quorate-ensemble-0.quorate-ensemble-peers:2888:3888
    server.1=quorate-ensemble-1.quorate-ensemble-peers:2888:3888
    server.2=quorate-ensemble-2.quorate-ensemble-peers:2888:3888
    # A new pod's own name may not resolve yet, or to its former address.
    quorumListenOnAllIPs=true
    4lw.commands.whitelist=conf, mntr, ruok, srvr
    metricsProvider.httpPort=9464
    # Clients must meet these limits before the pod meets its limit of memory. Raise them together.
    quorate.tree.max.bytes=536870912
    quorate.watches.max.bytes=268435456
    quorate.watches.connection.max.bytes=134217728
  myid.sh: |
    set -eu
    # Nothing is formatted: a pod with an empty volume fetches the log, and then replaces its old vote.
    mkdir -p /var/lib/quorate/zookeeper
    [ -s /var/lib/quorate/zookeeper/myid ] || echo "$POD_INDEX" >/var/lib/quorate/zookeeper/myid
---
# For the members themselves. They become ready only with a majority, so their names must resolve before that.
apiVersion: v1
kind: Service
metadata:
  name: quorate-ensemble-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: quorate-ensemble
  ports:
    - {name: peers, port: 2888}
    - {name: client, port: 2181}
    - {name: metrics, port: 9464}
---
# For clients: only ready members.
apiVersion: v1
kind: Service
metadata:
  name: quorate-ensemble
spec:
  selector:
    app.kubernetes.io/name: quorate-ensemble
  ports:
    - {name: client, port: 2181}
---
# Whoever reaches the quorum port is trusted, so only members and the backup may. Clients must be in this namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate-ensemble
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quorate-ensemble
  ingress:
    - from: [{podSelector: {}}]
      ports: [{port: client}]
    - from:
        - podSelector: {matchLabels: {app.kubernetes.io/name: quorate-ensemble}}
        - podSelector: {matchLabels: {app.kubernetes.io/name: quorate-ensemble-backup}}
      ports: [{port: peers}]
    - ports: [{port: metrics}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate-ensemble
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-ensemble
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate-ensemble
spec:
  # Each pod needs a server line. Before lowering this, run `quorate quorum remove-controller` for each that will go.
  replicas: 3
  serviceName: quorate-ensemble-peers
  # The default waits for the first pod to be ready, which it never is alone.
  podManagementPolicy: Parallel
  # A rolling update would delete a ready pod while another one is down. kubernetes-update.sh replaces the pods.
  updateStrategy: {type: OnDelete}
  # How long all pods must have been ready before that script replaces the next one.
  minReadySeconds: 35
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-ensemble
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate-ensemble
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A leader hands over before it stops.
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          # Remove minDomains to try this on fewer than three machines.
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          # Otherwise a tainted machine counts as an empty one, and no other may get a second pod.
          nodeTaintsPolicy: Honor
          labelSelector: &pods
            matchLabels:
              app.kubernetes.io/name: quorate-ensemble
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector: *pods
      initContainers:
        - name: myid
          image: &image quorate:0.5.0
          command: [sh, /etc/quorate/myid.sh]
          env: &env
            - name: POD_INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
          # Twice the tree, for snapshots; the watches; 256 MiB of buffers; and 512 MiB for all else.
          resources: &resources
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts: &mounts
            - {name: data, mountPath: /var/lib/quorate}
            - {name: config, mountPath: /etc/quorate, readOnly: true}
      containers:
        - name: member
          image: *image
          args: [zookeeper, start, /etc/quorate/zoo.cfg, --log-format=json]
          env: *env
          resources: *resources
          securityContext: *restricted
          volumeMounts: *mounts
          ports:
            - {name: client, containerPort: 2181}
            - {name: peers, containerPort: 2888}
            - {name: metrics, containerPort: 9464}
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Not `ruok`: an emptied member says `imok` before it votes.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            # Cluster DNS may give the other voters this pod's former address for 30 s. No drain may go on before that.
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
      volumes:
        - name: config
          configMap: {name: quorate-ensemble}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
