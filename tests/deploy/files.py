"""Reads the files of configs/deploy."""

import json
import pathlib
import re
from typing import Any, Final

import pytest
import yaml

from tests.compatibility.releases import COMMITS, PREVIOUS, extract

DEPLOY: Final = pathlib.Path(__file__).parents[2] / "configs" / "deploy"
UNIT: Final = (DEPLOY / "systemd" / "quorate@.service").read_text()
MEMBER_DROP_IN: Final = DEPLOY / "systemd" / "quorate@zookeeper.service.d" / "member.conf"


class Deployment:
    """The files for one kind of node. `name` is that of its StatefulSet, and of its job in Prometheus."""

    def __init__(self, name: str, manifest: str, dashboard: str) -> None:
        self.name: Final = name
        self.file: Final = DEPLOY / manifest
        self.manifests: Final = {
            (one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(self.file.read_text())
        }
        self.stateful_set: Final = self.manifests["StatefulSet", name]["spec"]
        self.pod: Final = self.stateful_set["template"]["spec"]
        self.config: Final = self.manifests["ConfigMap", name]["data"]
        self.backup_file: Final = self.file.with_stem(f"{self.file.stem}-backup")
        self.backup_claim, self.cron_job = yaml.safe_load_all(self.backup_file.read_text())
        self.backup_pod: Final = self.cron_job["spec"]["jobTemplate"]["spec"]["template"]
        self.dashboard: Final = json.loads((DEPLOY / dashboard).read_text())
        self.panels: Final = {
            panel["title"]: [target["expr"] for target in panel["targets"]]
            for panel in self.dashboard["panels"]
        }


CONTROLLERS: Final = Deployment("quorate", "kubernetes.yaml", "grafana-dashboard.json")
MEMBERS: Final = Deployment("quorate-ensemble", "kubernetes-ensemble.yaml", "grafana-ensemble-dashboard.json")
BOTH: Final = [pytest.param(CONTROLLERS, id="controllers"), pytest.param(MEMBERS, id="members")]


def instruction(name: str) -> str:
    """The arguments of the Containerfile's last instruction with this name."""
    text = (DEPLOY / "Containerfile").read_text().replace("\\\n", "")
    return re.findall(rf"^{name} (.*)", text, re.MULTILINE)[-1]


def pod_variables(of: Deployment, pod: int) -> dict[str, str]:
    """The environment that Kubernetes gives a pod in the namespace kafka."""
    fields = {"metadata.namespace": "kafka", "metadata.labels['apps.kubernetes.io/pod-index']": str(pod)}
    variables: dict[str, str] = {}
    for entry in of.pod["containers"][0]["env"]:
        match entry.get("valueFrom"):
            case None:
                variables[entry["name"]] = re.sub(
                    r"\$\((\w+)\)", lambda name: variables[name[1]], entry["value"]
                )
            case {"fieldRef": {"fieldPath": path}}:
                variables[entry["name"]] = fields[path]
    return variables


def prometheus_file(name: str) -> Any:
    return yaml.safe_load((DEPLOY / "prometheus" / name).read_text())


def alerts() -> dict[str, str]:
    """The expression of each alert."""
    groups = prometheus_file("alerts.yml")["groups"]
    return {rule["alert"]: rule["expr"] for group in groups for rule in group["rules"]}


def previous_deploy(directory: pathlib.Path) -> pathlib.Path:
    """Writes configs/deploy of the previous release below the directory, and returns its path."""
    extract(COMMITS[PREVIOUS], directory, "configs/deploy")
    return directory / "configs" / "deploy"


def foreign_stateful_set(label: str) -> dict:
    """Another chart's two idle pods, broker-0 and broker-1, whose app.kubernetes.io/name is `label`."""
    labels = {"app.kubernetes.io/name": label, "app.kubernetes.io/instance": "other"}
    container = {
        "name": "broker",
        "image": "broker",
        "command": ["sleep", "infinity"],
        "volumeMounts": [{"name": "data", "mountPath": "/var/lib/quorate"}],
        "securityContext": CONTROLLERS.pod["containers"][0]["securityContext"],
    }
    pod = {
        "terminationGracePeriodSeconds": 1,
        "securityContext": CONTROLLERS.pod["securityContext"],
        "volumes": [{"name": "data", "emptyDir": {}}],
        "containers": [container],
    }
    spec = {
        "replicas": 2,
        "serviceName": "broker",
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "broker"}, "spec": spec}


def selects(selector: dict, labels: dict[str, str]) -> bool:
    return selector["matchLabels"].items() <= labels.items()
