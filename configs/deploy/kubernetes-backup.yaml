# Hourly backups for kubernetes.yaml. They have their own file, so that deleting the cluster leaves them.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: quorate-backup
spec:
  # Choose a storage class that does not fail together with the nodes' volumes.
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 10Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  # The alert QuorateBackupTooOld expects the name of the cluster's job in Prometheus, followed by -backup.
  name: quorate-backup
spec:
  schedule: "17 * * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 1800
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 1800
      template:
        metadata:
          labels:
            app.kubernetes.io/name: quorate-backup
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: quorate:0.6.0
              args:
                - snapshot
                - rotate
                - /var/lib/quorate
                - --name=quorate
                - --keep=48
                - --timeout=60
                - --bootstrap=quorate:9093
              # A backup needs up to twice a node's memory.
              resources:
                requests: {cpu: 250m, memory: 1Gi}
                limits: {memory: 2Gi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backups, mountPath: /var/lib/quorate}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: quorate-backup}
