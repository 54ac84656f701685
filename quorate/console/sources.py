"""Reads the metadata log of a running cluster, a directory or a backup into the web console's in-memory history.

Replaying a large log takes a minute. So a source first shows a *partial* history, which begins at the newest snapshot.
It then replays the whole log from its oldest state, and that history replaces the partial one. If the old part of the
log is damaged or has been deleted, the history begins at the newest snapshot instead.

For a running cluster, it also samples the quorum's status. Replay runs in a thread, so the page stays responsive.
"""

import abc
import functools
import itertools
import pathlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Final

import attrs
import trio

from quorate.admin.client.guardrails import ask_voters
from quorate.admin.client.logged_values import logged_moves
from quorate.admin.client.node_state import (
    BrokerProbe,
    Registration,
    logged_registrations,
    probe_brokers,
    serving_addresses,
)
from quorate.admin.client.quorum_view import quorum_view
from quorate.admin.client.session import Session
from quorate.admin.error_translation import as_explained
from quorate.cluster.live_log import LiveLog
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.cluster.log_leader import find_leader
from quorate.console import disk_view
from quorate.console.query import Document
from quorate.disks.metadata_logs.offline_log import names_of, node_directories
from quorate.history.replay import History, explaining_errors
from quorate.history.state import State
from quorate.history.stored_log import StoredLog
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import Refused
from quorate.metadata.explained import ExplainedError
from quorate.metadata.ids import LOG_START, NodeId
from quorate.metadata.image.configs import BROKER
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.reporting import Warn, ignore
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse
from quorate.network.failures import FailureKind
from quorate.procedures.replicas.disks import Disks
from quorate.procedures.replicas.wait_reading import read_waits
from quorate.procedures.undo.plan import NodeSettings
from quorate.procedures.undo.run import read_settings

_FETCH_INTERVAL_S: Final = 0.1
_RETRY_INTERVAL_S: Final = 1.0
_SAMPLE_INTERVAL_S: Final = 2.0
_SAMPLE_TIMEOUT_MS: Final = 4_000
_BROKER_INTERVAL_S: Final = 5.0
_MAX_MEASURED_MOVES: Final = 200
_MAX_SAMPLES: Final = 150
_MAX_NODES: Final = 16
_BYTES_PER_REPLAY: Final = 256 * 1024
_PARTIAL_BUDGET_DIVISOR: Final = 16
"""The partial history gets the memory budget divided by this, because it is in memory beside the whole history."""
_SNAPSHOT_QUERY_S: Final = 3.0
"""The timeout for finding the newest snapshot. It is short, so that the page soon reports a cluster that is down."""


class HistorySource(abc.ABC):
    """A history and the status of its reader. After an error, what was read stays on the page."""

    def __init__(self, name: str, budget_bytes: int, warn: Warn, *, is_live: bool) -> None:
        self.name = name
        self._new_history = functools.partial(History, is_current=is_live, hides_token_acls=True)
        self._whole = self._new_history(budget_bytes)
        self.history = self._whole
        """The history that the page shows."""
        self.loading = True
        """Whether `history` has yet to reach the end of the log."""
        self.version = 0
        self.samples: deque[Document] = deque(maxlen=_MAX_SAMPLES)
        self.settings: NodeSettings | None = None
        """What a restore would learn from the nodes, if they have been asked."""
        self.log_start = 0
        """The first offset that a restore can still read from a running cluster."""
        self._changed = trio.Event()
        self._error: ExplainedError | None = None
        self._history_error: Document | None = None
        """Why the log before the newest snapshot is not shown. The current state is not affected."""
        self._snapshot_error: ExplainedError | None = None
        """Why the newest snapshot of a directory cannot be loaded. The page then has the state from the log."""
        self._bytes_read = 0
        self._failed_partial_end = -1
        self._warn = warn
        self._reading_partial = trio.CancelScope()

    @abc.abstractmethod
    async def _read_partial(self, show: Callable[[], None]) -> None:
        """Reads from the newest snapshot if that saves time, and calls `show` at the end of the log."""

    @abc.abstractmethod
    async def _read(self, *, from_newest: bool) -> None:
        """Reads the whole history, from the oldest state or the newest snapshot."""

    @abc.abstractmethod
    def _details(self) -> Document: ...

    async def current_image(self) -> MetadataImage:
        return self.history.ends().steps[-1].state.image

    async def disks(self, broker: int) -> Document | None:
        """Returns what a running broker reports of its disks. Files and lightweight brokers have nothing to show."""
        return None

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(self._run_partial)
            is_usable = await self._read_from_oldest()
            self._reading_partial.cancel()
        if not is_usable:
            self._whole, self._bytes_read = self._new_history(self._whole.budget_bytes), 0
            try:
                await self._read(from_newest=True)
            except Exception as error:  # noqa: BLE001 - the page shows it
                self._report(error)
        self._show_whole()

    async def _read_from_oldest(self) -> bool:
        """Reads the whole history from the oldest state, and tells whether it is usable.

        It is not if it ends before the partial history, because the page would then go back in time.
        """
        self._bytes_read, failure = 0, None
        try:
            await self._read(from_newest=False)
        except Exception as error:  # noqa: BLE001 - the page shows it
            failure = as_explained(error)
        if self._whole.end_offset >= max(self.history.end_offset, self._failed_partial_end):
            if failure:
                self._report(failure)
            return True
        cause = failure or Refused("An earlier segment is damaged or missing.")
        notice = _caused_by(cause, "The history before the newest snapshot cannot be loaded.")
        self._history_error = notice.document()
        self._warn([notice.text()])
        self._notify_change()
        return False

    async def _run_partial(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Shows the partial history. The whole log is read only after that, because threads share one core."""
        is_shown = False

        def show() -> None:
            nonlocal is_shown
            is_shown, self.loading = True, False
            self._notify_change()
            task_status.started()

        with self._reading_partial:
            try:
                await self._read_partial(show)
            except Exception:  # noqa: BLE001 - the reader of the whole log either avoids the error, or reports it
                if self.history.is_partial:
                    self._failed_partial_end = self.history.end_offset
                    self.history, self.loading = self._whole, True
                    self._notify_change()
        if not is_shown:
            task_status.started()

    def _begin_partial(self) -> History:
        self.history = self._new_history(self._whole.budget_bytes // _PARTIAL_BUDGET_DIVISOR, is_partial=True)
        return self.history

    def _show_whole(self) -> None:
        self.history, self.loading = self._whole, False
        self._notify_change()

    async def wait_for_change(self) -> None:
        with trio.move_on_after(0.2 if self.loading else 1 if self.history.is_partial else 5):
            await self._changed.wait()

    def status(self) -> Document:
        window = self.history.ends()
        return {
            "version": self.version,
            "loading": self.loading,
            "loading_history": self.history.is_partial,
            "bytes_read": self._bytes_read,
            "error": self._error.document() if self._error else None,
            "history_error": self._history_error,
            "snapshot_error": self._snapshot_notice(),
            "start": {"offset": window.steps[0].last, "time": window.start_ms},
            "end": {"offset": window.end_offset, "time": window.end_ms},
            "last_change": window.steps[-1].last,
            "trimmed": self.history.trimmed,
            "history_mb": self._whole.budget_bytes >> 20,
            **self._details(),
        }

    def _snapshot_notice(self) -> Document | None:
        """Returns the error of the newest snapshot, unless the reader of the whole log has stopped at that file."""
        error = self._snapshot_error
        if error is None or (self._error and str(self._error.where) == str(error.where)):
            return None
        return error.document()

    def _notify_change(self) -> None:
        self.version += 1
        self._changed.set()
        self._changed = trio.Event()

    def _report(self, error: Exception) -> None:
        previous, self._error = self._error, as_explained(error)
        if previous is None:
            self._warn([self._error.text()])
        self._notify_change()

    def _replay(self, history: History, pieces: Iterable[LoadedSnapshot | RecordBatch]) -> None:
        with explaining_errors(lambda: history.end_offset):
            for piece in pieces:
                if isinstance(piece, LoadedSnapshot):
                    history.load_snapshot(piece.id, self._counted(piece.batches))
                else:
                    history.add(*self._counted([piece]))

    def _counted(self, batches: Iterable[RecordBatch]) -> Iterator[RecordBatch]:
        for batch in batches:
            trio.from_thread.check_cancelled()
            self._bytes_read += len(batch.data)
            yield batch


class StoredSource(HistorySource):
    """A source that reads a metadata directory or a backup once."""

    def __init__(self, path: pathlib.Path, budget_bytes: int, warn: Warn = ignore) -> None:
        super().__init__(str(path), budget_bytes, warn, is_live=False)
        self._log = StoredLog.at(path)
        self._facts = {"live": False, "kafka": self._log.is_kafka, "cluster_id": self._log.cluster_id}
        self._size = max(1, self._log.size)

    async def _read_partial(self, show: Callable[[], None]) -> None:
        if not self._log.has_later_snapshot:
            return
        history = self._begin_partial()
        try:
            await trio.to_thread.run_sync(self._replay, history, self._log.history(from_newest=True))
        except ExplainedError as error:
            if history.end_offset < 0:  # the reader of the whole log reports an error after the snapshot
                self._snapshot_error = _caused_by(error, "The newest snapshot cannot be loaded.")
                self._warn([self._snapshot_error.text()])
            raise
        show()

    async def _read(self, *, from_newest: bool) -> None:
        pieces = self._log.history(from_newest=from_newest, warn=self._warn)
        await trio.to_thread.run_sync(self._replay, self._whole, pieces)

    def _details(self) -> Document:
        is_unknown = self.loading and self.history.is_partial  # the size is that of the whole history
        progress = 0 if is_unknown else self._bytes_read / self._size
        return {**self._facts, "may_have_uncommitted": self._log.may_have_uncommitted, "progress": progress}


def stored_sources(
    paths: Iterable[pathlib.Path], budget_bytes: int, warn: Warn = ignore
) -> list[StoredSource]:
    """Opens a source for each path. A directory of nodes, such as that of `quorate dev`, gives one for each node.

    Raises:
        Refused: a path has no metadata, or too many nodes.
    """
    sources: list[StoredSource] = []
    for path in paths:
        nodes = node_directories(path)
        if len(nodes) > _MAX_NODES:
            raise Refused(
                f"This directory has {len(nodes)} nodes, and the console opens at most {_MAX_NODES} by itself.",
                where=str(path),
                why="it keeps the history of each in memory",
                remedy=f"name those that you need: {names_of(nodes)}",
            )
        sources += (StoredSource(node, budget_bytes, warn) for node in nodes or [path])
    return sources


class LiveSource(HistorySource):
    """A source that follows a running cluster's log, and samples the quorum's status."""

    def __init__(self, session: Session, budget_bytes: int) -> None:
        super().__init__(
            ",".join(map(str, session.servers)), budget_bytes, session.reporter.warn, is_live=True
        )
        self._session = session
        self._log = LiveLog(session, oldest=True)
        self._quorum: Document = {}
        self._probed: Document = {}
        self._probes: dict[int, BrokerProbe] = {}
        self._registrations: dict[int, Registration] = {}
        self._reached: dict[int, Address] = {}
        self._fetchers: set[int] = set()
        self._settings_version = 0
        self._disks = disk_view.DiskView(session)

    async def disks(self, broker: int) -> Document | None:
        registered = self.history.ends().steps[-1].state.image.cluster.brokers.get(NodeId(broker))
        if registered is None or registered.is_lightweight:
            return None
        probe = self._probes.get(broker)
        if probe and probe.address and not registered.fenced:
            return await self._disks.read(broker, probe.address)
        why = probe.failure.text if probe and probe.failure else "the console has not reached this broker yet"
        return disk_view.document(Disks(why_incomplete="it is fenced" if registered.fenced else why))

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._sample_quorum)
            nursery.start_soon(self._sample_brokers)
            nursery.start_soon(self._sample_settings)
            await super().run()

    async def current_image(self) -> MetadataImage:
        """Waits until all that is committed by now is replayed, so that an action never uses an outdated image."""
        last_committed = (await find_leader(self._session)).high_watermark - 1
        with trio.move_on_after(self._session.timeout_ms / 1000):
            while self.history.end_offset < last_committed:  # noqa: ASYNC110 - a no-op sets no event
                await trio.sleep(_FETCH_INTERVAL_S)
            return await super().current_image()
        raise Refused(
            "Nothing was changed.", why="the console is behind the cluster", remedy="try again later"
        )

    def _details(self) -> Document:
        start, end = self._whole.ends().steps[0].last, self._log.high_watermark
        return {
            "live": True,
            "kafka": self._log.is_kafka,
            "cluster_id": self._quorum.get("cluster_id"),
            "progress": (self._whole.end_offset - start) / max(1, end - start) if end else 0,
            "quorum": self._quorum or None,
            "probed": self._probed,
            "settings_version": self._settings_version,
        }

    async def _read_partial(self, show: Callable[[], None]) -> None:
        with trio.fail_after(_SNAPSHOT_QUERY_S):
            leader = await find_leader(self._session)
            response = await leader.fetch(LOG_START, max_bytes=1)
        if response.snapshot_id is None or response.snapshot_id.offset <= response.log_start:
            return
        log, history = LiveLog(self._session), self._begin_partial()
        while True:
            at_end, error = await self._advance(log, history)
            if isinstance(error, NoResponse) and not self.loading:  # the reader of the whole log reports it
                await trio.sleep(_RETRY_INTERVAL_S)
            elif error:
                raise error
            if at_end and self.loading:
                show()
            if at_end:
                await trio.sleep(_FETCH_INTERVAL_S)

    async def _read(self, *, from_newest: bool) -> None:
        if from_newest:
            self._log = LiveLog(self._session)
        while True:
            at_end, error = await self._advance(self._log, self._whole)
            if error:  # a leader or an ACL may come later
                self._report(error)
                await trio.sleep(_RETRY_INTERVAL_S)
                continue
            self._error = None
            if not at_end:
                continue
            self._reading_partial.cancel()
            # The partial history may be ahead, and the page must not go back in time.
            is_shown = not self.loading and not self.history.is_partial
            if not is_shown and self._whole.end_offset >= self.history.end_offset:
                self._show_whole()
            await trio.sleep(_FETCH_INTERVAL_S)

    async def _advance(self, log: LiveLog, history: History) -> tuple[bool, Exception | None]:
        """Replays the next batches or snapshot. Returns whether the high watermark was reached, and a fetch's error."""
        pieces: list[LoadedSnapshot | RecordBatch] = []
        at_end, failure, shown = False, None, history.last_change
        try:
            at_end = await _fetch_into(pieces, log)
        except Exception as error:  # noqa: BLE001 - the pieces before it count
            failure = error
        if pieces:
            await trio.to_thread.run_sync(self._replay, history, pieces)
            pieces.clear()  # their bytes hold secrets
        if history is self._whole and log.log_start != self.log_start:
            self.log_start = log.log_start
            self._settings_version += 1  # the page then asks for its undo commands again
            self._notify_change()
        if history is self.history and history.last_change != shown:
            self._notify_change()
        return at_end, failure

    async def _sample_quorum(self) -> None:
        session = attrs.evolve(self._session, timeout_ms=min(self._session.timeout_ms, _SAMPLE_TIMEOUT_MS))
        while True:
            try:
                view = await quorum_view(session)
                document = {**view.document(), "remedy": view.remedy}
                if self.history.ends().steps[-1].state.image.configs.guardrails:
                    document["guardrails"] = attrs.asdict(await ask_voters(session, view))
                self._quorum = document
            except Exception as error:  # noqa: BLE001 - the page shows it
                self._quorum = {"nodes": [], "problems": [as_explained(error).text()]}
            voters = {
                node["id"]: {key: node[key] for key in ("state", "lag", "flush_median_ms")}
                for node in self._quorum["nodes"]
                if node["role"] == "voter"
            }
            self.samples.append({"time": wall_ms(), "voters": voters})
            self._notify_change()
            await trio.sleep(_SAMPLE_INTERVAL_S)

    async def _sample_brokers(self) -> None:
        """Probes the brokers periodically, in its own task, so that a hung broker cannot delay the quorum's status."""
        session = attrs.evolve(self._session, timeout_ms=min(self._session.timeout_ms, _SAMPLE_TIMEOUT_MS))
        while True:
            await trio.sleep(_BROKER_INTERVAL_S)
            try:
                self._probed = {} if self.loading or self._error else await self._probe(session)
            except ExplainedError:  # the page then shows only what the log tells
                self._probed = {}

    async def _sample_settings(self) -> None:
        """Asks the nodes for their settings only when those may have changed, because a node logs each rejection.

        It asks twice, since a broker may apply a change later than the console.
        """
        session = attrs.evolve(self._session, timeout_ms=min(self._session.timeout_ms, _SAMPLE_TIMEOUT_MS))
        read = deque[object](maxlen=2)
        while True:
            state = self.history.ends().steps[-1].state
            if not self.loading and not self._error and read.count(basis := _basis_of_settings(state)) < 2:
                read.append(basis)
                try:
                    settings = await read_settings(session, state.image)
                except ExplainedError:
                    settings = None
                self._settings_version += settings != self.settings
                self.settings = settings
            await trio.sleep(_SAMPLE_INTERVAL_S)

    def _is_rejected(self, id: int, probe: BrokerProbe) -> bool:
        if probe.failure is None or probe.cannot_connect:
            return False
        # A broker that has responded before has the right protocol, so a broken connection is worth a retry.
        return id not in self._reached or probe.failure.kind is FailureKind.AUTHENTICATION_FAILED

    async def _probe(self, session: Session) -> Document:
        image = self.history.ends().steps[-1].state.image
        session.note_logged_brokers(image)
        registrations = logged_registrations(image)
        # A broker logs each connection with the wrong security settings, so one that has rejected us is not probed
        # again.
        known = {
            id: probe
            for id, probe in self._probes.items()
            if registrations.get(id) == self._registrations[id]
        }
        self._reached = {id: at for id, at in self._reached.items() if id in known} | serving_addresses(known)
        rejecting = {id: probe for id, probe in known.items() if self._is_rejected(id, probe)}
        reached = {id: Registration(False, [address]) for id, address in self._reached.items()}
        # A copied cluster also lists the original's brokers, which never fetch from it.
        self._fetchers.update(node["id"] for node in self._quorum.get("nodes", ()))
        self._fetchers.intersection_update(registrations)
        unfenced = {id for id in self._fetchers if not registrations[id].is_fenced}
        self._probes = rejecting | await probe_brokers(
            session, registrations | reached, self._fetchers - rejecting.keys()
        )
        self._registrations = registrations
        moves = await trio.to_thread.run_sync(
            lambda: dict(itertools.islice(logged_moves(image), _MAX_MEASURED_MOVES))
        )
        measurable = {
            key: move for key, move in moves.items() if unfenced.issuperset([move.leader, *move.awaited])
        }
        waits = await read_waits(session, measurable, self._probes)
        return {
            "brokers": {
                id: {"state": "not responding" if probe.is_hung else probe.state, "why": probe.failure.text}
                for id, probe in self._probes.items()
                if probe.failure
            },
            "reached": sorted(serving_addresses(self._probes)),  # a broker's page can then show its disks
            "waits": {f"{topic}-{index}": attrs.asdict(wait) for (topic, index), wait in waits.items()},
        }


def _caused_by(cause: ExplainedError, what: str) -> Refused:
    why = "\n".join(filter(None, (cause.what, cause.why)))
    return Refused(what, where=cause.where, why=why, remedy=cause.remedy)


def _basis_of_settings(state: State) -> object:
    """Returns a value that changes with the nodes' processes, the brokers' configs and the number of ACLs."""
    image = state.image
    brokers = {id: (broker.epoch, broker.fenced) for id, broker in image.cluster.brokers.items()}
    configs = [image.configs.of(BROKER, name) for name in ("", *map(str, sorted(brokers)))]
    return state.quorum, brokers, configs, len(image.acls.ids)


async def _fetch_into(pieces: list[LoadedSnapshot | RecordBatch], log: LiveLog) -> bool:
    """Fetches the next batches or snapshot. Returns whether the high watermark was reached."""
    size = 0
    while size < _BYTES_PER_REPLAY:
        piece = await log.next(wait=False)
        if piece is None:
            return True
        pieces.append(piece)
        if isinstance(piece, LoadedSnapshot):
            break
        if piece.end_offset == log.high_watermark:
            return True
        size += len(piece.data)
    return False
