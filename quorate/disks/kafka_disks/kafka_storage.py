"""`quorate storage format --kafka-broker`: formats the log directories of a Kafka broker.

Equals `kafka-storage format` for a broker, without the bootstrap snapshot, which brokers since 3.9 do not need.
"""

import pathlib
import random
from typing import Final

import attrs

from quorate.disks.kafka_disks.kafka_broker_files import write_meta
from quorate.disks.kafka_disks.meta_properties import META, read_meta_values
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles
from quorate.network.security.file_names import parse_path
from quorate.server.config.files import read

_DIRECTORY_KEYS: Final = ("log.dirs", "log.dir")
_KEYS: Final = ("process.roles", "node.id", "metadata.log.dir", *_DIRECTORY_KEYS)


@attrs.frozen(kw_only=True)
class LogDirectory:
    """One log directory of a formatted broker."""

    path: pathlib.Path
    id: str
    already_formatted: bool


@attrs.frozen(kw_only=True)
class FormattedBroker:
    """A broker whose log directories all have their meta.properties."""

    id: int
    directories: tuple[LogDirectory, ...]


def format_kafka_broker(
    config: pathlib.Path, cluster_id: str, *, ignore_formatted: bool, rng: random.Random
) -> FormattedBroker:
    """Writes meta.properties into every log directory that the configuration names.

    Raises:
        InvalidSettings: it cannot be read.
        Refused: it is not a broker's configuration, or a directory belongs to another node, or is already formatted.
    """
    raw = read(config).cleaned(lambda key: key in _KEYS)
    raw.check()
    values = {key: text.value.strip() for key, text in raw.texts.items()}
    broker_id = _broker_id(config, values)
    directories = _directories(config, values)
    identities = {directory: read_meta_values(directory) for directory in directories}
    for directory, identity in identities.items():
        _check_directory(directory, identity, cluster_id, broker_id, ignore_formatted=ignore_formatted)
    formatted = []
    for directory, identity in identities.items():
        directory_id = identity.get("directory.id")
        if directory_id is None:
            RealFiles().make_directory(directory)
            directory_id = write_meta(directory, cluster_id=cluster_id, broker_id=broker_id, rng=rng)
        formatted.append(LogDirectory(path=directory, id=directory_id, already_formatted=bool(identity)))
    return FormattedBroker(id=broker_id, directories=tuple(formatted))


def _broker_id(config: pathlib.Path, values: dict[str, str]) -> int:
    roles, id = values.get("process.roles", ""), values.get("node.id", "")
    if roles != "broker" or not id.isdecimal():
        raise Refused(
            "This is not the configuration of a Kafka broker.",
            where=str(config),
            why=f"it has process.roles={roles or '(nothing)'} and node.id={id or '(nothing)'}",
            remedy="set process.roles=broker and a unique node.id",
        )
    return int(id)


def _directories(config: pathlib.Path, values: dict[str, str]) -> list[pathlib.Path]:
    configured = next((values[key] for key in _DIRECTORY_KEYS if values.get(key)), "")
    paths = [
        part.strip() for part in (*configured.split(","), values.get("metadata.log.dir", "")) if part.strip()
    ]
    if not paths:
        raise Refused(
            "The configuration has no log directory.",
            where=str(config),
            why="neither log.dirs nor log.dir is set",
            remedy="set log.dirs to one or more directories, comma-separated",
        )
    try:
        return [parse_path(path) for path in dict.fromkeys(paths)]
    except ValueError as error:
        raise Refused(
            "The configuration has no log directory.", where=str(config), why=f"{configured}: {error}"
        ) from None


def _check_directory(
    directory: pathlib.Path,
    identity: dict[str, str],
    cluster_id: str,
    broker_id: int,
    *,
    ignore_formatted: bool,
) -> None:
    if not identity:
        return
    owner = (identity.get("cluster.id"), identity.get("node.id"))
    if owner != (cluster_id, str(broker_id)):
        raise Refused(
            "A log directory belongs to another node.",
            where=str(directory / META),
            why=f"it belongs to node {owner[1]} of cluster {owner[0]}, not to broker {broker_id} of {cluster_id}",
            remedy="use separate directories for each broker; a broker that moves to another cluster needs "
            "empty ones",
        )
    if not ignore_formatted:
        raise Refused(
            "A log directory is already formatted.",
            where=str(directory / META),
            why="it belongs to this broker",
            remedy="start the broker, or add --ignore-formatted to format only the others",
        )
