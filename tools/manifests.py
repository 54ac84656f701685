"""`python -m tools.manifests`: generates the plain Kubernetes manifests from the Helm chart. It needs helm."""

import json
import pathlib
import subprocess
from collections.abc import Mapping
from typing import Final

DEPLOY: Final = pathlib.Path(__file__).parents[1] / "configs" / "deploy"
CHART: Final = DEPLOY / "chart"
_HEADER: Final = (
    "# Generated from configs/deploy/chart by `python -m tools.manifests`, for Kubernetes 1.31 or newer.\n"
    "# docs/kubernetes.md explains how to use it.\n"
)
_OPTIONAL_PARTS: Final[Mapping[str, Mapping[str, object]]] = {
    "backup": {"backup": {"enabled": True}},
    "recovery": {"recovery": True},
    "backup-reader": {"backup": {"enabled": True}, "recovery": True},
}
"""The templates that get a manifest of their own, with the values that turn each on."""


class ChartError(Exception):
    """Helm has rejected the chart or its values."""


def render(release: str, values: Mapping[str, object], *options: str) -> str:
    """Returns the chart's objects as YAML, without contacting a cluster."""
    command = ["helm", "template", release, str(CHART), "--kube-version=1.31.0", "--values=-", *options]
    result = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, check=False)
    if result.returncode:
        raise ChartError(result.stderr)
    # Releases of Helm differ in their blank lines.
    lines = [line for line in result.stdout.splitlines() if line and not line.startswith("# Source:")]
    return "\n".join(lines).removeprefix("---\n") + "\n"


def manifests() -> dict[pathlib.Path, str]:
    """Returns the text of each generated file."""
    texts = {}
    for kind, suffix in (("controllers", ""), ("ensemble", "-ensemble")):
        release, stem = f"quorate{suffix}", f"kubernetes{suffix}"
        texts[stem] = render(release, {"kind": kind}, "--skip-tests")
        for part, values in _OPTIONAL_PARTS.items():
            only = f"--show-only=templates/{part}.yaml"
            texts[f"{stem}-{part}"] = render(release, {"kind": kind, **values}, only)
    return {DEPLOY / f"{stem}.yaml": _HEADER + text for stem, text in texts.items()}


if __name__ == "__main__":
    for path, content in manifests().items():
        path.write_text(content)
