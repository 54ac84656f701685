"""The chart, the manifests and kubernetes-update.sh on a real API server. The tests act as kubelets and nodes."""

import contextlib
import datetime
import json
import os
import random
import shutil
import signal
import subprocess
import uuid

import pytest

from quorate.network.ports import LOOPBACK, HeldPorts
from tests import ROOT
from tests.deploy.files import BOTH, CONTROLLERS, DEPLOY, foreign_stateful_set, previous_deploy
from tests.deploy.site import wait_for_site
from tests.e2e.conftest import needs
from tools.manifests import CHART

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

# No container runs, so `kubectl exec` prints the metrics that the test has written for the pod.
KUBECTL = """#!/bin/sh
[ "$1" = exec ] || exec {kubectl} "$@"
while [ "$2" != -- ]; do shift; done
cat "$1.metrics"
"""


def kill_group(process):
    """Also kills a script's kubectl, which would use its default server once the kubeconfig is deleted."""
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)


class ControlPlane:
    def __init__(self, directory, stack, of):
        self.of, self.set = of, f"statefulset/{of.name}"
        self.names = [f"{of.name}-{pod}" for pod in range(3)]
        self._directory, self._stack = directory, stack
        self._environment = {
            "PATH": f"{directory}:{os.environ['PATH']}",
            "HOME": str(directory),
            "KUBECONFIG": "config",
        }
        self._namespace = uuid.uuid4().hex

    def start(self, client_port, peer_port, api_port):
        subprocess.run(
            ["openssl", "genrsa", "-out", self._directory / "key"], check=True, capture_output=True
        )
        (self._directory / "kubectl").write_text(KUBECTL.format(kubectl=shutil.which("kubectl")))
        (self._directory / "kubectl").chmod(0o755)
        (self._directory / "tokens").write_text("test,test,1,system:masters\n")
        server = {"server": f"https://{LOOPBACK}:{api_port}", "certificate-authority": "certs/apiserver.crt"}
        config = {
            "current-context": "test",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": "test"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        }
        (self._directory / "config").write_text(json.dumps(config))
        etcd, peer = f"http://{LOOPBACK}:{client_port}", f"http://{LOOPBACK}:{peer_port}"
        self._serve(
            f"etcd --listen-client-urls={etcd} --advertise-client-urls={etcd} --listen-peer-urls={peer} "
            f"--initial-advertise-peer-urls={peer} --initial-cluster=default={peer} --unsafe-no-fsync"
        )
        self._serve(
            f"kube-apiserver --etcd-servers={etcd} --bind-address={LOOPBACK} --advertise-address={LOOPBACK} "
            f"--endpoint-reconciler-type=none --secure-port={api_port} --cert-dir=certs --token-auth-file=tokens "
            "--service-account-key-file=key --service-account-signing-key-file=key --service-account-issuer=test "
            "--service-cluster-ip-range=10.0.0.0/24 --disable-admission-plugins=ServiceAccount"
        )
        wait_for_site(lambda: self.kubectl("get", "namespace", "default", check=False))
        self._serve(
            "kube-controller-manager --kubeconfig=config --controllers=statefulset,disruption --leader-elect=false "
            "--secure-port=0"
        )

    def _serve(self, line):
        with (self._directory / f"{line.split()[0]}.log").open("w") as log:
            self._spawn(line.split(), log)

    def _spawn(self, words, output, **variables):
        environment = self._environment | variables
        process = subprocess.Popen(
            words, cwd=self._directory, env=environment, stdout=output, stderr=output, process_group=0
        )
        self._stack.enter_context(process)
        self._stack.callback(kill_group, process)
        return process

    def run(self, *args, **variables):
        environment = self._environment | variables
        command = [*args, f"--namespace={self._namespace}"]
        return subprocess.run(
            command, cwd=self._directory, env=environment, capture_output=True, text=True, check=False
        )

    def kubectl(self, *args, check=True):
        result = self.run("kubectl", *args)
        assert result.returncode == 0 or not check, result.stderr
        return result.stdout

    def create_namespace(self):
        self.kubectl("create", "namespace", self._namespace)

    def helm(self, values, *options, chart=CHART):
        """Installs or upgrades the release quorate. Returns the error, or an empty text."""
        result = self.run("helm", "upgrade", "--install", "quorate", chart, f"--set={values}", *options)
        return result.stderr if result.returncode else ""

    def start_pods(self):
        self.kubectl("apply", "--validate=strict", "--filename", str(self.of.file))
        self.kubectl("patch", self.set, "-p", '{"spec": {"minReadySeconds": 1}}')
        wait_for_site(lambda: [*self.pods()] == self.names)
        for name in self.names:
            self.report(name, ready=True)
            self.set_metrics(name, voters=3)
        self.kubectl("wait", self.set, "--for=jsonpath={.status.readyReplicas}=3", "--timeout=10m")

    def set_metrics(self, pod, *, voters, is_voter=True):
        text = f"quorate_quorum_voter {is_voter:.1f}\nquorate_quorum_voters {voters:.1f}\n"
        (self._directory / f"{pod}.metrics").write_text(text)

    def pods(self):
        """Name -> uid, which is another one after a replacement."""
        items = json.loads(self.kubectl("get", "pods", "--output=json"))["items"]
        return {one["metadata"]["name"]: one["metadata"]["uid"] for one in items}

    def replaced_since(self, before):
        return [name for name, uid in self.pods().items() if uid != before[name]]

    def report(self, pod, *, ready):
        now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        status = {
            "phase": "Running",
            "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}],
        }
        self.kubectl(
            "patch", "pod", pod, "--subresource=status", "--type=merge", "-p", json.dumps({"status": status})
        )

    def set_image(self, image):
        self.kubectl("set", "image", self.set, f"{self.of.pod['containers'][0]['name']}={image}")

    def update(self, within_s):
        return self._spawn(
            [DEPLOY / "kubernetes-update.sh", f"--namespace={self._namespace}"],
            None,
            WITHIN=str(within_s),
            STATEFULSET=self.of.name,
        )


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    """Runs the control plane, and returns its directory."""
    for program in ("etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm", "openssl"):
        needs(program)
    directory = tmp_path_factory.mktemp("kubernetes")
    with contextlib.ExitStack() as stack:
        ports, rng = stack.enter_context(HeldPorts()), random.Random()
        ControlPlane(directory, stack, CONTROLLERS).start(*(ports.reserve(rng) for _ in range(3)))
        yield directory


@contextlib.contextmanager
def new_namespace(directory, of):
    with contextlib.ExitStack() as stack:
        plane = ControlPlane(directory, stack, of)
        plane.create_namespace()
        yield plane


@pytest.fixture
def namespace(servers):
    with new_namespace(servers, CONTROLLERS) as plane:
        yield plane


@pytest.fixture(params=BOTH)
def plane(servers, request):
    with new_namespace(servers, request.param) as plane:
        plane.start_pods()
        yield plane


@pytest.mark.full
def test_an_update_begins_with_the_pod_that_is_down_and_waits_for_each_pod(plane):
    plane.report(plane.names[0], ready=False)
    before = plane.pods()
    plane.kubectl("rollout", "restart", plane.set)

    assert plane.update(within_s=10).wait() == 1
    assert plane.replaced_since(before) == [plane.names[0]]

    update = plane.update(within_s=180)
    for started, replaced in (
        (plane.names[0], [plane.names[0], plane.names[2]]),
        (plane.names[2], plane.names),
    ):
        plane.report(started, ready=True)
        wait_for_site(lambda replaced=replaced: plane.replaced_since(before) == replaced)
    assert update.poll() is None
    plane.report(plane.names[1], ready=True)
    assert update.wait() == 0


@pytest.mark.full
def test_an_update_to_a_bad_image_stops_after_one_pod_and_can_be_reverted(plane):
    before = plane.pods()
    plane.set_image("quorate:bad")

    assert plane.update(within_s=20).wait() == 1
    assert plane.replaced_since(before) == [plane.names[2]]

    broken = plane.pods()
    plane.kubectl("apply", "--filename", str(plane.of.file))
    update = plane.update(within_s=180)
    wait_for_site(lambda: plane.replaced_since(broken) == [plane.names[2]])
    plane.report(plane.names[2], ready=True)
    assert update.wait() == 0
    assert plane.replaced_since(before) == [plane.names[2]]


@pytest.mark.full
def test_an_update_replaces_all_pods_if_all_are_down(plane):
    for name in plane.names:
        plane.report(name, ready=False)
    before = plane.pods()
    plane.set_image("quorate:repaired")

    plane.kubectl("patch", plane.set, "-p", '{"spec": {"minReadySeconds": 3600}}')
    assert plane.update(within_s=0).wait() == 1
    assert plane.replaced_since(before) == [], "so far, this may be just an election"

    plane.kubectl("patch", plane.set, "-p", '{"spec": {"minReadySeconds": 1}}')
    plane.update(within_s=180)

    wait_for_site(lambda: plane.replaced_since(before) == plane.names)


def test_an_update_keeps_a_majority_of_the_voters_and_ignores_foreign_pods(namespace, servers):
    def update(**variables):
        return namespace.run(DEPLOY / "kubernetes-update.sh", WITHIN="0", **variables).stderr

    namespace.start_pods()
    (servers / "brokers.json").write_text(json.dumps(foreign_stateful_set("quorate")))
    namespace.kubectl("apply", "--filename=brokers.json")
    wait_for_site(lambda: len(namespace.pods()) == 5)
    before = namespace.pods()
    namespace.kubectl("patch", namespace.set, "-p", '{"spec": {"minReadySeconds": 0}}')
    namespace.set_image("quorate:new")

    assert "no container named controller" in update(STATEFULSET="broker")
    assert "STATEFULSET must name" in update(STATEFULSET="")
    namespace.set_metrics("quorate-0", voters=3, is_voter=False)
    assert "1 of 3 voters would be healthy" in update()
    for name in namespace.names:
        (servers / f"{name}.metrics").unlink()
    assert "The voters could not be checked" in update()
    for name in namespace.names:
        namespace.set_metrics(name, voters=5)
    assert "would leave 2 of 5 voters" in update()
    namespace.report("quorate-1", ready=False)
    assert "2 of 5 voters would be healthy" in update()
    assert namespace.pods() == before

    update(OTHER_VOTERS="2")
    wait_for_site(lambda: namespace.replaced_since(before) == ["quorate-1"])


def test_lowering_the_replicas_needs_a_confirmation(namespace):
    for values in ("replicas=5", "replicas=5,recovery=true"):
        assert not namespace.helm(values)
        assert "each of 3, 4, then confirm with shrinkTo=3" in namespace.helm("replicas=3")
    assert not namespace.helm("replicas=3,shrinkTo=3")


@pytest.mark.parametrize(
    ("earlier", "later", "claim"),
    [
        ("firstNodeId=100", "firstNodeId=0", "data-quorate-100"),
        ("fullnameOverride=zk", "firstNodeId=0", "data-zk-0"),
        ("fullnameOverride=quorate", "nameOverride=zk", "data-quorate-0"),
    ],
)
def test_values_that_would_mount_no_kept_claim_are_refused(namespace, earlier, later, claim):
    assert not namespace.helm(f"replicas=1,{earlier}")
    wait_for_site(namespace.pods)
    assert earlier in namespace.helm(later)
    namespace.run("helm", "uninstall", "quorate").check_returncode()

    error = namespace.helm(later)

    assert earlier in error
    assert f"ignoredClaims={{{claim}}}" in error
    assert not namespace.helm(earlier, "--dry-run=server")
    assert not namespace.helm(f"{later},ignoredClaims={{{claim}}}", "--dry-run=server")


def test_the_claims_of_another_application_with_the_releases_name_are_ignored(namespace, servers):
    brokers = foreign_stateful_set("quorate") | {"metadata": {"name": "quorate"}}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    brokers["spec"]["selector"] = {"matchLabels": {"app.kubernetes.io/name": "quorate"}}
    brokers["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
    (servers / "namesake.json").write_text(json.dumps(brokers))
    namespace.kubectl("apply", "--filename=namesake.json")
    wait_for_site(namespace.pods)

    assert not namespace.helm("nameOverride=controllers", "--dry-run=server")
    assert "belongs to another application" in namespace.helm("firstNodeId=100")


@pytest.mark.parametrize("values", ["replicas=1", "replicas=1,requireNodeLabel=true"])
def test_an_upgrade_from_the_previous_chart_selects_the_running_pods(namespace, tmp_path, values):
    assert not namespace.helm(values, chart=previous_deploy(tmp_path) / "chart")
    wait_for_site(namespace.pods)
    before = namespace.pods()

    assert not namespace.helm("replicas=1", "--reuse-values")

    for service in json.loads(namespace.kubectl("get", "services", "--output=json"))["items"]:
        selector = ",".join(map("=".join, service["spec"]["selector"].items()))
        assert namespace.kubectl("get", "pods", "--output=name", "-l", selector) == "pod/quorate-0\n"
    assert namespace.pods() == before


def test_the_notes_name_recovery_before_they_say_how_to_bootstrap(namespace):
    assert not namespace.helm("clusterId=7n8XvgPdowKSvhuEh8JPiA")

    notes = namespace.run("helm", "get", "notes", "quorate").stdout

    assert (
        notes.index("has run before") < notes.index("recover it") < notes.index("bootstrapWithClusterId=true")
    )


def test_the_manuals_check_before_an_upgrade_gets_the_volumes_and_variables_of_the_node(plane):
    section = (ROOT / "docs/kubernetes.md").read_text().partition("\n## Upgrade\n")[2]
    (block,) = [block for block in section.split("\n\n") if "kubectl debug" in block]
    lines = block.splitlines()[1:]
    script = (
        "\n".join(lines).replace("--attach", "").replace("kubectl", 'kubectl "$0"')
    )  # $0 is the namespace
    ran = plane.run("sh", "-ec", script, POD=plane.names[0], CONFIG="FILE")
    assert ran.returncode == 0, ran.stderr

    pod = json.loads(plane.kubectl("get", "pod", plane.names[0], "--output=json"))["spec"]
    (node,), (check,) = pod["containers"], pod["ephemeralContainers"]
    assert check["command"] == ["quorate-container", "storage", "info", "FILE"]
    assert (check["env"], check["volumeMounts"]) == (node["env"], node["volumeMounts"])
