"""Reads the values that a write will replace, so that a command can say what it has changed.

The active controller is asked if the session reaches it, and otherwise the broker that will forward the write.
A failed read never stops the write, because a principal may change what it may not describe.
"""

import contextlib
from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from typing import Final

import attrs

from quorate.admin.client.brokers import LIST_CONTROLLERS
from quorate.admin.client.config_impact import broker_addresses
from quorate.admin.client.configs import resources_request
from quorate.admin.client.guardrails import REQUEST_ERRORS
from quorate.admin.client.partitions import NO_TOPICS
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.changes import StoredConfigs
from quorate.cluster.node_client import API_VERSIONS
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.configs import DescribeConfigsResponse, DescribeConfigsResult
from quorate.network.addresses import Address
from quorate.network.sides import Side

type ConfigResource = tuple[int, str]
"""A resource's type and name. The empty name of a broker is the cluster-wide default."""

_SHARE_OF_TIMEOUT: Final = 3
"""A read gets a third of the timeout, because a cluster without a leader lets the write wait again."""
_OWN_SOURCES: Final[dict[int, ConfigSource]] = {
    ResourceType.TOPIC: ConfigSource.TOPIC,
    ResourceType.BROKER: ConfigSource.DYNAMIC_BROKER,
    ResourceType.CLIENT_METRICS: ConfigSource.CLIENT_METRICS,
    ResourceType.GROUP: ConfigSource.GROUP,
}


@contextlib.asynccontextmanager
async def reading_earlier_values(session: Session) -> AsyncIterator[Session]:
    """Yields the session for the reads. The first one that fails ends the block, without an error."""
    # A cluster that is down, or rejects the credentials, fails the command here: the write would only repeat that.
    await session.client.call_any(API_VERSIONS, session.timeout_ms)
    with contextlib.suppress(*REQUEST_ERRORS):
        yield attrs.evolve(session, timeout_ms=session.timeout_ms // _SHARE_OF_TIMEOUT)


async def earlier_configs(
    session: Session, resources: Sequence[ConfigResource], keys: Collection[str]
) -> dict[ConfigResource, StoredConfigs]:
    """Returns those of the keys that are set on each resource. A resource that cannot be read is left out."""
    responses: list[object] = []
    brokers = [name for kind, name in resources if kind == ResourceType.BROKER and name]
    addresses: dict[str, Address] = {}
    if brokers:  # only a broker itself describes its configs
        async with reading_earlier_values(session) as reader:
            addresses = await node_addresses(reader, brokers)
            own = await reader.call_each(
                {int(name): address for name, address in addresses.items()},
                lambda id: resources_request([(ResourceType.BROKER, str(id))], keys, synonyms=True),
            )
            responses += own.values()
    others = [
        (kind, name) for kind, name in resources if kind != ResourceType.BROKER or name not in addresses
    ]
    async with reading_earlier_values(session) as reader:
        for part in in_parts(others):
            responses.append(await reader.write(resources_request(part, keys, synonyms=True)))
    return {
        (result.resource_type, result.resource_name): _stored(result)
        for response in responses
        if isinstance(response, DescribeConfigsResponse)
        for result in response.results
        if result.error_code is ErrorCode.none
    }


async def node_addresses(session: Session, ids: Iterable[str]) -> dict[str, Address]:
    """Returns the address of each of these brokers or controllers that the cluster lists."""
    wanted = set(ids)
    view = await session.client.describe(session.timeout_ms)
    addresses = {str(node.id): node.address for node in view.nodes}
    if session.has_own_settings(Side.BROKERS):  # which may fit another listener
        addresses |= await broker_addresses(ClusterReader(session))
    if wanted - addresses.keys():
        addresses = await _controller_addresses(session) | addresses
    if wanted - addresses.keys():
        # A Kafka controller lists only controllers. This request finds a broker, or reports that one is needed.
        listed = await session.read(NO_TOPICS)
        addresses |= {str(broker.node_id): Address(broker.host, broker.port) for broker in listed.brokers}
    return {id: address for id, address in addresses.items() if id in wanted}


async def _controller_addresses(session: Session) -> dict[str, Address]:
    """Returns the registered controllers, of which Metadata lists only the active one. A broker lists none."""
    try:
        listed = await session.client.call_any(LIST_CONTROLLERS, session.timeout_ms)
    except RequestRejected:
        return {}
    return {str(node.broker_id): Address(node.host, node.port) for node in listed.brokers}


def _stored(result: DescribeConfigsResult) -> StoredConfigs:
    """Reads the synonyms, because a config's own source may be that of another key, such as `log.retention.ms`."""
    source = (
        _OWN_SOURCES[result.resource_type] if result.resource_name else ConfigSource.DYNAMIC_DEFAULT_BROKER
    )
    stored = {
        config.name: synonym.value
        for config in result.configs
        for synonym in config.synonyms
        if (synonym.name, synonym.source) == (config.name, source)
    }
    # Before Kafka 4.0, the configs of client metrics have no synonyms.
    return stored | {
        config.name: config.value
        for config in result.configs
        if not config.synonyms and config.config_source == source
    }
