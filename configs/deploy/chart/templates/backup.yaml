{{- if .Values.backup.enabled -}}
{{- if not .Values.backup.storage.existingClaim -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "quorate.backupClaim" . }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  # Choose a storage class that does not fail together with the nodes' volumes.
  {{- with .Values.backup.storage.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: {{ .Values.backup.storage.size | default (eq .Values.kind "ensemble" | ternary "30Gi" "10Gi") }}}
---
{{ end -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  # The alert QuorateBackupTooOld expects the name of the cluster's job in Prometheus, followed by -backup.
  name: {{ include "quorate.job" . }}-backup
spec:
  schedule: {{ quote .Values.backup.schedule }}
  suspend: {{ .Values.recovery }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 1800
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 1800
      template:
        metadata:
          {{- include "quorate.podMetadata" (dict "root" . "role" "backup") | nindent 10 }}
        spec:
          {{- include "quorate.toolPod" . | nindent 10 }}
            - name: data
              persistentVolumeClaim: {claimName: {{ include "quorate.backupClaim" . }}}
          containers:
            - name: backup
              args:
                - snapshot
                - rotate
                - /var/lib/quorate
                - --name={{ include "quorate.job" . }}
                - --keep={{ int .Values.backup.keep }}
                - --timeout=60
                - --bootstrap={{ include "quorate.bootstrap" . }}
                - --command-config=/etc/quorate/client.properties
              {{- with .Values.extraEnv }}
              env: {{ toJson . }}
              {{- end }}
              {{- include "quorate.backupResources" . | nindent 14 }}
              {{- include "quorate.container" . | nindent 14 }}
{{- end }}
