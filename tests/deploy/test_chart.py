"""The Helm chart's output and its checks of values. tests/deploy/kubernetes runs the chart."""

import hashlib
import pathlib
import shutil
import subprocess
import tomllib

import pytest
import yaml

import quorate
from quorate.server.config.files import read_properties
from tests.deploy.files import BOTH, Deployment, foreign_stateful_set, previous_deploy, selects
from tests.e2e.conftest import needs
from tools.manifests import CHART, ChartError, manifests, render

CLUSTER_ID = "7n8XvgPdowKSvhuEh8JPiA"
DIGEST = "sha256:" + "a" * 64
IDLE = ["sleep", "infinity"]
ODD_TEXT = 'a: b #c {{ .Values }} <no value> "\\ \u2028--- \u2029\x01\té'


pytestmark = pytest.mark.slow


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


def test_an_ensemble_of_one_keeps_the_quorum_port_for_its_backups() -> None:
    def zoo_cfg(replicas: int) -> str:
        return objects(kind="ensemble", replicas=replicas)["ConfigMap"]["data"]["zoo.cfg"]

    assert "standaloneEnabled=false" in zoo_cfg(1)
    assert "standaloneEnabled" not in zoo_cfg(3)


def test_the_manifests_are_the_charts_output() -> None:
    needs("helm")
    for path, text in manifests().items():
        assert path.read_text() == text, "run python -m tools.manifests"


@pytest.mark.parametrize("of", BOTH)
def test_the_manifests_keep_the_immutable_fields_ids_and_addresses_of_the_previous_release(
    of: Deployment, tmp_path: pathlib.Path
) -> None:
    needs("git")
    items = yaml.safe_load_all((previous_deploy(tmp_path) / of.file.name).read_text())
    released = {(item["kind"], item["metadata"]["name"]): item for item in items}
    old, new = released["StatefulSet", of.name], of.manifests["StatefulSet", of.name]

    assert released.keys() == of.manifests.keys()
    assert old["spec"] | {"template": None} == new["spec"] | {"template": None}
    for key in (("Service", of.name), ("Service", f"{of.name}-peers")):
        service = of.manifests[key]["spec"]
        assert released[key]["spec"] | {"selector": None} == service | {"selector": None}
        assert selects({"matchLabels": service["selector"]}, old["spec"]["template"]["metadata"]["labels"])
    assert variables(old).items() <= variables(new).items()
    files = released["ConfigMap", of.name]["data"]
    if "zoo.cfg" in files:
        settings = {line for line in files["zoo.cfg"].splitlines() if not line.startswith("#")}
        assert settings <= set(of.config["zoo.cfg"].splitlines())
    else:
        directory = tomllib.loads(files["controller.toml"])["metadata.log.dir"]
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


@pytest.mark.parametrize(("kind", "folder"), [("controllers", "controller"), ("ensemble", "zookeeper")])
def test_each_node_has_a_job_that_verifies_its_volume_on_its_machine(kind: str, folder: str) -> None:
    needs("helm")
    items = list(yaml.safe_load_all(render("main", {"kind": kind, "backup": {"enabled": True}})))
    jobs = [item for item in items if "-verify-" in item["metadata"]["name"]]

    assert len(jobs) == 3
    for job in jobs:
        node = "main-" + job["metadata"]["name"].rpartition("-")[2]
        pod = job["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        (rule,) = pod["affinity"]["podAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        assert rule["labelSelector"]["matchLabels"] == {"statefulset.kubernetes.io/pod-name": node}
        assert pod["volumes"][-1]["persistentVolumeClaim"] == {"claimName": f"data-{node}", "readOnly": True}
        assert pod["containers"][0]["args"] == ["log", "verify", f"/var/lib/quorate/{folder}"]
    assert "-verify-" not in render("main", {"kind": kind, "backup": {"enabled": True, "verify": False}})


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


def test_a_release_reaches_both_the_bootstrap_and_the_format() -> None:
    name = "QUORATE_BOOTSTRAP_RELEASE_VERSION"
    assert name not in variables(objects()["StatefulSet"])
    assert variables(objects(releaseVersion="4.0")["StatefulSet"])[name] == "4.0"

    pod = objects(releaseVersion="3.9", clusterId=CLUSTER_ID)["StatefulSet"]["spec"]["template"]["spec"]
    (formatter,) = (container for container in pod["initContainers"] if container["name"] == "format")
    assert {"name": name, "value": "3.9"} in formatter["env"]


def test_a_configured_cluster_id_bootstraps_only_on_request() -> None:
    by_default = variables(objects(clusterId=CLUSTER_ID)["StatefulSet"])
    on_request = variables(objects(clusterId=CLUSTER_ID, bootstrapWithClusterId=True)["StatefulSet"])

    assert on_request.keys() - by_default == {"QUORATE_BOOTSTRAP_VOTERS", "QUORATE_BOOTSTRAP_CLUSTER_ID"}
    assert by_default["QUORATE_CLUSTER_ID"] == on_request["QUORATE_BOOTSTRAP_CLUSTER_ID"] == CLUSTER_ID


@pytest.mark.parametrize(("settings", "value"), [({}, 2), ({"min.insync.replicas": 1}, 1)])
def test_controllers_get_a_min_isr_that_settings_override(settings: dict[str, int], value: int) -> None:
    file = objects(settings=settings)["ConfigMap"]["data"]["controller.toml"]

    assert tomllib.loads(file)["min.insync.replicas"] == value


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
        ({"image": {"tag": "1 #x"}}, "image.tag"),
        ({"image": {"tag": DIGEST}}, "set image.digest"),
        ({"image": {"tag": f"7@{DIGEST}", "digest": DIGEST}}, "Keep only image.digest"),
        ({"image": {"repository": "a #b"}}, "repository"),
        ({"settings": {"large": 2**53 + 1}}, "large in settings is a number that Helm rounds"),
        ({"clientSettings": {"small": -(2**63)}}, "small in clientSettings"),
        ({"extraEnv": [{"name": "A", "value": "a\x85b"}]}, "extraEnv has a control character"),
        ({"podLabels": {"app.kubernetes.io/name": "a"}}, "Remove it from podLabels"),
        ({"podAnnotations": {"checksum/config": "a"}}, "Remove it from podAnnotations"),
        ({"fullnameOverride": "a: b"}, "names a Service"),
        ({"replicas": 5, "shrinkTo": 3}, "set shrinkTo=0"),
        ({"enabled": False}, "condition: quorate.enabled"),
        ({"clusterId": "short"}, "clusterId"),
        ({"backup": {"storage": {"existingClaim": "a, b"}}}, "existingClaim"),
        ({"backup": {"storage": {"size": "ten"}}}, "size"),
        ({"storage": {"existingClaim": "data"}}, "existingClaim"),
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


def pods(**values: object) -> list[dict]:
    """The nodes' pod template, followed by the backup, recovery and test pods."""
    needs("helm")
    items = list(yaml.safe_load_all(render("main", values | {"backup": {"enabled": True}, "recovery": True})))
    specs = {item["kind"]: item.get("spec") for item in reversed(items)}
    templates = [specs["StatefulSet"]["template"], specs["CronJob"]["jobTemplate"]["spec"]["template"]]
    return templates + [item for item in items if item["kind"] == "Pod"]


@pytest.mark.parametrize("kind", ["controllers", "ensemble"])
def test_every_pod_gets_the_pod_values_as_they_were_written(kind: str) -> None:
    text = ODD_TEXT + "\n---\n\n"
    affinity = {"nodeAffinity": {"a": "1"}, "podAntiAffinity": {"b": "2"}}
    node, *others = pods(
        kind=kind,
        podLabels={"no": "007"},
        podAnnotations={"1": text},
        extraEnv=[{"name": "A", "value": text}],
        affinity=affinity,
        priorityClassName="1",
        serviceAccount={"name": "true"},
        image={"digest": DIGEST, "pullPolicy": "Always"},
    )

    assert node["spec"]["affinity"] == affinity
    assert [pod["spec"]["affinity"] for pod in others] == [{"nodeAffinity": {"a": "1"}}] * 6
    for pod in (node, *others):
        metadata, spec = pod["metadata"], pod["spec"]
        assert (metadata["labels"]["no"], metadata["annotations"]["1"]) == ("007", text)
        assert (spec["priorityClassName"], spec["serviceAccountName"]) == ("1", "true")
        assert spec["containers"][0]["env"][-1]["value"] == text
        for container in spec["containers"] + spec.get("initContainers", []):
            assert (container["image"], container["imagePullPolicy"]) == (f"quorate@{DIGEST}", "Always")


def claims(pod: dict) -> list[str]:
    volumes = [volume for volume in pod["spec"]["volumes"] if "persistentVolumeClaim" in volume]
    return [volume["persistentVolumeClaim"]["claimName"] for volume in volumes]


@pytest.mark.parametrize("kind", ["controllers", "ensemble"])
def test_a_recovery_mounts_each_claim_in_its_own_pod_and_waits_only_for_the_nodes_claims(kind: str) -> None:
    """Two claims can be in different zones, and the backup's zone can be down."""
    idle = [pod for pod in pods(kind=kind) if pod["spec"]["containers"][0].get("command") == IDLE]
    awaited = [pod for pod in idle if "quorate/recovery-of" in pod["metadata"]["labels"]]

    assert {pod["metadata"]["name"]: claims(pod) for pod in idle} == {
        "main-backup-reader": ["main-backup"],
        **{f"main-recovery-{id}": [f"data-main-{id}"] for id in range(3)},
    }
    assert [claims(pod) for pod in awaited] == [[f"data-main-{id}"] for id in range(3)]


@pytest.mark.parametrize("values", [{"recovery": True}, {"backup": {"enabled": True}}])
def test_the_backup_reader_needs_both_backups_and_a_recovery(values: dict) -> None:
    needs("helm")

    assert "backup-reader" not in render("main", values)


@pytest.mark.parametrize(("existing", "created"), [("", ["main-backup"]), ("007", []), ("main-backup", [])])
def test_an_existing_claim_replaces_the_charts_backup_claim(existing: str, created: list[str]) -> None:
    needs("helm")
    backup = {"enabled": True, "verify": False, "storage": {"existingClaim": existing}}
    items = list(yaml.safe_load_all(render("main", {"backup": backup, "recovery": True})))
    by_name = {(item["kind"], item["metadata"]["name"]): item for item in items}
    job = by_name["CronJob", "quorate-main-backup"]["spec"]["jobTemplate"]["spec"]["template"]

    assert [name for kind, name in by_name if kind == "PersistentVolumeClaim"] == created
    assert claims(job) == claims(by_name["Pod", "main-backup-reader"]) == [existing or "main-backup"]


def test_settings_stay_text(tmp_path: pathlib.Path) -> None:
    settings = {"odd": ODD_TEXT, "long": str(2**63 - 1)}
    files = objects(settings=settings)["ConfigMap"]["data"]
    files |= objects(kind="ensemble", settings=settings, clientSettings=settings)["ConfigMap"]["data"]

    assert settings.items() <= tomllib.loads(files["controller.toml"]).items()
    for name in ("zoo.cfg", "client.properties"):
        (tmp_path / name).write_text(files[name])
        properties = read_properties(tmp_path / name)
        assert {key: properties[key].value for key in settings} == settings


@pytest.mark.parametrize(
    ("repository", "tag"), [("quorate@sha256", "a" * 64), ("[::1]:5000/q", f"7@{DIGEST}")]
)
def test_a_digest_may_be_part_of_the_tag(repository: str, tag: str) -> None:
    pod = objects(image={"repository": repository, "tag": tag})["Pod"]

    assert pod["spec"]["containers"][0]["image"] == f"{repository}:{tag}"


def test_the_pods_use_the_created_service_account() -> None:
    items = objects(nameOverride="zk", serviceAccount={"create": True, "annotations": {"role": "1"}})
    account = items["ServiceAccount"]["metadata"]

    assert account["name"] == items["Pod"]["spec"]["serviceAccountName"] == "main-zk"
    assert account["annotations"] == {"role": "1"}


@pytest.mark.parametrize("kind", ["controllers", "ensemble"])
def test_a_name_override_replaces_the_release_name_everywhere(kind: str) -> None:
    needs("helm")
    values = {
        "kind": kind,
        "recovery": True,
        "backup": {"enabled": True},
        "serviceMonitor": {"enabled": True},
    }
    items = list(yaml.safe_load_all(render("1.parent", values | {"fullnameOverride": "main"})))
    (stateful_set,) = [item for item in items if item["kind"] == "StatefulSet"]

    assert (
        stateful_set["spec"]["volumeClaimTemplates"][0]["metadata"].pop("labels")["quorate/release"]
        == "1.parent"
    )
    assert items == list(yaml.safe_load_all(render("main", values)))


def test_a_parent_chart_can_include_both_kinds_and_disable_one(tmp_path: pathlib.Path) -> None:
    needs("helm")
    values = {
        "a": {"nameOverride": "kraft"},
        "b": {"nameOverride": "b", "kind": "ensemble"},
        "c": {"enabled": False},
    }
    dependencies = [
        {"name": "quorate", "version": "*", "alias": alias, "condition": f"{alias}.enabled"}
        for alias in values
    ]
    parent = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": dependencies}
    shutil.copytree(CHART, tmp_path / "charts" / "quorate")
    (tmp_path / "Chart.yaml").write_text(yaml.safe_dump(parent))
    (tmp_path / "values.yaml").write_text(yaml.safe_dump(values | {"global": {"team": "a"}}))

    items = yaml.safe_load_all(subprocess.check_output(["helm", "template", "main", tmp_path]))

    names = [(item["kind"], item["metadata"]["name"]) for item in items if item]
    assert len(set(names)) == len(names)
    assert [name for kind, name in names if kind == "StatefulSet"] == ["main-kraft", "main-b"]


@pytest.mark.parametrize("values", [{}, {"requireNodeLabel": True}, {"requireNodeLabel": False}])
def test_the_selectors_leave_out_foreign_pods(values: dict[str, bool]) -> None:
    items = objects(**values, replicas=9, firstNodeId=100)
    nodes, policy = items["StatefulSet"]["spec"], items["NetworkPolicy"]["spec"]
    node = nodes["template"]["metadata"]["labels"]
    foreign = foreign_stateful_set("main")["spec"]["template"]["metadata"]["labels"]
    service = {"matchLabels": items["Service"]["spec"]["selector"]}
    spread = [rule["labelSelector"] for rule in nodes["template"]["spec"]["topologySpreadConstraints"]]

    for selector in (
        service,
        policy["podSelector"],
        items["PodDisruptionBudget"]["spec"]["selector"],
        *spread,
    ):
        assert selects(selector, node)
        assert not selects(selector, foreign)
    test_pod = items["Pod"]["metadata"]["labels"]
    assert any(selects(peer["podSelector"], test_pod) for peer in policy["ingress"][1]["from"])


@pytest.mark.parametrize("of", BOTH)
@pytest.mark.parametrize("directories", [[], ["controller"], ["zookeeper"], ["controller", "zookeeper"]])
def test_a_pod_refuses_a_volume_with_only_the_other_kinds_data(
    of: Deployment, directories: list[str], tmp_path: pathlib.Path
) -> None:
    (check,) = [container for container in of.pod["initContainers"] if container["name"] == "check-volume"]
    other = "controller" if "zoo.cfg" in of.config else "zookeeper"
    for directory in directories:
        (tmp_path / directory).mkdir()
        (tmp_path / directory / "meta.properties").touch()

    code = subprocess.call([arg.replace("/var/lib/quorate", str(tmp_path)) for arg in check["command"]])

    assert code == (directories == [other])
