"""The Helm chart's output and its checks of values. tests/deploy/kubernetes runs the chart."""

import hashlib
import pathlib
import subprocess
import tomllib

import pytest
import yaml

import quorate
from tests.deploy.files import BOTH, RELEASED, Deployment
from tests.e2e.conftest import needs
from tools.manifests import CHART, ChartError, manifests, render

CLUSTER_ID = "7n8XvgPdowKSvhuEh8JPiA"


def objects(**values: object) -> dict[str, dict]:
    """The first object of each kind in the release `main`."""
    needs("helm")
    return {item["kind"]: item for item in reversed(list(yaml.safe_load_all(render("main", values))))}


def variables(stateful_set: dict) -> dict[str, object]:
    (container,) = stateful_set["spec"]["template"]["spec"]["containers"]
    return {entry["name"]: entry.get("value") or entry["valueFrom"] for entry in container["env"]}


def test_the_chart_has_the_version_of_the_package() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())

    assert chart["version"] == chart["appVersion"] == quorate.__version__


def test_the_manifests_are_the_charts_output() -> None:
    needs("helm")
    for path, text in manifests().items():
        assert path.read_text() == text, "run python -m tools.manifests"


@pytest.mark.parametrize("of", BOTH)
def test_the_manifests_keep_the_immutable_fields_ids_and_addresses_of_0_5_0(of: Deployment) -> None:
    items = yaml.safe_load_all((RELEASED / of.file.name).read_text())
    released = {(item["kind"], item["metadata"]["name"]): item for item in items}
    old, new = released["StatefulSet", of.name], of.manifests["StatefulSet", of.name]

    assert released.keys() == of.manifests.keys()
    assert old["spec"] | {"template": None} == new["spec"] | {"template": None}
    for key in (("Service", of.name), ("Service", f"{of.name}-peers")):
        assert released[key]["spec"] == of.manifests[key]["spec"]
    for name in variables(old).keys() - {"DIRECTORY_IDS", "QUORATE_CLUSTER_ID"}:
        assert variables(old)[name] == variables(new)[name]
    files = released["ConfigMap", of.name]["data"]
    if "zoo.cfg" in files:
        settings = {line for line in files["zoo.cfg"].splitlines() if not line.startswith("#")}
        assert settings <= set(of.config["zoo.cfg"].splitlines())
    else:
        directory = tomllib.loads(files["controller.toml"])["metadata"]["log"]["dir"]
        assert tomllib.loads(of.config["controller.toml"])["metadata.log.dir"] == directory


@pytest.mark.parametrize("kind", ["controllers", "ensemble"])
def test_the_chart_passes_lint_and_every_pod_gets_the_shared_values(
    kind: str, tmp_path: pathlib.Path
) -> None:
    values = {
        "kind": kind,
        "tls": {"secretName": "tls"},
        "backup": {"enabled": True},
        "serviceMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
        "recovery": True,
        "image": {"repository": "team/quorate", "tag": "7", "pullSecrets": [{"name": "pull"}]},
        "resources": {"limits": {"memory": "8Gi"}},
        "storage": {"size": "1Ti", "className": "fast"},
        "extraEnv": [{"name": "EXTRA", "value": "1"}],
        "extraVolumes": [{"name": "extra", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "extra", "mountPath": "/extra"}],
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"operator": "Exists"}],
    }
    items = objects(**values)
    (tmp_path / "values").write_text(yaml.safe_dump(values))
    subprocess.run(
        ["helm", "lint", "--strict", "--kube-version=1.31.0", "-f", tmp_path / "values", CHART], check=True
    )

    nodes, job = items["StatefulSet"]["spec"], items["CronJob"]["spec"]["jobTemplate"]["spec"]
    claim = nodes["volumeClaimTemplates"][0]["spec"]
    assert (claim["storageClassName"], claim["resources"]["requests"]["storage"]) == ("fast", "1Ti")
    assert nodes["template"]["spec"]["containers"][0]["resources"] == values["resources"]
    for pod in (nodes["template"]["spec"], job["template"]["spec"], items["Pod"]["spec"]):
        (container,) = pod["containers"]
        assert (container["image"], pod["imagePullSecrets"]) == ("team/quorate:7", [{"name": "pull"}])
        assert (pod["nodeSelector"], pod["tolerations"]) == (values["nodeSelector"], values["tolerations"])
        assert container["env"][-1:] == values["extraEnv"]
        for volumes in (pod["volumes"], container["volumeMounts"]):
            assert {"extra", "quorum-tls"} <= {volume["name"] for volume in volumes}


@pytest.mark.parametrize(
    ("kind", "job"), [("controllers", "quorate-main"), ("ensemble", "quorate-ensemble-main")]
)
def test_the_service_monitor_and_the_backup_have_the_names_that_the_alerts_expect(
    kind: str, job: str
) -> None:
    items = objects(kind=kind, serviceMonitor={"enabled": True}, backup={"enabled": True})
    monitor, service = items["ServiceMonitor"]["spec"], items["Service"]
    (endpoint,) = monitor["endpoints"]

    assert monitor["selector"]["matchLabels"] == service["metadata"]["labels"]
    assert endpoint["port"] in [port["name"] for port in service["spec"]["ports"]]
    assert endpoint["relabelings"][0]["replacement"] == job
    assert items["CronJob"]["metadata"]["name"] == f"{job}-backup"


@pytest.mark.parametrize("name", ["kafka.prod", "123", "no"])
def test_a_release_name_that_cannot_name_a_service_is_rejected(name: str) -> None:
    needs("helm")
    with pytest.raises(ChartError, match="names a Service"):
        render(name, {})


def test_all_replicas_are_initial_voters() -> None:
    stateful_set = objects(replicas=5, firstNodeId=3_000_000)["StatefulSet"]

    assert stateful_set["spec"]["ordinals"] == {"start": 3_000_000}
    assert variables(stateful_set)["QUORATE_BOOTSTRAP_VOTERS"] == ",".join(
        f"{node_id}@main-{node_id}.$(DOMAIN):9093" for node_id in range(3_000_000, 3_000_005)
    )


def test_a_configured_cluster_id_bootstraps_only_on_request() -> None:
    by_default = variables(objects(clusterId=CLUSTER_ID)["StatefulSet"])
    on_request = variables(objects(clusterId=CLUSTER_ID, bootstrapWithClusterId=True)["StatefulSet"])

    assert on_request.keys() - by_default == {"QUORATE_BOOTSTRAP_VOTERS", "QUORATE_BOOTSTRAP_CLUSTER_ID"}
    assert by_default["QUORATE_CLUSTER_ID"] == on_request["QUORATE_BOOTSTRAP_CLUSTER_ID"] == CLUSTER_ID


def test_settings_reach_the_file_and_its_checksum() -> None:
    settings = {"controller.quorum.auto.join.enable": False, "super.users": 'User:"a\\b"', "large": 2**40}
    items = objects(settings=settings)
    files = items["ConfigMap"]["data"]
    checksum = hashlib.sha256("".join(files[name] for name in sorted(files)).encode()).hexdigest()

    assert settings.items() <= tomllib.loads(files["controller.toml"]).items()
    assert items["StatefulSet"]["spec"]["template"]["metadata"]["annotations"] == {
        "checksum/config": checksum
    }


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"replicas": 4}, "replicas"),
        ({"kind": "broker"}, "kind"),
        ({"image": {"repository": "team/quorate:7"}}, "to image.tag"),
        ({"kind": "ensemble", "tls": {"secretName": "a", "clientSecretName": "a"}}, "separate authorities"),
        ({"tls": {"secret": "tls"}}, "secret"),
        ({"clusterId": "short"}, "clusterId"),
        ({"settings": {"num": {"partitions": 3}}}, "settings"),
        ({"settings": {"quorate.bootstrap.cluster.id": CLUSTER_ID}}, "Remove it from settings"),
        ({"bootstrapWithClusterId": True}, "needs clusterId"),
        ({"tls": {"clientSecretName": "tls"}}, "is for ensembles"),
        ({"kind": "ensemble", "clusterId": CLUSTER_ID}, "is for controllers"),
        ({"kind": "ensemble", "firstNodeId": 254}, "end at 255"),
    ],
)
def test_wrong_values_are_rejected(values: dict, message: str) -> None:
    with pytest.raises(ChartError, match=message):
        objects(**values)
