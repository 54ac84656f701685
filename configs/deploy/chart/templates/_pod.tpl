{{/* What the pods of the nodes, of the backup job and of a recovery share. It ends with the list of volumes. */}}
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
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
volumes:
  - name: config
    configMap: {name: {{ .Release.Name }}}
  {{- with .Values.tls.secretName }}
  - name: quorum-tls
    secret: {secretName: {{ quote . }}}
  {{- end }}
  {{- with .Values.tls.clientSecretName }}
  - name: client-tls
    secret: {secretName: {{ quote . }}}
  {{- end }}
  {{- with .Values.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* What all containers share. It ends with the list of mounts. */}}
{{- define "quorate.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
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
  {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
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
  {{- $servers = append $servers (printf "%s-%s.$(DOMAIN):9093" $.Release.Name .) }}
  {{- $voters = append $voters (print . "@" (last $servers)) }}
  {{- end }}
  - name: NAMESPACE
    valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
  - name: DOMAIN
    value: {{ .Release.Name }}-peers.$(NAMESPACE).svc
  - name: QUORATE_ADVERTISED_LISTENERS
    value: CONTROLLER://{{ .Release.Name }}-$(QUORATE_NODE_ID).$(DOMAIN):9093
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
  - name: QUORATE_METRICS_LISTENER
    value: 0.0.0.0:9464
  {{- end }}
  {{- with .Values.extraEnv }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{- define "quorate.myidContainer" -}}
- name: myid
  command: [sh, /etc/quorate/myid.sh]
  {{- include "quorate.env" . | nindent 2 }}
  {{- include "quorate.nodeResources" . | nindent 2 }}
  {{- include "quorate.container" . | nindent 2 }}
{{- end }}
