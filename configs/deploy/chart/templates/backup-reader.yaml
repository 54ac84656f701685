{{- if and .Values.recovery .Values.backup.enabled -}}
# An idle pod with the backup volume, from which a backup is copied into a recovery pod.
# No pod mounts both volumes, because they can be in different zones.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "quorate.name" . }}-backup-reader
  {{- /* Its role is not "recovery", so that a recovery from other sources does not wait for this volume. */}}
  {{- include "quorate.podMetadata" (dict "root" . "role" "backup-reader") | nindent 2 }}
spec:
  terminationGracePeriodSeconds: 1
  {{- include "quorate.toolPod" . | nindent 2 }}
    - name: data
      emptyDir: {}
    - name: backups
      persistentVolumeClaim: {claimName: {{ include "quorate.backupClaim" . }}}
  containers:
    - name: backup-reader
      command: [sleep, infinity]
      {{- with .Values.extraEnv }}
      env: {{ toJson . }}
      {{- end }}
      {{- include "quorate.backupResources" . | nindent 6 }}
      {{- include "quorate.container" . | nindent 6 }}
        - {name: backups, mountPath: /backups, readOnly: true}
{{- end }}
