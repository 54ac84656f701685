"""Reads a cluster's topic and broker configs to warn which topics would lose messages through a config change, such
as a shorter retention.

The brokers themselves are asked for their defaults. A controller does not know their static configuration, and the
synonyms in Kafka's description of a topic can omit `log.retention.hours`.
"""

import contextlib
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.client.config_losses import (
    Layers,
    Values,
    altered,
    broker_keys,
    inherited,
    losses,
    removal_losses,
    topic_losses,
    topics_text,
)
from quorate.admin.client.configs import describe_request, node_configs_request
from quorate.admin.client.impact import Impact
from quorate.admin.client.reader import ClusterReader, NoSource
from quorate.admin.client.session import Session, call_nodes
from quorate.admin.client.topic_batches import in_parts
from quorate.metadata.configs.codes import AlterOperation, ConfigSource, ResourceType
from quorate.metadata.configs.losses import LOSSES, UNCLEAN_ELECTION
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import (
    DescribeConfigsResult,
    IncrementalAlterableConfig,
)
from quorate.network.addresses import Address
from quorate.network.connection import Failure

_Changes = Sequence[IncrementalAlterableConfig]
_ALL_BROKERS: Final = ""
_UNKNOWN_DEFAULTS_WARNING: Final = (
    "not every broker has described its defaults, so this may delete more messages than shown. "
    "That needs running brokers, and DESCRIBE_CONFIGS on the cluster"
)


@attrs.frozen
class _Topic:
    own: Values
    effective: Values
    """The effective configs, according to the node that responded."""


async def topic_config_impact(session: Session, names: Sequence[str], changes: _Changes) -> Impact:
    """Returns the impact of changing these topics' configs: a warning for each way that they lose messages."""
    changes = [change for change in changes if change.name in LOSSES]
    if not names or not changes:
        return Impact()
    topics, unread = await describe_topics(session, names)
    warnings = _unread_warnings(unread)
    brokers, is_complete = await _brokers(ClusterReader(session))
    fallbacks = [inherited(layers) for layers in brokers.values()]
    assumed = {} if fallbacks else inherited(await cluster_defaults(session))
    deleted = {change.name for change in changes if change.config_operation == AlterOperation.DELETE}
    topics_by_loss: defaultdict[str, set[str]] = defaultdict(set)
    for name, topic in topics.items():
        if not is_complete and deleted & topic.own.keys():
            warnings.append(_UNKNOWN_DEFAULTS_WARNING)
        described = {
            key: text for key, text in topic.effective.items() if key not in (*topic.own, UNCLEAN_ELECTION)
        }
        for fallback in fallbacks or [assumed | described]:
            for loss in topic_losses(fallback, topic.own, altered(topic.own, changes)):
                topics_by_loss[loss].add(name)
    return Impact(
        warnings=[
            *warnings,
            *(f"{topics_text(affected)}: {loss}" for loss, affected in topics_by_loss.items()),
        ]
    )


async def broker_config_impact(session: Session, names: Sequence[str], changes: _Changes) -> Impact:
    """Returns the impact of changing broker configs. `names` has broker ids, and "" for the cluster-wide default."""
    changes = [change for change in changes if change.name in broker_keys()]
    if not names or not changes:
        return Impact()
    reader = ClusterReader(session)
    brokers, is_complete = await _brokers(reader)
    warnings = [] if is_complete else [_UNKNOWN_DEFAULTS_WARNING]
    topics_by_broker: defaultdict[str, set[str]] = defaultdict(set)
    for (topic, _), partition in (await reader.partitions()).items():
        for holder in (_ALL_BROKERS, *map(str, partition.replicas)):
            topics_by_broker[holder].add(topic)
    topics, unread = await describe_topics(session, sorted(topics_by_broker[_ALL_BROKERS]))
    warnings += [*_unread_warnings(unread), *(gap.text for gap in reader.gaps)]
    assumed = dict.fromkeys(names, await cluster_defaults(session))
    if is_complete:
        assumed.pop(_ALL_BROKERS, None)
    topics_by_loss: dict[str, set[str]] = {}
    for broker, layers in (assumed | brokers).items():
        changed = dict(layers)
        for name, source in (
            (_ALL_BROKERS, ConfigSource.DYNAMIC_DEFAULT_BROKER),
            (broker, ConfigSource.DYNAMIC_BROKER),
        ):
            if name in names:
                changed[source] = altered(layers.get(source, {}), changes)
        before, after = inherited(layers), inherited(changed)
        shared = (
            layers.get(ConfigSource.DYNAMIC_DEFAULT_BROKER, {}),
            changed.get(ConfigSource.DYNAMIC_DEFAULT_BROKER, {}),
        )
        unknown = [*removal_losses(*shared, after)]
        for loss in (*losses(before, after), *unknown):
            topics_by_loss.setdefault(loss, set())
        for topic in topics_by_broker[broker] & topics.keys():
            overrides = topics[topic].own
            inherited_losses = () if UNCLEAN_ELECTION in overrides else unknown
            for loss in (*losses({**before, **overrides}, {**after, **overrides}), *inherited_losses):
                topics_by_loss.setdefault(loss, set()).add(topic)
    return Impact(
        warnings=[
            *warnings,
            *(f"{topics_text(affected)}: {loss}" for loss, affected in topics_by_loss.items()),
        ]
    )


async def describe_topics(session: Session, names: Sequence[str]) -> tuple[dict[str, _Topic], list[str]]:
    """Returns the configs of these topics, and the names of the topics that may exist but could not be described."""
    topics, unread = {}, []
    for part in in_parts(names):
        for result in (
            await session.write(describe_request(ResourceType.TOPIC, part, LOSSES, synonyms=True))
        ).results:
            if result.error_code is ErrorCode.none:
                effective = {config.name: config.value or "" for config in result.configs}
                topics[result.resource_name] = _Topic(
                    layers_of(result).get(ConfigSource.TOPIC, {}), effective
                )
            elif result.error_code is not ErrorCode.unknown_topic_or_partition:
                unread.append(result.resource_name)
    return topics, unread


def _unread_warnings(topics: Collection[str]) -> list[str]:
    warning = f"could not read what this destroys in {topics_text(topics)}: that needs DESCRIBE_CONFIGS"
    return [warning] if topics else []


async def _brokers(reader: ClusterReader) -> tuple[dict[str, Layers], bool]:
    """Returns the configs of the running brokers that describe them, and whether all did."""
    addresses = await broker_addresses(reader)
    configs = await broker_layers(reader.session, addresses)
    return configs, bool(configs) and len(configs) == len(addresses)


async def broker_layers(session: Session, addresses: Mapping[str, Address], *keys: str) -> dict[str, Layers]:
    """Returns the defaults of `LOSSES`, and these other configs, of each broker that describes them."""
    configs = {}
    requests = {
        id: (addresses[id], node_configs_request(id, *broker_keys(), *keys, synonyms=True))
        for id in sorted(addresses)
    }
    for id, response in (await call_nodes(requests, session.request_options)).items():
        if not isinstance(response, Failure) and response.results[0].error_code is ErrorCode.none:
            configs[id] = layers_of(response.results[0])
    return configs


async def broker_addresses(reader: ClusterReader) -> Mapping[str, Address]:
    """Returns the unfenced brokers' addresses by id, or none if nothing lists them."""
    with contextlib.suppress(NoSource):
        return {str(id): address for id, address in (await reader.unfenced_addresses()).items()}
    return {}


async def cluster_defaults(session: Session) -> Layers:
    response = await session.write(node_configs_request(_ALL_BROKERS, *broker_keys(), synonyms=True))
    return layers_of(response.results[0])


def layers_of(result: DescribeConfigsResult) -> Layers:
    layers: defaultdict[int, dict[str, str]] = defaultdict(dict)
    for config in result.configs:
        if config.value is not None and not config.synonyms:
            layers[config.config_source][config.name] = config.value
        for synonym in config.synonyms:
            if synonym.value is not None:
                layers[synonym.source][synonym.name] = synonym.value
    return layers
