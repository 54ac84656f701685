"""Parses the meta.properties of a Kafka log directory, which holds the cluster id, node id and directory id.

Kafka reads the file with java.util.Properties, so quotation marks and a `#` are parts of a value.
"""

import codecs
import contextlib
import pathlib
import re
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.disks.kafka_disks.segments import Unreadable
from quorate.metadata.ids import is_uuid_text
from quorate.metadata.path_checks import exists
from quorate.server.config import files as config_files
from quorate.server.config.settings import InvalidSettings

META: Final = "meta.properties"

_SALVAGED_BYTES: Final = 64 * 1024
_NUMBER: Final = re.compile(r"[0-9]{1,10}")


@attrs.frozen(kw_only=True)
class Meta:
    """The parsed contents of meta.properties."""

    version: int
    broker_id: int
    cluster_id: str | None
    directory_id: str | None


def read_meta_values(directory: pathlib.Path) -> dict[str, str]:
    """Reads a directory's meta.properties. Returns an empty dict if the file is missing.

    Raises:
        InvalidSettings: the file cannot be read.
    """
    path = directory / META
    if not exists(path):
        return {}
    return {key: text.value.strip() for key, text in config_files.read_properties(path).items()}


def salvage_meta_values(directory: pathlib.Path) -> dict[str, str]:
    """As `read_meta_values`, but it skips damaged lines if the cluster and the node are still named.

    Kafka starts with such a file, for example with zeros at its end after a crash.
    """
    try:
        return read_meta_values(directory)
    except InvalidSettings:
        values = _intact_pairs(directory / META)
        if not {"cluster.id", node_id_key(values)} <= values.keys():
            raise
        return values


def _intact_pairs(path: pathlib.Path) -> dict[str, str]:
    values: dict[str, str] = {}
    with contextlib.suppress(OSError), path.open("rb") as file:
        for line in file.read(_SALVAGED_BYTES).removeprefix(codecs.BOM_UTF8).splitlines():
            with contextlib.suppress(InvalidSettings):
                texts = config_files.parse_properties(line.decode("latin-1"), str(path)).texts
                values |= {key: text.value.strip() for key, text in texts.items()}
    return values


def node_id_key(values: Mapping[str, str]) -> str:
    """Returns the key that holds the node's id. If a file has both keys, its version decides, as in Kafka."""
    if "broker.id" not in values:
        return "node.id"
    if "node.id" in values and values.get("version") == "1":
        return "node.id"
    return "broker.id"


def parse_exact_meta(path: str, data: bytes) -> Meta:
    """Parses meta.properties strictly, because a migration replaces the file and would drop unknown keys.

    Raises:
        Unreadable
    """
    try:
        texts = config_files.parse_properties(data.decode("latin-1"), path).texts
    except InvalidSettings as error:
        raise Unreadable(path, "it is not a .properties file as Kafka writes it") from error
    values = {key: text.value for key, text in texts.items()}
    version = values.get("version")
    if version not in ("0", "1"):
        raise Unreadable(path, f"its version is {version!r:.30}, not 0 or 1")
    key = "broker.id" if version == "0" else "node.id"
    if not _NUMBER.fullmatch(values.get(key, "")) or int(values[key]) >= 2**31:
        raise Unreadable(path, f"its {key} is {values.get(key)!r:.30}, not a broker's id")
    if extra := sorted(values.keys() - {"version", key, "cluster.id", "directory.id"}):
        raise Unreadable(path, f"it has the unknown key {extra[0]!r:.60}")
    directory_id, cluster_id = values.get("directory.id"), values.get("cluster.id")
    if directory_id is not None and not is_uuid_text(directory_id):
        raise Unreadable(path, f"its directory.id {directory_id!r:.60} is not an id")
    if cluster_id is not None and (not cluster_id or cluster_id != cluster_id.strip()):
        raise Unreadable(path, f"its cluster.id {cluster_id!r:.60} is empty or has blanks around it")
    return Meta(
        version=int(version), broker_id=int(values[key]), cluster_id=cluster_id, directory_id=directory_id
    )
