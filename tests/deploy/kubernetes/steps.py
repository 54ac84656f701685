"""The procedures of docs/kubernetes.md. Each step leaves three nodes, whose health and data the caller checks."""

import contextlib
import json
import re
import statistics
from collections.abc import Iterator
from typing import Final

from tests.deploy.files import DEPLOY, foreign_stateful_set, previous_deploy
from tests.deploy.kubernetes.cluster import MACHINES
from tests.deploy.kubernetes.kubelet import Pod
from tests.deploy.kubernetes.release import WITHIN_S, Release, wait_for

_CLUSTER_ID: Final = "7n8XvgPdowKSvhuEh8JPiA"


def install(release: Release) -> None:
    """Installs with TLS, backups and an id offset, which can then no longer be changed."""
    release.values["firstNodeId"] = 100
    # Only the steps that start a job by hand take a backup.
    release.helm(tls=release.create_secrets(), backup={"enabled": True, "schedule": "0 0 29 2 *"})
    release.wait_until_ready()
    release.follow_notes("kubectl wait")
    if release.kind == "controllers":
        assert release.follow_notes("cluster id").strip() == release.identity(100)["cluster.id"]
    assert "firstNodeId=100" in release.rejection_of("firstNodeId=0")


def helm_test(release: Release) -> None:
    """`helm test` must fail while a voter is down, and pass once it is back."""
    command, down = f"helm test {release.name} --timeout={WITHIN_S}s", release.pods()[-1]
    _hold_down(down)
    assert release.namespace.attempt(command).returncode
    log = release.namespace.directory / f"{release.name}-test-quorum.log"
    assert f"voter {release.ids[-1]} does not respond" in log.read_text()
    down.is_held_down = False
    release.wait_until_ready()
    assert "Succeeded" in release.run(command)


def foreign_pods(release: Release) -> None:
    """Replaces the nodes beside pods with the same name label, of which one is down."""
    brokers = _start_brokers(release)
    _check_selects_only_nodes(release)
    _hold_down(brokers[0])
    release.helm(podAnnotations={"example.com/note": "a: b #c"})
    assert release.roll().count("evicted") == 3
    assert not any(pod.deleted.is_set() for pod in brokers)
    release.run("kubectl delete statefulset broker --cascade=foreground")


def upgrade(release: Release) -> None:
    """Changes a setting while one pod is down. That pod must be replaced before any other."""
    down, *others = release.pods()
    _hold_down(down)
    release.helm(settings=release.settings | {"quorate.free.space.floor.bytes": 100_000_000})
    release.check_serves()
    assert release.pods() == [down, *others], "helm has replaced a pod"

    output = release.roll()

    expected = [(down.name, "deleted"), *((pod.name, "evicted") for pod in reversed(others))]
    assert re.findall(r'pod "(.*)" (\w+)', output) == expected, output
    assert "patched" not in output, "the script and the chart disagree on the checksum"
    for pod in release.pods():
        release.run(f"kubectl exec {pod.name} -- grep 100000000 {release.config_file}")


def lose_volume(release: Release) -> None:
    """Deletes the leader's volume. Its pod must return to the same cluster with a new directory id."""
    leader = release.quorum()["leader_id"]
    before = release.identity(leader)
    _delete_volumes(release, leader)
    release.wait_until_ready()
    after = release.identity(leader)
    assert after["cluster.id"] == before["cluster.id"]
    assert after["directory.id"] != before["directory.id"]


def drain(release: Release) -> None:
    """Drains the fullest machine. The disruption budget must then block a second drain."""
    machines = [pod.spec["nodeName"] for pod in release.pods()]
    first = statistics.mode(machines)
    second = next(machine for machine in machines if machine != first)
    release.run(f"kubectl drain {first} --timeout={WITHIN_S}s")
    remaining = release.pods()
    assert "disruption budget" in release.namespace.attempt(f"kubectl drain {second} --timeout=10s").stderr
    assert release.pods() == remaining
    release.check_serves()
    release.run(f"kubectl uncordon {' '.join(MACHINES)}")


def crash(release: Release) -> None:
    """Kills all nodes at once. An ensemble's client must keep its session."""
    restarts = {pod: pod.restarts for pod in release.pods()}
    for pod in restarts:
        pod.kill()
    for pod, count in restarts.items():
        wait_for(lambda pod=pod, count=count: pod.restarts > count, "a pod has survived")


def scale(release: Release) -> None:
    """Grows to five, drains a machine with two pods, and shrinks to three."""
    _grow_to_five(release)
    drain(release)
    release.wait_until_ready()

    added = release.ids[3:]
    for node_id in reversed(added):
        release.quorate(f"quorum remove-controller {node_id}")
    assert "shrinkTo=3" in release.rejection_of("replicas=3")
    release.helm(replicas=3, shrinkTo=3)
    release.roll()
    _clean_up_removed(release, added)


def rollback(release: Release) -> None:
    """Rolls back from five replicas to three. The script must refuse until the two voters are removed."""
    revision, values = release.revision(), dict(release.values)
    _grow_to_five(release)
    added, kept = release.ids[3:], release.pods()[:3]
    release.run(f"helm rollback {release.name} {revision}")
    release.values = values

    result = release.namespace.attempt(_update_command(release))

    assert (result.returncode, release.pods()) == (1, kept), result
    assert "The quorum has 5 voters, but the StatefulSet has 3 pods" in result.stderr, result
    release.check_serves()
    for node_id in reversed(added):
        release.quorate(f"quorum remove-controller {node_id}")
    assert release.roll().count("evicted") == 3
    _clean_up_removed(release, added)


def reinstall(release: Release) -> None:
    """Uninstalls. Other ids, another name and the other kind must be refused, and the earlier values work."""
    name, identities = release.name, [release.identity(node_id) for node_id in release.ids]
    uninstall = (
        f"helm uninstall {name}; kubectl wait pod -l quorate/node-of --for=delete --timeout={WITHIN_S}s"
    )
    install_again = f"helm install {name} configs/deploy/chart --set dnsCacheSeconds=0"
    release.disconnect()
    release.run(uninstall)
    for values in ("firstNodeId=0", "firstNodeId=100,fullnameOverride=other"):
        error = release.namespace.attempt(f"{install_again},kind={release.kind},{values}").stderr
        assert re.search(f"data-{name}-100.*firstNodeId=100", error), error

    other_kind = "ensemble" if release.kind == "controllers" else "controllers"
    release.run(f"{install_again},kind={other_kind},firstNodeId=100")
    wait_for(lambda: sum(pod.restarts > 0 for pod in release.pods()) == 3, "the other kind has started")
    assert f"kind={release.kind}" in (release.namespace.directory / f"{name}-100.log").read_text()
    release.run(uninstall)

    release.helm()
    release.wait_until_ready()
    assert [release.identity(node_id) for node_id in release.ids] == identities


def existing_claim(release: Release) -> None:
    """`helm --wait` times out on the chart's unbound backup claim, but not with an unbound claim of the operator."""
    backup = release.values["backup"]
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "own-backups"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    }
    assert f"{release.name}-backup" in release.rejection_of("backup.keep=7 --wait --timeout=15s")

    release.run(f"echo '{json.dumps(claim)}' | kubectl apply -f -")
    with_own_claim = backup | {"storage": {"existingClaim": "own-backups"}}
    release.helm(f"--wait --timeout={WITHIN_S}s", backup=with_own_claim)

    _take_backup(release, "own-backup")
    phases = release.run(f"kubectl get pvc own-backups {release.name}-backup -o jsonpath={{..phase}}")
    assert phases == "Bound Pending"
    release.helm(backup=backup)


def restore(release: Release) -> None:
    """Loses all volumes, lets the pods start an empty cluster, and replaces that with the job's backup."""
    first = release.ids[0]
    cluster_id = release.identity(first)["cluster.id"]
    _take_backup(release, "first-backup")
    release.write("record-after")
    release.disconnect()
    _delete_volumes(release, *release.ids)
    release.wait_until_ready()
    assert release.identity(first)["cluster.id"] != cluster_id

    _stop_and_set_aside(release, *release.ids)
    restored = _restore_in_another_zone(release)
    _start_recovered(release)
    if release.kind == "ensemble":
        _lose_after_a_write(release, restored)
    else:
        assert release.identity(first)["cluster.id"] == cluster_id


def recover(release: Release) -> None:
    """Loses two volumes of an ensemble, and recovers it from the last pod, which cannot become ready alone."""
    *lost, survivor = release.ids
    release.disconnect()
    _delete_volumes(release, *lost)

    _stop_and_set_aside(release, *lost)
    in_its_pod = f"kubectl exec {release.name}-recovery-{survivor} --"
    release.run(f"{in_its_pod} quorate storage recover {release.data_directory} --yes")
    _start_recovered(release)
    _lose_after_a_write(release, survivor)


def _take_backup(release: Release, job: str) -> None:
    release.run(f"kubectl create job {job} --from=cronjob/{release.name}-backup")
    release.run(f"kubectl wait job/{job} --for=condition=Complete --timeout={WITHIN_S}s")


def _restore_in_another_zone(release: Release) -> int:
    """Restores a node that cannot mount the backup volume, and returns its id. The first copy is interrupted."""
    reader = f"{release.name}-backup-reader"
    release.run(f"kubectl wait pod/{reader} --for=condition=Ready --timeout={WITHIN_S}s")
    machine = release.namespace.pods(reader)[reader].spec["nodeName"]
    pods = release.namespace.pods(f"{release.name}-recovery").values()
    pod = next(pod for pod in pods if pod.spec["nodeName"] != machine)
    (backup,) = re.findall(r"\S+\.backup", release.run(f"kubectl exec {reader} -- ls /backups"))
    send = f"kubectl exec {reader} -- tar -cC /backups {backup}"
    receive = f"kubectl exec -i {pod.name} -- tar -x"
    # There are no Kafka brokers, and so no inventories.
    options = "--yes --accept-message-loss" if release.kind == "controllers" else "--yes"
    command = f"kubectl exec {pod.name} -- quorate storage restore {backup} {release.config_file} {options}"

    # The stream ends after tar's header and the file's first block.
    assert "Unexpected EOF" in release.namespace.attempt(f"{send} | head -c 1024 | {receive}").stderr
    assert "The backup is invalid" in release.namespace.attempt(command).stderr

    release.run(f"{send} | {receive}")
    release.run(command)
    return int(pod.labels["apps.kubernetes.io/pod-index"])


def _stop_and_set_aside(release: Release, *node_ids: int) -> None:
    release.helm(recovery=True)
    release.follow_notes("kubectl wait")
    for node_id in node_ids:
        in_its_pod = f"kubectl exec {release.name}-recovery-{node_id} --"
        release.run(f"{in_its_pod} quorate storage set-aside {release.config_file}")


def _start_recovered(release: Release) -> None:
    release.helm(recovery=False)
    release.wait_until_ready()
    release.quorate("quorum check-recovery --wait")


def _lose_after_a_write(release: Release, node_id: int) -> None:
    """Deletes the volume of the node that has brought the data. The caller then looks for the write."""
    release.check_serves()
    _delete_volumes(release, node_id)


def from_chart(release: Release) -> None:
    """Upgrades from the previous release's chart beside foreign pods, and rolls back to it."""
    release.helm(chart=previous_deploy(release.namespace.directory) / "chart", requireNodeLabel=True)
    release.check_healthy()
    brokers = _start_brokers(release)
    with _services_keep_nodes(release):
        release.helm("--reuse-values")  # The new values then have no defaults.
        _check_budget(release)
        assert release.roll().count("evicted") == 3
        _check_selects_only_nodes(release)
        release.check_serves()
        assert not any(pod.deleted.is_set() for pod in brokers)
        release.run("kubectl delete statefulset broker --cascade=foreground")

        release.run(f"helm rollback {release.name} 1")
        assert release.roll().count("evicted") == 3


def from_manifests(release: Release) -> None:
    """Goes from the previous release's manifest to the current one, edits its ConfigMap by hand, and moves to Helm."""
    name, wait_s = release.name, release.values["dnsCacheSeconds"] + 5
    shorten = rf"sed -E 's/(Seconds:|sleep) 35/\1 {wait_s}/'"
    update = _update_command(release)
    released = previous_deploy(release.namespace.directory) / release.manifest
    release.run(f"{shorten} {released} | kubectl apply -f -")
    release.check_healthy()
    identities = [release.identity(node_id) for node_id in release.ids]

    edit = r"sed 's/security.protocol=PLAINTEXT/security.protocol = PLAINTEXT/'"
    manifest = f"{shorten} {DEPLOY / release.manifest} | {edit}"
    with _services_keep_nodes(release):
        release.run(f"{manifest} | kubectl apply -f -")
        output = release.run(update)
        assert ("patched" in output, output.count("evicted")) == (True, 3), output
        _start_brokers(release)
        _check_selects_only_nodes(release)
    release.check_serves()

    release.run(f"kubectl delete statefulset,configmap,pdb,networkpolicy {name} --cascade=orphan")
    release.helm("--take-ownership")
    assert release.run(update).count("evicted") == 3
    assert [release.identity(node_id) for node_id in release.ids] == identities


def configured_id(release: Release) -> None:
    """Bootstraps controllers with a given cluster id, turns bootstrapping off, and loses a volume."""
    release.helm(clusterId=_CLUSTER_ID)  # The operator forgets to allow bootstrapping.
    release.run(f"kubectl wait pod/{release.name}-0 --for=create")
    release.run(f"kubectl wait pod --all --for=jsonpath={{.status.phase}}=Running --timeout={WITHIN_S}s")
    release.helm(bootstrapWithClusterId=True)
    assert release.roll().count("deleted") == 3
    release.check_serves()
    release.helm(bootstrapWithClusterId=False)
    release.roll()
    lose_volume(release)
    assert release.identity(0)["cluster.id"] == _CLUSTER_ID


def _update_command(release: Release) -> str:
    return f"STATEFULSET={release.name} WITHIN={WITHIN_S} configs/deploy/kubernetes-update.sh"


def _hold_down(pod: Pod) -> None:
    pod.is_held_down = True
    pod.kill()
    wait_for(lambda: not pod.is_ready, "the killed pod is still ready")


def _grow_to_five(release: Release) -> None:
    if release.kind == "ensemble":
        assert "plannedReplicas=5" in release.rejection_of("replicas=5,shrinkTo=0")
        release.helm(plannedReplicas=5)
        release.roll()
    release.helm(replicas=5, plannedReplicas=0, shrinkTo=0)
    release.roll()
    release.check_healthy()


def _clean_up_removed(release: Release, node_ids: range) -> None:
    for node_id in node_ids:
        if release.kind == "controllers":
            release.quorate(f"quorum unregister-controller --id {node_id}")
        release.run(f"kubectl delete pvc data-{release.name}-{node_id}")


def _start_brokers(release: Release) -> list[Pod]:
    release.run(f"echo '{json.dumps(foreign_stateful_set(release.name))}' | kubectl apply -f -")
    release.run(f"kubectl wait sts/broker --for=jsonpath={{.status.readyReplicas}}=2 --timeout={WITHIN_S}s")
    return [release.namespace.pods(release.name)[name] for name in ("broker-0", "broker-1")]


def _check_budget(release: Release) -> None:
    command = (
        f"kubectl get pdb {release.name} -o jsonpath={{.status.disruptionsAllowed}}/{{.status.expectedPods}}"
    )
    wait_for(lambda: release.run(command) == "1/3", "the budget does not allow one eviction of three pods")


def _check_selects_only_nodes(release: Release) -> None:
    _check_budget(release)
    nodes, services = {pod.name for pod in release.pods()}, (release.name, f"{release.name}-peers")
    wait_for(
        lambda: all(release.namespace.endpoints(service) == nodes for service in services),
        "a Service does not route to exactly the nodes",
    )


@contextlib.contextmanager
def _services_keep_nodes(release: Release) -> Iterator[None]:
    """Checks every change of the endpoints: each Service must route to a node at all times."""
    nodes, services = {pod.name for pod in release.pods()}, (release.name, f"{release.name}-peers")
    emptied, observers = set(), release.namespace.cluster.plane.observers
    observers.append(
        lambda: emptied.update(name for name in services if not release.namespace.endpoints(name) & nodes)
    )
    try:
        yield
    finally:
        observers.pop()
    assert not emptied, f"{emptied} had no node"


def _delete_volumes(release: Release, *node_ids: int) -> None:
    """Waits for the new claims and pods. kubectl's own wait can mistake a new object for the deleted one."""
    names = [f"{release.name}-{node_id}" for node_id in node_ids]
    objects = " ".join([*(f"pvc/data-{name}" for name in names), *(f"pod/{name}" for name in names)])

    def uids() -> set[str]:
        lines = release.run(f"kubectl get {objects} --ignore-not-found -o custom-columns=:.metadata.uid")
        return set(lines.split())

    old = uids()
    release.run(f"kubectl delete {objects} --wait=false")
    wait_for(lambda: len(uids() - old) == 2 * len(names), "a claim or a pod was not replaced")


STEPS: Final = {
    step.__name__.replace("_", "-"): step
    for step in (
        install,
        helm_test,
        foreign_pods,
        upgrade,
        lose_volume,
        drain,
        crash,
        scale,
        rollback,
        reinstall,
        existing_claim,
        restore,
        recover,
        from_chart,
        from_manifests,
        configured_id,
    )
}
ONLY_FOR: Final = {configured_id: "controllers", recover: "ensemble"}
"""The steps that apply to only one kind of release."""
FROM_SCRATCH: Final = (install, from_chart, from_manifests, configured_id)
"""These steps need an empty namespace. The others need the result of `install`."""
