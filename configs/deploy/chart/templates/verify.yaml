{{- /* The backup job cannot reach the nodes' volumes. So each node has a job that runs on its machine. */}}
{{- if and .Values.backup.enabled (ne (toString .Values.backup.verify) "false") }}
{{- range $id := splitList " " (include "quorate.ids" .) }}
{{- $name := include "quorate.name" $ }}
{{- $suffix := print "-verify-" $id }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  # The alert QuorateVerificationFailed expects this suffix.
  name: {{ include "quorate.job" $ | trunc (int (sub 52 (len $suffix))) }}{{ $suffix }}
spec:
  schedule: {{ quote $.Values.backup.schedule }}
  suspend: {{ $.Values.recovery }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 1800
  jobTemplate:
    spec:
      backoffLimit: 1
      activeDeadlineSeconds: 1800
      # Even a finished pod would block the deletion of the node's claim.
      ttlSecondsAfterFinished: 60
      template:
        metadata:
          {{- include "quorate.podMetadata" (dict "root" $ "role" "verify") | nindent 10 }}
        spec:
          restartPolicy: Never
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}}
          {{- include "quorate.pod" $ | nindent 10 }}
            - name: data
              persistentVolumeClaim: {claimName: data-{{ $name }}-{{ $id }}, readOnly: true}
          containers:
            - name: verify
              args: [log, verify, /var/lib/quorate/{{ eq $.Values.kind "ensemble" | ternary "zookeeper" "controller" }}]
              {{- with $.Values.extraEnv }}
              env: {{ toJson . }}
              {{- end }}
              {{- include "quorate.backupResources" $ | nindent 14 }}
              {{- include "quorate.container" $ | nindent 14 }}
{{- end }}
{{- end }}
