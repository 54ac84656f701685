apiVersion: v1
kind: ConfigMap
{{- /* The data is not last, because Helm may trim the final newline, which the checksum includes. */}}
data:
  {{- include "quorate.files" . | nindent 2 }}
metadata:
  name: {{ include "quorate.name" . }}
  labels:
    app.kubernetes.io/name: {{ include "quorate.name" . }}
