"""Warns of log directories that are filling up, with their largest topics and the step that can help."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from quorate.admin.client.broker_kinds import read_lightweight
from quorate.admin.client.node_state import serving_addresses
from quorate.admin.client.reader import ClusterReader
from quorate.admin.text.shell import quote
from quorate.admin.text.wording import byte_size, node_names, plural
from quorate.metadata.explained import ExplainedError
from quorate.network.addresses import Address
from quorate.procedures.health.findings import Survey
from quorate.procedures.replicas.band import TOLERANCE
from quorate.procedures.replicas.disks import Disks, read_disks
from quorate.procedures.replicas.largest import SizeTotals, Unit
from quorate.procedures.replicas.volumes import HIGH_FILL, Space, is_same_volume

_DETAILED: Final = 3
"""Only the fullest directories are described, because their brokers must list all their replicas for that."""
_TOPICS: Final = 3
_GUIDE: Final = "docs/operations.md#find-out-which-disk-is-filling"
_MORE_SPACE: Final = "add disk space or brokers, or lower the retention of large topics"


class FullDirectory(NamedTuple):
    broker: int
    path: str
    space: Space


async def add_full_disks(reader: ClusterReader, survey: Survey) -> None:
    """Adds the warnings to the survey. It sends no request unless a directory is too full."""
    if survey.diagnosis is None or not full_directories(survey.disks):
        return
    session, addresses = reader.session, serving_addresses(survey.diagnosis.probes)
    try:
        lightweight = await read_lightweight(session, await reader.brokers(), addresses)
    except ExplainedError:  # the survey has noted that
        return
    disks = {id: survey.disks[id] for id in survey.disks.keys() - lightweight}
    full = full_directories(disks)
    asked = {directory.broker: addresses[directory.broker] for directory in full[:_DETAILED]}
    replicas = await read_disks(session, asked, with_replicas=True)
    for directory in full[:_DETAILED]:
        bootstrap = None if survey.has_topic_apis else addresses[directory.broker]
        survey.warnings.append(warning(directory, disks, replicas[directory.broker], bootstrap))
    if others := full[_DETAILED:]:
        survey.warnings.append(
            f"{plural(len(others), 'more log directory is', 'more log directories are')} above "
            f"{_percent(HIGH_FILL)}, on {node_names('broker', {other.broker for other in others})}. "
            "To list them, run `quorate brokers describe`."
        )


def full_directories(disks: Mapping[int, Disks]) -> list[FullDirectory]:
    """Returns the directories above the threshold, the fullest first."""
    full = [
        FullDirectory(id, log_dir.path, log_dir.space)
        for id in disks
        for log_dir in disks[id].directories
        if log_dir.space and log_dir.space.is_high
    ]
    return sorted(full, key=lambda directory: (-directory.space.fill, directory.broker, directory.path))


def warning(
    full: FullDirectory, disks: Mapping[int, Disks], replicas: Disks, bootstrap: Address | None
) -> str:
    """`replicas` is the broker's list of replicas. `bootstrap` is its address, if a move needs other servers."""
    start = (
        f"Log directory {full.path} of broker {full.broker} is {_percent(full.space.fill)} full, "
        f"with {byte_size(full.space.usable)} free."
    )
    if full.path not in replicas.contents:
        topics = f"The sizes of its topics are unknown: {(replicas.why_incomplete or 'it was not listed').rstrip('.')}."
        return f"{start} {topics} {_advice(full, disks, bootstrap)}"
    totals = SizeTotals(Unit.TOPIC).add((key, replicas.sizes[key]) for key in replicas.contents[full.path])
    largest = ", ".join(f"{size.topic} ({byte_size(size.bytes)})" for size in totals.largest(_TOPICS))
    topics = f"Its largest topics: {largest}." if largest else "It has no replicas."
    other_bytes = full.space.used - _replica_bytes(full, disks[full.broker], replicas)
    if other_bytes > HIGH_FILL * full.space.total:
        return (
            f"{start} {topics} Other files on its volume take {byte_size(other_bytes)}, so moving replicas is not "
            f"enough. Remove such files, or enlarge the volume ({_GUIDE})."
        )
    return f"{start} {topics} {_advice(full, disks, bootstrap)}"


def _replica_bytes(full: FullDirectory, own: Disks, replicas: Disks) -> int:
    """Returns the size of the broker's replicas in all its directories on that volume."""
    return sum(
        replicas.sizes[key]
        for log_dir in own.directories
        if log_dir.space and is_same_volume(log_dir.space, full.space)
        for key in replicas.contents.get(log_dir.path, ())
    )


def _advice(full: FullDirectory, disks: Mapping[int, Disks], bootstrap: Address | None) -> str:
    if _can_give(full.broker, disks):
        servers = f" --bootstrap {quote(bootstrap)}" if bootstrap else ""
        return (
            f"To move replicas to emptier brokers, run `quorate partitions rebalance --by size{servers}`. "
            f"If it finds nothing to move, {_MORE_SPACE} ({_GUIDE})."
        )
    roomy = [
        (log_dir.space.fill, log_dir.path)
        for log_dir in disks[full.broker].directories
        if log_dir.takes_replicas and log_dir.space and log_dir.space.fill < HIGH_FILL - TOLERANCE
    ]
    if roomy:
        fill, path = min(roomy)
        return (
            f"Its directory {path} is only {_percent(fill)} full, but a rebalance moves nothing between the "
            f"disks of one broker. Move replicas there with kafka-reassign-partitions ({_GUIDE}). To choose them, "
            f"run `quorate topics sizes --broker {full.broker} --by partition`."
        )
    return (
        f"No other broker is known to have enough room for a rebalance to help, so {_MORE_SPACE} ({_GUIDE}). "
        f"To list them, run `quorate topics sizes --broker {full.broker}`."
    )


def _can_give(broker: int, disks: Mapping[int, Disks]) -> bool:
    """Tells whether a rebalance by size would take replicas from this broker, as far as the volumes show that.

    It would if the broker is above the mean and a receiver below it, and one of them is outside the band.
    """
    spaces = {id: space for id in disks if (space := disks[id].space)}
    if broker not in spaces:
        return False
    mean = sum(space.used for space in spaces.values()) / sum(space.total for space in spaces.values())
    excess = spaces[broker].fill - mean
    lacks = [mean - space.fill for id, space in spaces.items() if space.fill < mean and _can_take(disks[id])]
    return excess > 0 and any(max(excess, lack) > TOLERANCE for lack in lacks)


def _can_take(disks: Disks) -> bool:
    spaces = [log_dir.space for log_dir in disks.directories if log_dir.takes_replicas and log_dir.space]
    return bool(spaces) and not any(space.is_high for space in spaces)


def _percent(share: float) -> str:
    return f"{100 * share:.0f} %"
