"""The deploy files pass the checkers of their own tools, and agree with each other."""

import json
import pathlib
import subprocess
import sys

import pytest

import quorate
from quorate.controller.config import ControllerConfig
from tests.deploy.files import (
    DEPLOY,
    MANIFESTS,
    POD,
    STATEFUL_SET,
    UNIT,
    alerts,
    instruction,
    pod_variables,
    prometheus_file,
)
from tests.e2e.conftest import needs


def output(program: str, *words: str | pathlib.Path) -> str:
    needs(program)
    done = subprocess.run([program, *words], cwd=DEPLOY, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("role", ["controller", "broker"])
def test_the_systemd_unit_is_valid_and_hardened(role: str, tmp_path: pathlib.Path) -> None:
    unit = tmp_path / f"quorate@{role}.service"
    unit.write_text(UNIT.replace("/opt/quorate", sys.prefix))

    # An unknown key is only a warning, which names the unit.
    assert unit.name not in output("systemd-analyze", "verify", unit)
    assert "exposure level" in output("systemd-analyze", "security", "--offline=true", "--threshold=15", unit)


def test_the_kubernetes_manifests_match_their_schemas() -> None:
    said = output(f"{sys.prefix}/bin/kubernetes-validate", "--strict", "-k", "1.31", "kubernetes.yaml")

    assert said.count("passed for resource") == len(MANIFESTS), said


def test_the_statefulset_can_restart_a_quorum_without_a_majority() -> None:
    peers = MANIFESTS["Service", STATEFUL_SET["serviceName"]]["spec"]
    (container,) = POD["containers"]

    assert STATEFUL_SET["podManagementPolicy"] == "Parallel"
    assert (peers["clusterIP"], peers["publishNotReadyAddresses"]) == ("None", True)
    assert peers["selector"] == STATEFUL_SET["template"]["metadata"]["labels"]
    assert {container[probe]["httpGet"]["path"] for probe in ("startupProbe", "livenessProbe")} == {"/livez"}


def test_updates_and_drains_wait_for_the_quorum_and_the_dns_cache() -> None:
    dns_cache_s = 30

    assert STATEFUL_SET["updateStrategy"] == {"type": "OnDelete"}
    assert STATEFUL_SET["minReadySeconds"] > dns_cache_s
    assert POD["containers"][0]["readinessProbe"]["initialDelaySeconds"] > dns_cache_s


def test_the_client_service_and_the_disruption_budget_follow_readiness() -> None:
    labels = STATEFUL_SET["template"]["metadata"]["labels"]
    clients = MANIFESTS["Service", "quorate"]["spec"]
    spread = POD["topologySpreadConstraints"][0]

    assert (clients["selector"], clients.get("publishNotReadyAddresses")) == (labels, None)
    assert MANIFESTS["PodDisruptionBudget", "quorate"]["spec"] == {
        "maxUnavailable": 1,
        "selector": {"matchLabels": labels},
    }
    assert (spread["minDomains"], spread["labelSelector"]["matchLabels"]) == (
        STATEFUL_SET["replicas"],
        labels,
    )


def test_a_pods_configuration_is_valid_with_its_real_addresses(tmp_path: pathlib.Path) -> None:
    path = tmp_path / "controller.toml"
    path.write_text(MANIFESTS["ConfigMap", "quorate"]["data"][path.name])

    config, warnings = ControllerConfig.load(
        path, pod_variables(0, {("quorate-cluster", "id"): "7n8XvgPdowKSvhuEh8JPiA"})
    )

    assert warnings == ()
    assert instruction("ENV") == f"QUORATE_METRICS_LISTENER={config.metrics_listener}"
    assert {port["name"]: port["containerPort"] for port in POD["containers"][0]["ports"]} == {
        "controller": config.listeners[0].port,
        "metrics": config.metrics_listener.port,
    }


def test_the_pod_spec_matches_the_containerfile() -> None:
    (container,) = POD["containers"]
    claim = STATEFUL_SET["volumeClaimTemplates"][0]["metadata"]["name"]

    assert instruction("USER") == "{runAsUser}:{runAsGroup}".format(**POD["securityContext"]) != "0:0"
    assert json.loads(instruction("CMD")) == container["args"]
    assert {"name": claim, "mountPath": instruction("VOLUME")} in container["volumeMounts"]
    assert container["image"] == f"quorate:{quorate.__version__}"


@pytest.mark.slow
def test_promtool_accepts_the_configuration_and_every_alert_has_a_test() -> None:
    assert f"{len(alerts())} rules found" in output(
        "promtool", "check", "config", "prometheus/prometheus.yml"
    )
    assert "SUCCESS" in output("promtool", "test", "rules", "prometheus/alerts.test.yml")
    cases = [case for test in prometheus_file("alerts.test.yml")["tests"] for case in test["alert_rule_test"]]
    assert {case["alertname"] for case in cases if case["exp_alerts"]} == alerts().keys()
