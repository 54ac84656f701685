"""Derives the configuration with which a Kafka node in combined mode continues as a plain broker.

Only the lines that concern the controller change. The node keeps its id, its directories and all other lines, with
their comments.
"""

import pathlib
from typing import Final

from quorate.controller.mixed.compared_settings import AUTO_JOIN
from quorate.metadata.configs.java_values import listener_name
from quorate.metadata.path_checks import is_file
from quorate.network.addresses import Address, servers_of_voters
from quorate.procedures.mixed_quorum.kafka_files import KafkaFile, create_private_file
from quorate.server.config.files import escaped, read_statements

_VOTERS: Final = "controller.quorum.voters"
_SERVERS: Final = "controller.quorum.bootstrap.servers"


def broker_path(kafka: KafkaFile, controller_file: pathlib.Path) -> pathlib.Path:
    return controller_file.with_name(f"kafka-broker-{kafka.node_id}.properties")


def broker_content(kafka: KafkaFile, controller: Address) -> bytes:
    """Returns the broker's file. `controller` is the address of the controller that replaces the node's own.

    Raises:
        Refused: a value that must change is not available.
    """
    changes = _changes(kafka, controller)
    lines = [
        f"# Written by `quorate quorum check-controller` from {str(kafka.path)!a}, without the controller role.\n",
        *(f"{key}={escaped(value)}\n" for key, value in changes.items() if value),
        "\n",
        *(text for key, text in read_statements(kafka.path) if key not in changes),
    ]
    return "".join(lines).encode("utf-8", "surrogateescape")


def write_broker_file(path: pathlib.Path, content: bytes) -> bool:
    """Writes the file, unless it exists. Returns whether it has this content now."""
    try:
        create_private_file(path, content)
    except FileExistsError:
        try:
            return is_file(path) and path.stat().st_size == len(content) and path.read_bytes() == content
        except OSError:
            return False
    return True


def _changes(kafka: KafkaFile, controller: Address) -> dict[str, str]:
    """Returns the new value of each key that changes. An empty one removes the key."""
    # Kafka refuses a plain broker whose id is among the static voters.
    servers = kafka.listed(_SERVERS) or (servers_of_voters(kafka.listed(_VOTERS)) or "").split(",")
    changes = {
        "process.roles": "broker",
        _SERVERS: ",".join(dict.fromkeys(filter(None, [*servers, str(controller)]))),
        _VOTERS: "",
        AUTO_JOIN: "",
    }
    names = {name.upper() for name in kafka.listed("controller.listener.names")}
    for key in ("listeners", "advertised.listeners", "early.start.listeners"):
        entries = kafka.listed(key)
        kept = [entry for entry in entries if listener_name(entry) not in names]
        if kept != entries:
            changes[key] = ",".join(kept)
    return changes
