{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "quorate.name" . }}
  labels: {{ mergeOverwrite (dict "app.kubernetes.io/name" (include "quorate.name" .)) .Values.serviceMonitor.labels | toJson }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ include "quorate.name" . }}
      app.kubernetes.io/component: peers
      quorate/peers-of: {{ include "quorate.name" . }}
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ include "quorate.job" . }}}
{{- end }}
