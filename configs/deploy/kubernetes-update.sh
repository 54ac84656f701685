#!/bin/sh
# Replaces the outdated pods of the StatefulSet after `helm upgrade` or `kubectl apply`. It may be repeated.
# Arguments go to kubectl, such as --namespace=kafka. WITHIN: seconds to wait for the pods before giving up.
# STATEFULSET: the name of the Helm release. The plain manifests have quorate, the default, and quorate-ensemble.
#
# A ready pod is replaced only while all pods are ready. Kubernetes' own rolling update does not check that.
set -eu
within=${WITHIN:-600}
name=${STATEFULSET:-quorate}

set_field() { field=$1; shift; kubectl "$@" get statefulset "$name" --output "jsonpath={$field}"; }

# Prints a line "NAME READY REVISION" for each pod. A pod that is being deleted is left out.
pods() {
  kubectl "$@" get pods --selector "app.kubernetes.io/name=$name" --sort-by .metadata.name --output 'go-template=
    {{- range .items}}{{if not .metadata.deletionTimestamp}}{{.metadata.name}} {{$ready := "False"}}
    {{- range .status.conditions}}{{if eq .type "Ready"}}{{$ready = .status}}{{end}}{{end}}
    {{- $ready}} {{index .metadata.labels "controller-revision-hash"}}{{"\n"}}{{end}}{{end}}'
}

# Unlike a deletion, an eviction respects the disruption budget, also against a drain at the same moment.
evict() {
  pod=$1; shift
  namespace=$(set_field .metadata.namespace "$@")
  echo "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$pod\"}}" |
    kubectl "$@" create --raw "/api/v1/namespaces/$namespace/pods/$pod/eviction" --filename - >/dev/null
}

sha256() { if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi | cut -d ' ' -f 1; }

# Helm keeps the configuration's checksum current. After an edit by hand, this marks the pods as outdated.
recorded=$(set_field .spec.template.metadata.annotations.checksum/config "$@")
if [ -n "$recorded" ]; then
  files=$(kubectl "$@" get configmap "$name" --output 'go-template={{range .data}}{{.}}{{end}}')
  checksum=$(printf '%s\n' "$files" | sha256)
  [ "$checksum" = "$recorded" ] || kubectl "$@" patch statefulset "$name" --patch \
    "{\"spec\": {\"template\": {\"metadata\": {\"annotations\": {\"checksum/config\": \"$checksum\"}}}}}"
fi

generation=$(set_field .metadata.generation "$@")
kubectl "$@" wait statefulset "$name" --for "jsonpath={.status.observedGeneration}=$generation" >/dev/null
revision=$(set_field .status.updateRevision "$@")
replicas=$(set_field .spec.replicas "$@")
pause=$(set_field .spec.minReadySeconds "$@")

waits_since=$(date +%s)
ready_since=
any_ready_at=$waits_since
while :; do
  now=$(date +%s)
  found=$(pods "$@")
  ready=$(echo "$found" | awk '$2 == "True"' | wc -l)
  outdated=$(echo "$found" | awk -v new="$revision" 'NF && $3 != new {print $1}' | tail -n 1)
  # A pod that is down goes first, which undoes a bad image. That is safe if a majority is ready, or no pod is.
  down=$(echo "$found" | awk -v new="$revision" 'NF && $3 != new && $2 != "True" {print $1}' | tail -n 1)

  # An election can make all pods unready for a moment, which must not count as an outage.
  [ "$ready" -eq 0 ] || any_ready_at=$now
  outage=$((now - any_ready_at))
  if [ "$ready" -eq "$replicas" ]; then ready_since=${ready_since:-$now}; else ready_since=; fi
  if [ -n "$ready_since" ] && [ -z "$outdated" ]; then
    echo "All $replicas pods are ready and up to date."
    exit 0
  elif [ -n "$down" ] && { [ "$ready" -gt $((replicas / 2)) ] || [ "$outage" -gt "${pause:-0}" ]; }; then
    kubectl "$@" delete pod "$down" --wait=false
    waits_since=$now
  elif [ -n "$ready_since" ] && [ $((now - ready_since)) -ge "${pause:-0}" ] && evict "$outdated" "$@"; then
    echo "pod \"$outdated\" evicted"
    waits_since=$now
    ready_since=
  elif [ $((now - waits_since)) -ge "$within" ]; then
    printf 'The update stopped: %s of %s pods are ready, and no pod could be replaced for %s s.\n%s\n' \
      "$ready" "$replicas" "$within" "$found" >&2
    echo "Repair the pods that are not ready, or apply the previous manifest. Then run this script again." >&2
    exit 1
  fi
  sleep 1
done
