"""`quorate topics describe`: prints topics' partitions, leaders, ISRs and config overrides, with the filters of
kafka-topics, such as for under-replicated partitions.
"""

import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Annotated, Any

import attrs
import typer

from quorate.admin.client.cluster_values import Selection
from quorate.admin.client.configs import describe_request
from quorate.admin.client.described_topics import read_described_topics
from quorate.admin.client.min_isr import UNKNOWN_MIN_ISR, BrokerDefaults, Setting, settings_in
from quorate.admin.client.partitions import topics_request
from quorate.admin.client.reader import ClusterReader, read_topic_names
from quorate.admin.client.reassignments import Ongoing, try_read_reassignments
from quorate.admin.client.results import ItemError, check_items, error_document
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text import parsing
from quorate.admin.text.table import Table
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.topic_names import (
    ABSENT,
    ExcludeInternal,
    IfExists,
    PatternsOption,
    expand_patterns,
)
from quorate.metadata.command_errors import Refused, option_value
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID, uuid_from_text, uuid_to_text
from quorate.metadata.isr_conditions import is_under_replicated
from quorate.metadata.protocol.topics import (
    DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
)

_UnderReplicated = Annotated[
    bool,
    typer.Option(
        "--under-replicated-partitions",
        "--under-replicated",
        help="Show only under-replicated partitions.",
    ),
]


@attrs.frozen(kw_only=True)
class _TopicDescription:
    """A topic's description with its configs, or an error."""

    name: str
    topic: DescribeTopicPartitionsResponseTopic
    configs: Mapping[str, str]
    min_isr: Setting | None
    partitions: Sequence[DescribeTopicPartitionsResponsePartition]


@cluster_command
async def describe_topics(
    session: CommandSession,
    topic: PatternsOption = None,
    topic_id: Annotated[
        list[str] | None, typer.Option(metavar="ID", help="Topic id instead of a name.")
    ] = None,
    exclude_internal: ExcludeInternal = False,
    under_replicated: _UnderReplicated = False,
    unavailable: Annotated[
        bool, typer.Option("--unavailable-partitions", help="Show only partitions without a leader.")
    ] = False,
    under_min_isr: Annotated[
        bool,
        typer.Option(
            "--under-min-isr-partitions",
            help="Show only partitions with an ISR smaller than min.insync.replicas.",
        ),
    ] = False,
    at_min_isr: Annotated[
        bool,
        typer.Option(
            "--at-min-isr-partitions", help="Show only partitions with an ISR equal to min.insync.replicas."
        ),
    ] = False,
    topics_with_overrides: Annotated[
        bool, typer.Option("--topics-with-overrides", help="Show only topics with overridden configs.")
    ] = False,
    if_exists: IfExists = False,
) -> None:
    """Describes all topics, or the given ones."""
    reader = ClusterReader(session)
    topic_names = await _names_to_describe(
        reader, topic, topic_id, if_exists=if_exists, only_degraded=under_replicated or unavailable
    )
    ongoing = (await try_read_reassignments(session) if under_replicated else None) or {}
    defaults = await reader.broker_defaults() if under_min_isr or at_min_isr else None
    partition_filter = _filters(
        ongoing,
        defaults,
        under_replicated=under_replicated,
        unavailable=unavailable,
        under_min_isr=under_min_isr,
        at_min_isr=at_min_isr,
    )
    candidates = _filters(ongoing, None, under_replicated=under_replicated, unavailable=unavailable)
    shown: list[_TopicDescription] = []
    warnings = set()
    for names in in_parts(topic_names):
        described = [
            description
            for description in await _describe(session, names, candidates)
            if not (exclude_internal and description.topic.is_internal)
            and not (topics_with_overrides and not description.configs)
            and not (if_exists and description.topic.error_code in ABSENT)
        ]
        if defaults and any(_lacks_min_isr(entry, defaults) for entry in described):
            warnings.add(UNKNOWN_MIN_ISR)
        shown += _matching(described, partition_filter) if partition_filter else described
    session.printer.warn(warnings)
    _print_described(session, shown, "partitions" if partition_filter else "topics")


def _lacks_min_isr(description: _TopicDescription, defaults: BrokerDefaults) -> bool:
    leaders = {part.leader_id for part in description.partitions if part.leader_id >= 0}
    return any(defaults.effective(description.min_isr, leader) is None for leader in leaders)


def _matching(
    described: Sequence[_TopicDescription], partition_filter: _PartitionFilter
) -> Iterator[_TopicDescription]:
    """Yields the topics that have an error or matching partitions, with only those partitions."""
    for description in described:
        partitions = [part for part in description.partitions if partition_filter(description, part)]
        if partitions or description.topic.error_code is not ErrorCode.none:
            yield attrs.evolve(description, partitions=partitions)


def _print_described(session: CommandSession, shown: Sequence[_TopicDescription], subject: str) -> None:
    good = [description for description in shown if description.topic.error_code is ErrorCode.none]
    parts = _described_parts(good) or ([] if shown else [f"No matching {subject}."])
    session.printer.show({"topics": [_described_document(description) for description in shown]}, *parts)
    errors = [
        ItemError(item=f"topic {description.name}", code=description.topic.error_code, message=None)
        for description in shown
        if description.topic.error_code is not ErrorCode.none
    ]
    remedy = None
    if any(error.code in ABSENT for error in errors):
        remedy = "`quorate topics list` shows the topics that exist, and `quorate topics create` adds one"
    check_items("described", errors, len(shown), remedy)


async def _names_to_describe(
    reader: ClusterReader,
    topics: list[str] | None,
    topic_ids: list[str] | None,
    *,
    if_exists: bool,
    only_degraded: bool,
) -> list[str]:
    session = reader.session
    if topics:
        return await expand_patterns(session, parsing.names(topics), if_exists=if_exists)
    if not topic_ids:
        return await read_topic_names(reader, Selection.DEGRADED if only_degraded else Selection.NONE)
    response = await session.read(topics_request(map(_id, parsing.names(topic_ids))))
    absent = [topic for topic in response.topics if topic.error_code is not ErrorCode.none]
    if absent:
        raise Refused(
            "No topic has this id.",
            where=", ".join(uuid_to_text(topic.topic_id) for topic in absent),
            why=absent[0].error_code.name.upper(),
            remedy="`quorate topics list` shows the ids",
        )
    return sorted(topic.name or "" for topic in response.topics)


def _id(text: str) -> uuid.UUID:
    with option_value("--topic-id"):
        return uuid_from_text(text)


async def _describe(
    session: CommandSession, names: Sequence[str], candidates: _PartitionFilter | None
) -> list[_TopicDescription]:
    """Describes the topics that have a partition that matches `candidates`, and those with an error.

    The others are dropped before their configs are read, because reading configs is most of the work.
    """
    topics = await read_described_topics(session, names)
    described = {
        name: _TopicDescription(name=name, topic=topic, configs={}, min_isr=None, partitions=topic.partitions)
        for name, topic in topics.items()
    }
    shown = [name for name, topic in described.items() if _has_any(topic, candidates)]
    for name, (configs, min_isr) in (await _configs_of(session, shown)).items():
        described[name] = attrs.evolve(described[name], configs=configs, min_isr=min_isr)
    kept = {*shown, *(name for name, topic in topics.items() if topic.error_code is not ErrorCode.none)}
    return [described[name] for name in names if name in kept]


def _has_any(topic: _TopicDescription, partition_filter: _PartitionFilter | None) -> bool:
    return partition_filter is None or any(
        partition_filter(topic, partition) for partition in topic.partitions
    )


async def _configs_of(
    session: CommandSession, names: Sequence[str]
) -> dict[str, tuple[dict[str, str], Setting | None]]:
    """Returns each topic's overridden configs and its min.insync.replicas, by topic name."""
    if not names:
        return {}
    request = describe_request(ResourceType.TOPIC, names)
    configs = {}
    response = await session.read(request)
    settings = settings_in(response)
    for result in response.results:
        if result.error_code is ErrorCode.none:
            overrides = {
                config.name: config.value or ""
                for config in result.configs
                if config.config_source == ConfigSource.TOPIC
            }
            configs[result.resource_name] = (
                dict(sorted(overrides.items())),
                settings.get(result.resource_name),
            )
    return configs


_PartitionFilter = Callable[[_TopicDescription, DescribeTopicPartitionsResponsePartition], bool]


def _filters(
    ongoing: Ongoing,
    defaults: BrokerDefaults | None,
    *,
    under_replicated: bool,
    unavailable: bool,
    under_min_isr: bool = False,
    at_min_isr: bool = False,
) -> _PartitionFilter | None:
    """Returns a predicate for the partitions that match all given options, or None if no option was given."""
    if not (under_replicated or unavailable or under_min_isr or at_min_isr):
        return None

    def is_match(description: _TopicDescription, part: DescribeTopicPartitionsResponsePartition) -> bool:
        in_sync = len(part.isr_nodes)
        move = ongoing.get((description.name, part.partition_index))
        added = move.adding_replicas if move else ()
        lacks_replicas = is_under_replicated(
            in_sync=in_sync, replicas=len(part.replica_nodes), adding=len(added)
        )
        # As in kafka-topics, and unlike in a broker, the minimum may exceed the number of replicas.
        min_isr = defaults.effective(description.min_isr, part.leader_id) if defaults else None
        if min_isr is None:
            min_isr = description.min_isr.value if description.min_isr else 1
        return not (
            (under_replicated and not lacks_replicas)
            or (unavailable and part.leader_id >= 0)
            or (under_min_isr and part.leader_id >= 0 and in_sync >= min_isr)
            or (at_min_isr and in_sync != min_isr)
        )

    return is_match


def _described_document(description: _TopicDescription) -> dict[str, Any]:
    return {
        "name": description.name,
        "id": uuid_to_text(description.topic.topic_id) if description.topic.topic_id != ZERO_UUID else None,
        "internal": description.topic.is_internal,
        "configs": description.configs,
        "partitions": [
            {
                "partition": part.partition_index,
                "leader": part.leader_id if part.leader_id >= 0 else None,
                "leader_epoch": part.leader_epoch,
                "replicas": list(part.replica_nodes),
                "isr": list(part.isr_nodes),
                "offline": list(part.offline_replicas),
                "elr": _list(part.eligible_leader_replicas),
                "last_known_elr": _list(part.last_known_elr),
            }
            for part in description.partitions
        ],
        "error": error_document(description.topic.error_code, None),
    }


def _list(ids: tuple[int, ...] | None) -> list[int] | None:
    return None if ids is None else list(ids)


def _described_parts(described: Sequence[_TopicDescription]) -> list[str | Table]:
    parts: list[str | Table] = []
    for description in described:
        factor = len(description.topic.partitions[0].replica_nodes) if description.topic.partitions else 0
        configs = ", ".join(f"{key}={value}" for key, value in description.configs.items())
        parts.append(
            f"Topic: {description.name}  id: {uuid_to_text(description.topic.topic_id)}  "
            f"partitions: {len(description.topic.partitions)}  replication factor: {factor}  configs: {configs or '-'}"
        )
        rows = [
            (
                part.partition_index,
                part.leader_id if part.leader_id >= 0 else "none",
                _ids(part.replica_nodes),
                _ids(part.isr_nodes),
                _ids(part.eligible_leader_replicas or ()),
                _ids(part.offline_replicas),
            )
            for part in description.partitions
        ]
        parts.append(Table(("PARTITION", "LEADER", "REPLICAS", "ISR", "ELR", "OFFLINE"), rows))
    return parts


def _ids(ids: Sequence[int]) -> str | None:
    return ",".join(map(str, ids)) or None
