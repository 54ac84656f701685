"""Defines a command's `Impact`, and predicts that of unregistering a broker or electing leaders (pure)."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

import attrs

from quorate.admin.client.cluster_values import Partition, partition_names
from quorate.admin.client.results import ItemError
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.errors import ErrorCode


@attrs.frozen(kw_only=True)
class Impact:
    """What a command would destroy."""

    targets: Sequence[str] = ()
    """What it would do, such as "delete topic orders". A dry run lists these."""
    warnings: Sequence[str] = ()
    """The losses that the command line does not show. Every run prints these."""
    missing: Sequence[ItemError] = ()
    """The items that do not exist. They fail a dry run, as they would fail the command."""
    refused: Sequence[ItemError] = ()
    """The items that a guardrail protects. They fail a dry run too."""


def replica_loss_warnings(broker: int, partitions: Iterable[Partition]) -> Iterator[str]:
    """Yields what the partitions lose if this broker never returns."""
    sole_replica, last_in_sync, others = [], [], []
    for partition in partitions:
        if partition.replicas == (broker,):
            sole_replica.append(partition.key)
        elif broker not in partition.replicas:
            continue
        elif {*partition.isr} <= {broker}:
            last_in_sync.append(partition.key)
        else:
            others.append(partition.key)
    if sole_replica:
        yield (
            f"broker {broker} holds the only replica of {partition_names(sole_replica)}: "
            "without it, the messages are lost. Start it and drain it"
        )
    if last_in_sync:
        yield (
            f"broker {broker} holds a replica of {partition_names(last_in_sync)}, and no other replica is in sync: "
            "without it, the newest messages may be lost. Start it and drain it"
        )
        yield (
            "if those partitions stay offline, run `quorate partitions elect-leaders --election-type unclean "
            "--longest-log`, or after a quorum recovery `quorate partitions recover`"
        )
    if others:
        yield (
            f"broker {broker} holds a replica of {partition_names(others)}, which nothing replaces "
            f"until you run `quorate brokers drain --id {broker}`"
        )


def election_result(
    requested: Iterable[TopicPartition],
    partitions: Mapping[TopicPartition, Partition],
    preferred: Mapping[TopicPartition, int] | None,
) -> Impact:
    """Returns the impact of electing the `preferred` leaders or, without them, of an unclean election."""
    targets, leaderless, missing = [], [], []
    for key in sorted(requested):
        item = f"partition {key[0]}-{key[1]}"
        partition = partitions.get(key)
        if partition is None:
            missing.append(ItemError(item=item, code=ErrorCode.unknown_topic_or_partition, message=None))
        elif preferred is None and not partition.has_leader:
            leaderless.append(key)
            targets.append(
                f"elect the first running replica of {item}, however short its log (see --longest-log)"
            )
        elif preferred is not None and partition.leader != preferred[key]:
            targets.append(f"ask for broker {preferred[key]} to lead {item}")
    warnings = [unclean_election_warning(leaderless)] if leaderless else []
    return Impact(targets=targets, warnings=warnings, missing=missing)


def unclean_election_warning(topic_partitions: Iterable[TopicPartition]) -> str:
    return (
        f"an unclean election in {partition_names(topic_partitions)} destroys the messages that the new leader lacks, "
        "even if the former leader returns"
    )
