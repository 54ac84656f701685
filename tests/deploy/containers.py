"""Runs the services of a Compose file in namespaces, in place of a container engine.

Each container has its own network, mount, PID and UTS namespaces, and a host name that no peer can resolve. A hosts
file replaces Compose's DNS. Kafka brokers run from Kafka's jars, configured by the class that Kafka's image uses.
"""

import contextlib
import json
import os
import shlex
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from tests.deploy.files import DEPLOY
from tests.rigs.namespaces import is_in_own_namespace

WITHIN_S: Final = 600
_NETWORK: Final = "10.77.0."
_UNSHARE: Final = ("unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc")
_JAVA: Final = "java -Xmx384m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData"


def compose_services(name: str, **variables: str) -> dict[str, Any]:
    """Returns the services of a file, validated and interpolated by Compose itself."""
    command = ["docker-compose", "-f", DEPLOY / "compose" / name, "config", "--format=json"]
    return json.loads(subprocess.check_output(command, env=os.environ | variables))["services"]


def _shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


class Containers(contextlib.AbstractContextManager):
    """The containers on one network. `image` is the folder of build-image.sh."""

    def __init__(self, image: Path, folder: Path, services: Mapping[str, Any], class_path: str = "") -> None:
        assert is_in_own_namespace()
        self.services = services
        self.folder = folder
        self.addresses = {name: f"{_NETWORK}{number}" for number, name in enumerate(services, 2)}
        self.config = json.loads((image / "rootfs.json").read_text())["Docker"]["config"]
        self._root = image / "rootfs"
        self._class_path = class_path
        self._running: dict[str, subprocess.Popen] = {}
        self._starts = 0
        _shell(f"ip link add compose type bridge; ip addr add {_NETWORK}1/24 dev compose")
        _shell("ip link set compose address 02:00:00:00:00:01 up")

    def __exit__(self, error_type: object, *_: object) -> None:
        for process in self._running.values():
            process.kill()
            process.wait()

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def start(self, name: str, *command: str) -> None:
        self._starts += 1
        host_name, link, address = f"c0ffee{self._starts}", f"veth{self._starts}", self.addresses[name]
        hosts = self.folder / f"{name}.hosts"
        entries = {"localhost": "127.0.0.1", host_name: address, **self.addresses}
        hosts.write_text("".join(f"{ip} {host}\n" for host, ip in entries.items()))
        is_kafka = self.services[name]["image"].startswith("apache/kafka:")
        script = f"""
            echo; read _; exec >&2
            hostname {host_name}; ip link set lo up; ip addr add {address}/24 dev eth0
            ip link set eth0 address 02:00:00:00:00:{address.removeprefix(_NETWORK):0>2} up
            {self._kafka_script(name, hosts) if is_kafka else self._image_script(name, hosts, command)}
        """
        with (self.folder / f"{name}.log").open("w") as log:
            process = subprocess.Popen(
                [*_UNSHARE, "sh", "-ec", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log
            )
        self._running[name] = process
        with process.stdin, process.stdout:
            assert process.stdout.readline(), self.log(name)
            _shell(f"ip link add {link} type veth peer name eth0 netns {process.pid}")
            _shell(f"ip link set {link} master compose up")
            process.stdin.write(b"\n")

    def wait(self, name: str) -> int:
        self._running[name].wait(WITHIN_S)
        return self._running.pop(name).returncode

    def stop(self, name: str) -> int:
        os.kill(self._first_process(name), signal.Signals[self.config["StopSignal"]])
        return self.wait(name)

    def check_alive(self) -> None:
        for name, process in self._running.items():
            assert process.poll() is None, self.log(name)

    def execute(self, name: str, *command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a command in a container, like `docker exec`."""
        self.check_alive()
        enter = ["nsenter", f"--target={self._first_process(name)}", "--net", "--mount", "--pid", "--uts"]
        if not self.services[name]["image"].startswith("apache/kafka:"):
            command = self._in_image(name, command)
        return subprocess.run(
            [*enter, *command], input=stdin, capture_output=True, text=True, timeout=WITHIN_S, check=False
        )

    def _first_process(self, name: str) -> int:
        pid = self._running[name].pid
        return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())

    def _variables(self, name: str) -> list[str]:
        return [f"{key}={value}" for key, value in self.services[name]["environment"].items()]

    def _in_image(self, name: str, command: Sequence[str]) -> tuple[str, ...]:
        user = self.services[name].get("user", self.config["User"])
        chroot = ("chroot", f"--userspec={user}", str(self._root))
        variables = (*self.config["Env"], *self._variables(name))
        return (*chroot, "/usr/bin/env", "-i", f"--chdir={self.config['WorkingDir']}", *variables, *command)

    def _image_script(self, name: str, hosts: Path, command: Sequence[str]) -> str:
        root = self._root
        lines = [
            f"touch {root}/etc/hosts",
            f"mount --bind -o ro {root} {root}",
            f"mount -t proc proc {root}/proc",
        ]
        lines += [f"mount --bind {hosts} {root}/etc/hosts", f"mount -t tmpfs dev {root}/dev"]
        lines += [f"cp -a /dev/null /dev/urandom {root}/dev"]
        for volume in self.services[name]["volumes"]:
            source, target = self.folder / volume["source"], f"{root}{volume['target']}"
            lines.insert(0, f"mkdir -p {target}")
            lines += [f"[ -e {source} ] || cp -a {target} {source}", f"mount --bind {source} {target}"]
        entry = self._in_image(name, [*self.config["Entrypoint"], *(command or self.config["Cmd"])])
        return "\n".join([*lines, f"exec {shlex.join(entry)}"])

    def _kafka_script(self, name: str, hosts: Path) -> str:
        (volume,) = self.services[name]["volumes"]
        source, config = self.folder / volume["source"], self.folder / f"{name}-config"
        java = f"env -i PATH=\"$PATH\" {shlex.join(self._variables(name))} {_JAVA} -cp '{self._class_path}'"
        return f"""
            mount --bind {hosts} /etc/hosts; mount -t tmpfs volumes /var/lib
            mkdir -p {source} {config}/none {volume["target"]}; mount --bind {source} {volume["target"]}
            {java} kafka.docker.KafkaDockerWrapper setup --final-configs-dir {config} \\
                --default-configs-dir {config}/none --mounted-configs-dir {config}/none > {config}/setup.log 2>&1 \\
                || grep -i 'already formatted' {config}/setup.log || {{ cat {config}/setup.log; exit 1; }}
            exec {java} kafka.Kafka {config}/server.properties
        """
