"""Finds min.insync.replicas for all commands.

Unless a topic overrides it, the value is a default that may come from a node's configuration file, so nodes can
disagree. Each caller chooses whose value counts:

- `ClusterReader.min_isr`: that of the partition's leader, which decides whether a write succeeds now.
- `read_highest`: the highest, because any broker may lead after a reassignment.
- `read_at_controller`: the active controller's, on which guardrails act.
- `read_common_default`: the one of all brokers, which eligible leader replicas must not lower.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

import attrs

from quorate.admin.client.brokers import BrokerList, read_brokers
from quorate.admin.client.configs import describe_request, described, node_configs_request
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.wording import node_names
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.isr_conditions import parse_min_isr
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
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


@attrs.frozen
class MinIsr:
    """The effective min.insync.replicas of some topics."""

    by_topic: Mapping[str, Setting]
    defaults: BrokerDefaults
    has_elr: bool = False
    """Whether eligible leader replicas are known to be on. They forbid a dynamic value for a single broker."""

    def under(self, topic: str, leader: int) -> int | None:
        """Returns the topic's value under this leader, or None if it is unknown."""
        return self.defaults.effective(self.by_topic.get(topic), leader)

    def reported_under(self, topic: str, leader: int) -> int | None:
        """Like `under`, but does not assume that a silent leader's configuration equals another broker's.

        Even the cluster-wide value does not hold for a leader that has a dynamic value of its own.
        """
        source = setting.source if (setting := self.by_topic.get(topic)) else None
        is_binding = source == ConfigSource.TOPIC or (
            self.has_elr and source == ConfigSource.DYNAMIC_DEFAULT_BROKER
        )
        return self.under(topic, leader) if is_binding or leader in self.defaults.by_broker else None


async def ask_brokers(
    session: Session, addresses: Mapping[int, Address], inheriting_topic: str | None = None
) -> dict[int, int]:
    """Returns the default of each of these brokers that responds promptly.

    A broker also reveals it for a topic that has no value of its own, which needs no permission on the cluster.
    """
    prompt = attrs.evolve(session, timeout_ms=min(session.timeout_ms, session.probe_ms))
    return await _ask(prompt, addresses, inheriting_topic)


async def _ask(
    session: Session, addresses: Mapping[int, Address], topic: str | None = None
) -> dict[int, int]:
    responses = await session.call_each(
        addresses, lambda id: node_configs_request(id, MIN_ISR) if topic is None else _topics_request([topic])
    )
    return {
        id: setting.value
        for id, response in responses.items()
        if not isinstance(response, Failure)
        for setting in settings_in(response).values()
        if setting.source != ConfigSource.TOPIC
    }


async def read_topic_settings(session: Session, topics: Collection[str]) -> dict[str, Setting]:
    """Returns the setting of each of these topics whose configs can be read."""
    settings: dict[str, Setting] = {}
    for names in in_parts(sorted(topics)):
        settings |= settings_in(await session.read(_topics_request(names)))
    return settings


def settings_in(response: DescribeConfigsResponse) -> dict[str, Setting]:
    """Returns min.insync.replicas by resource name."""
    return {
        result.resource_name: Setting(parse_min_isr(config.value), config.config_source)
        for result in response.results
        for config in result.configs
        if config.name == MIN_ISR and config.value
    }


async def read_highest(session: Session, brokers: BrokerList, topics: Collection[str]) -> dict[str, int]:
    """Returns each topic's highest value among the controller and the running brokers."""
    request = _topics_request(sorted(topics))
    results = [*(await session.write(request)).results]
    responses = await session.call_each(brokers.running_with_data, lambda _: request)
    for broker, response in responses.items():
        if isinstance(response, Failure):
            session.reporter.warn([f"broker {broker} could not be asked for its {MIN_ISR}: {response.text}"])
        else:
            results += response.results
    min_isr = dict.fromkeys(topics, 1)
    for result in results:
        topic = result.resource_name
        if result.error_code is not ErrorCode.unknown_topic_or_partition:
            check_response(
                f"Could not read {MIN_ISR} of topic {topic}.", result.error_code, result.error_message
            )
        for config in result.configs:
            min_isr[topic] = max(min_isr[topic], parse_min_isr(config.value))
    return min_isr


async def read_at_controller(session: Session, leader: Mapping[int, Address]) -> tuple[int, str | None]:
    """Returns the active controller's default, and the stored cluster-wide value.

    If the controller does not respond, the cluster-wide value is also taken as its default.
    """
    cluster_wide = await read_cluster_wide(session)
    at_leader = await ask_brokers(session, leader)
    return max(at_leader.values(), default=parse_min_isr(cluster_wide)), cluster_wide


async def read_cluster_wide(session: Session) -> str | None:
    """Returns the value that is stored for all brokers, or None."""
    return (described(await session.write(node_configs_request("", MIN_ISR))) or {}).get(MIN_ISR)


def deciding_brokers(listing: BrokerList) -> dict[int, Address]:
    """Returns the brokers whose default counts. Lightweight brokers count only if there is no other."""
    with_data = {id: broker for id, broker in listing.by_id.items() if broker.kind != "lightweight"}
    return {id: Address(broker.host, broker.port) for id, broker in (with_data or listing.by_id).items()}


async def read_common_default(session: Session) -> int:
    """Returns the default that all `deciding_brokers` have.

    Raises:
        Refused: the brokers differ, or cannot be asked.
    """
    try:
        listing = await read_brokers(session)
    except RequestRejected as error:  # Kafka controllers do not list brokers
        raise _no_common_default(
            f"this server does not list the brokers: {error}", "name a broker with --bootstrap"
        ) from error
    addresses = deciding_brokers(listing)
    if not addresses:
        raise _no_common_default("no broker is registered", "start the brokers")
    values = await _ask(session, addresses)
    if missing := sorted(addresses.keys() - values.keys()):
        raise _no_common_default(
            f"{node_names('broker', missing)} did not report it",
            "start all brokers, and use credentials that may describe their configs",
        )
    common, *others = set(values.values())
    if others:
        raise _no_common_default(f"it is {values_by_broker(values)}", "give all brokers the same value")
    return common


def values_by_broker(values: Mapping[int, int]) -> str:
    """Lists each value with its brokers, as in "1 at broker 3; 2 at brokers 1, 2"."""
    return "; ".join(
        f"{value} at {node_names('broker', (id for id in values if values[id] == value))}"
        for value in sorted(set(values.values()))
    )


def _no_common_default(why: str, remedy: str) -> Refused:
    return Refused(
        f"Eligible leader replicas could lower a broker's {MIN_ISR}, so no feature was changed.",
        why=why,
        remedy=f"{remedy}. Or, if Quorate leads, store a value for all of them:\n"
        f"`quorate configs alter --broker-defaults --add-config {MIN_ISR}=N`\n"
        "and remove any that single brokers have: "
        f"`quorate configs alter --broker ID --delete-config {MIN_ISR}`",
    )


def _topics_request(names: Iterable[str]) -> DescribeConfigsRequest:
    return describe_request(ResourceType.TOPIC, names, [MIN_ISR])
