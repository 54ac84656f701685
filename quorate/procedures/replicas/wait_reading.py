"""Asks the brokers for the replica sizes and throttles of running reassignments. `waits` describes the result."""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

import attrs

from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.configs import resources_request
from quorate.admin.client.node_state import (
    BrokerProbe,
    NodeState,
    listed_registrations,
    logged_registrations,
    probe_brokers,
    serving_addresses,
)
from quorate.admin.client.partitions import has_leader, topics_request
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.broker_state import FENCED
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.protocol.configs import DescribeConfigsRequest, DescribeConfigsResponse
from quorate.metadata.protocol.topics import OngoingPartitionReassignment
from quorate.network.addresses import Address
from quorate.network.cluster_client import NeedsBroker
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
from quorate.procedures.replicas.waits import Moving, Wait, copying, logged_move, obstacle

if TYPE_CHECKING:
    from quorate.metadata.image.image import MetadataImage

_RATE_OF_LIST: Final = dict(zip((LEADER_REPLICAS, FOLLOWER_REPLICAS), RATES, strict=True))
_MOVES_PER_READ: Final = 2_000

Ongoing = Mapping[TopicPartition, OngoingPartitionReassignment]


async def read_moves(session: Session, ongoing: Ongoing) -> dict[TopicPartition, Moving]:
    """Adds the leaders and ISRs to these reassignments. It omits topics that the principal may not describe."""
    moves = {}
    for names in in_parts(sorted({topic for topic, _ in ongoing})):
        for topic in (await session.write(topics_request(names))).topics:
            for part in topic.partitions:
                key = topic.name or "", part.partition_index
                if move := ongoing.get(key):
                    leader = part.leader_id if has_leader(part) else None
                    moves[key] = Moving(
                        leader,
                        part.isr_nodes,
                        move.replicas,
                        move.adding_replicas,
                        move.removing_replicas,
                        part.offline_replicas,
                    )
    return moves


def logged_moves(image: MetadataImage) -> Iterator[tuple[TopicPartition, Moving]]:
    from quorate.metadata.image.patterns import Trait  # slow to import

    for topic in image.topics if image.topics.table.count(Trait.REASSIGNING) else ():
        for index in topic.indexes_with(Trait.REASSIGNING):
            if partition := topic.partition(index):
                yield (topic.name, index), logged_move(image, partition)


async def explain_reassignments(session: Session, ongoing: Ongoing) -> dict[TopicPartition, Wait]:
    """Returns what these reassignments wait for. A Kafka controller describes no brokers, so its log is read."""
    try:
        brokers = listed_registrations(await read_brokers(session))
        moves = await read_moves(session, ongoing)
    except NeedsBroker:
        from quorate.admin.client.live_image import committed_image  # slow to import

        image = await committed_image(session)
        brokers, moves = logged_registrations(image), dict(logged_moves(image))
    involved = {id for move in moves.values() for id in move.replicas}
    return await read_waits(session, moves, await probe_brokers(session, brokers, involved))


async def read_waits(
    session: Session, moves: Mapping[TopicPartition, Moving], probes: Mapping[int, BrokerProbe]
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
    session: Session, moves: Mapping[TopicPartition, Moving], addresses: dict[int, Address]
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


def _rates(key: TopicPartition, move: Moving, throttles: Mapping[int, _Throttles]) -> Iterator[int | None]:
    for id in throttles.keys() & {move.leader, *move.awaited}:
        name = LEADER_REPLICAS if id == move.leader else FOLLOWER_REPLICAS
        rates, entries = throttles[id].rates, throttles[id].lists.get((key[0], name), set())
        if _RATE_OF_LIST[name] in rates and covers(entries, key[1], id):
            rate = (rates[_RATE_OF_LIST[name]] or "").strip()
            yield int(rate) if rate.isdecimal() else None


def _lags(key: TopicPartition, move: Moving, disks: Mapping[int, Disks]) -> list[int] | None:
    size = disks[move.leader].sizes.get(key) if move.leader is not None and move.leader in disks else None
    if size is None or not all(id in disks and disks[id].contents for id in move.awaited):
        return None
    return [max(0, size - disks[id].sizes.get(key, 0)) for id in move.awaited]
