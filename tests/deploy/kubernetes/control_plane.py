"""Starts Kubernetes' control plane, and keeps a current copy of the objects that the simulated parts need."""

import contextlib
import http.client
import json
import os
import ssl
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Final

from tests.deploy.kubernetes.host import shell, start_thread
from tests.rigs.waiting import wait_until

GATEWAY: Final = "10.244.0.1"
SERVICE_RANGE: Final = "10.96.0.0/24"
_API_PORT: Final = 6443
_CONTROLLERS: Final = (
    "statefulset,disruption,job,cronjob,endpointslice,garbagecollector,"
    "persistentvolume-binder,pvc-protection,nodelifecycle"
)
_WATCHED: Final = {
    **dict.fromkeys(("pods", "configmaps", "secrets", "services", "persistentvolumeclaims"), "/api/v1"),
    "endpointslices": "/apis/discovery.k8s.io/v1",
}


class ControlPlane:
    """`objects` maps a resource to its objects by namespace and name. Those dicts are replaced, never changed."""

    def __init__(self, directory: Path) -> None:
        self.objects: dict[str, dict[tuple[str, str], dict]] = {resource: {} for resource in _WATCHED}
        self.changed = threading.Event()
        self.observers: list[Callable[[], None]] = []
        """These are called after each change, so they also see states that last only a moment."""
        self._directory = directory
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

    def start(self) -> None:
        shell(
            f"cd {self._directory}",
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=api "
            "-addext subjectAltName=IP:127.0.0.1 -keyout key -out cert 2>/dev/null",
            "echo test,test,1,system:masters > tokens",
        )
        self._tls.load_verify_locations(self._directory / "cert")
        etcd = "http://127.0.0.1:2379"
        self._spawn(
            f"etcd --unsafe-no-fsync --data-dir=memory/etcd --listen-client-urls={etcd} "
            f"--advertise-client-urls={etcd} --heartbeat-interval=500 --election-timeout=2500"
        )
        self._spawn(
            f"kube-apiserver --etcd-servers={etcd} --bind-address=127.0.0.1 --advertise-address={GATEWAY} "
            f"--endpoint-reconciler-type=none --secure-port={_API_PORT} --tls-cert-file=cert "
            "--tls-private-key-file=key --token-auth-file=tokens --service-account-key-file=cert "
            "--service-account-signing-key-file=key --service-account-issuer=test "
            f"--service-cluster-ip-range={SERVICE_RANGE} --enable-priority-and-fairness=false "
            "--disable-admission-plugins=ServiceAccount"
        )
        self.call_until_accepted("GET", "/api/v1/namespaces/default")
        common = f"--kubeconfig={self.kubeconfig('default')} --leader-elect=false --secure-port=0"
        # The simulated machines never fail, so they send no heartbeats.
        self._spawn(
            f"kube-controller-manager {common} --controllers={_CONTROLLERS} --pvclaimbinder-sync-period=2s "
            "--node-monitor-grace-period=24h"
        )
        self._spawn(f"kube-scheduler {common}")
        for resource, group in _WATCHED.items():
            start_thread(self._watch, resource, f"{group}/{resource}")

    def kubeconfig(self, namespace: str) -> Path:
        server = {"server": f"https://127.0.0.1:{_API_PORT}", "certificate-authority": "cert"}
        context = {"cluster": "test", "user": "test", "namespace": namespace}
        config = {
            "current-context": "test",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": "test"}}],
            "contexts": [{"name": "test", "context": context}],
        }
        path = self._directory / f"{namespace}.kubeconfig"
        path.write_text(json.dumps(config))
        return path

    def call(self, method: str, path: str, body: dict | None = None) -> dict | None:
        """Returns the response, or None if the request has failed."""
        with (
            contextlib.suppress(OSError, http.client.HTTPException),
            self._send(method, path, body) as response,
        ):
            if response.status < 300:
                return json.load(response)
        return None

    def call_until_accepted(self, method: str, path: str, body: dict | None = None) -> dict:
        complaint = f"{method} {path} fails; see {self._directory}/kube-apiserver.log"
        return wait_until(lambda: self.call(method, path, body), complaint, within_s=300, every_s=1)

    def _send(self, method, path, body=None, timeout=60):
        connection = http.client.HTTPSConnection("127.0.0.1", _API_PORT, context=self._tls, timeout=timeout)
        content_type = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": "Bearer test", "Content-Type": content_type}
        connection.request(method, path, body and json.dumps(body), headers)
        return connection.getresponse()

    def _spawn(self, command: str) -> None:
        args, environment = command.split(), {"PATH": os.environ["PATH"], "GOGC": "400"}
        with (self._directory / f"{args[0]}.log").open("w") as log:
            subprocess.Popen(args, cwd=self._directory, stdout=log, stderr=log, env=environment)

    def _watch(self, resource: str, path: str) -> None:
        while True:
            listing = self.call_until_accepted("GET", path)
            self.objects[resource] = {_key(item): item for item in listing["items"]}
            self.changed.set()
            query = f"{path}?watch=1&resourceVersion={listing['metadata']['resourceVersion']}"
            # An expired watch ends with an error, which has no object name.
            with contextlib.suppress(OSError, KeyError, http.client.HTTPException):
                for event in map(json.loads, self._send("GET", query, timeout=None)):
                    objects = self.objects[resource] | {_key(event["object"]): event["object"]}
                    if event["type"] == "DELETED":
                        del objects[_key(event["object"])]
                    self.objects[resource] = objects
                    for observer in self.observers:
                        observer()
                    self.changed.set()


def _key(item: dict) -> tuple[str, str]:
    return item["metadata"]["namespace"], item["metadata"]["name"]
