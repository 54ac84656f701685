"""Joins the real control plane and the simulated parts into a cluster of three machines, each in its own zone."""

import os
import shutil
import subprocess
from pathlib import Path
from typing import Final

from tests.deploy.files import DEPLOY
from tests.deploy.kubernetes.control_plane import ControlPlane
from tests.deploy.kubernetes.host import require_isolation, shell, start_thread, timestamp, write_script
from tests.deploy.kubernetes.kubelet import Pod
from tests.deploy.kubernetes.network import Network
from tests.deploy.kubernetes.sandbox import build_image

MACHINES: Final = ("machine-0", "machine-1", "machine-2")
_ZONES: Final = {machine: f"zone-of-{machine}" for machine in MACHINES}
_ZONE_LABEL: Final = "topology.kubernetes.io/zone"
_STORAGE_CLASS: Final = {
    "metadata": {"name": "zonal", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "example.com/zonal",
    "volumeBindingMode": "WaitForFirstConsumer",
}
# `kubectl exec` needs a real kubelet, so this wrapper enters the container itself.
_KUBECTL: Final = """
[ "$1" = exec ] || exec {kubectl} "$@"
while [ "$1" != -- ]; do case "$1" in -*) ;; *) pod=$1 ;; esac; shift; done
shift
exec sh "${{KUBECONFIG%.kubeconfig}}/$pod.exec" "$@"
"""


class Cluster:
    def __init__(self, directory: Path, dns_cache_s: int) -> None:
        self.directory, self.dns_cache_s = directory, dns_cache_s
        self.plane = ControlPlane(directory)
        self.pods: dict[str, Pod] = {}
        self.network = Network(self.plane, dns_cache_s)

    def start(self) -> None:
        require_isolation()
        shell(f"cd {self.directory}; mkdir memory; mount -t tmpfs -o mode=755,size=8g memory memory")
        write_script(self.directory / "bin" / "kubectl", _KUBECTL.format(kubectl=shutil.which("kubectl")))
        build_image(self.directory / "memory" / "image")
        self.network.start()
        self.plane.start()
        capacity = {"cpu": "64", "memory": "256Gi", "pods": "110"}
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": timestamp()}
        for name, zone in _ZONES.items():
            node = {
                "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, _ZONE_LABEL: zone}},
                "status": {"capacity": capacity, "allocatable": capacity, "conditions": [ready]},
            }
            self.plane.call_until_accepted("POST", "/api/v1/nodes", node)
        self.plane.call_until_accepted("POST", "/apis/storage.k8s.io/v1/storageclasses", _STORAGE_CLASS)
        start_thread(self._reconcile)

    def _reconcile(self) -> None:
        while self.plane.changed.wait():
            self.plane.changed.clear()
            for claim in self.plane.objects["persistentvolumeclaims"].values():
                self._provision(claim)
            pods = {pod["metadata"]["uid"]: pod for pod in self.plane.objects["pods"].values()}
            for uid, pod in pods.items():
                if "nodeName" in pod["spec"] and uid not in self.pods:
                    self.pods = self.pods | {uid: Pod(self.plane, pod, self.directory)}
                    start_thread(self.pods[uid].run)
            for uid, pod in self.pods.items():
                if uid not in pods or "deletionTimestamp" in pods[uid]["metadata"]:
                    pod.deleted.set()
            self.network.update_services()

    def _provision(self, claim: dict) -> None:
        """Creates a volume in the zone of the machine that the scheduler has chosen for the claim's first pod."""
        path = self.directory / "memory" / claim["metadata"]["uid"]
        machine = claim["metadata"].get("annotations", {}).get("volume.kubernetes.io/selected-node")
        if not machine or path.exists():
            return
        in_its_zone = {"key": _ZONE_LABEL, "operator": "In", "values": [_ZONES[machine]]}
        (path / "lost+found").mkdir(parents=True, mode=0o700)
        spec = {
            "capacity": claim["spec"]["resources"]["requests"],
            "accessModes": claim["spec"]["accessModes"],
            "storageClassName": claim["spec"]["storageClassName"],
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [in_its_zone]}]}},
            "hostPath": {"path": str(path)},
            "claimRef": {key: claim["metadata"][key] for key in ("name", "namespace", "uid")},
        }
        volume = {"metadata": {"name": path.name}, "spec": spec}
        self.plane.call_until_accepted("POST", "/api/v1/persistentvolumes", volume)


class Namespace:
    """A new Kubernetes namespace, and an operator's shell for it. Its directory has the logs."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster, self.name, self.directory = cluster, name, cluster.directory / name
        self.directory.mkdir()
        metadata = {"name": name, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}
        cluster.plane.call_until_accepted("POST", "/api/v1/namespaces", {"metadata": metadata})
        self._environment = {
            "PATH": f"{cluster.directory}/bin:{os.environ['PATH']}",
            "KUBECONFIG": str(cluster.plane.kubeconfig(name)),
            "HOME": str(cluster.directory),
            "GOGC": "off",
        }

    def attempt(self, command: str) -> subprocess.CompletedProcess[str]:
        result = subprocess.run(
            ["bash", "-ec", command],
            cwd=DEPLOY.parents[1],
            env=self._environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
            timeout=1800,
        )
        with (self.directory / "commands.log").open("a") as log:
            log.write(
                f"$ {command}\n{result.stdout}{result.stderr}[exit {result.returncode} at {timestamp()}]\n"
            )
        return result

    def run(self, command: str) -> str:
        result = self.attempt(command)
        assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"
        return result.stdout

    def pods(self, application: str) -> dict[str, Pod]:
        return {
            pod.name: pod
            for pod in self.cluster.pods.values()
            if (pod.namespace, pod.labels["app.kubernetes.io/name"]) == (self.name, application)
            and not pod.deleted.is_set()
        }

    def endpoints(self, service: str) -> set[str]:
        """The names of the pods to which a Service routes."""
        return {
            endpoint["targetRef"]["name"] for endpoint in self.cluster.network.endpoints(self.name, service)
        }

    def clear(self) -> None:
        self.run("kubectl delete statefulsets,cronjobs,jobs,pods --all")
        self.run(f"kubectl uncordon {' '.join(MACHINES)}")
