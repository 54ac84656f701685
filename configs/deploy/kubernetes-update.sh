#!/bin/sh
# Replaces the outdated pods of the StatefulSet after `helm upgrade` or `kubectl apply`. It may be repeated.
# Arguments go to kubectl, such as --namespace=kafka. WITHIN: seconds to wait for the pods before giving up.
# STATEFULSET: its name, usually the Helm release's. The plain manifests have quorate, the default, and quorate-ensemble.
# OTHER_VOTERS: the number of healthy voters outside the StatefulSet, which this script cannot check.
#
# A ready pod is replaced only while all pods are ready, and the others are a majority of the voters.
# Kubernetes' own rolling update checks neither, and could delete a second pod while one is down.
# The script also takes the place of `kubectl rollout status`, which does not support the OnDelete strategy.
set -eu
within=${WITHIN-600}
name=${STATEFULSET-quorate}
other_voters=${OTHER_VOTERS-0}

usage_error() { echo "$1" >&2; exit 2; }
case $name in '' | *[!a-z0-9.-]*) usage_error "STATEFULSET must name a StatefulSet, but is '$name'." ;; esac
case $within in '' | *[!0-9]*) usage_error "WITHIN must be a number of seconds, but is '$within'." ;; esac
case $other_voters in [0-9]) ;; *) usage_error "OTHER_VOTERS must be from 0 to 9, but is '$other_voters'." ;; esac

set_field() { field=$1; shift; kubectl "$@" get statefulset "$name" --output "jsonpath={$field}"; }

# Prints a line "NAME READY REVISION" for each pod that the StatefulSet owns. A pod that is being deleted is left out.
pods() {
  kubectl "$@" get pods --selector "app.kubernetes.io/name=$name" --sort-by .metadata.name --output 'go-template=
    {{- range .items}}{{$owned := false}}
    {{- range .metadata.ownerReferences}}{{if eq .uid "'"$uid"'"}}{{$owned = true}}{{end}}{{end}}
    {{- if and $owned (not .metadata.deletionTimestamp)}}{{.metadata.name}} {{$ready := "False"}}
    {{- range .status.conditions}}{{if eq .type "Ready"}}{{$ready = .status}}{{end}}{{end}}
    {{- $ready}} {{index .metadata.labels "controller-revision-hash"}}{{"\n"}}{{end}}{{end}}'
}

# Prints a node's metrics if it is ready now. Unlike `quorate quorum status`, this needs no credentials.
metrics() {
  pod=$1; shift
  kubectl exec "$@" --container="$container" "$pod" -- python -c '
import http.client, sys
for path in ("/readyz", "/metrics"):
    node = http.client.HTTPConnection("127.0.0.1", int(sys.argv[1]), timeout=10)
    try:
        node.request("GET", path)
        response = node.getresponse()
        body = response.read()
    except OSError as error:
        sys.exit(f"{sys.argv[2]} does not respond: {error}")
    if response.status != 200:
        sys.exit(f"{sys.argv[2]} is not ready.")
sys.stdout.buffer.write(body)' "$port" "$pod"
}

gauge() { awk -v name="$1" '$1 == name {value = $2} END {print int(value)}'; }

# Asks the ready pods. Sets `voters` to the size of the voter set, or to 0 if no pod responds,
# and `remaining` to the number of healthy voters without the given pod.
count_voters() {
  leaving=$1; shift
  voters=0 remaining=$other_voters
  for pod in $(echo "$found" | awk '$2 == "True" {print $1}'); do
    report=$(metrics "$pod" "$@") || continue
    size=$(echo "$report" | gauge quorate_quorum_voters)
    [ "$size" -le "$voters" ] || voters=$size
    [ "$pod" = "$leaving" ] || remaining=$((remaining + $(echo "$report" | gauge quorate_quorum_voter)))
  done
}

# Succeeds if the quorum keeps its majority without the given pod. A single voter cannot avoid an outage.
can_spare() {
  count_voters "$@"
  [ "$voters" -eq 1 ] || { [ "$voters" -gt 1 ] && [ "$remaining" -gt $((voters / 2)) ]; }
}

explain_missing_voters() {
  echo "The quorum has $voters voters, but the StatefulSet has $replicas pods, as after a rollback that lowers the replicas."
  echo "Undo that change, or run 'quorate quorum remove-controller ID' for each voter without a pod."
  echo "If healthy voters run elsewhere, set OTHER_VOTERS to their number."
} >&2

# Unlike a deletion, an eviction respects the disruption budget, also against a drain at the same moment.
evict() {
  pod=$1; shift
  namespace=$(set_field .metadata.namespace "$@")
  echo "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$pod\"}}" |
    kubectl "$@" create --raw "/api/v1/namespaces/$namespace/pods/$pod/eviction" --filename - >/dev/null
}

sha256() { if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi | cut -d ' ' -f 1; }

uid=$(set_field .metadata.uid "$@")
container=$(set_field '.spec.template.spec.containers[*].name' "$@" | tr ' ' '\n' | grep -x -m 1 -e controller -e member) ||
  usage_error "The StatefulSet $name has no container named controller or member. Set STATEFULSET to that of Quorate."
port=$(set_field ".spec.template.spec.containers[?(@.name=='$container')].ports[?(@.name=='metrics')].containerPort" "$@")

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
found=
while :; do
  now=$(date +%s)
  voters=
  previous=$found
  found=$(pods "$@")
  # After another upgrade or a rollback, the revision and the replicas above are stale.
  [ "$found" = "$previous" ] || [ "$(set_field .metadata.generation "$@")" = "$generation" ] || exec sh "$0" "$@"
  ready=$(echo "$found" | awk '$2 == "True"' | wc -l)
  outdated=$(echo "$found" | awk -v new="$revision" 'NF && $3 != new {print $1}' | tail -n 1)
  # A pod that is down goes first, which undoes a bad image. That is safe if a majority remains, or no pod is ready.
  down=$(echo "$found" | awk -v new="$revision" 'NF && $3 != new && $2 != "True" {print $1}' | tail -n 1)

  # An election can make all pods unready for a moment, which must not count as an outage.
  [ "$ready" -eq 0 ] || any_ready_at=$now
  outage=$((now - any_ready_at))
  if [ "$ready" -eq "$replicas" ]; then ready_since=${ready_since:-$now}; else ready_since=; fi
  if [ -n "$ready_since" ] && [ -z "$outdated" ]; then
    count_voters '' "$@"
    [ "$voters" -le $((replicas + other_voters)) ] || explain_missing_voters
    echo "All $replicas pods are ready and up to date."
    exit 0
  elif [ -n "$down" ] && { [ "$outage" -gt "${pause:-0}" ] || can_spare "$down" "$@"; }; then
    kubectl "$@" delete pod "$down" --wait=false
    waits_since=$now
  elif [ -n "$ready_since" ] && [ $((now - ready_since)) -ge "${pause:-0}" ] &&
    can_spare "$outdated" "$@" && evict "$outdated" "$@"; then
    echo "pod \"$outdated\" evicted"
    waits_since=$now
    ready_since=
  elif [ -n "$ready_since" ] && [ "${voters:-0}" -gt $((replicas + other_voters)) ] && [ "$remaining" -le $((voters / 2)) ]; then
    echo "The update stopped: replacing $outdated would leave $remaining of $voters voters, which is no majority." >&2
    explain_missing_voters
    exit 1
  elif [ $((now - waits_since)) -ge "$within" ]; then
    printf 'The update stopped: %s of %s pods are ready, and no pod could be replaced for %s s.\n%s\n' \
      "$ready" "$replicas" "$within" "$found" >&2
    if [ "$ready" -gt 0 ] && [ "$voters" = 0 ]; then
      echo "The voters could not be checked. That needs the permission to run 'kubectl exec' in the pods." >&2
    elif [ "${voters:-0}" -gt 0 ]; then
      echo "Without the next pod, $remaining of $voters voters would be healthy." >&2
    fi
    echo "Repair the pods that are not ready, or apply the previous manifest. Then run this script again." >&2
    exit 1
  fi
  sleep 1
done
