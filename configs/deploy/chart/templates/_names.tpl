{{/* The node ids, separated by spaces. A node's id is its pod's ordinal. */}}
{{- define "quorate.ids" -}}
{{ seq (int .Values.firstNodeId) (int (add .Values.firstNodeId .Values.replicas -1)) }}
{{- end }}

{{/* The value of --bootstrap for commands that run in the namespace. */}}
{{- define "quorate.bootstrap" -}}
{{- if eq .Values.kind "ensemble" }}
{{- range $index, $id := splitList " " (include "quorate.ids" .) }}
{{- if $index }},{{ end }}{{ $.Release.Name }}-{{ $id }}.{{ $.Release.Name }}-peers:2888
{{- end }}
{{- else }}{{ .Release.Name }}:9093{{ end }}
{{- end }}

{{- define "quorate.clientPort" -}}
{{ if ne .Values.kind "ensemble" }}9093{{ else if .Values.tls.clientSecretName }}2281{{ else }}2181{{ end }}
{{- end }}

{{/* The cluster's job in Prometheus. The alerts recognize the kind of cluster by its prefix. */}}
{{- define "quorate.job" -}}
{{- $prefix := eq .Values.kind "ensemble" | ternary "quorate-ensemble" "quorate" }}
{{- if not (hasPrefix $prefix .Release.Name) }}{{ $prefix }}-{{ end }}{{ .Release.Name }}
{{- end }}
