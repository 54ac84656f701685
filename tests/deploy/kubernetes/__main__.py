"""`python -m tests.deploy.kubernetes`: runs the chart on a real control plane. It needs Linux and root.

It also needs OpenSSL, iproute2, and conda-forge's kubernetes-server, kubernetes-client, kubernetes-helm and etcd.
After a failed step, the next one gets a new installation. The logs are kept if a step fails.
"""

import argparse
import logging
import os
import shutil
import sys
import tempfile
import traceback
from pathlib import Path

from tests.deploy.kubernetes.cluster import Cluster, Namespace
from tests.deploy.kubernetes.host import run_isolated
from tests.deploy.kubernetes.release import Controllers, Ensemble, Release
from tests.deploy.kubernetes.steps import FROM_SCRATCH, ONLY_FOR, STEPS, install

KINDS = {kind.kind: kind for kind in (Ensemble, Controllers)}
PROGRAMS = (
    "etcd",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kubectl",
    "helm",
    "openssl",
    "ip",
)


def run_steps(cluster: Cluster, kind: type[Release], names: list[str]) -> bool:
    release, needs_install, passed = None, True, True
    for name, step in STEPS.items():
        if name not in names or ONLY_FOR.get(step, kind.kind) != kind.kind:
            continue
        actions = [step]
        if needs_install or step in FROM_SCRATCH:
            remove(release)
            release = kind(Namespace(cluster, f"{kind.kind}-{name}"))
            actions = [step] if step in FROM_SCRATCH else [install, step]
        try:
            for action in actions:
                action(release)
                release.check_healthy()
        except Exception:  # noqa: BLE001  The remaining steps still run.
            traceback.print_exc()
            release.namespace.attempt("kubectl get pods,pvc,pdb,events --output=wide")
            print(f"FAILED {kind.kind} {name}")
            needs_install, passed = True, False
        else:
            print(f"ok     {kind.kind} {name}")
            needs_install = False
    remove(release)
    return passed


def remove(release: Release | None) -> None:
    if release:
        release.disconnect()
        release.namespace.clear()


def main() -> int:
    parser = argparse.ArgumentParser(prog=f"python -m {__package__}", description=__doc__)
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=list(KINDS))
    parser.add_argument("--steps", nargs="+", choices=STEPS, default=list(STEPS))
    parser.add_argument(
        "--dns-cache", type=int, default=2, help="seconds (default 2; clusters often have 30)"
    )
    parser.add_argument("--isolated-in", type=Path, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.isolated_in:
        logging.getLogger("kazoo").setLevel(logging.CRITICAL)
        cluster = Cluster(args.isolated_in, args.dns_cache)
        cluster.start()
        results = [run_steps(cluster, KINDS[kind], args.steps) for kind in args.kinds]
        return 0 if all(results) else 1
    if missing := [program for program in PROGRAMS if not shutil.which(program)]:
        parser.error(f"{', '.join(missing)} must be on the PATH; --help names the packages")
    if os.geteuid():
        parser.error("only root can create the namespaces and switch to the pods' user")
    directory = tempfile.mkdtemp(prefix="quorate-kubernetes-")
    print(f"Logs: {directory}", flush=True)
    code = run_isolated(
        [sys.executable, "-u", "-m", __package__, *sys.argv[1:], f"--isolated-in={directory}"]
    )
    if code == 0:
        shutil.rmtree(directory)
    return code


if __name__ == "__main__":
    sys.exit(main())
