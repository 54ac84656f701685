"""Resolves the effective value of a config, its source and its synonyms, as DescribeConfigs reports them.

The precedence (KIP-226) is: the resource's own override, this broker's dynamic config, the cluster-wide dynamic
default, the node's static configuration, and Kafka's default. Each level tries the key's synonyms in order.
Sensitive values are omitted.

The results differ from Kafka's in three cases. A topic's `retention.ms` that comes from `log.retention.hours` has
that source, whereas Kafka calls it a default. `log.retention.hours` shows its own value even while
`log.retention.ms` overrides it. A listener-prefixed key has the update mode of its base key.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping

import attrs
from immutables import Map

from quorate.metadata.configs.codes import ConfigSource, ConfigType, ResourceType, Scope
from quorate.metadata.configs.java_values import BLANKS, whole_number
from quorate.metadata.configs.keys import (
    CLIENT_METRICS_KEYS,
    GROUP_KEYS,
    GUARDRAIL_PREFIX,
    TOPIC_KEYS,
    ConfigKey,
    Synonym,
)
from quorate.metadata.configs.releases import (
    KAFKA_4,
    KafkaRelease,
)

_EMPTY: Mapping[str, str] = {}


@attrs.frozen(kw_only=True)
class ConfigSynonym:
    """One source of a value, with the key and the text in that source."""

    name: str
    value: str | None
    source: ConfigSource


@attrs.frozen(kw_only=True)
class EffectiveConfig:
    """One entry of DescribeConfigs. `synonyms`: every source that has a value, the effective one first."""

    name: str
    value: str | None
    source: ConfigSource
    synonyms: tuple[ConfigSynonym, ...]
    read_only: bool
    sensitive: bool
    type: ConfigType
    documentation: str

    @property
    def is_default(self) -> bool:
        return self.source is ConfigSource.DEFAULT


@attrs.frozen(kw_only=True)
class NodeConfigs:
    """One node's configs by level of precedence, as unparsed text."""

    broker_dynamic: Mapping[str, str] = _EMPTY
    cluster_dynamic: Mapping[str, str] = _EMPTY
    static: Mapping[str, str] = _EMPTY
    release: KafkaRelease = KAFKA_4
    """The release whose keys and defaults apply."""

    def levels(self) -> tuple[tuple[ConfigSource, Mapping[str, str]], ...]:
        """Returns each config source with its values, highest precedence first."""
        return (
            (ConfigSource.DYNAMIC_BROKER, self.broker_dynamic),
            (ConfigSource.DYNAMIC_DEFAULT_BROKER, self.cluster_dynamic),
            (ConfigSource.STATIC_BROKER, self.static),
        )

    def for_topics(self) -> NodeConfigs:
        """Returns only the configs that topics inherit. The result is hashable, so it can be the key of a cache."""
        names = self.release.topic_keys.synonym_names
        broker, cluster, static = (
            Map({name: level[name] for name in names if name in level}) for _, level in self.levels()
        )
        return NodeConfigs(
            broker_dynamic=broker, cluster_dynamic=cluster, static=static, release=self.release
        )


def effective_topic_value(name: str, overrides: Mapping[str, str], node: NodeConfigs) -> str | None:
    """Returns the effective value of a topic config as text, or None if it has no value."""
    key = node.release.topic_keys.by_name.get(name) or TOPIC_KEYS[name]
    return overrides[name] if name in overrides else _inherited_value(key, node)


def topic_defaults(node: NodeConfigs) -> dict[str, str]:
    """The node's topic defaults that differ from Kafka's."""
    inherited = ((key, _inherited_value(key, node)) for key in node.release.topic_keys.by_name.values())
    return {key.name: text for key, text in inherited if text is not None and text != key.default}


def effective_topic_configs(
    overrides: Mapping[str, str], node: NodeConfigs, names: Collection[str] | None = None
) -> list[EffectiveConfig]:
    """All configs of a topic, or the named ones."""
    return _resource_configs(node.release.topic_keys.by_name, ConfigSource.TOPIC, overrides, node, names)


def new_topic_configs(
    overrides: Mapping[str, str], node: NodeConfigs, names: Collection[str] | None = None
) -> list[EffectiveConfig]:
    """All or the named configs of a topic, as CreateTopics returns them: a value that was set keeps its spelling."""
    return [
        config
        if config.is_default
        else attrs.evolve(config, value=effective_topic_value(config.name, overrides, node))
        for config in effective_topic_configs(overrides, node, names)
    ]


def effective_group_configs(
    overrides: Mapping[str, str], node: NodeConfigs, names: Collection[str] | None = None
) -> list[EffectiveConfig]:
    """All configs of a group, or the named ones."""
    return _resource_configs(GROUP_KEYS.by_name, ConfigSource.GROUP, overrides, node, names)


def effective_client_metrics_configs(
    overrides: Mapping[str, str], names: Collection[str] | None = None
) -> list[EffectiveConfig]:
    """All configs of a client metrics subscription, or the named ones."""
    return _resource_configs(
        CLIENT_METRICS_KEYS.by_name, ConfigSource.CLIENT_METRICS, overrides, NodeConfigs(), names
    )


def effective_broker_configs(
    node: NodeConfigs,
    names: Collection[str] | None = None,
    own_keys: Mapping[str, ConfigKey] | None = None,
) -> list[EffectiveConfig]:
    """Returns all configs of one broker or controller, or the named ones. Unknown keys are included if they are
    set.

    `own_keys` defines Quorate's keys, which Kafka does not have.
    """
    set_names = {name for _, level in node.levels() for name in level}
    keys: dict[str, ConfigKey] = {**node.release.broker_keys.by_name, **(own_keys or {})}
    listed = {name for name, key in keys.items() if not key.hidden} | set_names
    return [
        _broker_config(name, keys.get(name) or node.release.key_for(ResourceType.BROKER, name), node)
        for name in sorted(listed)
        if not names or name in names
    ]


def cluster_default_configs(
    cluster_dynamic: Mapping[str, str], names: Collection[str] | None = None, release: KafkaRelease = KAFKA_4
) -> list[EffectiveConfig]:
    """The dynamic defaults of the whole cluster: only those that are set (the resource BROKER, "")."""
    node = NodeConfigs(cluster_dynamic=cluster_dynamic, release=release)
    return [
        attrs.evolve(
            config,
            synonyms=tuple(s for s in config.synonyms if s.source is ConfigSource.DYNAMIC_DEFAULT_BROKER),
        )
        for config in effective_broker_configs(node, names)
        if config.name in cluster_dynamic
    ]


def _resource_configs(
    keys: Mapping[str, ConfigKey],
    own_source: ConfigSource,
    overrides: Mapping[str, str],
    node: NodeConfigs,
    names: Collection[str] | None,
) -> list[EffectiveConfig]:
    """Returns the configs of a topic, group or subscription: each override, or else a synonym's value on the node."""
    listed = {name for name, key in keys.items() if not key.hidden}.union(overrides)
    return [
        _resource_config(name, keys.get(name), own_source, overrides, node)
        for name in sorted(listed)
        if not names or name in names
    ]


def _resource_config(
    name: str,
    key: ConfigKey | None,
    own_source: ConfigSource,
    overrides: Mapping[str, str],
    node: NodeConfigs,
) -> EffectiveConfig:
    sources: list[tuple[ConfigSource, Synonym, str]] = []
    if name in overrides:
        text = overrides[name]
        sources.append((own_source, Synonym(name), text if key is None else key.canonical(text)))
    if key is not None:
        sources += _sources(key.synonyms, node)
        if own_source is ConfigSource.GROUP and not key.synonyms and key.default is not None:
            sources.append((ConfigSource.DEFAULT, Synonym(name), key.default))
    value = None if key is None else key.default
    if sources:
        _, synonym, text = sources[0]
        value = _scaled(text, synonym.factor)
    return _describe_config(
        name, key, value, ((source, synonym.name, text) for source, synonym, text in sources)
    )


def _broker_config(name: str, key: ConfigKey | None, node: NodeConfigs) -> EffectiveConfig:
    if name.startswith(GUARDRAIL_PREFIX):
        key = ConfigKey(name=name, type=ConfigType.STRING, default=None, scope=Scope.CLUSTER_WIDE)
    synonyms: tuple[Synonym, ...] = (Synonym(name),)
    if key is not None and key.synonyms:
        synonyms = key.synonyms
    elif key is not None and key.name != name:
        synonyms = (Synonym(name), Synonym(key.name))
    sources = list(_sources(synonyms, node))
    # log.retention.ms and log.retention.hours are two keys: each shows its own value, not its synonym's.
    while sources and sources[0][1].name != name:
        sources.pop(0)
    value = key.default if key is not None and key.name == name else None
    if sources:
        value = sources[0][2]
    return _describe_config(
        name,
        key,
        value,
        ((source, synonym.name, text) for source, synonym, text in sources),
        read_only=key is None or key.scope is Scope.READ_ONLY,
    )


def _sources(synonyms: Collection[Synonym], node: NodeConfigs) -> Iterator[tuple[ConfigSource, Synonym, str]]:
    """The node's sources that have a value, by precedence; Kafka's defaults come last."""
    for source, level in node.levels():
        for synonym in synonyms:
            if synonym.name in level:
                yield source, synonym, level[synonym.name]
    for synonym in synonyms:
        key = node.release.broker_keys.by_name.get(synonym.name)
        if key is not None and key.default is not None:
            yield ConfigSource.DEFAULT, synonym, key.default


def _inherited_value(key: ConfigKey, node: NodeConfigs) -> str | None:
    for _, level in node.levels():
        for synonym in key.synonyms:
            if synonym.name in level:
                return _scaled(level[synonym.name], synonym.factor)
    return key.default


def _scaled(text: str, factor: int) -> str:
    """Converts hours or minutes to milliseconds. A negative result becomes -1, which means "no limit"."""
    if factor == 1:
        return text
    value = whole_number(text.strip(BLANKS))
    return text if value is None else str(max(value * factor, -1))


def _describe_config(
    name: str,
    key: ConfigKey | None,
    value: str | None,
    sources: Iterable[tuple[ConfigSource, str, str]],
    read_only: bool = False,
) -> EffectiveConfig:
    sensitive = key is None or key.sensitive
    hide: Callable[[str], str | None] = (lambda _: None) if sensitive else (lambda text: text)
    synonyms = tuple(
        ConfigSynonym(name=synonym, value=hide(text), source=source) for source, synonym, text in sources
    )
    return EffectiveConfig(
        name=name,
        value=None if sensitive or value is None or key is None else key.canonical(value),
        source=synonyms[0].source if synonyms else ConfigSource.DEFAULT,
        synonyms=synonyms,
        read_only=read_only,
        sensitive=sensitive,
        type=ConfigType.UNKNOWN if key is None else key.type,
        documentation="" if key is None else key.documentation,
    )
