"""Simulates what a kubelet does for one pod: init containers, probes, restarts, status and termination."""

import contextlib
import http.client
import os
import signal
import subprocess
import threading
import time
from pathlib import Path

from tests.deploy.kubernetes.control_plane import ControlPlane
from tests.deploy.kubernetes.host import timestamp, write_script
from tests.deploy.kubernetes.pod_inputs import PodInputs
from tests.deploy.kubernetes.sandbox import Sandbox
from tests.rigs.waiting import wait_until


class Pod:
    """Runs a pod with one main container. While `is_held_down` is set, no container starts."""

    def __init__(self, plane: ControlPlane, pod: dict, directory: Path) -> None:
        self.name, self.namespace, self.uid = (pod["metadata"][key] for key in ("name", "namespace", "uid"))
        self.spec, self.labels = pod["spec"], pod["metadata"]["labels"]
        self.deleted = threading.Event()
        self.is_ready = self.is_held_down = False
        self.restarts = 0
        self.sandbox = Sandbox(pod, directory / "memory" / self.uid, directory / "memory" / "image")
        self._plane, self._inputs = plane, PodInputs(plane, pod, directory / "memory")
        self._path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        self._log = directory / self.namespace / f"{self.name}.log"
        (self._main,) = self.spec["containers"]
        self._pid: int | None = None

    def run(self) -> None:
        self._report("Pending", {"waiting": {"reason": "PodInitializing"}})
        for container in [*self.spec.get("initContainers", []), self._main]:
            if code := self._keep_running(container):
                break
        self.sandbox.close()
        state = {"terminated": {"exitCode": code, "finishedAt": timestamp()}}
        self._report("Failed" if code else "Succeeded", state)
        self.deleted.wait()
        self._plane.call("DELETE", self._path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def kill(self, number: int = signal.SIGKILL) -> None:
        if pid := self._pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def _keep_running(self, container: dict) -> int:
        code, backoff_s, is_main = 1, 0, container is self._main
        while not self.deleted.wait(backoff_s):
            backoff_s = 1
            if self.is_held_down:
                continue
            try:
                variables, volumes = self._inputs.variables(container), self._inputs.volumes()
            except KeyError as missing:
                self._note(f"waits for {missing}")
                continue
            code = self._run_once(container, variables, volumes)
            self._note(f"{container['name']} exited with {code}")
            if self.deleted.is_set() or self.spec["restartPolicy"] == "Never" or not (code or is_main):
                break
            backoff_s = min(300, 10 * self.restarts)
            self.is_ready = False
            self.restarts += 1
            self._report("Running" if is_main else "Pending", {"waiting": {"reason": "CrashLoopBackOff"}})
        return code

    def _run_once(self, container: dict, variables: dict, volumes: dict) -> int:
        process = self.sandbox.start(container, variables, volumes, self._log)
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
        if children:
            self._pid = int(children[0])
            script = self._log.with_suffix(".exec")
            if container is self._main:
                write_script(script, self.sandbox.exec_script(self._pid, variables))
                self._report_running(is_ready="readinessProbe" not in container)
            self._supervise(container, process)
            script.unlink(missing_ok=True)
            self.kill(signal.SIGTERM)
            try:
                process.wait(self.spec["terminationGracePeriodSeconds"])
            except subprocess.TimeoutExpired:
                self.kill()
            self._pid = None
        code = process.wait()
        return code if code >= 0 else 128 - code

    def _supervise(self, container: dict, process: subprocess.Popen) -> None:
        """Returns when the container has exited or must be stopped."""
        probes = {key: probe for key, probe in container.items() if key.endswith("Probe")}
        due = {key: time.monotonic() + probe.get("initialDelaySeconds", 0) for key, probe in probes.items()}
        failures = dict.fromkeys(probes, 0)
        while not self.deleted.wait(0.5) and process.poll() is None:
            for key in ["startupProbe"] if "startupProbe" in probes else list(probes):
                if time.monotonic() < due[key]:
                    continue
                due[key] = time.monotonic() + probes[key]["periodSeconds"]
                passed = self._passes(probes[key])
                failures[key] = 0 if passed else failures[key] + 1
                failed = failures[key] >= probes[key]["failureThreshold"]
                if key == "readinessProbe":
                    if (passed or failed) and passed != self.is_ready:
                        self._report_running(is_ready=passed)
                elif failed:
                    self._note(f"{key} failed")
                    return
                elif key == "startupProbe" and passed:
                    del probes[key]

    def _passes(self, probe: dict) -> bool:
        ports = {port["name"]: port["containerPort"] for port in self._main["ports"]}
        request = probe["httpGet"]
        connection = http.client.HTTPConnection(
            self.sandbox.ip, ports[request["port"]], probe["timeoutSeconds"]
        )
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(connection):
            connection.request("GET", request["path"])
            return connection.getresponse().status == 200
        return False

    def _report_running(self, *, is_ready: bool) -> None:
        self._report("Running", {"running": {}}, is_ready=is_ready)

    def _report(self, phase: str, state: dict, *, is_ready: bool = False) -> None:
        container = {key: self._main[key] for key in ("name", "image")}
        status = {
            "phase": phase,
            "podIP": self.sandbox.ip,
            "podIPs": [{"ip": self.sandbox.ip}],
            "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": timestamp()}],
            "containerStatuses": [
                container | {"ready": is_ready, "restartCount": self.restarts, "state": state}
            ],
        }
        patch = {"metadata": {"uid": self.uid}, "status": status}
        wait_until(
            lambda: self._plane.call("PATCH", f"{self._path}/status", patch) or self.deleted.is_set(),
            every_s=1,
        )
        self.is_ready = is_ready
        self._note(f"{phase} at {self.sandbox.ip}, ready: {is_ready}")

    def _note(self, text: str) -> None:
        with self._log.open("a") as log:
            log.write(f"kubelet {timestamp()} {text}\n")
