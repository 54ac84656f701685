"""Executes the disk writes, messages and commit notifications that a step of the Raft core has requested (pure).

It does so through the log and an `EffectHandler`, and reads the records or the snapshot chunk for each fetch
response.

Safety depends on the order, which is that of the fields of `Effects`. Any exception here makes the process exit:
the core has already changed its state, and a core that is ahead of its disk must never send again.
"""

import uuid
from collections.abc import Callable, Iterator
from functools import partial
from typing import Protocol

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.metadata.records.batch import CorruptBatch
from quorate.raft.core.damage import DamagedRecords
from quorate.raft.core.effects import (
    Effects,
    Flush,
    ReadResult,
    SendRequest,
    SendResponse,
    SnapshotChunk,
)
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import SnapshotInstalled, Token
from quorate.raft.core.log_interface import MAX_BATCHES_PER_READ, Log, SnapshotNotFound
from quorate.raft.core.messages import (
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    Response,
)


class EffectHandler(Protocol):
    """Executes single effects: on a disk, on a network, and for callers that wait for commits."""

    @property
    def log(self) -> Log: ...

    def write_election(self, election: ElectionState) -> None:
        """Replaces the quorum-state file, durably, before it returns."""
        ...

    def wait_for_flush(self) -> None:
        """Returns when no flush is running: the log must not be truncated during one."""
        ...

    def save_discarded(self, start: Offset | None) -> None:
        """Saves a copy of the records from `start` on, or with None of the whole log, before they are removed."""
        ...

    def write_snapshot_chunk(self, chunk: SnapshotChunk) -> None:
        """Stores the next part of the leader's snapshot."""
        ...

    def on_appended(self, byte_count: int) -> None:
        """Reports an append before its flush starts, and so before a voter's next Fetch."""
        ...

    def fetch_limit(self, max_bytes: int) -> int:
        """Returns how many of these bytes a Fetch or FetchSnapshot may request, given the free disk space."""
        ...

    def append_time_before(self, offset: Offset) -> int:
        """Returns the append time of the batch before `offset` (see `append_times`)."""
        ...

    def send_request(self, request: SendRequest) -> None: ...

    def send_response(self, token: Token, response: Response) -> None: ...

    def reject_cluster_id(self, token: Token) -> None: ...

    def start_flush(self, flush: Flush) -> None:
        """Starts a flush; LogFlushed with the same two values reports its end."""
        ...

    def committed(self, high_watermark: Offset) -> None:
        """Reports that all records below the high watermark are committed. They may be applied later."""
        ...

    def finish_read(self, result: ReadResult) -> None:
        """Reports the index that a read must wait for, or that this node is not the leader."""
        ...

    def superseded(self, recovery_id: uuid.UUID) -> None:
        """Raises an exception that restarts the node, because a recovery has replaced its log."""
        ...

    def note(self, text: str) -> None: ...

    def warn(self, text: str) -> None: ...


DiskCall = Callable[[], None]
"""A call that blocks on the disk. Any thread may make it, but the next effect must wait until it returns."""


def effect_steps(effects: Effects, handler: EffectHandler) -> Iterator[DiskCall | SnapshotInstalled]:
    """Executes the effects of a step, but yields the calls that wait for the disk.

    An event, if any, comes last; it must be the core's next one.
    """
    for note in effects.notes:
        handler.note(note)
    for warning in effects.warnings:
        handler.warn(warning)
    if effects.election is not None:
        yield partial(handler.write_election, effects.election)
    if effects.truncate_to is not None:
        yield partial(_truncate, handler, effects.truncate_to)
    if effects.snapshot_chunk is not None:
        yield partial(handler.write_snapshot_chunk, effects.snapshot_chunk)
    installed = None
    if effects.install_snapshot is not None:
        yield partial(_install, handler, effects.install_snapshot)
        installed = SnapshotInstalled(handler.log.summary())
    if effects.append:
        handler.log.append(effects.append, effects.flushed_to)
        handler.on_appended(sum(len(batch.data) for batch in effects.append))
    if effects.send:
        _send(effects, handler)
    if effects.committed is not None:
        handler.log.mark_committed(effects.committed)  # before the flush, which stores it
    if effects.flush is not None:
        handler.start_flush(effects.flush)
    if effects.committed is not None:
        handler.committed(effects.committed)
    for result in effects.reads:
        handler.finish_read(result)
    if effects.drop_prefix is not None:
        yield partial(handler.log.drop_prefix, effects.drop_prefix.start, effects.drop_prefix.snapshots)
    if effects.superseded_by is not None:
        yield partial(handler.save_discarded, None)
        handler.superseded(effects.superseded_by)
    if installed is not None:
        yield installed


def _truncate(handler: EffectHandler, end: Offset) -> None:
    handler.wait_for_flush()
    handler.save_discarded(end)
    handler.log.truncate_to(end)


def _install(handler: EffectHandler, snapshot_id: OffsetAndEpoch) -> None:
    handler.wait_for_flush()
    handler.save_discarded(None)
    try:
        handler.log.install_snapshot(snapshot_id)
    except CorruptBatch as problem:
        handler.note(f"the fetched snapshot {snapshot_id} is damaged: {problem}")


def _send(effects: Effects, handler: EffectHandler) -> None:
    """Sends the step's messages. Consecutive equal responses share their data, so that it is read only once."""
    last: tuple[Response, Response] | None = None
    for message in effects.send:
        if isinstance(message, SendResponse):
            if last is None or not _is_same(last[0], message.response):
                last = message.response, _with_data(handler.log, message.response)
            handler.send_response(message.token, last[1])
        elif isinstance(message, SendRequest):
            handler.send_request(_with_disk_state(message, handler))
        else:
            handler.reject_cluster_id(message.token)


def _is_same(first: Response, second: Response) -> bool:
    """Tells whether two responses may share their data.

    Safety rule: they must be equal in the range to read too. Otherwise: a voter's Fetch commits x, and one step
    responds to an observer and to that voter. The observer gets the voter's records, which are uncommitted.
    """
    return first == second


def _with_disk_state(message: SendRequest, handler: EffectHandler) -> SendRequest:
    """Completes a fetch with what the core does not know: the last append time, and how much fits on the disk."""
    request = message.request
    if isinstance(request, FetchRequest) and request.accepted_by is None:
        request = attrs.evolve(request, last_append_ms=handler.append_time_before(request.offset))
    if isinstance(request, FetchRequest | FetchSnapshotRequest):
        max_bytes = handler.fetch_limit(request.max_bytes)
        if max_bytes < request.max_bytes:
            request = attrs.evolve(request, max_bytes=max_bytes)
    return message if request is message.request else attrs.evolve(message, request=request)


def _with_data(log: Log, response: Response) -> Response:
    """Reads the log batches or the snapshot chunk that the response names."""
    match response:
        case FetchResponse(read=read) if read is not None:
            try:
                batches = tuple(log.read(read.start, read.end, read.max_bytes, MAX_BATCHES_PER_READ))
            except DamagedRecords:
                batches = ()  # the replica asks again, and gets a snapshot once there is one (`damage_repair`)
            return FetchResponse(
                leader=response.leader,
                high_watermark=response.high_watermark,
                log_start=response.log_start,
                batches=batches,
                recovery_id=response.recovery_id,
                history_id=response.history_id,
                began_ms=response.began_ms,
                read_round=response.read_round,
                is_participant=response.is_participant,
            )
        case FetchSnapshotResponse(read=read) if read is not None:
            try:
                size, data = log.read_snapshot_chunk(read.snapshot_id, read.position, read.max_bytes)
            except SnapshotNotFound:
                return attrs.evolve(response, read=None, error=ErrorCode.snapshot_not_found)
            except ValueError:
                return attrs.evolve(response, read=None, error=ErrorCode.position_out_of_range)
            return attrs.evolve(response, read=None, size=size, data=data)
        case _:
            return response
