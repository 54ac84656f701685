# Generated from configs/deploy/chart by `python -m tools.manifests`, for Kubernetes 1.31 or newer.
# docs/kubernetes.md explains how to use it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: quorate-ensemble-backup
  annotations: {helm.sh/resource-policy: keep}
spec:
  # Choose a storage class that does not fail together with the nodes' volumes.
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 30Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  # The alert QuorateBackupTooOld expects the name of the cluster's job in Prometheus, followed by -backup.
  name: quorate-ensemble-backup
spec:
  schedule: "17 * * * *"
  suspend: false
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 1800
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 1800
      template:
        metadata:
          labels:
            app.kubernetes.io/name: quorate-ensemble-backup
            quorate/backup-of: quorate-ensemble
        spec:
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
              persistentVolumeClaim: {claimName: quorate-ensemble-backup}
          containers:
            - name: backup
              args:
                - snapshot
                - rotate
                - /var/lib/quorate
                - --name=quorate-ensemble
                - --keep=48
                - --timeout=60
                - --bootstrap=quorate-ensemble-0.quorate-ensemble-peers:2888,quorate-ensemble-1.quorate-ensemble-peers:2888,quorate-ensemble-2.quorate-ensemble-peers:2888
                - --command-config=/etc/quorate/client.properties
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
