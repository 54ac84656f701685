"""The configuration of a node, and a client that writes numbers to it. The guest and the host both use them.

The clients send raw bytes, which spares the guest the import of a library.
"""

import re
import socket
import struct
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, Self

PATIENCE_S: Final = 180
"""A timeout that only a hang exceeds."""

_CONTROLLER: Final = """\
process.roles = "controller"
node.id = {node_id}
metadata.log.dir = "{directory}"
listeners = "CONTROLLER://127.0.0.1:{port}"
controller.listener.names = "CONTROLLER"
listener.security.protocol.map = "CONTROLLER:PLAINTEXT"
controller.quorum.bootstrap.servers = "{servers}"
quorate.bootstrap.voters = "{voters}"
authorizer.class.name = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
super.users = "User:ANONYMOUS"
metadata.max.idle.interval.ms = 0
"""
_MEMBER: Final = """\
dataDir={directory}
clientPort={port}
clientPortAddress=127.0.0.1
admin.enableServer=false
"""
SMALL_FILES: Final = {
    "controller": """\
metadata.log.segment.ms = 300
metadata.log.max.record.bytes.between.snapshots = 8000
metadata.max.retention.bytes = 20000
""",
    "zookeeper": """\
quorate.segment.bytes=6000
quorate.snapshot.after.bytes=8000
quorate.retention.bytes=20000
""",
}
"""With these settings, a few writes roll a segment, cause a snapshot, and make old files expire."""


def node_arguments(
    role: str, directory: Path, ports: list[int], node_id: int = 1, settings: str = "", *, configs: Path
) -> list[str]:
    """Writes a node's configuration into `configs`, and returns its command line. Node N listens on the Nth port."""
    servers = [f"127.0.0.1:{port}" for port in ports]
    text = (_CONTROLLER if role == "controller" else _MEMBER).format(
        node_id=node_id,
        directory=directory,
        port=ports[node_id - 1],
        servers=",".join(servers),
        voters=",".join(f"{number}@{server}" for number, server in enumerate(servers, 1)),
    )
    config = configs / (f"{node_id}.toml" if role == "controller" else "zoo.cfg")
    config.write_text(text + settings)
    return [role, "start", str(config)]


def name_of(number: int) -> bytes:
    """What a write stores, and so what a log that has it contains."""
    return b"write-%08d" % number


def _padding(number: int) -> bytes:
    return b"x" * (number * 397 % 2000)


class Client:
    """A connection to a node. Both protocols put a length before each message."""

    def __init__(self, port: int) -> None:
        self.port = port
        self._socket = socket.create_connection(("127.0.0.1", port), PATIENCE_S)
        self._reader = self._socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._reader.close()
        self._socket.close()

    def send(self, request: bytes) -> None:
        self._socket.sendall(struct.pack(">i", len(request)) + request)

    def call(self, request: bytes) -> bytes:
        self.send(request)
        if len(size := self._reader.read(4)) < 4:
            raise ConnectionError("the node has closed the connection")
        return self._reader.read(int.from_bytes(size))

    def begin(self) -> None:
        """Raises ConnectionError unless the node accepts writes, and so has replayed its log."""
        raise NotImplementedError

    def write(self, number: int) -> None:
        """Raises ConnectionError unless the node acknowledges the write."""
        raise NotImplementedError

    def listing(self) -> bytes:
        raise NotImplementedError

    def stored(self) -> set[int]:
        """The numbers of the writes that the node has."""
        return set(map(int, re.findall(rb"write-(\d{8})", self.listing())))


class ControllerClient(Client):
    """A write is one ACL (CreateAcls and DescribeAcls, version 1)."""

    def begin(self) -> None:
        self.write(0)

    def write(self, number: int) -> None:
        if self.call(self.creation(number))[12:14] != bytes(2):
            raise ConnectionError("it is not the active controller")

    def creation(self, number: int) -> bytes:
        texts = name_of(number) + _padding(number), b"User:a", b"*"
        name, principal, host = (struct.pack(">h", len(text)) + text for text in texts)
        return struct.pack(">hhihi", 30, 1, 0, -1, 1) + b"\2" + name + b"\3" + principal + host + b"\3\3"

    def listing(self) -> bytes:
        reply = self.call(struct.pack(">hhihbhbhhbb", 29, 1, 0, -1, 1, -1, 1, -1, -1, 1, 1))
        if reply[8:10] != bytes(2):
            raise ConnectionError("it does not list its ACLs")
        return reply


class MemberClient(Client):
    """A write is one znode (create and getChildren)."""

    def begin(self) -> None:
        self.call(struct.pack(">iqiq", 0, 0, PATIENCE_S * 1000, 0) + self._text(bytes(16)))

    def write(self, number: int) -> None:
        znode = self._text(b"/" + name_of(number)) + self._text(_padding(number))
        acl = struct.pack(">ii", 1, 31) + self._text(b"world") + self._text(b"anyone")
        if self.call(struct.pack(">ii", 1, 1) + znode + acl + bytes(4))[12:16] != bytes(4):
            raise ConnectionError("it has refused the znode")

    def listing(self) -> bytes:
        return self.call(struct.pack(">ii", 1, 8) + self._text(b"/") + b"\0")

    @staticmethod
    def _text(value: bytes) -> bytes:
        return struct.pack(">i", len(value)) + value


class NotServingError(Exception):
    """A node has exited, or no leader has emerged."""


def at_leader[Result](
    role: str, ports: Sequence[int], check_running: Callable[[], None], action: Callable[[Client], Result]
) -> Result:
    """Tries the ports until the action succeeds at a node that accepts writes."""
    deadline = time.monotonic() + PATIENCE_S
    while time.monotonic() < deadline:
        check_running()
        for port in ports:
            try:
                with (ControllerClient if role == "controller" else MemberClient)(port) as client:
                    client.begin()
                    return action(client)
            except ConnectionError:
                continue
        time.sleep(0.2)
    raise NotServingError(f"no node accepts writes after {PATIENCE_S} s")
