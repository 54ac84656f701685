{{- if .Values.networkPolicy.enabled -}}
{{- $nodes := include "quorate.selector" . -}}
# Without TLS or SASL, whoever reaches the controller listener or an ensemble's quorum port is trusted.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "quorate.name" . }}
  labels:
    app.kubernetes.io/name: {{ include "quorate.name" . }}
spec:
  podSelector: {{- $nodes | nindent 4 }}
  ingress:
    - from: {{- toYaml .Values.networkPolicy.clients | nindent 8 }}
      ports: [{port: {{ eq .Values.kind "ensemble" | ternary "client" "controller" }}}]
    - from:
        - podSelector: {{- $nodes | nindent 12 }}
        - podSelector: {matchLabels: {quorate/backup-of: {{ include "quorate.name" . }}}}
        - podSelector: {matchLabels: {quorate/test-of: {{ include "quorate.name" . }}}}
      ports: [{port: {{ eq .Values.kind "ensemble" | ternary "peers" "controller" }}}]
    - ports: [{port: metrics}]
{{- end }}
