"""Builds the image on the host, and runs it in the guest's Docker."""

import contextlib
import json
import os
import shlex
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import quorate
from tests import ROOT
from tests.e2e.scraping import Scrape
from tests.machine.build import Disks, kept, run
from tests.machine.guest import Guest, booted, drive

IMAGE: Final = f"quorate:{quorate.__version__}"
CLONE: Final = "/srv/quorate"
"""Where the guest has the Compose files, at their paths in the repository."""
COMPOSE_FILES: Final = "configs/deploy/compose"
_WITHIN_S: Final = 180
"""On the guest's clock."""
_HOST_PATIENCE_S: Final = 3600.0


def image_archive(scratch: Path) -> Path:
    """Builds the image, and exports it, with the commands of .ci/release."""
    folder = os.environ.get("TESTS_IMAGE")
    if not folder:
        # Every change of the source adds layers, so each month starts with an empty folder.
        folder = str(kept("image", time.strftime("%Y-%m"), lambda _: None))
        run("sh", ROOT / "tests/deploy/build-image.sh", folder)
    archive = scratch / "image.tar"
    store = ("--root", f"{folder}/store", "--runroot", f"{folder}/run")
    driver = ("--storage-driver", os.environ.get("STORAGE_DRIVER", "overlay"))
    export = ("push", "--quiet", "localhost/quorate", f"docker-archive:{archive}:{IMAGE}")
    run("unshare", "--mount", "buildah", *store, *driver, *export)
    return archive


class Docker:
    """The guest's engine. Each command runs in the guest, in the folder `CLONE`."""

    def __init__(self, guest: Guest) -> None:
        self._guest = guest

    def check(self, command: str) -> str:
        return self._guest.check(f"cd {CLONE} && {command}", _HOST_PATIENCE_S).strip()

    def until(self, condition: str) -> None:
        """Repeats a shell command until it succeeds. The loop is in the guest, so a busy host cannot make it fail."""
        loop = f"until {condition}; do sleep 2; done > /dev/null 2>&1"
        code, _ = self._guest.run(f"timeout {_WITHIN_S} bash -c {shlex.quote(loop)}", _HOST_PATIENCE_S)
        assert code == 0, f"after {_WITHIN_S} s in the guest, this still fails: {condition}"

    def inspect(self, container: str) -> dict[str, Any]:
        return json.loads(self.check(f"docker container inspect {container}"))[0]

    def until_state(self, container: str, template: str, value: str) -> None:
        self.until(f"[ \"$(docker container inspect -f '{{{{{template}}}}}' {container})\" = {value} ]")

    def until_healthy(self, *containers: str) -> None:
        for container in containers:
            self.until_state(container, ".State.Health.Status", "healthy")

    def signal_node(self, container: str, signal: str) -> None:
        """Signals the node itself, which is the child of the container's first process, and not through the engine."""
        pid = self.inspect(container)["State"]["Pid"]
        assert pid, f"{container} is not running"
        self.check(f"kill -{signal} $(pgrep --parent {pid})")

    def metrics_url(self, container: str) -> str:
        (network,) = self.inspect(container)["NetworkSettings"]["Networks"].values()
        return f"http://{network['IPAddress']}:9464"

    def until_ready(self, *containers: str) -> None:
        for container in containers:
            self.until(f"curl -sf -m 10 {self.metrics_url(container)}/readyz")

    def metrics(self, url: str, *names: str) -> list[int]:
        """Returns the values of these metrics. The guest selects them, because its serial port is slow."""
        scrape = Scrape(self.check(f"curl -sSf -m 30 {url}/metrics | grep -E '^({'|'.join(names)}) '"))
        return [int(scrape(name)) for name in names]

    def logs(self) -> str:
        """The end of each container's log."""
        show = 'echo "== $name"; docker logs --tail 60 $name'
        return self.check(f"for name in $(docker ps -a --format '{{{{.Names}}}}'); do {show}; done")

    def remove_all(self) -> None:
        self.check("docker ps -aq | xargs -r docker rm -f && docker volume prune -af")


def install(guest: Guest) -> Docker:
    """Starts the engine, and gives it the Compose files and the image, whose archive is the disk /dev/vde."""
    guest.put(ROOT, CLONE, [COMPOSE_FILES])
    guest.put(Path(__file__).parent, f"{CLONE}/{COMPOSE_FILES}", ["lightweight.yaml", "broker.toml"])
    docker = Docker(guest)
    docker.check("systemctl start docker && docker load < /dev/vde")
    return docker


@contextlib.contextmanager
def running(disks: Disks, scratch: Path) -> Iterator[Docker]:
    """Boots a guest whose engine has the image.

    Its clock gives an instruction 1 ns. At half that speed, the health checks would take most of its one CPU.
    """
    archive = drive(image_archive(scratch), "readonly=on")
    with booted(disks, scratch, memory="3G", icount="shift=0", drives=[archive]) as guest:
        yield install(guest)
