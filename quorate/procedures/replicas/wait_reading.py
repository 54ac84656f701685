"""Asks the brokers for the replica sizes and throttles of running reassignments. `waits` describes the result."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.admin.client.cluster_values import Partition
from quorate.admin.client.configs import resources_request
from quorate.admin.client.node_state import (
    BrokerProbe,
    NodeState,
    serving_addresses,
)
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.reassignments import Ongoing
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.broker_state import FENCED
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.protocol.configs import DescribeConfigsRequest, DescribeConfigsResponse
from quorate.network.addresses import Address
from quorate.network.failures import Failure
from quorate.procedures.replicas.disks import Disks, read_replica_sizes
from quorate.procedures.replicas.throttle import (
    FOLLOWER_REPLICAS,
    LEADER_REPLICAS,
    RATES,
    covers,
    dynamic_rates,
    list_entries,
)
from quorate.procedures.replicas.waits import Wait, copying, obstacle

_RATE_OF_LIST: Final = dict(zip((LEADER_REPLICAS, FOLLOWER_REPLICAS), RATES, strict=True))
_MOVES_PER_READ: Final = 2_000


async def explain_reassignments(session: Session, ongoing: Ongoing) -> dict[TopicPartition, Wait]:
    """Returns what these reassignments wait for."""
    reader = ClusterReader(session)
    moves = await reader.moves(ongoing)
    involved = {id for move in moves.values() for id in move.replicas}
    return await read_waits(session, moves, await reader.probe(involved))


async def read_waits(
    session: Session, moves: Mapping[TopicPartition, Partition], probes: Mapping[int, BrokerProbe]
) -> dict[TopicPartition, Wait]:
    """Returns what each move waits for. Sizes and throttles are omitted where a broker does not tell them."""

    def why_stopped(id: int) -> str | None:
        if id not in probes:
            return "fenced or not listed"
        if probes[id].state is NodeState.DOWN:
            return NodeState.DOWN
        return FENCED if probes[id].is_fenced else None

    waits = {key: wait for key, move in moves.items() if (wait := obstacle(move, why_stopped))}
    addresses = serving_addresses(probes)
    for keys in in_parts(sorted(moves.keys() - waits.keys()), _MOVES_PER_READ):
        waits |= await _measure(session, {key: moves[key] for key in keys}, addresses)
    return waits


async def _measure(
    session: Session, moves: Mapping[TopicPartition, Partition], addresses: dict[int, Address]
) -> dict[TopicPartition, Wait]:
    """Reads the replica sizes and throttles for one batch of moves, and returns what each move waits for.

    It removes the brokers that fail from `addresses`, so that they do not delay the next batch too.
    """
    held: defaultdict[int, list[TopicPartition]] = defaultdict(list)
    for key, move in moves.items():
        for id in addresses.keys() & move.replicas:
            held[id].append(key)

    def request(id: int) -> DescribeConfigsRequest:
        topics = {(ResourceType.TOPIC, topic) for topic, _ in held[id]}
        return resources_request(
            [(ResourceType.BROKER, str(id)), *topics], [*_RATE_OF_LIST, *RATES], synonyms=False
        )

    holders = {id: addresses[id] for id in held}
    disks = await read_replica_sizes(session, holders, held)
    throttles = {}
    for id, response in (await session.call_each(holders, request)).items():
        if not isinstance(response, Failure):
            throttles[id] = _Throttles.of(response)
        if id not in throttles or not disks[id].contents:
            del addresses[id]
    return {
        key: copying(move, _lags(key, move, disks), [*_rates(key, move, throttles)])
        for key, move in moves.items()
    }


@attrs.frozen
class _Throttles:
    """One broker's rates by key, and its lists of throttled replicas by topic and key."""

    rates: dict[str, str | None]
    lists: dict[tuple[str, str], set[str]]

    @classmethod
    def of(cls, response: DescribeConfigsResponse) -> _Throttles:
        throttles = cls({}, {})
        for result in response.results:
            if result.resource_type == ResourceType.BROKER:
                throttles.rates.update({key: config.value for key, config in dynamic_rates(result).items()})
            else:
                throttles.lists.update(
                    {(result.resource_name, config.name): list_entries(config) for config in result.configs}
                )
        return throttles


def _rates(key: TopicPartition, move: Partition, throttles: Mapping[int, _Throttles]) -> Iterator[int | None]:
    for id in throttles.keys() & {move.leader, *move.awaited}:
        name = LEADER_REPLICAS if id == move.leader else FOLLOWER_REPLICAS
        rates, entries = throttles[id].rates, throttles[id].lists.get((key[0], name), set())
        if _RATE_OF_LIST[name] in rates and covers(entries, key[1], id):
            rate = (rates[_RATE_OF_LIST[name]] or "").strip()
            yield int(rate) if rate.isdecimal() else None


def _lags(key: TopicPartition, move: Partition, disks: Mapping[int, Disks]) -> list[int] | None:
    size = disks[move.leader].sizes.get(key) if move.leader in disks else None
    if size is None or not all(id in disks and disks[id].contents for id in move.awaited):
        return None
    return [max(0, size - disks[id].sizes.get(key, 0)) for id in move.awaited]
