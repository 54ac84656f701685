"""Finds the min.insync.replicas that a partition's leader applies.

Unless the topic overrides it, the value is the leader's default, which may come from its configuration file. A node
describes a topic with its own default, and that of a controller often differs. So the leaders are asked for theirs.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

import attrs

from quorate.admin.client.authorized_operations import may_describe_configs
from quorate.admin.client.brokers import BrokerList
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.isr_conditions import parse_min_isr
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResponse,
)
from quorate.network.addresses import Address
from quorate.network.connection import Failure

MIN_ISR: Final = "min.insync.replicas"
UNKNOWN_MIN_ISR: Final = (
    f"{MIN_ISR} is unknown for some topics: it needs DESCRIBE_CONFIGS, and a connection to the brokers"
)


class Setting(NamedTuple):
    """A value of min.insync.replicas, and its `ConfigSource`."""

    value: int
    source: int


@attrs.frozen
class BrokerDefaults:
    """The default min.insync.replicas of each broker that has reported it."""

    by_broker: Mapping[int, int]
    at_controller: bool
    """Whether a controller describes the topics. Its configuration file says nothing about the brokers."""

    def effective(self, topic: Setting | None, leader: int) -> int | None:
        """Returns the value for a partition of this topic with this leader, or None if it is unknown."""
        if topic is None:
            return None
        if topic.source == ConfigSource.TOPIC:
            return topic.value
        is_shared = topic.source == ConfigSource.DYNAMIC_DEFAULT_BROKER or not self.at_controller
        return self.by_broker.get(leader, topic.value if is_shared else None)


async def read_defaults(session: Session, brokers: BrokerList) -> BrokerDefaults:
    """Asks the unfenced brokers for their defaults, if the principal may."""
    may_ask = brokers.running and await may_describe_configs(session.read)
    at_controller = brokers.is_complete or not brokers.by_id  # a broker would list itself
    return BrokerDefaults(await ask_brokers(session, brokers.running) if may_ask else {}, at_controller)


async def ask_brokers(session: Session, addresses: Mapping[int, Address]) -> dict[int, int]:
    """Returns the default of each of these brokers that responds promptly."""
    impatient = attrs.evolve(session, timeout_ms=min(session.timeout_ms, session.probe_ms))
    responses = await impatient.call_each(addresses, lambda id: _request(ResourceType.BROKER, [str(id)]))
    return {
        id: setting.value
        for id, response in responses.items()
        if not isinstance(response, Failure)
        for setting in settings_in(response).values()
    }


async def read_topic_settings(session: Session, topics: Collection[str]) -> dict[str, Setting]:
    """Returns the setting of each of these topics whose configs can be read."""
    settings: dict[str, Setting] = {}
    for names in in_parts(sorted(topics)):
        settings |= settings_in(await session.read(_request(ResourceType.TOPIC, names)))
    return settings


def settings_in(response: DescribeConfigsResponse) -> dict[str, Setting]:
    """Returns min.insync.replicas by resource name."""
    return {
        result.resource_name: Setting(parse_min_isr(config.value), config.config_source)
        for result in response.results
        for config in result.configs
        if config.name == MIN_ISR and config.value
    }


def _request(kind: ResourceType, names: Iterable[str]) -> DescribeConfigsRequest:
    return DescribeConfigsRequest(
        resources=tuple(
            DescribeConfigsResource(resource_type=kind, resource_name=name, configuration_keys=(MIN_ISR,))
            for name in names
        )
    )
