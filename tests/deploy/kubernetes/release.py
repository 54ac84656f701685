"""A Helm release of either kind: how an operator changes it, and how a client writes to it."""

import abc
import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient
from kazoo.retry import KazooRetry

from tests.deploy.kubernetes.cluster import Namespace
from tests.deploy.kubernetes.kubelet import Pod
from tests.rigs.waiting import wait_until
from tools.manifests import CHART

WITHIN_S = 240


def wait_for(condition: Callable[[], Any], otherwise: str) -> Any:
    return wait_until(condition, otherwise, within_s=WITHIN_S, every_s=1)


class Release(abc.ABC):
    """`acknowledged` has the names of the records that the cluster must still have."""

    kind: str
    name: str
    manifest: str
    config_file: str
    data_directory: str
    timeouts: tuple[str, ...]

    def __init__(self, namespace: Namespace) -> None:
        self.namespace, self.run = namespace, namespace.run
        # All nodes share one machine with the control plane, so they get more time.
        self.settings = dict.fromkeys(self.timeouts, 6000)
        self.values = {"kind": self.kind, "replicas": 3, "firstNodeId": 0, "settings": self.settings}
        self.values["dnsCacheSeconds"] = namespace.cluster.dns_cache_s
        self.acknowledged: set[str] = set()
        self._notes = ""

    @abc.abstractmethod
    def bootstrap(self) -> str: ...

    @abc.abstractmethod
    def create_secrets(self) -> dict[str, str]:
        """Returns the value `tls`. The certificates have the names that docs/kubernetes.md lists."""

    @abc.abstractmethod
    def write(self, record: str) -> None: ...

    @abc.abstractmethod
    def read(self) -> set[str]: ...

    @abc.abstractmethod
    def disconnect(self) -> None: ...

    @property
    def ids(self) -> range:
        return range(self.values["firstNodeId"], self.values["firstNodeId"] + self.values["replicas"])

    def pods(self) -> list[Pod]:
        pods = sorted(self.namespace.pods(self.name).items())
        return [pod for name, pod in pods if name.rpartition("-")[0] == self.name]

    def helm(self, options: str = "", chart: Path = CHART, **changes: object) -> None:
        self.values |= changes
        path = self.namespace.directory / "values.json"
        path.write_text(json.dumps(self.values))
        self._notes = self.run(f"helm upgrade --install {self.name} {chart} -f {path} {options}")

    def rejection_of(self, value: str) -> str:
        command = f"helm upgrade {self.name} configs/deploy/chart --reset-then-reuse-values --set {value}"
        return self.namespace.attempt(command).stderr

    def revision(self) -> int:
        return json.loads(self.run(f"helm get metadata {self.name} --output=json"))["revision"]

    def follow_notes(self, pattern: str) -> str:
        """Runs the commands that Helm has printed and that contain the pattern."""
        commands = re.findall(rf"^  (.*{pattern}.*)", self._notes, re.MULTILINE)
        assert commands, self._notes
        return self.run("\n".join([f"export WITHIN={WITHIN_S}", *commands]))

    def roll(self) -> str:
        return self.follow_notes("kubernetes-update.sh")

    def quorate(self, args: str) -> str:
        pod = wait_for(lambda: [pod for pod in self.pods() if pod.is_ready], "no pod is ready")[0]
        security = "--command-config=/etc/quorate/client.properties" if "tls" in self.values else ""
        return self.run(
            f"kubectl exec {pod.name} -- quorate {args} --bootstrap={self.bootstrap()} {security} --timeout=120"
        )

    def identity(self, node_id: int) -> dict[str, str]:
        text = self.run(f"kubectl exec {self.name}-{node_id} -- cat {self.data_directory}/meta.properties")
        return dict(re.findall(r"^(\w+\.id)=(.*)", text, re.MULTILINE))

    def wait_until_ready(self) -> None:
        wait_for(
            lambda: [pod.is_ready for pod in self.pods()] == [True] * len(self.ids), "a pod is not ready"
        )

    def check_serves(self) -> None:
        """Checks that the cluster accepts a write, and has exactly the acknowledged ones."""
        record = f"record-{len(self.acknowledged)}"
        self.write(record)
        self.acknowledged.add(record)
        records = self.read()
        assert records == self.acknowledged, records ^ self.acknowledged

    def check_healthy(self) -> None:
        """Also checks that the voters are exactly the pods' current directories."""
        self.wait_until_ready()
        voters = [replica for replica in self.quorum()["nodes"] if replica["role"] == "voter"]
        expected = {node_id: self.identity(node_id)["directory.id"] for node_id in self.ids}
        assert {voter["id"]: voter["directory_id"] for voter in voters} == expected, voters
        self.check_serves()

    def quorum(self) -> dict:
        """Waits for a healthy status, and returns it."""
        return json.loads(self.quorate("quorum watch --until-healthy --output=json").splitlines()[-1])

    def _create_secret(self, secret: str, *hosts: str) -> str:
        """Creates an authority and one certificate, in the form that cert-manager uses."""
        new_key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        names = ",".join(f"DNS:{host}" for host in hosts)
        self.run(f"""
            mkdir {self.namespace.directory / secret}; cd {self.namespace.directory / secret}
            openssl req -x509 {new_key} -days 365 -subj /CN={secret} -addext keyUsage=keyCertSign \\
              -keyout ca.key -out ca.crt
            openssl req {new_key} -subj /CN={self.name} -keyout tls.key -out request
            openssl x509 -req -in request -CA ca.crt -CAkey ca.key -set_serial 1 -days 90 -out tls.crt \\
              -extfile <(printf '%s\\n' extendedKeyUsage=serverAuth,clientAuth 'subjectAltName={names}')
            cat tls.key tls.crt > tls-combined.pem
            kubectl create secret generic {secret} --from-file=tls-combined.pem --from-file=ca.crt
        """)
        return secret


class Controllers(Release):
    """The records are client quotas, which need no broker."""

    kind, name, manifest = "controllers", "quorate", "kubernetes.yaml"
    config_file, data_directory = "/etc/quorate/controller.toml", "/var/lib/quorate/controller"
    timeouts = tuple(f"controller.quorum.{name}.timeout.ms" for name in ("fetch", "request", "election"))

    def bootstrap(self) -> str:
        return f"{self.name}:9093"

    def create_secrets(self) -> dict[str, str]:
        peers = f"*.{self.name}-peers.{self.namespace.name}.svc"
        return {"secretName": self._create_secret("quorum-tls", self.name, peers)}

    def write(self, record: str) -> None:
        self.quorate(f"quotas alter --client {record} --add-config producer_byte_rate=1")

    def read(self) -> set[str]:
        return set(re.findall(r"record-\w+", self.quorate("quotas list")))

    def disconnect(self) -> None:
        """Each command has its own connection."""


class Ensemble(Release):
    """The records are znodes. One client writes them through the Service, and must keep its session."""

    kind, name, manifest = "ensemble", "quorate-ensemble", "kubernetes-ensemble.yaml"
    config_file, data_directory = "/etc/quorate/zoo.cfg", "/var/lib/quorate/zookeeper"
    timeouts = ("quorate.fetch.timeout.ms",)
    _client: KazooClient | None = None

    def bootstrap(self) -> str:
        return ",".join(f"{self.name}-{node_id}.{self.name}-peers:2888" for node_id in self.ids)

    def create_secrets(self) -> dict[str, str]:
        members = [f"{self.name}-{self.ids[0] + index}.{self.name}-peers" for index in range(5)]
        return {
            "secretName": self._create_secret("quorum-tls", *members),
            "clientSecretName": self._create_secret("client-tls", self.name),
        }

    def write(self, record: str) -> None:
        client = self._connect()
        client.retry(client.ensure_path, f"/records/{record}")

    def read(self) -> set[str]:
        client = self._connect()
        assert client.retry(client.exists, self._ephemeral), "the client has lost its session"
        return set(client.retry(client.get_children, "/records"))

    def disconnect(self) -> None:
        if self._client:
            self._client.stop()
            self._client.close()
            self._client = None

    def _connect(self) -> KazooClient:
        if not self._client:
            service = self.namespace.cluster.plane.objects["services"][self.namespace.name, self.name]["spec"]
            files = {"ca": "ca.crt", "certfile": "tls.crt", "keyfile": "tls.key"}
            self._client = KazooClient(
                f"{service['clusterIP']}:{service['ports'][0]['port']}",
                timeout=20,
                connection_retry=KazooRetry(max_tries=-1, max_delay=0.5),
                command_retry=KazooRetry(max_tries=-1, max_delay=1, deadline=WITHIN_S),
                use_ssl="tls" in self.values,
                **{key: str(self.namespace.directory / "client-tls" / name) for key, name in files.items()},
            )
            self._client.start(WITHIN_S)
            self._ephemeral = self._client.retry(
                self._client.create, "/client-", ephemeral=True, sequence=True
            )
        return self._client
