# For the nodes themselves. They become ready only with a majority, so their names must resolve before that.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels:
    app.kubernetes.io/name: {{ .Release.Name }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ .Release.Name }}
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
  name: {{ .Release.Name }}
  labels:
    app.kubernetes.io/name: {{ .Release.Name }}
    app.kubernetes.io/component: clients
spec:
  selector:
    app.kubernetes.io/name: {{ .Release.Name }}
  ports:
    - {name: {{ eq .Values.kind "ensemble" | ternary "client" "controller" }}, port: {{ include "quorate.clientPort" . }}}
