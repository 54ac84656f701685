"""Declares and samples a node's Raft metrics: its role, epoch and elections, the offsets of its log and snapshot
and, on the leader, the lag of voters and observers (pure).
"""

from collections.abc import Iterable, Iterator
from typing import Final

from quorate.metadata.ids import uuid_to_text
from quorate.raft.core.transitions import TRANSITIONS, RoleName, Why
from quorate.raft.status.metrics import MAX_OBSERVER_SERIES, LeaderMetrics, ReplicaMetrics
from quorate.server.metrics.families import Sample, counter, gauge, state_set

_REPLICA: Final = ("replica", "directory", "kind")

ROLE: Final = state_set(
    "quorum_role",
    "The role of this replica. Observers (brokers) are followers or unattached.",
    (role.value for role in RoleName),
)
VOTER: Final = gauge("quorum_voter", "1 if this replica is a voter, 0 if it observes.")
EPOCH: Final = gauge("quorum_epoch", "The newest epoch that this replica knows.")
LEADER: Final = gauge("quorum_leader_id", "The current epoch's leader; -1 if none is known.")
VOTED: Final = gauge("quorum_voted_id", "This replica's vote in the current epoch; -1 if none.")
HIGH_WATERMARK: Final = gauge(
    "quorum_high_watermark",
    "Everything below is committed, as far as this replica knows; -1 before it knows anything.",
    unit="offset",
)
VOTERS: Final = gauge("quorum_voters", "Size of the latest voter set in this log.")
OBSERVERS: Final = gauge(
    "quorum_observers", "Observers that fetched within the last five minutes; only at the leader."
)
PRE_VOTES: Final = counter("quorum_pre_votes_started", "Pre-vote rounds started.")
ELECTIONS_STARTED: Final = counter("quorum_elections_started", "Elections started.")
ELECTIONS_WON: Final = counter("quorum_elections_won", "Elections that this node won.")
ELECTIONS_LOST: Final = counter("quorum_elections_lost", "Elections that this node lost as a candidate.")
LEADERSHIPS_ENDED: Final = counter(
    "quorum_leaderships_ended", "Times this node lost leadership, for any reason."
)
LEADER_CHANGES: Final = counter("quorum_leader_changes", "Epochs whose leader this node has seen.")
REPLICA_LAG: Final = gauge(
    "quorum_replica_lag_records",
    "Records of the leader's log that a voter or observer lacks, as of its last Fetch. Exported by the "
    "leader. If a Kafka controller leads, its Quorate followers export the voter lag that it reports. "
    f"Lists at most the {MAX_OBSERVER_SERIES:,} observers that are furthest behind.",
    unit="records",
    labels=_REPLICA,
    kafka="DescribeQuorum: lag",
)
REPLICA_FETCH_AGE: Final = gauge(
    "quorum_replica_fetch_age_seconds",
    "Time since a voter or observer last fetched. Exported wherever the replica lag is.",
    unit="seconds",
    labels=_REPLICA,
    kafka="DescribeQuorum: lastFetchTimestamp",
)
LOG_START: Final = gauge("log_start_offset", "First offset of the metadata log on this disk.", unit="offset")
LOG_END: Final = gauge("log_end_offset", "The offset after the last record.", unit="offset")
LOG_END_EPOCH: Final = gauge("log_end_epoch", "The epoch of the last record.")
FLUSHED_END: Final = gauge(
    "log_flushed_end_offset",
    "Everything below is on the disk. Brokers do not wait for flushes and report the log end offset.",
    unit="offset",
)
BATCHES: Final = counter(
    "log_appended_batches", "Batches appended to this replica's log, its own and fetched ones."
)
RECORDS: Final = counter("log_appended_records", "Records appended.")
SNAPSHOT_END: Final = gauge(
    "snapshot_end_offset",
    "The offset at which the newest snapshot on this disk ends; -1 if there is none.",
    unit="offset",
)
SNAPSHOT_EPOCH: Final = gauge("snapshot_epoch", "The newest snapshot's epoch; -1 if there is none.")


def quorum_samples(replica: ReplicaMetrics) -> Iterator[Sample]:
    leader = replica.leader_id
    voted = replica.voted
    yield ROLE.of(replica.role.value)
    yield VOTER.of(replica.is_voter)
    yield EPOCH.of(replica.epoch)
    yield LEADER.of(-1 if leader is None else leader)
    yield VOTED.of(-1 if voted is None else voted.id)
    yield HIGH_WATERMARK.of(-1 if replica.high_watermark is None else replica.high_watermark)
    yield VOTERS.of(replica.voter_count)
    yield from _elections(replica)
    yield from _log(replica)
    if replica.leader is not None:
        yield from _followers(replica.leader)


def _elections(replica: ReplicaMetrics) -> Iterator[Sample]:
    changes = replica.role_changes
    won = (RoleName.CANDIDATE, Why.VOTES_WON)
    yield PRE_VOTES.of(sum(changes[step] for step in _into(RoleName.PROSPECTIVE)))
    yield ELECTIONS_STARTED.of(sum(changes[step] for step in _into(RoleName.CANDIDATE)))
    yield ELECTIONS_WON.of(changes[won])
    yield ELECTIONS_LOST.of(sum(changes[step] for step in _out_of(RoleName.CANDIDATE) if step != won))
    yield LEADERSHIPS_ENDED.of(sum(changes[step] for step in _out_of(RoleName.LEADER)))


def _into(role: RoleName) -> Iterable[tuple[RoleName, Why]]:
    return (step for step, after in TRANSITIONS.items() if after is role)


def _out_of(role: RoleName) -> Iterable[tuple[RoleName, Why]]:
    return (step for step in TRANSITIONS if step[0] is role)


def _log(replica: ReplicaMetrics) -> Iterator[Sample]:
    newest = replica.newest_snapshot
    yield LOG_START.of(replica.log_start)
    yield LOG_END.of(replica.log_end.offset)
    yield LOG_END_EPOCH.of(replica.log_end.epoch)
    yield FLUSHED_END.of(replica.flushed_end)
    yield BATCHES.of(replica.batches_appended)
    yield RECORDS.of(replica.records_appended)
    yield SNAPSHOT_END.of(-1 if newest is None else newest.offset)
    yield SNAPSHOT_EPOCH.of(-1 if newest is None else newest.epoch)


def _followers(leader: LeaderMetrics) -> Iterator[Sample]:
    for kind, followers in (("voter", leader.voters), ("observer", leader.slowest_observers)):
        for follower in followers:
            key = follower.key
            labels = (str(key.id), "" if key.directory_id is None else uuid_to_text(key.directory_id), kind)
            if follower.lag is not None:
                yield REPLICA_LAG.of(follower.lag, *labels)
            if follower.silence_ms is not None:
                yield REPLICA_FETCH_AGE.of(follower.silence_ms / 1000, *labels)
    yield OBSERVERS.of(leader.observer_count)
