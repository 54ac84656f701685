"""Sets the throttle of a reassignment from a file, and removes the throttles that remain after it, whoever set them."""

from collections.abc import Collection, Sequence
from itertools import groupby
from typing import Final

import attrs

from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.configs import describe_request
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResponse,
)
from quorate.network.connection import Failure
from quorate.procedures.replicas.checks import broker_names
from quorate.procedures.replicas.reading import Reading
from quorate.procedures.replicas.state import UnsavedState
from quorate.procedures.replicas.throttle import (
    FOLLOWER_REPLICAS,
    LEADER_REPLICAS,
    RATES,
    Throttle,
    configs_request,
)
from quorate.procedures.replicas.view import Move

_KEYS: Final = {
    ResourceType.TOPIC: (LEADER_REPLICAS, FOLLOWER_REPLICAS),
    ResourceType.BROKER: (*RATES, "replica.alter.log.dirs.io.max.bytes.per.second"),
}
_SOURCES: Final = (ConfigSource.TOPIC, ConfigSource.DYNAMIC_BROKER, ConfigSource.DYNAMIC_DEFAULT_BROKER)


@attrs.frozen(kw_only=True, order=True)
class LeftoverThrottle:
    """One throttle config that is still set on a topic or a broker."""

    kind: ResourceType
    name: str
    """The topic name or broker id. It is empty for the cluster-wide broker default."""
    key: str

    @property
    def owner(self) -> str:
        return f"{self.kind.name.lower()} {self.name}" if self.name else "all brokers"


async def set_throttle(session: Session, reading: Reading, moves: Sequence[Move], bytes_per_s: int) -> bool:
    """Throttles the moves that copy data, and tells whether there are any.

    A broker keeps a lower rate, unless it copies a partition of the plan already: executing a plan again is how Kafka's
    users change its rate.
    """
    copying = [move for move in moves if move.receivers]
    throttle = Throttle(session, UnsavedState())
    throttle.addresses = reading.brokers.running
    started = [move for move in copying if move.topic_partition in reading.replicas.ongoing]
    await throttle.replace_rates(started, bytes_per_s)
    await throttle.limit(copying, bytes_per_s)
    if absent := {id for move in copying for id in move.receivers}.difference(throttle.addresses):
        advice = "Once it runs, repeat this command with --additional"
        session.reporter.warn([f"broker {broker_names(absent)} gets no throttle rate. {advice}"])
    return bool(copying)


async def read_leftover_throttles(session: Session, topics: Collection[str]) -> list[LeftoverThrottle]:
    """Returns the throttles of these topics and of the running brokers. It warns of what it cannot read."""
    leftovers = _leftovers(session, await session.write(_request(ResourceType.TOPIC, topics)))
    running = (await read_brokers(session)).running
    responses = await session.call_each(running, lambda id: _request(ResourceType.BROKER, [str(id)]))
    for broker, response in responses.items():
        if isinstance(response, Failure):
            session.reporter.warn([f"could not read the throttle of broker {broker}: {response.text}"])
        else:
            leftovers |= _leftovers(session, response)
    return sorted(leftovers)


async def remove_leftover_throttles(
    session: Session, leftovers: Sequence[LeftoverThrottle]
) -> list[LeftoverThrottle]:
    """Deletes throttle configs, and returns the deleted ones. Like Kafka's tool, it keeps the cluster-wide default."""
    running = (await read_brokers(session)).running
    removable = [leftover for leftover in leftovers if leftover.name]
    for (kind, name, owner), group in groupby(
        removable, key=lambda config: (config.kind, config.name, config.owner)
    ):
        request = configs_request(kind, name, {leftover.key: None for leftover in group})
        if kind is ResourceType.BROKER and int(name) in running:
            response = await session.client.call_at(running[int(name)], request, session.timeout_ms)
        else:
            response = await session.write(request)
        (result,) = response.responses
        check_response(f"Could not remove the throttle of {owner}.", result.error_code, result.error_message)
    return removable


def _request(kind: ResourceType, names: Collection[str]) -> DescribeConfigsRequest:
    return describe_request(kind, sorted(names), _KEYS[kind])


def _leftovers(session: Session, response: DescribeConfigsResponse) -> set[LeftoverThrottle]:
    leftovers = set[LeftoverThrottle]()
    for result in response.results:
        kind = ResourceType(result.resource_type)
        if result.error_code not in (ErrorCode.none, ErrorCode.unknown_topic_or_partition):
            owner = f"{kind.name.lower()} {result.resource_name}"
            session.reporter.warn(
                [f"could not read the throttle of {owner}: {result.error_code.name.upper()}"]
            )
        for config in result.configs:
            if config.config_source in _SOURCES:
                is_default = config.config_source == ConfigSource.DYNAMIC_DEFAULT_BROKER
                leftovers.add(
                    LeftoverThrottle(
                        kind=kind, name="" if is_default else result.resource_name, key=config.name
                    )
                )
    return leftovers
