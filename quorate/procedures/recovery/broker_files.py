"""Finds the server.properties changes that Kafka brokers need after a quorum recovery: new controller addresses,
and the removal of the controller role from combined nodes (pure).
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from quorate.disks.kafka_disks.effective import Configs
from quorate.disks.kafka_disks.inventory import Inventory
from quorate.metadata.configs.java_values import listener_name, split_list
from quorate.procedures.recovery.remarks import RecoveryRisk, RemarkKind

_VOTERS: Final = "controller.quorum.voters"
_SERVERS: Final = "controller.quorum.bootstrap.servers"
QUORUM_KEYS: Final = (_SERVERS, _VOTERS)


def configured_addresses(configs: Configs) -> list[str]:
    """Returns the addresses at which a broker looks for the active controller."""
    return split_list(configs.get(_SERVERS)) or [
        voter.partition("@")[2] for voter in split_list(configs.get(_VOTERS))
    ]


def unknown_addresses(addresses: Iterable[str], known: Iterable[str]) -> list[str]:
    """Returns the addresses that are not in `known`. It compares text, since names may resolve differently
    elsewhere.
    """
    lowered = {address.lower() for address in known}
    return [address for address in addresses if address.lower() not in lowered]


def config_file_remarks(inventories: Sequence[Inventory], servers: Sequence[str]) -> Iterator[RecoveryRisk]:
    """Yields a remark for each broker whose configuration must change.

    `servers` has the HOST:PORT of the new controllers, beginning with the first voter. It is empty if they are not
    known yet.
    """
    for inventory in inventories:
        if changes := [*_role_changes(inventory.file), *_quorum_changes(inventory.file, servers)]:
            text = f"in {inventory.server_properties} on {inventory.host}, {'; '.join(changes)}"
            yield RecoveryRisk(RemarkKind.BROKER_FILE, f"broker {inventory.broker_id}", text)


def _is_combined(file: Configs) -> bool:
    return "controller" in split_list(file.get("process.roles"))


def _role_changes(file: Configs) -> Iterator[str]:
    """Yields the changes that make a combined node a broker. Kafka rejects a controller listener on such a node."""
    if not _is_combined(file):
        return
    yield "set process.roles=broker, or the combined nodes bootstrap an EMPTY cluster"
    controller_listeners = {name.upper() for name in split_list(file.get("controller.listener.names"))}
    for key in ("listeners", "advertised.listeners"):
        listeners = split_list(file.get(key))
        broker_listeners = [
            listener for listener in listeners if listener_name(listener) not in controller_listeners
        ]
        if broker_listeners != listeners:
            yield f"set {key}={','.join(broker_listeners)}" if broker_listeners else f"remove {key}"


def _quorum_changes(file: Configs, servers: Sequence[str]) -> Iterator[str]:
    is_static = bool(split_list(file.get(_VOTERS)))
    if is_static:
        yield f"remove {_VOTERS}"
    configured = split_list(file.get(_SERVERS))
    if (configured or is_static) and unknown_addresses(servers, configured):
        yield f"set {_SERVERS}={','.join(servers)}"
