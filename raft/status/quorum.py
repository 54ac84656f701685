"""Reads the `QuorumStatus` for DescribeQuorum from a replica's core (pure).

The core uses a monotonic clock. Its times are converted to wall clock times for each response, by their age. With a
fixed difference between the clocks, a wall clock that is set back would give times in the future, which Kafka's tools
cannot print.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, ReplicaKey
from quorate.raft.core.role_parts import Progress
from quorate.raft.core.roles import Follower, Leader
from quorate.raft.core.safeguards import duplicates
from quorate.raft.core.state import CoreState

UNKNOWN: Final = -1
"""An offset or a time that the leader does not know (yet)."""


@attrs.frozen(kw_only=True)
class ReplicaStatus:
    """One replica as its leader sees it. Times are wall clock ms; the leader's own are now."""

    replica: ReplicaKey
    log_end_offset: int = UNKNOWN
    last_fetch_ms: int = UNKNOWN
    last_caught_up_ms: int = UNKNOWN


@attrs.frozen(kw_only=True)
class QuorumStatus:
    """The quorum as one of its replicas sees it."""

    leads: bool = True
    """Whether this replica is the leader. Other replicas know only the ids and endpoints of the voters."""
    leader_id: NodeId
    """The leader's id, or -1 if this replica is not in contact with a leader."""
    epoch: Epoch
    high_watermark: Offset | None
    """The high watermark, or None unless this replica is the leader and knows it."""
    voters: tuple[ReplicaStatus, ...]
    observers: tuple[ReplicaStatus, ...]
    endpoints: Mapping[NodeId, tuple[Endpoint, ...]]
    """The endpoints of the voters."""
    remarks: tuple[str, ...] = ()
    """The problems of the quorum, as messages for operators."""


def quorum_status(core: CoreState, now_ms: int, wall_ms: int) -> QuorumStatus:
    """Returns the quorum's status as this replica sees it. `now_ms` is the core's clock, read before `wall_ms`."""
    role = core.role
    endpoints = {NodeId(voter.voter_id): tuple(voter.endpoints) for voter in core.voters.voters.values()}
    if not isinstance(role, Leader):
        is_in_contact = isinstance(role, Follower) and not role.remembered and now_ms < role.fetch_deadline_ms
        leader_id = core.election.leader_id if is_in_contact else None
        return QuorumStatus(
            leads=False,
            leader_id=NodeId(-1) if leader_id is None else leader_id,
            epoch=core.election.epoch,
            high_watermark=None,
            voters=tuple([ReplicaStatus(replica=key) for key in core.voters.keys.values()]),
            observers=(),
            remarks=(*_duplicate_warning(core), *duplicates.copies(core, now_ms), *_full_disk(core)),
            endpoints=endpoints,
        )
    voters = []
    for node_id in core.voters.ids:
        key = core.voters.key(node_id)
        if node_id == core.id and core.is_voter:
            voters.append(
                ReplicaStatus(
                    replica=key,
                    log_end_offset=core.log.end.offset,
                    last_fetch_ms=wall_ms,
                    last_caught_up_ms=wall_ms,
                )
            )
        else:
            voters.append(_status(role.progress.get(key) or Progress(key), now_ms, wall_ms))
    observers = [
        _status(progress, now_ms, wall_ms)
        for progress in _reported(role, now_ms - core.config.fetch_timeout_ms)
        if not core.voters.contains(progress.key)
    ]
    return QuorumStatus(
        leader_id=core.id,
        epoch=core.election.epoch,
        high_watermark=core.high_watermark if role.high_watermark_known else None,
        voters=tuple(voters),
        observers=tuple(observers),
        remarks=(
            *(pair.text for pair in role.membership.duplicates.values()),
            *duplicates.copies(core, now_ms),
            *_full_disk(core),
        ),
        endpoints=endpoints,
    )


def _duplicate_warning(core: CoreState) -> tuple[str, ...]:
    """Why this node takes no part in the quorum, if it does not."""
    duplicate = duplicates.describe(core)
    return () if duplicate is None else (f"Controller {core.id} takes no part: {duplicate}.",)


def _full_disk(core: CoreState) -> tuple[str, ...]:
    if not core.disk_low and not core.short_of_space:
        return ()
    if core.leads:
        effect = "rejects writes that are not needed to keep the cluster running"
    elif core.disk_low:
        effect = "fetches no records and cannot be elected"
    else:
        effect = "leads only if no voter with more space can. It still replicates"
    text = (
        f"The disk of node {core.id} is almost full (below quorate.free.space.floor.bytes), so it {effect}. "
        "Free some space there; the node then continues by itself."
    )
    return (text,)


def live_observers(core: CoreState, now_ms: int) -> frozenset[ReplicaKey]:
    """The observers that fetched from this leader within the fetch timeout."""
    role = core.role
    if not isinstance(role, Leader):
        return frozenset()
    since_ms = now_ms - core.config.fetch_timeout_ms
    return frozenset([
        key
        for key, progress in list(role.progress.items())  # a copy: a large read calls this from a worker thread
        if (progress.last_fetch_ms or 0) > since_ms and not core.voters.contains(key)
    ])  # fmt: skip


def _reported(role: Leader, since_ms: int) -> list[Progress]:
    """Returns the replicas that have fetched, by id, except inactive ones whose node now uses another disk."""
    fetched = [
        (replica, replica.last_fetch_ms)
        for replica in role.progress.values()
        if replica.last_fetch_ms is not None
    ]
    latest_ms: dict[NodeId, int] = {}
    for replica, at_ms in fetched:
        latest_ms[replica.key.id] = max(at_ms, latest_ms.get(replica.key.id, at_ms))
    reported = [
        replica for replica, at_ms in fetched if at_ms > since_ms or at_ms == latest_ms[replica.key.id]
    ]
    return sorted(reported, key=lambda replica: replica.key.id)


def _status(progress: Progress, now_ms: int, wall_ms: int) -> ReplicaStatus:
    def wall(at_ms: int | None) -> int:
        return UNKNOWN if at_ms is None else wall_ms - (now_ms - at_ms)

    return ReplicaStatus(
        replica=progress.key,
        log_end_offset=UNKNOWN if progress.end_offset is None else progress.end_offset,
        last_fetch_ms=wall(progress.last_fetch_ms),
        last_caught_up_ms=wall(progress.last_caught_up_ms),
    )
