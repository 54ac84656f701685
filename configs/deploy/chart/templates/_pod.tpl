{{/* A pod's labels and annotations. Takes a dict with root and role, and optionally more labels and annotations. */}}
{{- define "quorate.podMetadata" -}}
{{- $name := include "quorate.name" .root -}}
labels:
  app.kubernetes.io/name: {{ $name }}{{ if ne .role "node" }}-{{ .role }}{{ end }}
  quorate/{{ .role }}-of: {{ $name }}
  {{- range $key, $value := merge dict (.labels | default dict) (.root.Values.podLabels | default dict) }}
  {{ toYaml $key }}: {{ toJson $value }}
  {{- end }}
{{- with merge dict (.annotations | default dict) (.root.Values.podAnnotations | default dict) }}
annotations:
  {{- range $key, $value := . }}
  {{ toYaml $key }}: {{ toJson $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* What the backup, recovery and test pods share. The nodes' anti-affinity could leave no machine for them. */}}
{{- define "quorate.toolPod" -}}
restartPolicy: Never
{{- with (.Values.affinity).nodeAffinity }}
affinity: {nodeAffinity: {{ toJson . }}}
{{- end }}
{{ include "quorate.pod" . }}
{{- end }}

{{/* What all pods share. It ends with the list of volumes. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: false
# Service links would be variables named QUORATE_*, which nodes read as configuration.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with include "quorate.serviceAccount" . }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
volumes:
  - name: config
    configMap: {name: {{ include "quorate.name" . }}}
  {{- with .Values.tls.secretName }}
  - name: quorum-tls
    secret: {secretName: {{ quote . }}}
  {{- end }}
  {{- with .Values.tls.clientSecretName }}
  - name: client-tls
    secret: {secretName: {{ quote . }}}
  {{- end }}
  {{- range .Values.extraVolumes }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* What all containers share. It ends with the list of mounts. */}}
{{- define "quorate.container" -}}
{{- $image := .Values.image }}
{{- $version := empty $image.digest | ternary (print ":" ($image.tag | default .Chart.AppVersion)) (print "@" $image.digest) -}}
image: {{ print $image.repository $version | toYaml }}
{{- with $image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: data, mountPath: /var/lib/quorate}
  - {name: config, mountPath: /etc/quorate, readOnly: true}
  {{- if .Values.tls.secretName }}
  - {name: quorum-tls, mountPath: /etc/tls/quorum, readOnly: true}
  {{- end }}
  {{- if .Values.tls.clientSecretName }}
  - {name: client-tls, mountPath: /etc/tls/client, readOnly: true}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* A member needs twice its tree, for snapshots; its watches; 256 MiB of buffers; and 512 MiB for all else. */}}
{{- define "quorate.nodeResources" -}}
{{- $memory := eq .Values.kind "ensemble" | ternary "2Gi" "1Gi" -}}
resources:
  {{- with .Values.resources }}{{ toYaml . | nindent 2 }}{{ else }}
  requests: {cpu: 500m, memory: {{ $memory }}}
  limits: {memory: {{ $memory }}}
  {{- end }}
{{- end }}

{{- define "quorate.backupResources" -}}
# A backup or a recovery needs up to twice a node's memory.
resources:
  {{- with .Values.backup.resources }}{{ toYaml . | nindent 2 }}{{ else }}
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: {{ eq .Values.kind "ensemble" | ternary "4Gi" "2Gi" }}}
  {{- end }}
{{- end }}

{{/* The settings that depend on the pod or on its namespace. */}}
{{- define "quorate.env" -}}
env:
  - name: {{ eq .Values.kind "ensemble" | ternary "POD_INDEX" "QUORATE_NODE_ID" }}
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  {{- if eq .Values.kind "controllers" }}
  {{- $servers := list }}
  {{- $voters := list }}
  {{- range splitList " " (include "quorate.ids" .) }}
  {{- $servers = append $servers (printf "%s-%s.$(DOMAIN):9093" (include "quorate.name" $) .) }}
  {{- $voters = append $voters (print . "@" (last $servers)) }}
  {{- end }}
  - name: NAMESPACE
    valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
  - name: DOMAIN
    value: {{ include "quorate.name" . }}-peers.$(NAMESPACE).svc
  - name: QUORATE_ADVERTISED_LISTENERS
    value: CONTROLLER://{{ include "quorate.name" . }}-$(QUORATE_NODE_ID).$(DOMAIN):9093
  - name: QUORATE_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
    value: {{ join "," $servers }}
  {{- if or .Values.bootstrapWithClusterId (not .Values.clusterId) }}
  # A quorum is created only if all of these report an empty volume. List every replica.
  - name: QUORATE_BOOTSTRAP_VOTERS
    value: {{ join "," $voters }}
  {{- end }}
  {{- with .Values.clusterId }}
  - name: {{ $.Values.bootstrapWithClusterId | ternary "QUORATE_BOOTSTRAP_CLUSTER_ID" "QUORATE_CLUSTER_ID" }}
    value: {{ quote . }}
  {{- end }}
  {{- with .Values.releaseVersion }}
  - name: QUORATE_BOOTSTRAP_RELEASE_VERSION
    value: {{ quote . }}
  {{- end }}
  - name: QUORATE_METRICS_LISTENER
    value: 0.0.0.0:9464
  {{- end }}
  {{- range .Values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- define "quorate.myidContainer" -}}
- name: myid
  command: [sh, /etc/quorate/myid.sh]
  {{- include "quorate.env" . | nindent 2 }}
  {{- include "quorate.nodeResources" . | nindent 2 }}
  {{- include "quorate.container" . | nindent 2 }}
{{- end }}
