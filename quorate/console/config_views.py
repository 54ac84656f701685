"""Describes the configs of a topic or a broker for the web console's tables and its config editor (pure)."""

import functools
import importlib.resources
import json
import re
from collections.abc import Iterator, Mapping
from typing import Final

from quorate.console.query import Document, Query
from quorate.history.state import MIN_ISR
from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.configs.effective import (
    ConfigSynonym,
    EffectiveConfig,
    NodeConfigs,
    effective_broker_configs,
    effective_topic_configs,
)
from quorate.metadata.configs.keys import GUARDRAIL_PREFIX, TOPIC_KEYS, TOPIC_KEYS_3_9, base_name
from quorate.metadata.configs.releases import KAFKA_3_9
from quorate.metadata.configs.validation import is_dynamic_broker_key
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.features import ELR_VERSION

_SOURCES: Final = {
    ConfigSource.TOPIC: "this topic",
    ConfigSource.DYNAMIC_BROKER: "this broker",
    ConfigSource.DYNAMIC_DEFAULT_BROKER: "all brokers",
    ConfigSource.DEFAULT: "Kafka's default",
}
_TLS_PROTOCOLS: Final = (1, 3)
"""The ids of the security protocols SSL and SASL_SSL."""

# `KAFKA_3_9` differs from Kafka 4 only in the broker keys that topics inherit. These are the other differences.
_DEFAULTS_OF_3_9: Final = {"metric.reporters": "", "num.recovery.threads.per.data.dir": "1"}
_DYNAMIC_SINCE_4: Final = re.compile(
    r"(config|cordoned|errors|follower\.fetch|group|share|remote\.list|remote\.log\.reader)\.|remote\..*pool\.size"
)


@functools.cache
def _descriptions() -> dict[str, str]:
    """A short description of each dynamic config. A broker key shares that of the topic key that inherits from it."""
    file = importlib.resources.files("quorate.console").joinpath("config_descriptions.json")
    written: dict[str, str] = json.loads(file.read_bytes())
    keys = (*TOPIC_KEYS.values(), *TOPIC_KEYS_3_9.values())
    return {synonym.name: written.get(key.name, "") for key in keys for synonym in key.synonyms} | written


def description(key: str) -> str:
    return _descriptions().get(base_name(key), "")


def _default(image: MetadataImage, name: str, declared: str | None) -> str | None:
    """Returns the default in effect: `log.retention.ms` declares none, and falls back to a key in hours."""
    if name in _DEFAULTS_OF_3_9 and image.cluster.kafka_release is KAFKA_3_9:
        return _DEFAULTS_OF_3_9[name]
    if declared is not None:
        return declared
    heirs = (key for key in TOPIC_KEYS.values() if key.synonyms and key.synonyms[0].name == name)
    return next((key.default for key in heirs), None)


def topic_configs(image: MetadataImage, name: str) -> list[Document]:
    own = dict(image.configs.of(TOPIC, name))
    return [_row(image, config, own) for config in effective_topic_configs(own, _node(image, None))]


def broker_configs(image: MetadataImage, id: int | None) -> list[Document]:
    """Returns the dynamic configs of one broker, or of all. The log knows nothing about the static ones."""
    node = _node(image, id)
    written = {**node.cluster_dynamic, **node.broker_dynamic}
    settable = set(_broker_keys(image, id))
    return [
        _row(image, config, written)
        for config in effective_broker_configs(node)
        if (config.name in written or config.name in settable)
        and not config.name.startswith(GUARDRAIL_PREFIX)
    ]


def editable_keys(query: Query) -> Document:
    """Returns the keys that the console can set on a topic, on one broker or on all brokers."""
    image = query.state.image
    release = image.cluster.kafka_release
    if "topic" in query.parameters:
        resource, rows = TOPIC, topic_configs(image, query.text("topic"))
        names = [name for name, key in release.topic_keys.items() if not key.hidden]
    else:
        resource, rows = BROKER, broker_configs(image, query.number("broker"))
        names = sorted(_broker_keys(image, query.number("broker")))
    current = {row["key"]: row for row in rows if not row["is_default"]}
    return {
        "keys": [
            {
                "key": name,
                "description": description(name),
                "default": _default(image, name, key.default),
                "allowed": key.allowed,
                "current": current.get(name),
            }
            for name in names
            if (key := release.key_for(resource, name)) and not key.sensitive
        ]
    }


def _broker_keys(image: MetadataImage, id: int | None) -> Iterator[str]:
    release = image.cluster.kafka_release
    broker = None if id is None else image.cluster.broker(id)
    prefixes = [
        f"listener.name.{listener.name.lower()}."
        for listener in (broker.listeners if broker else ())
        if listener.security_protocol in _TLS_PROTOCOLS
    ]
    for name in release.broker_keys:
        if release is KAFKA_3_9 and _DYNAMIC_SINCE_4.match(name):
            continue
        if name == MIN_ISR and id is not None and image.features.level(ELR_VERSION) > 0:
            continue  # eligible leader replicas need one value for all brokers
        if is_dynamic_broker_key(name, per_broker=id is not None, release=release):
            yield name
        elif name.startswith(("ssl.keystore.", "ssl.truststore.")):
            yield from (prefix + name for prefix in prefixes)


def _node(image: MetadataImage, id: int | None) -> NodeConfigs:
    return NodeConfigs(
        broker_dynamic={} if id is None else dict(image.configs.of(BROKER, str(id))),
        cluster_dynamic=dict(image.configs.of(BROKER, "")),
        release=image.cluster.kafka_release,
    )


def _row(image: MetadataImage, config: EffectiveConfig, written: Mapping[str, str]) -> Document:
    def text(entry: EffectiveConfig | ConfigSynonym) -> str | None:
        is_default = entry.source is ConfigSource.DEFAULT
        return _default(image, entry.name, entry.value) if is_default else entry.value

    overridden = (
        f"{synonym.name}={text(synonym)} ({_SOURCES[synonym.source]})"
        for synonym in config.synonyms[1:]
        if synonym.source is not config.source and not config.sensitive
    )
    return {
        "key": config.name,
        "description": description(config.name),
        "value": written.get(config.name, text(config)),
        "source": _SOURCES[config.source],
        "is_default": config.is_default,
        "is_sensitive": config.sensitive,
        "overrides": next(overridden, ""),
    }
