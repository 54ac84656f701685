"""A controller's configuration with listeners on chosen ports, and a check that a port is free again."""

import pathlib
import socket

from quorate.controller.config import ControllerConfig


def config(tmp_path: pathlib.Path, *ports: int, **settings: str) -> ControllerConfig:
    names = [f"C{index}" for index, _ in enumerate(ports)]
    return ControllerConfig.of(
        {
            "process.roles": "controller",
            "node.id": "1",
            "metadata.log.dir": str(tmp_path),
            "listeners": ",".join(
                f"{name}://127.0.0.1:{port}" for name, port in zip(names, ports, strict=True)
            ),
            "controller.listener.names": ",".join(names),
            "listener.security.protocol.map": ",".join(f"{name}:PLAINTEXT" for name in names),
            "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
            **{name.replace("_", "."): value for name, value in settings.items()},
        }
    )


def can_be_bound(port: int) -> bool:
    """Whether another server can listen on the port."""
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True
