{{/* Rules that the schema cannot express or explain. */}}
{{- define "quorate.checks" }}
{{- $name := include "quorate.name" . }}
{{- if not (and (regexMatch "^[a-z]([a-z0-9-]*[a-z0-9])?$" $name) (kindIs "string" (print "name: " $name | fromYaml).name)) }}
{{- fail (printf "%q also names a Service. Choose a release name or fullnameOverride that starts with a letter, has only a-z, 0-9 and inner hyphens, and is no YAML keyword such as no." $name) }}
{{- end }}
{{- if and (regexMatch ":[^/]*$" .Values.image.repository) (not (hasSuffix "@sha256" .Values.image.repository)) }}
{{- fail "image.repository includes a tag or a digest. Move it to image.tag or image.digest." }}
{{- end }}
{{- /* A tag may have a digest after it. */}}
{{- if not (regexMatch "^(\\w[\\w.-]{0,127}(@sha[0-9]+:[0-9a-f]+)?)?$" .Values.image.tag) }}
{{- fail (printf "image.tag %q is not a tag. Use letters, digits, dots, hyphens and underscores, or set image.digest." .Values.image.tag) }}
{{- end }}
{{- if and .Values.image.digest (contains "@" (print .Values.image.repository .Values.image.tag)) }}
{{- fail "image.digest is set, and image.repository or image.tag has a digest too. Keep only image.digest." }}
{{- end }}
{{- if and (eq .Values.kind "ensemble") .Values.tls.secretName (eq .Values.tls.secretName .Values.tls.clientSecretName) }}
{{- fail "tls.secretName and tls.clientSecretName are the same, so a client could bypass the ACLs on the quorum port. Use two Secrets with separate authorities." }}
{{- end }}
{{- if gt (len (include "quorate.job" .)) 45 }}
{{- fail (printf "%q is too long for the names of the objects. Choose a release name or fullnameOverride of at most 28 characters." $name) }}
{{- end }}
{{- if eq .Values.kind "ensemble" }}
{{- if .Values.clusterId }}
{{- fail "clusterId is for controllers. An ensemble generates its own id, so remove the value." }}
{{- end }}
{{- if gt (add .Values.firstNodeId .Values.replicas) 256 }}
{{- fail "The ids of ensemble members end at 255. Lower firstNodeId." }}
{{- end }}
{{- else if .Values.tls.clientSecretName }}
{{- fail "tls.clientSecretName is for ensembles. Controllers have one listener, so set tls.secretName." }}
{{- end }}
{{- if and .Values.bootstrapWithClusterId (not .Values.clusterId) }}
{{- fail "bootstrapWithClusterId needs clusterId. If the cluster has run before, remove bootstrapWithClusterId. A new cluster needs neither value: it generates an id." }}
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
{{- range $group, $values := omit .Values "global" }}
{{- if regexMatch "[\\x{7f}-\\x{9f}\\x{fffe}\\x{ffff}]" (toJson $values) }}
{{- fail (printf "%s has a control character that YAML cannot keep. Remove it, or put the text into a Secret." $group) }}
{{- end }}
{{- end }}
{{- range $group, $values := pick .Values "settings" "clientSettings" }}
{{- range $key, $value := $values }}
{{- if and (kindIs "float64" $value) (or (ge $value 9007199254740992.0) (le $value -9007199254740992.0)) }}
{{- fail (printf "%s in %s is a number that Helm rounds. Put it in quotes, or use --set-string." $key $group) }}
{{- end }}
{{- end }}
{{- end }}
{{- range $group, $values := pick .Values "podLabels" "podAnnotations" }}
{{- range $key, $_ := $values }}
{{- if regexMatch "^(quorate/.*|app.kubernetes.io/name|(apps|statefulset).kubernetes.io/.*|controller-revision-hash|checksum/config|helm.sh/hook)$" $key }}
{{- fail (printf "The chart or Kubernetes sets %s. Remove it from %s." $key $group) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and .Values.shrinkTo (ne (int .Values.shrinkTo) (int .Values.replicas)) }}
{{- fail (printf "shrinkTo=%d does not match replicas=%d. If it is left from an earlier upgrade, set shrinkTo=0." (int .Values.shrinkTo) (int .Values.replicas)) }}
{{- end }}
{{- if eq (toJson .Values.enabled) "false" }}
{{- fail (printf "enabled=false has no effect by itself. Add `condition: %s.enabled` to the dependency in the parent's Chart.yaml." .Chart.Name) }}
{{- end }}
{{- end }}
