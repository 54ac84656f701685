"""Ranks a partition's replicas by their logs for an unclean leader election, and reports signs that the first may not
be the best leader.

The exact last leader epoch of a log needs READ on the topic. The fallback is the epoch of the record with the highest
timestamp. Producers choose timestamps, so that is only a lower bound.
"""

import uuid
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.reader import read_topics
from quorate.admin.client.session import Session
from quorate.admin.text.broker_state import FENCED
from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.offsets import EARLIEST, LATEST, MAX_TIMESTAMP
from quorate.network.addresses import Address
from quorate.procedures.replicas.epoch_search import Search, divergence, last_epoch
from quorate.procedures.replicas.replica_queries import Replica, ReplicaQueries
from quorate.procedures.replicas.unlisted import read_unlisted

_DENIED: Final = ErrorCode.topic_authorization_failed.name.upper()
_FAILED_DISK: Final = ErrorCode.kafka_storage_error.name.upper()
_NO_READ: Final = "no READ permission on the topic"
_NO_EPOCHS: Final = "its leader epoch checkpoint is incomplete"


@attrs.frozen(kw_only=True)
class ReplicaLog:
    """What is known about the log of one replica."""

    broker: int
    end_offset: int | None = None
    epoch: int | None = None
    """The leader epoch of the last record."""
    epoch_problem: str | None = None
    """Why `epoch` is only a lower bound."""
    diverges_at: int | None = None
    """The offset from which its records differ from those of the best log."""
    problem: str | None = None
    """Why the end offset is unknown."""
    is_online: bool = True
    """Whether the controller could elect this replica."""


@attrs.frozen
class LogComparison:
    """The logs of one partition's replicas, in the order in which they were given."""

    logs: Sequence[ReplicaLog]
    former_isr: Sequence[int] | None = None
    """The brokers that must answer, if a recovery holds the partition. The last epoch then outranks the end offset."""
    topic_id: uuid.UUID | None = None
    """Distinguishes the topic from one that is created later with the same name, and has logs of the same length."""

    @property
    def ranking(self) -> list[ReplicaLog]:
        """The online replicas that answered, best first. Membership in the former ISR breaks a tie, then the order."""
        return sorted(
            (log for log in self._answered if log.is_online),
            key=lambda log: (self._rank(log), log.epoch is not None, log.broker in (self.former_isr or ())),
            reverse=True,
        )

    @property
    def best(self) -> ReplicaLog | None:
        return next(iter(self.ranking), None)

    @property
    def doubts(self) -> list[str]:
        """The signs that another replica may be a better leader."""
        best = self.best
        return [] if best is None else [*self._missing_answers(best), *self._epoch_doubts(best)]

    @property
    def _answered(self) -> list[ReplicaLog]:
        return [log for log in self.logs if log.end_offset is not None]

    @property
    def ranks_by_epoch(self) -> bool:
        """Whether the logs are ranked by their last epoch first, as for a partition that a recovery keeps offline.

        A longer log that ends in an older epoch then loses, because its tail was never committed.
        """
        return self.former_isr is not None

    def _rank(self, log: ReplicaLog) -> tuple[int, int]:
        end_offset, epoch = log.end_offset or 0, log.epoch
        if epoch is None:
            # Retention has emptied this log. It deletes only committed records, so no shorter log is newer.
            epoch = max(other.epoch or 0 for other in self._answered if (other.end_offset or 0) <= end_offset)
        return (epoch, end_offset) if self.ranks_by_epoch else (end_offset, epoch)

    def _missing_answers(self, best: ReplicaLog) -> Iterator[str]:
        for log in self.logs:
            if log.is_online:
                if log.end_offset is None:
                    yield f"broker {log.broker} may be running, but did not report its log"
                elif log.epoch_problem not in (None, _NO_READ, _NO_EPOCHS):
                    yield f"broker {log.broker} did not report its leader epochs ({log.epoch_problem})"
            elif log.end_offset is not None and self._rank(log) > self._rank(best):
                yield f"broker {log.broker} is running and has more, but is fenced or shutting down"
            elif log.broker in (self.former_isr or ()):
                yield f"broker {log.broker} is offline, and may have more"

    def _epoch_doubts(self, best: ReplicaLog) -> Iterator[str]:
        for log in self._answered:
            lead = (log.end_offset or 0) - (best.end_offset or 0)
            if lead < 0 and best.epoch is not None and (log.epoch or 0) > best.epoch:
                yield f"the shorter log of broker {log.broker} shows a later leader epoch than the longest"
            elif lead > 0 and log.epoch_problem:
                yield f"the longer log of broker {log.broker} may hide a later epoch ({log.epoch_problem})"
        problem = next((log.epoch_problem for log in self._answered if log.epoch_problem), None)
        if problem and self.former_isr is not None and best.broker not in self.former_isr:
            yield f"broker {best.broker} was not in the former ISR, and the leader epochs are not exact ({problem})"


async def compare_logs(
    session: Session,
    replicas: Assignments,
    *,
    listeners: Mapping[int, Address] | None = None,
    former_isrs: Assignments | None = None,
    shutting_down: Collection[int] = (),
) -> dict[TopicPartition, LogComparison]:
    """Asks the replicas of each partition for their logs. `listeners` overrides their listed addresses.

    Fenced brokers are asked too, because one that cannot reach the controller still runs, and may have the best log.
    Those that are `shutting_down` are listed as unfenced, but cannot be elected either.
    """
    if not replicas:
        return {}
    brokers = await read_brokers(session)
    unlisted = await read_unlisted(session, brokers, (id for ids in replicas.values() for id in ids))
    fenced = {
        id: Address(broker.host, broker.port) for id, broker in brokers.by_id.items() if broker.is_fenced
    }
    addresses = {**fenced, **brokers.running_with_data, **(listeners or {})}
    topics = await read_topics(session, (name for name, _ in replicas))
    topic_ids = {name: topic.id for name, topic in topics.items()}
    queries = ReplicaQueries(session, addresses, topic_ids)
    logs = await _read_logs(
        queries, [(id, partition) for partition, ids in replicas.items() for id in ids if id in addresses]
    )

    def log_of(broker: int, partition: TopicPartition) -> ReplicaLog:
        if status := unlisted.get(broker):
            return ReplicaLog(broker=broker, problem=status.value, is_online=status.may_be_running)
        if broker not in addresses:
            return ReplicaLog(broker=broker, problem="a lightweight broker has no log")
        log = logs[broker, partition]
        if broker in fenced:
            return attrs.evolve(log, is_online=False, problem=FENCED if log.problem else None)
        return attrs.evolve(log, is_online=False) if broker in shutting_down else log

    comparisons = {
        partition: LogComparison(
            [log_of(id, partition) for id in ids],
            (former_isrs or {}).get(partition),
            topic_ids.get(partition[0]),
        )
        for partition, ids in replicas.items()
    }
    return await _with_divergences(queries, comparisons)


async def _read_logs(queries: ReplicaQueries, replicas: Sequence[Replica]) -> dict[Replica, ReplicaLog]:
    ends = await queries.offsets(replicas, LATEST)
    starts = {
        replica: start.offset
        for replica, start in (await queries.offsets(replicas, EARLIEST)).items()
        if not isinstance(start, str)
    }
    written = {
        replica: end
        for replica, end in ends.items()
        if not isinstance(end, str) and end.offset > starts.get(replica, 0)
    }
    estimates = {
        replica: newest.leader_epoch
        for replica, newest in (await queries.offsets([*written], MAX_TIMESTAMP)).items()
        if not isinstance(newest, str) and newest.leader_epoch >= 0
    }
    searches = {}
    for replica, latest in written.items():
        # The end offset comes with the partition's current epoch, which is usually an upper bound.
        estimate = estimates.get(replica, 0)
        guesses = (estimate, estimate - 1, estimate + 1, latest.leader_epoch)
        searches[replica] = last_epoch(replica[0], latest.offset, guesses)
    epochs = await queries.search(searches)
    return {
        replica: _replica_log(
            replica[0],
            end if isinstance(end, str) else end.offset,
            epochs.get(replica),
            estimates.get(replica),
        )
        for replica, end in ends.items()
    }


def _replica_log(broker: int, end: int | str, epoch: int | str | None, estimate: int | None) -> ReplicaLog:
    if _FAILED_DISK in (end, epoch):
        return ReplicaLog(broker=broker, problem=_FAILED_DISK, is_online=False)
    if isinstance(end, str):
        return ReplicaLog(broker=broker, problem=end)
    # A crash can bring back deleted records without their epochs.
    if not isinstance(epoch, str) and (estimate is None or (epoch is not None and epoch >= estimate)):
        return ReplicaLog(broker=broker, end_offset=end, epoch=epoch)
    problem = epoch.replace(_DENIED, _NO_READ) if isinstance(epoch, str) else _NO_EPOCHS
    return ReplicaLog(broker=broker, end_offset=end, epoch=estimate, epoch_problem=problem)


async def _with_divergences(
    queries: ReplicaQueries, comparisons: Mapping[TopicPartition, LogComparison]
) -> dict[TopicPartition, LogComparison]:
    searches = {
        (broker, partition): search
        for partition, comparison in comparisons.items()
        for broker, search in _divergence_searches(comparison)
    }
    results = await queries.search(searches)
    offsets = {replica: offset for replica, offset in results.items() if isinstance(offset, int)}
    return {
        partition: attrs.evolve(
            comparison,
            logs=[
                attrs.evolve(log, diverges_at=offsets.get((log.broker, partition))) for log in comparison.logs
            ],
        )
        for partition, comparison in comparisons.items()
    }


def _divergence_searches(comparison: LogComparison) -> Iterator[tuple[int, Search]]:
    """Logs that end in the same epoch were copied from one leader, so they need no search."""
    best = comparison.best
    if best is None or best.epoch is None or best.epoch_problem:
        return
    for log in comparison.logs:
        if log.epoch is not None and log.epoch != best.epoch and not log.epoch_problem:
            end_offset = min(log.end_offset or 0, best.end_offset or 0)
            yield log.broker, divergence(log.broker, best.broker, min(log.epoch, best.epoch), end_offset)
