{{- $selector := include "quorate.nodeLabels" . -}}
# For the nodes themselves. They become ready only with a majority, so their names must resolve before that.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}-peers
  labels:
    app.kubernetes.io/name: {{ include "quorate.name" . }}
    app.kubernetes.io/component: peers
    quorate/peers-of: {{ include "quorate.name" . }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- $selector | nindent 4 }}
  ports:
    {{- if eq .Values.kind "ensemble" }}
    - {name: peers, port: 2888}
    {{- end }}
    - {name: {{ eq .Values.kind "ensemble" | ternary "client" "controller" }}, port: {{ include "quorate.clientPort" . }}}
    - {name: metrics, port: 9464}
---
# For clients: only ready nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "quorate.name" . }}
  labels:
    app.kubernetes.io/name: {{ include "quorate.name" . }}
    app.kubernetes.io/component: clients
spec:
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: {{ eq .Values.kind "ensemble" | ternary "client" "controller" }}, port: {{ include "quorate.clientPort" . }}}
