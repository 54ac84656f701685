{{/* The name of the StatefulSet, from which all other names follow. */}}
{{- define "quorate.name" -}}
{{- $suffix := .Values.nameOverride | default "" }}
{{- .Values.fullnameOverride | default (contains $suffix .Release.Name | ternary .Release.Name (print .Release.Name "-" $suffix)) }}
{{- end }}

{{/* The labels that select the nodes. Other applications may use the same app.kubernetes.io/name. */}}
{{- define "quorate.nodeLabels" -}}
app.kubernetes.io/name: {{ include "quorate.name" . }}
quorate/node-of: {{ include "quorate.name" . }}
{{- end }}

{{- define "quorate.selector" -}}
matchLabels: {{- include "quorate.nodeLabels" . | nindent 2 }}
{{- end }}

{{/* Empty for the namespace's default account. */}}
{{- define "quorate.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ if .name }}{{ .name }}{{ else if .create }}{{ include "quorate.name" $ }}{{ end }}{{ end }}
{{- end }}

{{/* The name of the backup claim, as YAML. */}}
{{- define "quorate.backupClaim" -}}
{{ .Values.backup.storage.existingClaim | default (print (include "quorate.name" .) "-backup") | toYaml }}
{{- end }}

{{/* The ids of the largest cluster that the schema allows, separated by spaces. */}}
{{- define "quorate.possibleIds" -}}
{{ seq (int .Values.firstNodeId) (int (add .Values.firstNodeId 8)) }}
{{- end }}

{{/* The node ids, separated by spaces. A node's id is its pod's ordinal. */}}
{{- define "quorate.ids" -}}
{{ seq (int .Values.firstNodeId) (int (add .Values.firstNodeId .Values.replicas -1)) }}
{{- end }}

{{/* The value of --bootstrap for commands that run in the namespace. */}}
{{- define "quorate.bootstrap" -}}
{{- if eq .Values.kind "ensemble" }}
{{- range $index, $id := splitList " " (include "quorate.ids" .) }}
{{- if $index }},{{ end }}{{ include "quorate.name" $ }}-{{ $id }}.{{ include "quorate.name" $ }}-peers:2888
{{- end }}
{{- else }}{{ include "quorate.name" . }}:9093{{ end }}
{{- end }}

{{- define "quorate.clientPort" -}}
{{ if ne .Values.kind "ensemble" }}9093{{ else if .Values.tls.clientSecretName }}2281{{ else }}2181{{ end }}
{{- end }}

{{/* The cluster's job in Prometheus. The alerts recognize the kind of cluster by its prefix. */}}
{{- define "quorate.job" -}}
{{- $name := include "quorate.name" . }}
{{- $prefix := eq .Values.kind "ensemble" | ternary "quorate-ensemble" "quorate" }}
{{- if not (hasPrefix $prefix $name) }}{{ $prefix }}-{{ end }}{{ $name }}
{{- end }}
