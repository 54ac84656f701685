"""Simulates the image and the container runtime.

A pod gets its own network and a new address. A container gets a read-only root, the manifest's user and no
capabilities. The image consists of this machine's /usr and the installed Quorate.
"""

import compileall
import itertools
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

from tests import PACKAGES
from tests.deploy.files import DEPLOY
from tests.deploy.kubernetes.control_plane import GATEWAY
from tests.deploy.kubernetes.host import shell

_ENTRY_POINT: Final = ["quorate"]
_HOME: Final = "/var/lib/quorate"
_VARIABLES: Final = {
    "PATH": f"{sys.prefix}/bin:/usr/bin",
    "HOME": _HOME,
    "QUORATE_METRICS_LISTENER": "0.0.0.0:9464",
}
_POD_NUMBERS: Final = itertools.count(250)


def build_image(root: Path) -> None:
    # A container cannot write bytecode, and would compile every module at each start.
    for package in PACKAGES:
        compileall.compile_dir(DEPLOY.parents[1] / package, quiet=1)
    for path in sorted({"/usr", "/etc/alternatives", sys.base_prefix, sys.prefix, str(DEPLOY.parents[1])}):
        source, target = shlex.quote(path), shlex.quote(f"{root}{path}")
        shell(f"mkdir -p {target}; mount --bind -o ro {source} {target}")
    shell(
        f"cd {root}; mkdir -p tmp proc dev/shm; touch etc/hosts etc/resolv.conf; ln -s /proc/self/fd dev/fd",
        "for name in bin sbin lib lib64; do ln -s usr/$name $name; done",
        "for name in null zero random urandom; do touch dev/$name; mount --bind /dev/$name dev/$name; done",
    )


class Sandbox:
    def __init__(self, pod: dict, directory: Path, image: Path) -> None:
        number = next(_POD_NUMBERS)
        self.ip = f"10.244.{number // 250}.{number % 250 + 1}"
        self._pod, self._directory, self._image, self._link = pod, directory, image, f"pod{number}"
        (directory / "root").mkdir(parents=True)
        host, domain = pod["metadata"]["name"], f"{pod['metadata']['namespace']}.svc.cluster.local"
        self._pause = subprocess.Popen(
            ["unshare", "--net", "--uts", "--ipc", "sh", "-c", f"hostname {host}; echo; exec sleep infinity"],
            stdout=subprocess.PIPE,
        )
        self._pause.stdout.readline()
        shell(
            f"ip link add {self._link} type veth peer name eth0 netns {self._pause.pid}",
            f"ip link set {self._link} up; ip route add {self.ip} dev {self._link} src {GATEWAY}",
            f"nsenter -t {self._pause.pid} -n sh -ec 'ip link set lo up; ip link set eth0 up",
            f"ip addr add {self.ip}/32 dev eth0; ip route add {GATEWAY} dev eth0",
            f"ip route add default via {GATEWAY}'",
        )
        subdomain = pod["spec"].get("subdomain")
        names = f"{host}.{subdomain}.{domain} {host}" if subdomain else host
        (directory / "hosts").write_text(f"127.0.0.1 localhost\n{self.ip} {names}\n")
        (directory / "resolv.conf").write_text(
            f"search {domain} svc.cluster.local cluster.local\nnameserver {GATEWAY}\noptions ndots:5\n"
        )

    def close(self) -> None:
        shell(f"ip link del {self._link}")
        self._pause.kill()
        self._pause.communicate()
        shutil.rmtree(self._directory / "volumes", ignore_errors=True)

    def start(
        self, container: dict, variables: dict, volumes: dict[str, Path], log: Path
    ) -> subprocess.Popen:
        """Starts a container. Its first process is the only child of the returned one."""
        root = self._directory / "root"
        lines = [f"mount --rbind {self._image} {root}", f"mount -t proc proc {root}/proc"]
        lines += [
            f"mount --bind {self._directory}/{name} {root}/etc/{name}" for name in ("hosts", "resolv.conf")
        ]
        for mount in container["volumeMounts"]:
            target, mode = f"{root}{mount['mountPath']}", "ro" if mount.get("readOnly") else "rw"
            lines += [f"mkdir -p {target}", f"mount --bind -o {mode} {volumes[mount['name']]} {target}"]
        args = [
            expand(arg, variables)
            for arg in container.get("command", _ENTRY_POINT) + container.get("args", [])
        ]
        lines += [
            f"mount -o remount,bind,ro {root}",
            (
                f"exec unshare --root={root} --wd={container.get('workingDir', _HOME)} "
                f"""sh -c 'echo; exec "$@" >&2' sh {self._as_user(variables)} {shlex.join(args)}"""
            ),
        ]
        enter = f"nsenter -t {self._pause.pid} -n -u -i unshare --mount --pid --fork --kill-child sh -ec"
        with log.open("a") as output:
            process = subprocess.Popen(
                [*enter.split(), "\n".join(lines)],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=output,
            )
        with process.stdout:
            process.stdout.readline()  # The container is now inside its root.
        return process

    def exec_script(self, pid: int, variables: dict) -> str:
        return f'exec nsenter -t {pid} -m -n -p -u -i -r -w {self._as_user(variables)} "$@"'

    def _as_user(self, variables: dict) -> str:
        user = "--reuid={runAsUser} --regid={runAsGroup} --groups={fsGroup}"
        user = user.format(**self._pod["spec"]["securityContext"])
        assignments = shlex.join(f"{name}={value}" for name, value in (_VARIABLES | variables).items())
        return f"setpriv {user} --bounding-set=-all --no-new-privs env -i {assignments}"


def expand(text: str, variables: dict) -> str:
    """Replaces each $(NAME), as Kubernetes does."""
    return re.sub(r"\$\((\w+)\)", lambda match: variables.get(match[1], match[0]), text)
