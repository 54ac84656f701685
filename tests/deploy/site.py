"""Runs the commands, variables and configurations of the deploy files as local processes.

Only paths and addresses are replaced: by a temporary directory, and by reserved ports on loopback.
"""

import contextlib
import http.client
import json
import os
import pathlib
import random
import re
import shutil
import subprocess
import sys
import urllib.parse
from collections.abc import Callable
from typing import IO, Any, Final

import yaml

from quorate.local.cluster import QUORATE
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK, HeldPorts
from tests.deploy.files import CONTROLLERS, DEPLOY, Deployment, instruction, pod_variables, prometheus_file
from tests.e2e.scraping import ask
from tests.rigs.fork_server import read_at_start
from tests.rigs.sizes import FULL
from tests.rigs.waiting import wait_until

PODS: Final = range(CONTROLLERS.stateful_set["replicas"])
MOST_PODS: Final = 5
WITHIN_S: Final = 180


def wait_for_site(condition: Callable[[], object], within_s: float = WITHIN_S) -> None:
    """Waits for a condition that asks servers. One that cannot be reached may still be starting."""
    last_error = None

    def holds() -> object:
        nonlocal last_error
        try:
            return condition()
        except (OSError, http.client.HTTPException) as error:
            last_error = error
            return False

    wait_until(holds, lambda: f"the last error was {last_error!r}", within_s=within_s, every_s=0.1)


class Site:
    """The pods of the StatefulSet, and a Prometheus that scrapes them."""

    def __init__(
        self, directory: pathlib.Path, stack: contextlib.ExitStack, of: Deployment = CONTROLLERS
    ) -> None:
        ports, rng = stack.enter_context(HeldPorts()), random.Random()
        self.of: Final = of
        self._directory = directory
        self._stack = stack
        self._listeners = [f"{LOOPBACK}:{ports.reserve(rng)}" for _ in range(MOST_PODS)]
        self._metrics = [Address(LOOPBACK, ports.reserve(rng)) for _ in range(MOST_PODS)]
        self.clients: Final = [Address(LOOPBACK, ports.reserve(rng)) for _ in range(MOST_PODS)]
        self._prometheus = Address(LOOPBACK, ports.reserve(rng))
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def volume(self, pod: int) -> pathlib.Path:
        return self._directory / f"data-{pod}"

    def start(self, *pods: int) -> None:
        for container in self.of.pod["initContainers"]:
            if container["name"] != "wait-for-dns":
                assert not any(self.execute(pod, *container["command"]) for pod in pods)
        for pod in pods:
            with (self._directory / f"pod-{pod}.log").open("w") as log:
                self.processes[pod] = self._in_pod(
                    pod, ["quorate", *self.of.pod["containers"][0]["args"]], log
                )

    def kill(self, pod: int) -> None:
        self.processes[pod].kill()
        self.processes[pod].wait()

    def passes(self, pod: int, probe: str) -> bool:
        return ask(self._metrics[pod], path=self.of.pod["containers"][0][probe]["httpGet"]["path"])[0] == 200

    def execute(self, pod: int, *command: str) -> int:
        """As `kubectl exec`; returns the exit code."""
        return self._in_pod(pod, [*command]).wait(WITHIN_S)

    def metric(self, pod: int, name: str) -> float | None:
        found = re.search(rf"^{name} (\S+)", ask(self._metrics[pod], path="/metrics")[2], re.MULTILINE)
        return None if found is None else float(found[1])

    def log(self, pod: int) -> str:
        return (self._directory / f"pod-{pod}.log").read_text()

    def health_check(self, pod: int) -> int:
        return self._in_pod(pod, json.loads(instruction("HEALTHCHECK").partition("CMD")[2])).wait(WITHIN_S)

    def start_prometheus(self) -> None:
        config = prometheus_file("prometheus.yml")
        config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        (job,) = config["scrape_configs"]
        job["job_name"] = self.of.name
        job["static_configs"] = [{"targets": [str(self._metrics[pod]) for pod in PODS]}]
        (self._directory / "prometheus.yml").write_text(yaml.safe_dump(config))
        shutil.copy(DEPLOY / "prometheus" / "alerts.yml", self._directory)
        files = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"]
        self._spawn(["prometheus", *files, f"--web.listen-address={self._prometheus}"])

    def query(self, expression: str) -> list[dict[str, Any]]:
        """The series of an expression, which may have the dashboard's variables."""
        wait_for_site(lambda: ask(self._prometheus, path="/-/ready")[0] == 200)
        expression = expression.replace("$job", self.of.name).replace("$__rate_interval", "5m")
        status, _, body = ask(self._prometheus, path=f"/api/v1/query?query={urllib.parse.quote(expression)}")
        assert status == 200, body
        return json.loads(body)["data"]["result"]

    def _local(self, text: str, pod: int) -> str:
        peer = rf"quorate-(\d)\.{self.of.stateful_set['serviceName']}\.kafka\.svc:9093"
        text = (
            re.sub(peer, lambda found: self._listeners[int(found[1])], text)
            .replace("quorate:9093", ",".join(self._listeners[: len(PODS)]))
            .replace("//:9093", f"//{self._listeners[pod]}")
            .replace("/etc/quorate", str(self._directory / f"config-{pod}"))
            .replace("/var/lib/quorate", str(self.volume(pod)))
        )
        member = rf"{self.of.name}-(\d)\.{self.of.stateful_set['serviceName']}:2888"
        text = (
            re.sub(member, lambda found: self._listeners[int(found[1])], text)
            .replace("localhost:2888", self._listeners[pod])
            .replace("quorumListenOnAllIPs=true", "quorumListenOnAllIPs=false")
            .replace("clientPort=2181", f"clientPortAddress={LOOPBACK}\nclientPort={self.clients[pod].port}")
            .replace(
                "httpPort=9464", f"httpHost={LOOPBACK}\nmetricsProvider.httpPort={self._metrics[pod].port}"
            )
        )
        assert not re.search(r":(9093|2888)\b", text), "an address that no Service provides"
        return str(self._metrics[pod]) if text.endswith(":9464") else text

    def _in_pod(self, pod: int, command: list[str], log: IO[str] | None = None) -> subprocess.Popen[bytes]:
        config = pathlib.Path(self._local("/etc/quorate", pod))
        if not config.exists():
            config.mkdir()
            for name, text in self.of.config.items():
                (config / name).write_text(self._local(text, pod))
        name, _, value = instruction("ENV").partition("=")
        variables = {
            "PATH": f"{sys.prefix}/bin:{os.defpath}",
            name: value,
            **pod_variables(self.of, pod),
        }
        environment = {name: self._local(value, pod) for name, value in variables.items()}
        command = [self._local(word, pod) for word in command]
        if command[0] == "quorate" and pod != PODS[-1] and not FULL:  # all pods but one use the fork server
            command[:1] = QUORATE
            environment = read_at_start(os.environ) | environment
        return self._spawn(command, environment, log)

    def _spawn(
        self, command: list[str], environment: dict[str, str] | None = None, log: IO[str] | None = None
    ) -> subprocess.Popen[bytes]:
        process = self._stack.enter_context(
            subprocess.Popen(command, cwd=self._directory, env=environment, stdout=log, stderr=log)
        )
        self._stack.callback(process.kill)
        return process
