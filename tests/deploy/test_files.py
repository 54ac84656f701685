"""The deploy files pass the checkers of their own tools, and agree with each other."""

import json
import pathlib
import re
import shlex
import shutil
import string
import subprocess
import sys

import pytest
import yaml

import quorate
from quorate.cli.entry import main
from quorate.controller.config import ControllerConfig
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from tests.deploy.files import (
    BOTH,
    CONTROLLERS,
    DEPLOY,
    MEMBER_DROP_IN,
    MEMBERS,
    UNIT,
    Deployment,
    alerts,
    instruction,
    pod_variables,
    prometheus_file,
    selects,
)
from tests.disks.directories import Disk
from tests.e2e.conftest import needs


def output(program: str, *words: str | pathlib.Path) -> str:
    needs(program)
    done = subprocess.run([program, *words], cwd=DEPLOY, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("role", ["controller", "broker", "zookeeper"])
def test_the_systemd_unit_is_valid_and_hardened(role: str, tmp_path: pathlib.Path) -> None:
    unit = tmp_path / f"quorate@{role}.service"
    unit.write_text(UNIT.replace("/opt/quorate", sys.prefix))
    drop_in = tmp_path / MEMBER_DROP_IN.relative_to(DEPLOY / "systemd")
    drop_in.parent.mkdir()
    drop_in.write_text(MEMBER_DROP_IN.read_text().replace("/opt/quorate", sys.prefix))

    # An unknown key is only a warning, which names the unit.
    assert unit.name not in output("systemd-analyze", "verify", unit)
    assert "exposure level" in output("systemd-analyze", "security", "--offline=true", "--threshold=15", unit)


@pytest.mark.slow
@pytest.mark.parametrize("of", BOTH)
def test_the_kubernetes_manifests_match_their_schemas(of: Deployment) -> None:
    said = output(f"{sys.prefix}/bin/kubernetes-validate", "--strict", "-k", "1.31", of.file, of.backup_file)

    assert said.count("passed for resource") == len([*of.manifests, of.backup_claim, of.cron_job]), said


@pytest.mark.parametrize("of", BOTH)
def test_the_statefulset_can_restart_a_quorum_without_a_majority(of: Deployment) -> None:
    peers = of.manifests["Service", of.stateful_set["serviceName"]]["spec"]
    (container,) = of.pod["containers"]

    assert of.stateful_set["podManagementPolicy"] == "Parallel"
    assert (peers["clusterIP"], peers["publishNotReadyAddresses"]) == ("None", True)
    assert peers["selector"] == of.stateful_set["template"]["metadata"]["labels"]
    assert {container[probe]["httpGet"]["path"] for probe in ("startupProbe", "livenessProbe")} == {"/livez"}


@pytest.mark.parametrize("of", BOTH)
def test_updates_and_drains_wait_for_the_quorum_and_the_dns_cache(of: Deployment) -> None:
    dns_cache_s = 30

    assert of.stateful_set["updateStrategy"] == {"type": "OnDelete"}
    assert of.stateful_set["minReadySeconds"] > dns_cache_s
    assert int(re.search(r"sleep (\d+)", of.pod["initContainers"][0]["command"][-1])[1]) > dns_cache_s
    assert "initialDelaySeconds" not in of.pod["containers"][0]["readinessProbe"], "sessions would expire"


@pytest.mark.parametrize("of", BOTH)
def test_the_client_service_and_the_disruption_budget_follow_readiness(of: Deployment) -> None:
    labels = of.stateful_set["template"]["metadata"]["labels"]
    clients = of.manifests["Service", of.name]["spec"]
    spread = of.pod["topologySpreadConstraints"][0]
    assert {rule["nodeTaintsPolicy"] for rule in of.pod["topologySpreadConstraints"]} == {"Honor"}

    assert (clients["selector"], clients.get("publishNotReadyAddresses")) == (labels, None)
    assert of.manifests["PodDisruptionBudget", of.name]["spec"] == {
        "minAvailable": "51%",
        "selector": spread["labelSelector"],
    }
    assert (spread["minDomains"], spread["labelSelector"]["matchLabels"]) == (
        of.stateful_set["replicas"],
        labels,
    )


def test_a_pods_configuration_is_valid_with_its_real_addresses(tmp_path: pathlib.Path) -> None:
    path = tmp_path / "controller.toml"
    path.write_text(CONTROLLERS.config[path.name])

    config, warnings = ControllerConfig.load(path, pod_variables(CONTROLLERS, 0))

    assert warnings == ()
    assert instruction("ENV") == f"QUORATE_METRICS_LISTENER={config.metrics_listener}"
    assert {port["name"]: port["containerPort"] for port in CONTROLLERS.pod["containers"][0]["ports"]} == {
        "controller": config.listeners[0].port,
        "metrics": config.metrics_listener.port,
    }


def test_every_shipped_quorum_of_three_stores_a_min_isr_of_two(tmp_path: pathlib.Path) -> None:
    manifest = tmp_path / "controller.toml"
    manifest.write_text(CONTROLLERS.config[manifest.name])
    configs = [ControllerConfig.load(manifest, pod_variables(CONTROLLERS, 0))[0]]
    configs += [ControllerConfig.load(DEPLOY.parent / f"controller-{id}.toml", {})[0] for id in (1, 2, 3)]
    services = yaml.safe_load((DEPLOY / "compose/kafka.yaml").read_text())["services"]

    assert [config.static.get("min.insync.replicas") for config in configs] == ["2"] * 4
    for id in (1, 2, 3):
        assert services[f"controller-{id}"]["environment"]["KAFKA_MIN_INSYNC_REPLICAS"] == 2


def test_the_image_compiles_the_standard_library(tmp_path: pathlib.Path) -> None:
    """The last RUN is in the final stage. Here it gets a standard library of one module."""
    (tmp_path / "module.py").touch()
    program, option, code = shlex.split(instruction("RUN"))
    redirect = f"import sysconfig; sysconfig.get_path = {{'stdlib': {str(tmp_path)!r}}}.get"

    subprocess.run([sys.executable, "-E", option, f"{redirect}; {code}"], check=True)

    assert program == "python"
    assert [file.suffix for file in (tmp_path / "__pycache__").iterdir()] == [".pyc"]


def test_a_members_configuration_is_valid_with_its_real_addresses(tmp_path: pathlib.Path) -> None:
    path = tmp_path / "zoo.cfg"
    path.write_text(MEMBERS.config[path.name])
    (tmp_path / "myid").write_text(pod_variables(MEMBERS, 2)["POD_INDEX"])

    config, warnings = read_zoo_cfg(path, {"dataDir": str(tmp_path)})

    (container,) = MEMBERS.pod["containers"]
    assert not warnings
    assert config.settings.voters == set(range(MEMBERS.stateful_set["replicas"]))
    assert config.address(config.member_id).host == f"{MEMBERS.name}-2.{MEMBERS.stateful_set['serviceName']}"
    assert instruction("ENV").endswith(f":{config.metrics_address.port}")
    assert {port["name"]: port["containerPort"] for port in container["ports"]} == {
        "client": config.client_address.port,
        "peers": config.quorum_listen_address.port,
        "metrics": config.metrics_address.port,
    }
    assert MEMBER_DROP_IN.read_text().endswith(" ".join(container["args"][:3]) + "\n")


def test_only_members_and_the_backup_reach_the_peers_port() -> None:
    policy = MEMBERS.manifests["NetworkPolicy", MEMBERS.name]["spec"]
    (peers,) = [rule["from"] for rule in policy["ingress"] if {"port": "peers"} in rule["ports"]]

    def may_connect(labels: dict[str, str]) -> bool:
        return any(selects(peer["podSelector"], labels) for peer in peers)

    for labels in (
        MEMBERS.stateful_set["template"]["metadata"]["labels"],
        MEMBERS.backup_pod["metadata"]["labels"],
    ):
        assert may_connect(labels)
        assert not may_connect({"app.kubernetes.io/name": labels["app.kubernetes.io/name"]})


def test_members_have_the_controllers_probes_and_restrictions() -> None:
    def shared(of: Deployment) -> list[object]:
        keys = ("startupProbe", "livenessProbe", "readinessProbe", "securityContext", "volumeMounts")
        return [of.pod["securityContext"], *(of.pod["containers"][0][key] for key in keys)]

    assert shared(MEMBERS) == shared(CONTROLLERS)


@pytest.mark.parametrize("of", BOTH)
def test_the_pod_spec_matches_the_containerfile(of: Deployment) -> None:
    (container,) = of.pod["containers"]
    claim = of.stateful_set["volumeClaimTemplates"][0]["metadata"]["name"]

    assert instruction("USER") == "{runAsUser}:{runAsGroup}".format(**of.pod["securityContext"]) != "0:0"
    assert of is MEMBERS or json.loads(instruction("CMD")) == container["args"]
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


def test_a_members_limits_fit_the_memory_of_its_pod(tmp_path: pathlib.Path) -> None:
    (tmp_path / "zoo.cfg").write_text(MEMBERS.config["zoo.cfg"])
    (tmp_path / "myid").write_text("0")
    limits = read_zoo_cfg(tmp_path / "zoo.cfg", {"dataDir": str(tmp_path)})[0].settings.limits
    buffers_and_the_rest = 768 * 2**20

    assert 2 * limits.tree_bytes + limits.watch_bytes + buffers_and_the_rest <= memory_limit(MEMBERS.pod)


def memory_limit(pod: dict) -> int:
    return int(pod["containers"][0]["resources"]["limits"]["memory"].removesuffix("Gi")) * 2**30


@pytest.mark.parametrize("of", BOTH)
def test_the_backup_job_fits_its_cluster(of: Deployment) -> None:
    pod = of.backup_pod["spec"]
    (job,), (node,) = pod["containers"], of.pod["containers"]

    assert of.cron_job["metadata"]["name"] == f"{of.name}-backup", "the alert finds it by this name"
    assert of.backup_pod["metadata"]["labels"] != of.stateful_set["selector"]["matchLabels"]
    assert (job["image"], job["securityContext"]) == (node["image"], node["securityContext"])
    assert pod["securityContext"] == of.pod["securityContext"]
    assert memory_limit(pod) >= 2 * memory_limit(of.pod)
    assert job["volumeMounts"][0]["mountPath"] in job["args"]
    assert pod["volumes"][-1]["persistentVolumeClaim"]["claimName"] == of.backup_claim["metadata"]["name"]


@pytest.mark.slow
@pytest.mark.parametrize("role", ["controller", "zookeeper"])
def test_the_backup_timer_is_valid_and_hardened(role: str, tmp_path: pathlib.Path) -> None:
    shutil.copytree(DEPLOY / "systemd", tmp_path, dirs_exist_ok=True)
    service, timer = (tmp_path / f"quorate-backup@{role}.{kind}" for kind in ("service", "timer"))
    for unit in (service, timer):
        unit.write_text(unit.with_stem("quorate-backup@").read_text().replace("/opt/quorate", sys.prefix))

    assert "quorate-backup@" not in output("systemd-analyze", "verify", service, timer)
    assert "exposure level" in output(
        "systemd-analyze", "security", "--offline=true", "--threshold=15", service
    )


@pytest.mark.parametrize("has_options", [False, True])
def test_the_backup_units_command_writes_the_metrics_that_the_alerts_read(
    has_options: bool, tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("QUORATE_BOOTSTRAP", raising=False)
    unit = (DEPLOY / "systemd" / "quorate-backup@.service").read_text().replace("%i", "controller")
    keys = dict(re.findall(r"^(\w+)=(.*)", unit.replace("/var/lib", str(tmp_path)), re.MULTILINE))
    variables = dict(one.split("=") for one in keys["Environment"].split())
    folder = tmp_path / keys["StateDirectory"]
    folder.mkdir(parents=True)
    data = tmp_path / "quorate" / ("elsewhere" if has_options else "controller")
    Disk(data)
    if has_options:
        variables["OPTIONS"] = f"--fallback-directory={data} --keep=3"

    assert main(string.Template(keys["ExecStart"]).substitute(variables).split()[1:]) == 0

    written = re.findall(
        r'^(\w+)\{backup="quorate"\} \d+$', (folder / "quorate.prom").read_text(), re.MULTILINE
    )
    assert set(written) == set(re.findall(r"quorate_backup_\w+", " ".join(alerts().values())))


@pytest.mark.parametrize("of", BOTH)
def test_each_node_has_a_recovery_pod_that_no_service_selects(of: Deployment) -> None:
    file = of.file.with_stem(f"{of.file.stem}-recovery")
    (node,) = of.pod["containers"]

    assert "passed" in output(f"{sys.prefix}/bin/kubernetes-validate", "--strict", "-k", "1.31", file)
    for node_id, pod in zip("012", yaml.safe_load_all(file.read_text()), strict=True):
        (container,), labels = pod["spec"]["containers"], pod["metadata"]["labels"]
        assert labels == {
            "app.kubernetes.io/name": f"{of.name}-recovery",
            "quorate/recovery-of": of.name,
            "apps.kubernetes.io/pod-index": node_id,
        }
        assert pod["spec"]["volumes"][1]["persistentVolumeClaim"]["claimName"] == f"data-{of.name}-{node_id}"
        assert pod["spec"]["securityContext"] == of.pod["securityContext"]
        assert (container["image"], container["env"]) == (node["image"], node["env"])
        assert container["volumeMounts"][:2] == node["volumeMounts"]
