"""Counts the unhealthy partitions of each topic, for `quorate topics list` and `quorate cluster health`.

The partitions are read in pages, so neither the memory nor the time of one request grows with the cluster. Brokers,
moves and configs are read only if a partition is degraded, which means that it lacks a leader or an in-sync replica.
"""

import contextlib
import enum
import uuid
from collections.abc import Callable, Collection, Sequence
from typing import Any, NamedTuple

import attrs

from quorate.admin.client import min_isr
from quorate.admin.client.adding_replicas import AddingReplicas, try_read_adding_replicas
from quorate.admin.client.authorized_operations import is_allowed_on_cluster
from quorate.admin.client.brokers import BrokerList, read_brokers
from quorate.admin.client.partitions import ALL_TOPICS, topics_request
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.cluster.node_client import API_VERSIONS
from quorate.metadata.acls.permissions import Operation
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.isr_conditions import is_under_min_isr, is_under_replicated
from quorate.metadata.protocol.reading import Skimmed
from quorate.metadata.protocol.topics import Cursor, DescribeTopicPartitionsRequest, first_replica_count


class Condition(enum.StrEnum):
    """What can be wrong with a partition, worst first. As in kafka-topics, a partition can meet several."""

    LEADERLESS = "leaderless"
    UNDER_MIN_ISR = "below min ISR"
    UNDER_REPLICATED = "under-replicated"

    @property
    def key(self) -> str:
        """Its name in JSON."""
        return self.name.lower()


class Degraded(NamedTuple):
    """A partition that lacks a leader or an in-sync replica. `min_isr` is None if it is unknown."""

    has_leader: bool
    replicas: Sequence[int]
    isr: Sequence[int]
    adding: Collection[int]
    min_isr: int | None
    leader: int = -1
    offline: Collection[int] = ()


class Gap(NamedTuple):
    """The replicas that a partition is missing, from which the cause is diagnosed. Without a leader, all count."""

    leader: int | None
    missing: frozenset[int]
    offline: frozenset[int]


@attrs.define(kw_only=True)
class TopicHealth:
    """A topic, and how many of its partitions meet each condition."""

    name: str
    id: uuid.UUID
    is_internal: bool = False
    partitions: int = 0
    replication_factor: int = 0
    """That of the first partition, without the replicas that a move adds."""
    counts: dict[Condition, int] = attrs.Factory(dict)
    lacks_min_isr: bool = False
    """Whether a degraded partition's min.insync.replicas is unknown."""
    gaps: dict[tuple[Gap, Condition], int] = attrs.Factory(dict)

    def add(self, partition: Degraded) -> None:
        in_sync, replicas = len(partition.isr), len(partition.replicas)
        conditions = []
        if not partition.has_leader:
            conditions += [Condition.LEADERLESS, Condition.UNDER_MIN_ISR]
        elif partition.min_isr is None:
            self.lacks_min_isr |= in_sync < replicas
        elif is_under_min_isr(in_sync=in_sync, replicas=replicas, min_isr=partition.min_isr):
            conditions.append(Condition.UNDER_MIN_ISR)
        if is_under_replicated(in_sync=in_sync, replicas=replicas, adding=len(partition.adding)):
            conditions.append(Condition.UNDER_REPLICATED)
        missing = frozenset(partition.replicas).difference(partition.isr if partition.has_leader else ())
        gap = Gap(
            partition.leader if partition.has_leader else None,
            missing.difference(partition.adding) or missing,
            frozenset(partition.offline),
        )
        for condition in conditions:
            self.counts[condition] = self.counts.get(condition, 0) + 1
            self.gaps[gap, condition] = self.gaps.get((gap, condition), 0) + 1


@attrs.define
class TopicScan:
    """One pass over the topics that the principal may describe."""

    _session: Session
    _brokers: BrokerList | None = None
    _adding: AddingReplicas | None = None
    _defaults: min_isr.BrokerDefaults | None = None

    async def run(
        self,
        report: Callable[[TopicHealth], None],
        is_wanted: Callable[[str], bool] = lambda name: True,
        *,
        with_health: bool = True,
    ) -> None:
        """Reports each wanted topic, in the order of the names."""
        cursor: Cursor | None = None
        unfinished: dict[str, TopicHealth] = {}
        is_restricted = await _is_restricted(self._session)
        if is_restricted:
            self._adding = self._adding or {}
        while True:
            page, cursor = await _read_page(self._session, cursor, is_restricted=is_restricted)
            topics = [topic for topic in page if is_wanted(topic.name) and _exists(topic)]
            for topic in topics:
                if topic.name not in unfinished:
                    unfinished[topic.name] = TopicHealth(
                        name=topic.name,
                        id=topic.topic_id,
                        is_internal=topic.is_internal,
                        replication_factor=first_replica_count(topic.partitions),
                    )
                unfinished[topic.name].partitions += len(topic.partitions)
            if with_health:
                await self._count_degraded(topics, unfinished)
            for name in sorted(unfinished):
                if cursor is None or name != cursor.topic_name:
                    report(unfinished.pop(name))
            if cursor is None:
                return

    async def _count_degraded(self, topics: Sequence[Any], health: dict[str, TopicHealth]) -> None:
        degraded = [(topic.name, part) for topic in topics for part in _degraded(topic)]
        if not degraded:
            return
        self._brokers = self._brokers or await try_read_brokers(self._session)
        self._defaults = self._defaults or await min_isr.read_defaults(self._session, self._brokers)
        if self._adding is None:
            self._adding = await try_read_adding_replicas(self._session)
        led = {(name, part.partition_index) for name, part in degraded if part.leader_id >= 0}
        led |= await self._with_unlisted_leader(degraded, self._brokers)
        settings = await min_isr.read_topic_settings(self._session, {name for name, _ in led})
        for name, part in degraded:
            key = name, part.partition_index
            adding = {*self._adding.get(key, ())} & {*part.replica_nodes}
            required = self._defaults.effective(settings.get(name), part.leader_id)
            health[name].add(
                Degraded(
                    key in led,
                    part.replica_nodes,
                    part.isr_nodes,
                    adding,
                    required,
                    part.leader_id,
                    part.offline_replicas,
                )
            )
            if part.partition_index == 0:
                health[name].replication_factor -= len(adding)

    async def _with_unlisted_leader(
        self, degraded: Sequence[tuple[str, Any]], brokers: BrokerList
    ) -> set[tuple[str, int]]:
        """Returns the partitions whose leader only lacks the client's listener. A page shows them as leaderless."""
        names = {
            name
            for name, part in degraded
            if part.leader_id < 0 and any(broker not in brokers.by_id for broker in part.isr_nodes)
        }
        if not names:
            return set()
        response = await self._session.read(topics_request(sorted(names)))
        return {
            (topic.name or "", part.partition_index)
            for topic in response.topics
            for part in topic.partitions
            if part.error_code is ErrorCode.listener_not_found
        }


async def try_read_brokers(session: Session) -> BrokerList:
    """Returns no brokers if the node rejects the requests. A controller requires ALTER, and a broker Kafka 3.7."""
    with contextlib.suppress(RequestRejected, Refused):
        return await read_brokers(session)
    return BrokerList(by_id={}, has_fenced=False)


async def read_topic_names(session: Session, *, only_degraded: bool) -> list[str]:
    """Returns the sorted names of all topics, or of those with a degraded partition."""
    names: set[str] = set()
    cursor: Cursor | None = None
    is_restricted = await _is_restricted(session)
    while True:
        page, cursor = await _read_page(session, cursor, is_restricted=is_restricted)
        names.update(
            topic.name for topic in page if _exists(topic) and (not only_degraded or _degraded(topic))
        )
        if cursor is None:
            return sorted(names)


async def _is_restricted(session: Session) -> bool:
    """Tells whether a broker reports that the principal lacks DESCRIBE on the cluster."""
    versions = await session.read(API_VERSIONS)
    if versions.replica_id >= 0:  # a controller, which would deny the question to a principal without ALTER
        return False
    return not await is_allowed_on_cluster(session.read, Operation.DESCRIBE)


async def try_read_page(session: Session, request: DescribeTopicPartitionsRequest) -> Any:
    """Returns the response, or None if the broker has no pages, as in ZooKeeper mode."""
    try:
        return await session.read(request)
    except RequestRejected as error:
        if error.code is not ErrorCode.unsupported_version:
            raise
        return None


async def _read_page(
    session: Session, cursor: Cursor | None, *, is_restricted: bool
) -> tuple[Sequence[Any], Cursor | None]:
    """Returns the topics of a page, and the next cursor.

    Metadata supplies the rest at once if the broker has no pages. It also confirms an empty page, which is the only
    way for DescribeTopicPartitions to report that a listing has failed. A restricted principal always uses Metadata,
    because Kafka logs a denial for each topic that it omits from a page.
    """
    if not is_restricted:
        page = await try_read_page(session, DescribeTopicPartitionsRequest(topics=(), cursor=cursor))
        if page and page.topics:
            return page.topics, page.next_cursor
    response = await session.read(ALL_TOPICS)
    start = ("", 0) if cursor is None else (cursor.topic_name, cursor.partition_index)
    return [
        attrs.evolve(
            topic,
            partitions=tuple(
                part for part in topic.partitions if (topic.name, part.partition_index) >= start
            ),
        )
        for topic in response.topics
        if (topic.name or "") >= start[0]
    ], None


def _degraded(topic: Any) -> list[Any]:
    partitions = topic.partitions.unusual if type(topic.partitions) is Skimmed else topic.partitions
    return [
        part for part in partitions if part.leader_id < 0 or len(part.isr_nodes) < len(part.replica_nodes)
    ]


def _exists(topic: Any) -> bool:
    """Returns False for a topic that was just deleted, and raises for any other error."""
    if topic.error_code is ErrorCode.unknown_topic_or_partition:
        return False
    check_response(f"Could not describe topic {topic.name}.", topic.error_code, None)
    return True
