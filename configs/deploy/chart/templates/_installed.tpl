{{/* Compares the values with what is installed. `helm template` and `helm rollback` do not run these checks. */}}
{{- define "quorate.installedChecks" }}
{{- $name := include "quorate.name" . }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if include "quorate.isForeign" . }}
{{- fail (printf "The StatefulSet %s belongs to another application. Choose another release name, nameOverride or fullnameOverride." $name) }}
{{- end }}
{{- $firstId := int (dig "ordinals" "start" 0 .spec) }}
{{- $kind := eq (first .spec.template.spec.containers).name "member" | ternary "ensemble" "controllers" }}
{{- if or (ne $firstId (int $.Values.firstNodeId)) (ne $kind $.Values.kind) }}
{{- fail (printf "This cluster has kind=%s and firstNodeId=%d. Keep these values: others would start an empty cluster." $kind $firstId) }}
{{- end }}
{{- $replicas := int .spec.replicas }}
{{- /* During a recovery, the StatefulSet has no replicas, and each node has a recovery pod. */}}
{{- if not $replicas }}
{{- range $index, $id := splitList " " (include "quorate.possibleIds" $) }}
{{- if lookup "v1" "Pod" $.Release.Namespace (print $name "-recovery-" $id) }}{{ $replicas = add1 $index }}{{ end }}
{{- end }}
{{- end }}
{{- $wanted := int $.Values.replicas }}
{{- if and (lt $wanted $replicas) (not $.Values.shrinkTo) }}
{{- $leaving := seq (int (add $firstId $wanted)) (int (add $firstId $replicas -1)) | replace " " ", " }}
{{- fail (printf "This upgrade lowers replicas from %d to %d, and stopped voters still count toward the majority. To keep the size, set replicas=%d. To shrink, first run `quorate quorum remove-controller` for each of %s, then confirm with shrinkTo=%d." $replicas $wanted $replicas $leaving $wanted) }}
{{- end }}
{{- else }}
{{- $claims := include "quorate.claims" . | fromJson }}
{{- if and $claims.unused (not $claims.mounted) }}
{{- fail (printf "The claims %s hold the data of an earlier cluster. These values would mount none of them, and start an empty cluster. To use the data, keep the earlier values, including %s. To start empty on purpose, delete the claims, or keep them with --set 'ignoredClaims={%s}'." (join ", " $claims.unused) (join " or " $claims.earlierValues) (join "," $claims.unused)) }}
{{- end }}
{{- end }}
{{- with dig "data" "zoo.cfg" "" (lookup "v1" "ConfigMap" .Release.Namespace $name) }}
{{- if lt (len (regexFindAll "(?m)^server\\.[0-9]+=" . -1)) (int $.Values.replicas) }}
{{- fail (printf "The running members do not list the new ones. First upgrade with plannedReplicas=%d and replace the pods, then raise replicas." (int $.Values.replicas)) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the result of a lookup. Not empty if it is a StatefulSet whose pods are no Quorate nodes. */}}
{{- define "quorate.isForeign" }}
{{- $names := list }}
{{- range dig "spec" "template" "spec" "containers" list . }}{{ $names = append $names .name }}{{ end }}
{{- if and $names (not (has "controller" $names)) (not (has "member" $names)) }}true{{ end }}
{{- end }}

{{/* The release's data claims, as JSON: those that the nodes mount, the unused ones, and the values that created these. */}}
{{- define "quorate.claims" }}
{{- $name := include "quorate.name" . }}
{{- $ids := splitList " " (include "quorate.ids" .) }}
{{- $mounted := list }}
{{- $unused := list }}
{{- $earlierValues := list }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- $claim := .metadata.name }}
{{- if and (regexMatch "^data-.+-[0-9]+$" $claim) (not .metadata.deletionTimestamp) }}
{{- $id := regexFind "[0-9]+$" $claim }}
{{- $owner := $claim | trimPrefix "data-" | trimSuffix (print "-" $id) }}
{{- $labels := .metadata.labels | default dict }}
{{- $hadOverride := and (eq (get $labels "quorate/release") $.Release.Name) (eq (get $labels "quorate/chart") $.Chart.Name) }}
{{- /* A claim has the labels of its StatefulSet's selector. Other charts' selectors also have the instance. */}}
{{- $hadNoOverride := and (eq $owner $.Release.Name) (eq $owner (get $labels "app.kubernetes.io/name")) (not (hasKey $labels "app.kubernetes.io/instance")) }}
{{- if and $hadNoOverride (ne $owner $name) }}
{{- $hadNoOverride = not (include "quorate.isForeign" (lookup "apps/v1" "StatefulSet" $.Release.Namespace $owner)) }}
{{- end }}
{{- if and (eq $owner $name) (has $id $ids) }}
{{- $mounted = append $mounted $claim }}
{{- else if and (or (eq $owner $name) $hadOverride $hadNoOverride) (not (has $claim ($.Values.ignoredClaims | default list))) }}
{{- $unused = append $unused $claim }}
{{- $values := print "firstNodeId=" (dig "annotations" "quorate/first-node-id" "0" .metadata) }}
{{- $earlierValues = append $earlierValues (eq $owner $name | ternary $values (print $values ",fullnameOverride=" $owner)) }}
{{- end }}
{{- end }}
{{- end }}
{{- dict "mounted" $mounted "unused" $unused "earlierValues" (uniq $earlierValues) | toJson }}
{{- end }}
