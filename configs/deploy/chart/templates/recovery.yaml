{{- if .Values.recovery }}
{{- range $id := splitList " " (include "quorate.ids" .) }}
---
# An idle pod with the volume and the settings of node {{ $id }}, which must be stopped.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "quorate.name" $ }}-recovery-{{ $id }}
  {{- include "quorate.podMetadata" (dict "root" $ "role" "recovery" "labels" (dict "apps.kubernetes.io/pod-index" $id)) | nindent 2 }}
spec:
  terminationGracePeriodSeconds: 1
  {{- include "quorate.toolPod" $ | nindent 2 }}
    - name: data
      persistentVolumeClaim: {claimName: data-{{ include "quorate.name" $ }}-{{ $id }}}
    - name: copies
      emptyDir: {}
  {{- if eq $.Values.kind "ensemble" }}
  initContainers:
    {{- include "quorate.myidContainer" $ | nindent 4 }}
  {{- end }}
  containers:
    - name: recovery
      command: [sleep, infinity]
      workingDir: /copies
      {{- include "quorate.env" $ | nindent 6 }}
      {{- include "quorate.backupResources" $ | nindent 6 }}
      {{- include "quorate.container" $ | nindent 6 }}
        - {name: copies, mountPath: /copies}
{{- end }}
{{- end }}
