# Generated from configs/deploy/chart by `python -m tools.manifests`, for Kubernetes 1.31 or newer.
# docs/kubernetes.md explains how to use it.
# Without TLS or SASL, whoever reaches the controller listener or an ensemble's quorum port is trusted.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate-ensemble
  labels:
    app.kubernetes.io/name: quorate-ensemble
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quorate-ensemble
      quorate/node-of: quorate-ensemble
  ingress:
    - from:
        - podSelector: {}
      ports: [{port: client}]
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: quorate-ensemble
              quorate/node-of: quorate-ensemble
        - podSelector: {matchLabels: {quorate/backup-of: quorate-ensemble}}
        - podSelector: {matchLabels: {quorate/test-of: quorate-ensemble}}
      ports: [{port: peers}]
    - ports: [{port: metrics}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate-ensemble
  labels:
    app.kubernetes.io/name: quorate-ensemble
spec:
  # Kubernetes rounds up, so this is a majority of any number of replicas: 2 of 3, or 3 of 5.
  minAvailable: 51%
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate-ensemble
      quorate/node-of: quorate-ensemble
---
apiVersion: v1
kind: ConfigMap
data:
  client.properties: |
    security.protocol=PLAINTEXT
  myid.sh: |
    set -eu
    # Nothing is formatted: a pod with an empty volume fetches the log, and then replaces its old vote.
    mkdir -p /var/lib/quorate/zookeeper
    [ -s /var/lib/quorate/zookeeper/myid ] || echo "$POD_INDEX" >/var/lib/quorate/zookeeper/myid
  zoo.cfg: |
    # Clients must reach the quorate.*.max.bytes limits before the pod reaches its memory limit. Raise them together.
    4lw.commands.whitelist=conf, mntr, ruok, srvr
    clientPort=2181
    dataDir=/var/lib/quorate/zookeeper
    metricsProvider.httpPort=9464
    quorate.tree.max.bytes=536870912
    quorate.watches.connection.max.bytes=134217728
    quorate.watches.max.bytes=268435456
    quorumListenOnAllIPs=true
    server.0=quorate-ensemble-0.quorate-ensemble-peers:2888:3888
    server.1=quorate-ensemble-1.quorate-ensemble-peers:2888:3888
    server.2=quorate-ensemble-2.quorate-ensemble-peers:2888:3888
metadata:
  name: quorate-ensemble
  labels:
    app.kubernetes.io/name: quorate-ensemble
---
# For the nodes themselves. They become ready only with a majority, so their names must resolve before that.
apiVersion: v1
kind: Service
metadata:
  name: quorate-ensemble-peers
  labels:
    app.kubernetes.io/name: quorate-ensemble
    app.kubernetes.io/component: peers
    quorate/peers-of: quorate-ensemble
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: quorate-ensemble
    quorate/node-of: quorate-ensemble
  ports:
    - {name: peers, port: 2888}
    - {name: client, port: 2181}
    - {name: metrics, port: 9464}
---
# For clients: only ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: quorate-ensemble
  labels:
    app.kubernetes.io/name: quorate-ensemble
    app.kubernetes.io/component: clients
spec:
  selector:
    app.kubernetes.io/name: quorate-ensemble
    quorate/node-of: quorate-ensemble
  ports:
    - {name: client, port: 2181}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate-ensemble
  labels:
    app.kubernetes.io/name: quorate-ensemble
spec:
  # Before lowering this, run `quorate quorum remove-controller` for each pod that will go.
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
        quorate/node-of: quorate-ensemble
      annotations:
        checksum/config: "ac8c511f73931bf95212f822d8c172809a41ef2c7ba740328f8233450e6b0c7f"
    spec:
      # Long enough for a leader to hand over and shut down.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      # Service links would be variables named QUORATE_*, which nodes read as configuration.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      volumes:
        - name: config
          configMap: {name: quorate-ensemble}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          # Lower this to 1 for a trial on a single machine.
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          # Otherwise a tainted machine counts as an empty one, and no other may get a second pod.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quorate-ensemble
              quorate/node-of: quorate-ensemble
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quorate-ensemble
              quorate/node-of: quorate-ensemble
      initContainers:
        # Cluster DNS may still give out this pod's former address, and no drain may go on until that has expired.
        # Delaying readiness instead would keep clients out of the Service while their sessions time out.
        - name: wait-for-dns
          command: [sh, -c, "trap 'exit 1' TERM; sleep 35 & wait"]
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          image: quorate:0.11.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: config, mountPath: /etc/quorate, readOnly: true}
        # A kept claim does not show which kind of node wrote to it, so Helm cannot check that.
        - name: check-volume
          command:
            - sh
            - -c
            - |
              own=/var/lib/quorate/zookeeper other=/var/lib/quorate/controller
              [ -e $other/meta.properties ] && [ ! -e $own/meta.properties ] || exit 0
              echo "This volume has an earlier cluster's data in $other. To use it, uninstall, and install with kind=controllers."
              echo "To start empty and lose that data, delete the claims and their pods."
              exit 1
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          image: quorate:0.11.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: config, mountPath: /etc/quorate, readOnly: true}
        - name: myid
          command: [sh, /etc/quorate/myid.sh]
          env:
            - name: POD_INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          image: quorate:0.11.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: config, mountPath: /etc/quorate, readOnly: true}
      containers:
        - name: member
          args: [zookeeper, start, /etc/quorate/zoo.cfg, --log-format=json]
          ports:
            - {name: client, containerPort: 2181}
            - {name: peers, containerPort: 2888}
            - {name: metrics, containerPort: 9464}
          env:
            - name: POD_INDEX
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          image: quorate:0.11.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: config, mountPath: /etc/quorate, readOnly: true}
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 6
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
