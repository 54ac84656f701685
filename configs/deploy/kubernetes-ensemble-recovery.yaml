# Generated from configs/deploy/chart by `python -m tools.manifests`, for Kubernetes 1.31 or newer.
# docs/kubernetes.md explains how to use it.
# An idle pod with the volume and the settings of node 0, which must be stopped.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-ensemble-recovery-0
  labels:
    app.kubernetes.io/name: quorate-ensemble-recovery
    quorate/recovery-of: quorate-ensemble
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
      configMap: {name: quorate-ensemble}
    - name: data
      persistentVolumeClaim: {claimName: data-quorate-ensemble-0}
    - name: copies
      emptyDir: {}
  initContainers:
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
    - name: recovery
      command: [sleep, infinity]
      workingDir: /copies
      env:
        - name: POD_INDEX
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
      # A backup or a recovery needs up to twice a node's memory.
      resources:
        requests: {cpu: 250m, memory: 1Gi}
        limits: {memory: 4Gi}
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
  name: quorate-ensemble-recovery-1
  labels:
    app.kubernetes.io/name: quorate-ensemble-recovery
    quorate/recovery-of: quorate-ensemble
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
      configMap: {name: quorate-ensemble}
    - name: data
      persistentVolumeClaim: {claimName: data-quorate-ensemble-1}
    - name: copies
      emptyDir: {}
  initContainers:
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
    - name: recovery
      command: [sleep, infinity]
      workingDir: /copies
      env:
        - name: POD_INDEX
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
      # A backup or a recovery needs up to twice a node's memory.
      resources:
        requests: {cpu: 250m, memory: 1Gi}
        limits: {memory: 4Gi}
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
  name: quorate-ensemble-recovery-2
  labels:
    app.kubernetes.io/name: quorate-ensemble-recovery
    quorate/recovery-of: quorate-ensemble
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
      configMap: {name: quorate-ensemble}
    - name: data
      persistentVolumeClaim: {claimName: data-quorate-ensemble-2}
    - name: copies
      emptyDir: {}
  initContainers:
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
    - name: recovery
      command: [sleep, infinity]
      workingDir: /copies
      env:
        - name: POD_INDEX
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
      # A backup or a recovery needs up to twice a node's memory.
      resources:
        requests: {cpu: 250m, memory: 1Gi}
        limits: {memory: 4Gi}
      image: quorate:0.11.0
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/quorate}
        - {name: config, mountPath: /etc/quorate, readOnly: true}
        - {name: copies, mountPath: /copies}
