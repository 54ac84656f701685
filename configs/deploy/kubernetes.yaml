# Generated from configs/deploy/chart by `python -m tools.manifests`, for Kubernetes 1.31 or newer.
# docs/kubernetes.md explains how to use it.
# Without TLS or SASL, whoever reaches the controller listener or an ensemble's quorum port is trusted.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate
  labels:
    app.kubernetes.io/name: quorate
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quorate
      quorate/node-of: quorate
  ingress:
    - from:
        - podSelector: {}
      ports: [{port: controller}]
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
              quorate/node-of: quorate
        - podSelector: {matchLabels: {quorate/backup-of: quorate}}
        - podSelector: {matchLabels: {quorate/test-of: quorate}}
      ports: [{port: controller}]
    - ports: [{port: metrics}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  labels:
    app.kubernetes.io/name: quorate
spec:
  # Kubernetes rounds up, so this is a majority of any number of replicas: 2 of 3, or 3 of 5.
  minAvailable: 51%
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      quorate/node-of: quorate
---
apiVersion: v1
kind: ConfigMap
data:
  client.properties: |
    security.protocol=PLAINTEXT
  controller.toml: |
    "controller.listener.names" = "CONTROLLER"
    "controller.quorum.auto.join.enable" = true
    "listener.security.protocol.map" = "CONTROLLER:PLAINTEXT"
    "listeners" = "CONTROLLER://:9093"
    "metadata.log.dir" = "/var/lib/quorate/controller"
    "min.insync.replicas" = 2
    "process.roles" = "controller"
    "quorate.log.format" = "json"
metadata:
  name: quorate
  labels:
    app.kubernetes.io/name: quorate
---
# For the nodes themselves. They become ready only with a majority, so their names must resolve before that.
apiVersion: v1
kind: Service
metadata:
  name: quorate-peers
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/component: peers
    quorate/peers-of: quorate
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: quorate
    quorate/node-of: quorate
  ports:
    - {name: controller, port: 9093}
    - {name: metrics, port: 9464}
---
# For clients: only ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/component: clients
spec:
  selector:
    app.kubernetes.io/name: quorate
    quorate/node-of: quorate
  ports:
    - {name: controller, port: 9093}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels:
    app.kubernetes.io/name: quorate
spec:
  # Before lowering this, run `quorate quorum remove-controller` for each pod that will go.
  replicas: 3
  serviceName: quorate-peers
  # The default waits for the first pod to be ready, which it never is alone.
  podManagementPolicy: Parallel
  # A rolling update would delete a ready pod while another one is down. kubernetes-update.sh replaces the pods.
  updateStrategy: {type: OnDelete}
  # How long all pods must have been ready before that script replaces the next one.
  minReadySeconds: 35
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate
        quorate/node-of: quorate
      annotations:
        checksum/config: "28544bde5cba638bb0eaa3bafa2571513cbcd26b66fb2b6fe6c58be8f6306faf"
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
          configMap: {name: quorate}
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
              app.kubernetes.io/name: quorate
              quorate/node-of: quorate
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: quorate
              quorate/node-of: quorate
      initContainers:
        # Cluster DNS may still give out this pod's former address, and no drain may go on until that has expired.
        # Delaying readiness instead would keep clients out of the Service while their sessions time out.
        - name: wait-for-dns
          command: [sh, -c, "trap 'exit 1' TERM; sleep 35 & wait"]
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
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
              own=/var/lib/quorate/controller other=/var/lib/quorate/zookeeper
              [ -e $other/meta.properties ] && [ ! -e $own/meta.properties ] || exit 0
              echo "This volume has an earlier cluster's data in $other. To use it, uninstall, and install with kind=ensemble."
              echo "To start empty and lose that data, delete the claims and their pods."
              exit 1
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          image: quorate:0.11.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: config, mountPath: /etc/quorate, readOnly: true}
      containers:
        - name: controller
          args: [controller, start, /etc/quorate/controller.toml]
          ports:
            - {name: controller, containerPort: 9093}
            - {name: metrics, containerPort: 9464}
          env:
            - name: QUORATE_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: quorate-peers.$(NAMESPACE).svc
            - name: QUORATE_ADVERTISED_LISTENERS
              value: CONTROLLER://quorate-$(QUORATE_NODE_ID).$(DOMAIN):9093
            - name: QUORATE_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              value: quorate-0.$(DOMAIN):9093,quorate-1.$(DOMAIN):9093,quorate-2.$(DOMAIN):9093
            # A quorum is created only if all of these report an empty volume. List every replica.
            - name: QUORATE_BOOTSTRAP_VOTERS
              value: 0@quorate-0.$(DOMAIN):9093,1@quorate-1.$(DOMAIN):9093,2@quorate-2.$(DOMAIN):9093
            - name: QUORATE_METRICS_LISTENER
              value: 0.0.0.0:9464
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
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
          requests: {storage: 5Gi}
