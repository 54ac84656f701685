# Generated from configs/deploy/chart by `python -m tools.manifests`, for Kubernetes 1.31 or newer.
# docs/kubernetes.md explains how to use it.
# An idle pod with the volume and the settings of node 0, which must be stopped.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-recovery-0
  labels:
    app.kubernetes.io/name: quorate-recovery
    quorate/recovery-of: quorate
    apps.kubernetes.io/pod-index: "0"
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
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
    - name: data
      persistentVolumeClaim: {claimName: data-quorate-0}
    - name: copies
      emptyDir: {}
  containers:
    - name: recovery
      command: [sleep, infinity]
      workingDir: /copies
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
      # A backup or a recovery needs up to twice a node's memory.
      resources:
        requests: {cpu: 250m, memory: 1Gi}
        limits: {memory: 2Gi}
      image: quorate:0.11.0
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/quorate}
        - {name: config, mountPath: /etc/quorate, readOnly: true}
        - {name: copies, mountPath: /copies}
---
# An idle pod with the volume and the settings of node 1, which must be stopped.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-recovery-1
  labels:
    app.kubernetes.io/name: quorate-recovery
    quorate/recovery-of: quorate
    apps.kubernetes.io/pod-index: "1"
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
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
    - name: data
      persistentVolumeClaim: {claimName: data-quorate-1}
    - name: copies
      emptyDir: {}
  containers:
    - name: recovery
      command: [sleep, infinity]
      workingDir: /copies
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
      # A backup or a recovery needs up to twice a node's memory.
      resources:
        requests: {cpu: 250m, memory: 1Gi}
        limits: {memory: 2Gi}
      image: quorate:0.11.0
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/quorate}
        - {name: config, mountPath: /etc/quorate, readOnly: true}
        - {name: copies, mountPath: /copies}
---
# An idle pod with the volume and the settings of node 2, which must be stopped.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-recovery-2
  labels:
    app.kubernetes.io/name: quorate-recovery
    quorate/recovery-of: quorate
    apps.kubernetes.io/pod-index: "2"
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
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
    - name: data
      persistentVolumeClaim: {claimName: data-quorate-2}
    - name: copies
      emptyDir: {}
  containers:
    - name: recovery
      command: [sleep, infinity]
      workingDir: /copies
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
      # A backup or a recovery needs up to twice a node's memory.
      resources:
        requests: {cpu: 250m, memory: 1Gi}
        limits: {memory: 2Gi}
      image: quorate:0.11.0
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/quorate}
        - {name: config, mountPath: /etc/quorate, readOnly: true}
        - {name: copies, mountPath: /copies}
