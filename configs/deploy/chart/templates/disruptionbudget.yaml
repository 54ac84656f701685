{{- if gt (int .Values.replicas) 1 -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "quorate.name" . }}
  labels:
    app.kubernetes.io/name: {{ include "quorate.name" . }}
spec:
  # Kubernetes rounds up, so this is a majority of any number of replicas: 2 of 3, or 3 of 5.
  minAvailable: 51%
  selector: {{- include "quorate.selector" . | nindent 4 }}
{{- end }}
