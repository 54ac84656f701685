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


def prometheus_file(name: str) -> Any:
    return yaml.safe_load((DEPLOY / "prometheus" / name).read_text())


def alerts() -> dict[str, str]:
    """The expression of each alert."""
    return {rule["alert"]: rule["expr"] for rule in prometheus_file("alerts.yml")["groups"][0]["rules"]}
