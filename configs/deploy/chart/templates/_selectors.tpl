{{/*
Other applications may use the same app.kubernetes.io/name, so the nodes also have the label quorate/node-of.
Pods of 0.6.0 and earlier lack it. This is "true" if selectors can require it without losing a node, and empty otherwise.
*/}}
{{- define "quorate.allNodesLabeled" }}
{{- if .Values.requireNodeLabel }}true
{{- /* Without a cluster, as in `helm template`, a lookup does not even return an empty list. */}}
{{- else if lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}
{{- if not (include "quorate.hasUnlabeledNode" .) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Not empty if a node's pod lacks that label, or if the installed StatefulSet would create such a pod. */}}
{{- define "quorate.hasUnlabeledNode" }}
{{- $name := include "quorate.name" . }}
{{- $pods := list (dig "spec" "template" dict (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- range splitList " " (include "quorate.possibleIds" .) }}
{{- $pods = append $pods (lookup "v1" "Pod" $.Release.Namespace (print $name "-" .)) }}
{{- end }}
{{- range $pods }}
{{- if and . (not (dig "metadata" "labels" "quorate/node-of" "" .)) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Selects exactly the nodes of any release, by a label that Kubernetes sets. Services cannot use expressions. */}}
{{- define "quorate.podNameSelector" -}}
{{- $name := include "quorate.name" . -}}
matchLabels:
  app.kubernetes.io/name: {{ $name }}
matchExpressions:
  - key: statefulset.kubernetes.io/pod-name
    operator: In
    values: [{{ $name }}-{{ include "quorate.possibleIds" . | replace " " (print ", " $name "-") }}]
{{- end }}

{{- define "quorate.selector" -}}
{{- if include "quorate.allNodesLabeled" . -}}
matchLabels:
  app.kubernetes.io/name: {{ include "quorate.name" . }}
  quorate/node-of: {{ include "quorate.name" . }}
{{- else }}{{ include "quorate.podNameSelector" . }}{{ end }}
{{- end }}

{{- define "quorate.serviceSelector" -}}
app.kubernetes.io/name: {{ include "quorate.name" . }}
{{- if include "quorate.allNodesLabeled" . }}
quorate/node-of: {{ include "quorate.name" . }}
{{- else }}
# The next line keeps other applications' pods out. Enable it unless pods of 0.6.0 or earlier still run.
# quorate/node-of: {{ include "quorate.name" . }}
{{- end }}
{{- end }}
