{{- if .Values.networkPolicy.enabled -}}
# Without TLS or SASL, whoever reaches the controller listener or an ensemble's quorum port is trusted.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels:
    app.kubernetes.io/name: {{ .Release.Name }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: {{ .Release.Name }}
  ingress:
    - from: {{- toYaml .Values.networkPolicy.clients | nindent 8 }}
      ports: [{port: {{ eq .Values.kind "ensemble" | ternary "client" "controller" }}}]
    - from:
        - podSelector: {matchLabels: {app.kubernetes.io/name: {{ .Release.Name }}}}
        - podSelector: {matchLabels: {app.kubernetes.io/name: {{ .Release.Name }}-backup}}
      ports: [{port: {{ eq .Values.kind "ensemble" | ternary "peers" "controller" }}}]
    - ports: [{port: metrics}]
{{- end }}
