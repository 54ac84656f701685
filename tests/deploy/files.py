"""Reads the files of configs/deploy."""

import json
import pathlib
import re
from typing import Any, Final

import yaml

DEPLOY: Final = pathlib.Path(__file__).parents[2] / "configs" / "deploy"
MANIFESTS: Final = {
    (one["kind"], one["metadata"]["name"]): one
    for one in yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text())
}
STATEFUL_SET: Final = MANIFESTS["StatefulSet", "quorate"]["spec"]
POD: Final = STATEFUL_SET["template"]["spec"]
UNIT: Final = (DEPLOY / "systemd" / "quorate@.service").read_text()
DASHBOARD: Final = json.loads((DEPLOY / "grafana-dashboard.json").read_text())


def instruction(name: str) -> str:
    """The arguments of the Containerfile's last instruction with this name."""
    text = (DEPLOY / "Containerfile").read_text().replace("\\\n", "")
    return re.findall(rf"^{name} (.*)", text, re.MULTILINE)[-1]


def pod_variables(pod: int, config_maps: dict[tuple[str, str], str]) -> dict[str, str]:
    """The environment that Kubernetes gives a pod in the namespace kafka."""
    fields = {"metadata.namespace": "kafka", "metadata.labels['apps.kubernetes.io/pod-index']": str(pod)}
    variables: dict[str, str] = {}
    for entry in POD["containers"][0]["env"]:
        match entry.get("valueFrom"):
            case None:
                variables[entry["name"]] = re.sub(
                    r"\$\((\w+)\)", lambda name: variables[name[1]], entry["value"]
                )
            case {"fieldRef": {"fieldPath": path}}:
                variables[entry["name"]] = fields[path]
            case {"configMapKeyRef": {"name": name, "key": key} as reference}:
                if (name, key) in config_maps or not reference.get("optional"):
                    variables[entry["name"]] = config_maps[name, key]
    return variables


def prometheus_file(name: str) -> Any:
    return yaml.safe_load((DEPLOY / "prometheus" / name).read_text())


def alerts() -> dict[str, str]:
    """The expression of each alert."""
    return {rule["alert"]: rule["expr"] for rule in prometheus_file("alerts.yml")["groups"][0]["rules"]}
