"""Three hosts, 10.0.0.1 to 10.0.0.3, each with a network namespace, a host name and a directory of its own.

The calling process is the workstation, 10.0.0.254. It must run `in_own_namespace`.
"""

import contextlib
import pathlib
import shlex
from typing import Final

from quorate.local.kafka_distribution import java
from quorate.local.kafka_process import MAIN_CLASS, java_command
from tests.deploy.terminal import Terminal
from tests.rigs import jvms
from tests.rigs.namespaces import is_in_own_namespace, other_namespace

HOST_IDS: Final = (1, 2, 3)
_KAFKA_SCRIPTS: Final = {
    "kafka-storage.sh": "kafka.tools.StorageTool",
    "kafka-server-start.sh": MAIN_CLASS,
    "kafka-metadata-quorum.sh": "org.apache.kafka.tools.MetadataQuorumCommand",
}


def open_workstation(directory: pathlib.Path, stack: contextlib.ExitStack, kafka: str | None) -> Terminal:
    """Creates the hosts. The terminal has `on-host ID COMMAND...`, and the scripts of this Kafka release."""
    assert is_in_own_namespace()
    scripts = directory / "bin"
    scripts.mkdir()
    namespaces = {host_id: stack.enter_context(other_namespace("--uts")) for host_id in HOST_IDS}
    terminal = Terminal("workstation", directory, stack)
    terminal.run(f"PATH={scripts}:$PATH; ip link add name switch type bridge && {_up('switch', 254)}")
    _write_script(
        scripts / "on-host",
        f'cd {directory}/host-$1 && shift && exec nsenter --net --uts --target="$(cat namespace.pid)" "$@"',
    )
    for host_id, pid in namespaces.items():
        (directory / f"host-{host_id}").mkdir()
        (directory / f"host-{host_id}" / "namespace.pid").write_text(str(pid))
        # An address as the host name resolves without a name server.
        terminal.run(
            f"ip link add name port{host_id} type veth peer name eth0 netns {pid} && "
            f"ip link set dev port{host_id} master switch up && "
            f"on-host {host_id} sh -c 'hostname 10.0.0.{host_id} && {_up('eth0', host_id)}'"
        )
    if kafka is not None:
        flags = [*jvms.FLAGS, *jvms.archive_flags(kafka)]
        command = shlex.join(java_command(java(), jvms.release(kafka).class_path, flags))
        for name, main_class in _KAFKA_SCRIPTS.items():
            _write_script(scripts / name, f'exec {command} {main_class} "$@"')
    return terminal


def _up(interface: str, number: int) -> str:
    return f"ip address add 10.0.0.{number}/24 dev {interface} && ip link set dev {interface} up"


def _write_script(path: pathlib.Path, command: str) -> None:
    path.write_text(f"#!/bin/bash\n{command}\n")
    path.chmod(0o755)
