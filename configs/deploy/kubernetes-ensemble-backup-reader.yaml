# Generated from configs/deploy/chart by `python -m tools.manifests`, for Kubernetes 1.31 or newer.
# docs/kubernetes.md explains how to use it.
# An idle pod with the backup volume, from which a backup is copied into a recovery pod.
# No pod mounts both volumes, because they can be in different zones.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-ensemble-backup-reader
  labels:
    app.kubernetes.io/name: quorate-ensemble-backup-reader
    quorate/backup-reader-of: quorate-ensemble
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
      emptyDir: {}
    - name: backups
      persistentVolumeClaim: {claimName: quorate-ensemble-backup}
  containers:
    - name: backup-reader
      command: [sleep, infinity]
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
        - {name: backups, mountPath: /backups, readOnly: true}
