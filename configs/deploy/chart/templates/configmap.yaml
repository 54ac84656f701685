apiVersion: v1
kind: ConfigMap
{{- /* The data is not last, because Helm may trim the final newline, which the checksum includes. */}}
data:
  {{- include "quorate.files" . | nindent 2 }}
metadata:
  name: {{ .Release.Name }}
  labels:
    app.kubernetes.io/name: {{ .Release.Name }}
