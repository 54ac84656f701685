"""What Quorate's tables say, in the words of KafkaSays.java: fact to text."""

from collections.abc import Iterator, Mapping
from typing import Final

from quorate.metadata.configs.keys import BROKER_KEYS, CLIENT_METRICS_KEYS, GROUP_KEYS, TOPIC_KEYS, ConfigKey
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.table import APIS
from quorate.metadata.records.control import KRAFT_VERSION
from quorate.metadata.records.features import (
    METADATA_VERSION,
    METADATA_VERSIONS,
    NEEDED_METADATA_VERSION,
    NEW_CLUSTER_METADATA_VERSION,
    SUPPORTED,
    default_features,
)
from quorate.network.security.sasl_server import SASL_KEYS
from tests.metadata.protocol.offered import BY_BROKERS, BY_CONTROLLERS, is_offered

_CONFIGS: Final[Mapping[str, Mapping[str, ConfigKey]]] = {
    "topic": TOPIC_KEYS,
    "broker": BROKER_KEYS,
    "group": GROUP_KEYS,
    "client-metrics": CLIENT_METRICS_KEYS,
}


def facts() -> dict[str, str]:
    """All that can be compared."""
    errors = {f"error {code.value}": code.name.upper() for code in ErrorCode}
    return {**errors, **dict(_apis()), **dict(config_facts(_CONFIGS)), **dict(_levels()), **dict(_features())}


def _apis() -> Iterator[tuple[str, str]]:
    for listener, served in (("broker", BY_BROKERS), ("controller", BY_CONTROLLERS)):
        for api in APIS.values():
            if api.key in served | SASL_KEYS and is_offered(api):
                yield f"api {listener} {api.key} {api.name}", f"{api.first}-{api.last}"


def config_facts(tables: Mapping[str, Mapping[str, ConfigKey]]) -> Iterator[tuple[str, str]]:
    for resource, keys in tables.items():
        for key in keys.values():
            default = " without default" if key.default is None else f" = {key.default}"
            value = " required" if key.required else default
            yield f"config {resource} {key.name}", key.type.name + value


def _levels() -> Iterator[tuple[str, str]]:
    for known in METADATA_VERSIONS.values():
        changes = ", changes metadata" if known.changes_metadata else ""
        yield f"level {METADATA_VERSION} {known.level}", known.name + changes
    for feature, levels in NEEDED_METADATA_VERSION.items():
        for level, needed in levels:
            yield f"level {feature} {level} needs {METADATA_VERSION}", str(needed)


def _features() -> Iterator[tuple[str, str]]:
    for feature, offered in SUPPORTED.items():
        yield f"feature {feature} levels", f"{offered.lowest}-{offered.highest}"
        yield f"feature {feature} default", _default(feature)


def _default(feature: str) -> str:
    """The level of a new cluster, and the metadata.version since which it is that."""
    if feature == METADATA_VERSION:
        return str(NEW_CLUSTER_METADATA_VERSION)
    if feature == KRAFT_VERSION:  # `storage format` knows no other
        return f"{SUPPORTED[KRAFT_VERSION].highest} since {SUPPORTED[METADATA_VERSION].lowest}"
    steps, last = [], 0
    for metadata_version in METADATA_VERSIONS:
        level = default_features(metadata_version).get(feature, 0)
        if level != last:
            steps.append(f"{level} since {metadata_version}")
        last = level
    return ", ".join(steps) or "0"
