{{/* The files in /etc/quorate. */}}
{{- define "quorate.files" -}}
client.properties: |
  {{- include "quorate.clientProperties" . | trim | nindent 2 }}
{{- if eq .Values.kind "ensemble" }}
myid.sh: |
  set -eu
  # Nothing is formatted: a pod with an empty volume fetches the log, and then replaces its old vote.
  mkdir -p /var/lib/quorate/zookeeper
  [ -s /var/lib/quorate/zookeeper/myid ] || echo "$POD_INDEX" >/var/lib/quorate/zookeeper/myid
zoo.cfg: |
  {{- include "quorate.zooCfg" . | trim | nindent 2 }}
{{- else }}
controller.toml: |
  {{- include "quorate.controllerToml" . | trim | nindent 2 }}
{{- end }}
{{- end }}

{{/* The SHA-256 of the files, in the order of their names. kubernetes-update.sh computes the same. */}}
{{- define "quorate.checksum" }}
{{- $text := "" }}
{{- range include "quorate.files" . | printf "%s\n" | fromYaml }}{{ $text = print $text . }}{{ end }}
{{- sha256sum $text }}
{{- end }}

{{/* Escapes, for TOML and Java properties, what YAML would reject or read as a line break, and what Helm would delete. */}}
{{- define "quorate.escape" }}
{{- $text := replace "<no value>" "\\u003cno value>" . }}
{{- range regexFindAll "[\\x00-\\x08\\x0a-\\x1f]" $text -1 }}
{{- $text = replace . (printf "\\u00%x" .) $text }}
{{- end }}
{{- $text | replace "\u2028" "\\u2028" | replace "\u2029" "\\u2029" }}
{{- end }}

{{/* Writes a dict as Java properties. toJson keeps large numbers out of scientific notation. */}}
{{- define "quorate.properties" }}
{{- range $key, $value := . }}
{{ $key }}={{ if kindIs "string" $value }}{{ replace "\\" "\\\\" $value | include "quorate.escape" }}{{ else }}{{ toJson $value }}{{ end }}
{{- end }}
{{- end }}

{{- define "quorate.controllerToml" }}
{{- $tls := .Values.tls }}
{{- $settings := dict
  "process.roles" "controller"
  "metadata.log.dir" "/var/lib/quorate/controller"
  "listeners" "CONTROLLER://:9093"
  "controller.listener.names" "CONTROLLER"
  "listener.security.protocol.map" "CONTROLLER:PLAINTEXT"
  "controller.quorum.auto.join.enable" true
  "min.insync.replicas" 2
  "quorate.log.format" "json" }}
{{- if $tls.secretName }}
{{- $settings = mergeOverwrite $settings (dict
  "listener.security.protocol.map" "CONTROLLER:SSL"
  "ssl.keystore.location" (print "/etc/tls/quorum/" $tls.keystoreKey)
  "ssl.truststore.location" (print "/etc/tls/quorum/" $tls.truststoreKey)
  "ssl.client.auth" "required") }}
{{- end }}
{{- range $key, $value := mergeOverwrite $settings .Values.settings }}
{{ quote $key }} = {{ toRawJson $value | include "quorate.escape" }}
{{- end }}
{{- end }}

{{- define "quorate.zooCfg" }}
{{- $name := include "quorate.name" . }}
{{- $tls := .Values.tls }}
{{- /* A member listens on all addresses, because its own name may still resolve to its former one. */}}
{{- $settings := dict
  "dataDir" "/var/lib/quorate/zookeeper"
  "quorumListenOnAllIPs" true
  "4lw.commands.whitelist" "conf, mntr, ruok, srvr"
  "metricsProvider.httpPort" 9464
  "quorate.tree.max.bytes" 536870912
  "quorate.watches.max.bytes" 268435456
  "quorate.watches.connection.max.bytes" 134217728 }}
{{- range until (int (max .Values.replicas .Values.plannedReplicas)) }}
{{- $id := add $.Values.firstNodeId . }}
{{- $_ := set $settings (print "server." $id) (printf "%s-%d.%s-peers:2888:3888" $name $id $name) }}
{{- end }}
{{- if eq (int (max .Values.replicas .Values.plannedReplicas)) 1 }}
{{- /* The backup job, the test and the admin commands need the quorum port, which the NetworkPolicy guards. */}}
{{- $_ := set $settings "standaloneEnabled" false }}
{{- end }}
{{- if $tls.secretName }}
{{- /* No certificate can name a caller's address: pod addresses change, and the backup job has no DNS name. */}}
{{- $settings = mergeOverwrite $settings (dict
  "sslQuorum" true
  "ssl.quorum.keyStore.location" (print "/etc/tls/quorum/" $tls.keystoreKey)
  "ssl.quorum.trustStore.location" (print "/etc/tls/quorum/" $tls.truststoreKey)
  "ssl.quorum.clientHostnameVerification" false) }}
{{- end }}
{{- if $tls.clientSecretName }}
{{- $settings = mergeOverwrite $settings (dict
  "secureClientPort" 2281
  "ssl.keyStore.location" (print "/etc/tls/client/" $tls.keystoreKey)
  "ssl.trustStore.location" (print "/etc/tls/client/" $tls.truststoreKey)) }}
{{- else }}
{{- $_ := set $settings "clientPort" 2181 }}
{{- end }}
# Clients must reach the quorate.*.max.bytes limits before the pod reaches its memory limit. Raise them together.
{{- include "quorate.properties" (mergeOverwrite $settings .Values.settings) }}
{{- end }}

{{- define "quorate.clientProperties" }}
{{- $settings := dict "security.protocol" "PLAINTEXT" }}
{{- if .Values.tls.secretName }}
{{- $settings = dict
  "security.protocol" "SSL"
  "ssl.keystore.location" (print "/etc/tls/quorum/" .Values.tls.keystoreKey)
  "ssl.truststore.location" (print "/etc/tls/quorum/" .Values.tls.truststoreKey) }}
{{- end }}
{{- include "quorate.properties" (mergeOverwrite $settings .Values.clientSettings) }}
{{- end }}
