"""Infers the software of each node from its registration (pure).

No node reports its release. But each Kafka release supports a newer metadata.version than the one before it.
"""

from typing import Any, Final

from quorate.metadata.records.features import (
    METADATA_VERSION,
    METADATA_VERSIONS,
    SNAPSHOT_FORMAT,
    release_name,
)

_NEWEST: Final = max(METADATA_VERSIONS)


def node_releases(registrations: dict[str, Any]) -> list[dict[str, Any]] | None:
    """Returns an item for each node in the JSON of `image cat /cluster`, or None if that is an error."""
    if "entries" not in registrations:
        return None
    cluster = registrations["entries"][0]["value"]
    return [
        {"role": role, "id": node["id"], **_software(node)}
        for role in ("controller", "broker")
        for node in cluster[f"{role}s"].values()
    ]


def _software(node: dict[str, Any]) -> dict[str, str | None]:
    features = node["supportedFeatures"]
    if SNAPSHOT_FORMAT in features:
        return {"kind": "quorate", "release": None}
    level = features.get(METADATA_VERSION, {}).get("max", 0)
    if not level or node.get("isMigratingZkBroker"):  # which registers only the level that it uses
        return {"kind": "kafka", "release": None}
    newer = f"newer than {release_name(_NEWEST)}"
    return {"kind": "kafka", "release": newer if level > _NEWEST else release_name(level)}
