"""The procedures of docs/kubernetes.md. Each step leaves three nodes, whose health and data the caller checks."""

import re
import statistics
from typing import Final

from tests.deploy.files import DEPLOY, RELEASED
from tests.deploy.kubernetes.cluster import MACHINES
from tests.deploy.kubernetes.release import WITHIN_S, Release, wait_for

_CLUSTER_ID: Final = "7n8XvgPdowKSvhuEh8JPiA"


def install(release: Release) -> None:
    """Installs with TLS, backups and an id offset, which can then no longer be changed."""
    release.values["firstNodeId"] = 100
    # Only the restore step takes a backup.
    release.helm(tls=release.create_secrets(), backup={"enabled": True, "schedule": "0 0 29 2 *"})
    release.wait_until_ready()
    release.follow_notes("kubectl wait")
    if release.kind == "controllers":
        assert release.follow_notes("cluster id").strip() == release.identity(100)["cluster.id"]
    assert "firstNodeId=100" in release.rejection_of("firstNodeId=0")


def upgrade(release: Release) -> None:
    """Changes a setting while one pod is down. That pod must be replaced before any other."""
    down, *others = release.pods()
    down.is_held_down = True
    down.kill()
    wait_for(lambda: not down.is_ready, "the killed pod is still ready")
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
    if release.kind == "ensemble":
        assert "plannedReplicas=5" in release.rejection_of("replicas=5")
        release.helm(plannedReplicas=5)
        release.roll()
    release.helm(replicas=5, plannedReplicas=0)
    release.roll()
    release.check_healthy()
    drain(release)
    release.wait_until_ready()

    added = release.ids[3:]
    for node_id in reversed(added):
        release.quorate(f"quorum remove-controller {node_id}")
    release.helm(replicas=3)
    release.roll()
    for node_id in added:
        if release.kind == "controllers":
            release.quorate(f"quorum unregister-controller --id {node_id}")
        release.run(f"kubectl delete pvc data-{release.name}-{node_id}")


def restore(release: Release) -> None:
    """Loses all volumes, lets the pods start an empty cluster, and replaces that with the job's backup."""
    name, first = release.name, release.ids[0]
    cluster_id = release.identity(first)["cluster.id"]
    release.run(f"kubectl create job first-backup --from=cronjob/{name}-backup")
    release.run(f"kubectl wait job/first-backup --for=condition=Complete --timeout={WITHIN_S}s")
    release.write("record-after")
    release.disconnect()
    _delete_volumes(release, *release.ids)
    release.wait_until_ready()
    assert release.identity(first)["cluster.id"] != cluster_id

    release.helm(recovery=True)
    release.follow_notes("kubectl wait")
    for node_id in release.ids:
        release.run(
            f"kubectl exec {name}-recovery-{node_id} -- quorate storage set-aside {release.config_file}"
        )
    in_first_pod = f"kubectl exec {name}-recovery-{first} --"
    (backup,) = re.findall(r"\S+\.backup", release.run(f"{in_first_pod} ls /backups"))
    # There are no Kafka brokers, and so no inventories.
    options = "--yes --accept-message-loss" if release.kind == "controllers" else "--yes"
    release.run(f"{in_first_pod} quorate storage restore /backups/{backup} {release.config_file} {options}")
    release.helm(recovery=False)
    release.wait_until_ready()
    release.quorate("quorum check-recovery --wait")
    assert release.kind == "ensemble" or release.identity(first)["cluster.id"] == cluster_id


def from_manifests(release: Release) -> None:
    """Goes from the manifest of 0.5.0 to the current one, edits its ConfigMap by hand, and moves to Helm."""
    name, wait_s = release.name, release.values["dnsCacheSeconds"] + 5
    shorten = rf"sed -E 's/(Seconds:|sleep) 35/\1 {wait_s}/'"
    update = f"STATEFULSET={name} WITHIN={WITHIN_S} configs/deploy/kubernetes-update.sh"
    directory_ids = " ".join(letter + _CLUSTER_ID[1:] for letter in "abc")
    release.run(f"kubectl create configmap quorate-cluster --from-literal=id={_CLUSTER_ID}")
    release.run(
        f"kubectl create configmap quorate-first-start --from-literal=directory-ids='{directory_ids}'"
    )
    release.run(f"{shorten} {RELEASED / release.manifest} | kubectl apply -f -")
    release.check_healthy()
    identities = [release.identity(node_id) for node_id in release.ids]

    edit = r"sed 's/security.protocol=PLAINTEXT/security.protocol = PLAINTEXT/'"
    release.run(f"{shorten} {DEPLOY / release.manifest} | {edit} | kubectl apply -f -")
    output = release.run(update)
    assert ("patched" in output, output.count("evicted")) == (True, 3), output
    release.run("kubectl delete configmap quorate-cluster quorate-first-start")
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


def _delete_volumes(release: Release, *node_ids: int) -> None:
    names = [f"{release.name}-{node_id}" for node_id in node_ids]
    objects = [*(f"pvc/data-{name}" for name in names), *(f"pod/{name}" for name in names)]
    release.run(f"kubectl delete {' '.join(objects)} --timeout={WITHIN_S}s")


STEPS: Final = {
    step.__name__.replace("_", "-"): step
    for step in (install, upgrade, lose_volume, drain, crash, scale, restore, from_manifests, configured_id)
}
FROM_SCRATCH: Final = (install, from_manifests, configured_id)
"""These steps need an empty namespace. The others need the result of `install`."""
