{{/* Rules that the schema cannot express or explain. */}}
{{- define "quorate.checks" }}
{{- if not (and (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name) (kindIs "string" (print "name: " .Release.Name | fromYaml).name)) }}
{{- fail "The release name also names a Service. Start it with a letter, and avoid dots and YAML keywords such as no." }}
{{- end }}
{{- if and (regexMatch ":[^/]*$" .Values.image.repository) (not (hasSuffix "@sha256" .Values.image.repository)) }}
{{- fail "image.repository includes a tag or a digest. Move the part after the last colon to image.tag." }}
{{- end }}
{{- if and (eq .Values.kind "ensemble") .Values.tls.secretName (eq .Values.tls.secretName .Values.tls.clientSecretName) }}
{{- fail "tls.secretName and tls.clientSecretName are the same, so a client could bypass the ACLs on the quorum port. Use two Secrets with separate authorities." }}
{{- end }}
{{- if gt (len (include "quorate.job" .)) 45 }}
{{- fail "The release name is too long for the names of its objects. Use at most 28 characters." }}
{{- end }}
{{- if eq .Values.kind "ensemble" }}
{{- if .Values.clusterId }}
{{- fail "clusterId is for controllers. An ensemble generates its own id, so remove the value." }}
{{- end }}
{{- if gt (add .Values.firstNodeId .Values.replicas) 256 }}
{{- fail "The ids of ensemble members end at 255. Lower firstNodeId." }}
{{- end }}
{{- with dig "data" "zoo.cfg" "" (lookup "v1" "ConfigMap" .Release.Namespace .Release.Name) }}
{{- if lt (len (regexFindAll "(?m)^server\\.[0-9]+=" . -1)) (int $.Values.replicas) }}
{{- fail (printf "The running members do not list the new ones. First upgrade with plannedReplicas=%d and replace the pods, then raise replicas." (int $.Values.replicas)) }}
{{- end }}
{{- end }}
{{- else if .Values.tls.clientSecretName }}
{{- fail "tls.clientSecretName is for ensembles. Controllers have one listener, so set tls.secretName." }}
{{- end }}
{{- if and .Values.bootstrapWithClusterId (not .Values.clusterId) }}
{{- fail "bootstrapWithClusterId needs clusterId. Remove it to let the quorum generate an id." }}
{{- end }}
{{- $managed := list "node.id" "cluster.id" "process.roles" "metadata.log.dir" "listeners" "advertised.listeners"
  "controller.listener.names" "controller.quorum.voters" "controller.quorum.bootstrap.servers"
  "quorate.bootstrap.voters" "quorate.bootstrap.cluster.id" "quorate.metrics.listener"
  "dataDir" "clientPort" "secureClientPort" "metricsProvider.httpPort" }}
{{- range $key, $_ := .Values.settings }}
{{- if or (has $key $managed) (regexMatch "^server\\.[0-9]+$" $key) }}
{{- fail (printf "The chart derives %s from its other values. Remove it from settings." $key) }}
{{- end }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $firstId := int (dig "ordinals" "start" 0 .spec) }}
{{- $kind := eq (first .spec.template.spec.containers).name "member" | ternary "ensemble" "controllers" }}
{{- if or (ne $firstId (int $.Values.firstNodeId)) (ne $kind $.Values.kind) }}
{{- fail (printf "This cluster has kind=%s and firstNodeId=%d. Keep these values: others would start an empty cluster." $kind $firstId) }}
{{- end }}
{{- end }}
{{- end }}
