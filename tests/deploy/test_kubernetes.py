"""The manifests and kubernetes-update.sh on a real API server and its controllers. The tests act as kubelets."""

import contextlib
import datetime
import json
import os
import random
import shutil
import subprocess

import pytest

from quorate.admin.ports import LOOPBACK, HeldPorts
from tests.deploy.files import BOTH, DEPLOY
from tests.deploy.site import wait_for_site

pytestmark = [pytest.mark.e2e, pytest.mark.full]


class ControlPlane:
    def __init__(self, directory, stack, of):
        self.of, self.set = of, f"statefulset/{of.name}"
        self.names = [f"{of.name}-{pod}" for pod in range(3)]
        self._directory, self._stack = directory, stack
        self._environment = {"PATH": os.environ["PATH"], "HOME": str(directory), "KUBECONFIG": "config"}

    def start(self, client_port, peer_port, api_port):
        subprocess.run(
            ["openssl", "genrsa", "-out", self._directory / "key"], check=True, capture_output=True
        )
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
            f"--initial-advertise-peer-urls={peer} --initial-cluster=default={peer}"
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
        process = subprocess.Popen(words, cwd=self._directory, env=environment, stdout=output, stderr=output)
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def kubectl(self, *words, check=True):
        done = subprocess.run(
            ["kubectl", *words],
            cwd=self._directory,
            env=self._environment,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0 or not check, done.stderr
        return done.stdout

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
            [DEPLOY / "kubernetes-update.sh", "--namespace=default"],
            None,
            WITHIN=str(within_s),
            STATEFULSET=self.of.name,
        )


@pytest.fixture(params=BOTH)
def plane(tmp_path, request):
    for program in ("etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "openssl"):
        if not shutil.which(program):
            pytest.skip(f"{program} is not installed")
    with contextlib.ExitStack() as stack:
        ports, rng = stack.enter_context(HeldPorts()), random.Random()
        made = ControlPlane(tmp_path, stack, request.param)
        made.start(*(ports.reserve(rng) for _ in range(3)))
        made.kubectl("apply", "--validate=strict", "--filename", str(made.of.file))
        made.kubectl("patch", made.set, "-p", '{"spec": {"minReadySeconds": 1}}')
        wait_for_site(lambda: [*made.pods()] == made.names)
        for name in made.names:
            made.report(name, ready=True)
        made.kubectl("wait", made.set, "--for=jsonpath={.status.readyReplicas}=3", "--timeout=10m")
        yield made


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
