# Three controllers, for Kubernetes 1.31 or newer. docs/deploy.md shows the first start, updates and scaling.
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate
data:
  controller.toml: |
    process.roles = "controller"
    metadata.log.dir = "/var/lib/quorate/controller"
    listeners = ["CONTROLLER://:9093"]
    controller.listener.names = "CONTROLLER"
    listener.security.protocol.map = "CONTROLLER:PLAINTEXT"
    controller.quorum.auto.join.enable = true
    quorate.log.format = "json"
  format.sh: |
    set -eu
    [ ! -e /var/lib/quorate/controller/meta.properties ] || exit 0

    # Only a new cluster gets the initial voters. A pod that lost its volume must get a new directory id,
    # or it could vote twice. It starts as an observer, and then replaces its old entry among the voters.
    voters=--no-initial-controllers
    if [ -n "${DIRECTORY_IDS:-}" ] && ! quorate quorum describe --bootstrap quorate:9093 --timeout 2 >/dev/null 2>&1
    then
      set -- $DIRECTORY_IDS
      voters="--initial-controllers=0@quorate-0.$DOMAIN:9093:$1,1@quorate-1.$DOMAIN:9093:$2,2@quorate-2.$DOMAIN:9093:$3"
    fi
    exec quorate storage format /etc/quorate/controller.toml --cluster-id="$QUORATE_CLUSTER_ID" "$voters"
---
# For the controllers themselves. They become ready only with a majority, so their names must resolve before that.
apiVersion: v1
kind: Service
metadata:
  name: quorate-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: quorate
  ports:
    - {name: controller, port: 9093}
    - {name: metrics, port: 9464}
---
# For clients: only ready controllers.
apiVersion: v1
kind: Service
metadata:
  name: quorate
spec:
  selector:
    app.kubernetes.io/name: quorate
  ports:
    - {name: controller, port: 9093}
---
# The listener has no authentication, so only this namespace may reach it. docs/security.md shows TLS and SASL.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: quorate
  ingress:
    - from: [{podSelector: {}}]
      ports: [{port: controller}]
    - ports: [{port: metrics}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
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
    spec:
      automountServiceAccountToken: false
      # Service links would be variables named QUORATE_*, which nodes read as configuration.
      enableServiceLinks: false
      # Longer than quorate.shutdown.timeout.ms.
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
              app.kubernetes.io/name: quorate
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector: *pods
      initContainers:
        - name: format
          image: &image quorate:0.5.0
          command: [sh, /etc/quorate/format.sh]
          env: &env
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: quorate-peers.$(NAMESPACE).svc
            - name: DIRECTORY_IDS
              valueFrom: {configMapKeyRef: {name: quorate-first-start, key: directory-ids, optional: true}}
            - name: QUORATE_CLUSTER_ID
              valueFrom: {configMapKeyRef: {name: quorate-cluster, key: id}}
            - name: QUORATE_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - name: QUORATE_ADVERTISED_LISTENERS
              value: CONTROLLER://quorate-$(QUORATE_NODE_ID).$(DOMAIN):9093
            - name: QUORATE_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
              value: quorate-0.$(DOMAIN):9093,quorate-1.$(DOMAIN):9093,quorate-2.$(DOMAIN):9093
            - name: QUORATE_METRICS_LISTENER
              value: 0.0.0.0:9464
          resources: &resources
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts: &mounts
            - {name: data, mountPath: /var/lib/quorate}
            - {name: config, mountPath: /etc/quorate, readOnly: true}
      containers:
        - name: controller
          image: *image
          args: [controller, start, /etc/quorate/controller.toml]
          env: *env
          resources: *resources
          securityContext: *restricted
          volumeMounts: *mounts
          ports:
            - {name: controller, containerPort: 9093}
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
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            # Cluster DNS may give the other voters this pod's former address for 30 s. No drain may go on before that.
            initialDelaySeconds: 35
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
      volumes:
        - name: config
          configMap: {name: quorate}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 5Gi}
