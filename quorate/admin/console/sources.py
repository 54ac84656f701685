"""Reads the metadata log of a running cluster, a directory or a backup into the web console's in-memory history.

For a running cluster, it also samples the quorum's status. Replay runs in a thread, so the page stays responsive.
"""

import abc
import itertools
import pathlib
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final

import attrs
import trio

from quorate.admin.client.guardrails import ask_voters
from quorate.admin.client.node_state import (
    BrokerProbe,
    Registration,
    logged_registrations,
    probe_brokers,
    serving_addresses,
)
from quorate.admin.client.quorum_view import quorum_view
from quorate.admin.client.session import Session
from quorate.admin.console.history import History
from quorate.admin.console.query import Document
from quorate.admin.console.stored_log import StoredLog
from quorate.admin.error_translation import as_explained
from quorate.admin.errors import Refused
from quorate.admin.metadata_logs.offline_log import names_of, node_directories
from quorate.admin.replicas.wait_reading import logged_moves, read_waits
from quorate.cluster.live_log import LiveLog
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.metadata.clock import wall_ms
from quorate.metadata.errors import CannotReplay
from quorate.metadata.explained import ExplainedError
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.reporting import Warn, ignore
from quorate.network.addresses import Address
from quorate.network.failures import FailureKind

_FETCH_INTERVAL_S: Final = 0.1
_SAMPLE_INTERVAL_S: Final = 2.0
_SAMPLE_TIMEOUT_MS: Final = 4_000
_BROKER_INTERVAL_S: Final = 5.0
_MAX_MEASURED_MOVES: Final = 200
_MAX_SAMPLES: Final = 150
_MAX_NODES: Final = 16
_BYTES_PER_REPLAY: Final = 256 * 1024


class Source(abc.ABC):
    """A history and the status of its reader. After an error, what was read stays on the page."""

    def __init__(self, name: str, budget_bytes: int, warn: Warn) -> None:
        self.name = name
        self.history = History(budget_bytes)
        self.loading = True
        self.version = 0
        self.samples: deque[Document] = deque(maxlen=_MAX_SAMPLES)
        self._changed = trio.Event()
        self._error: ExplainedError | None = None
        self._bytes_read = 0
        self._warn = warn

    @abc.abstractmethod
    async def _read(self) -> None: ...

    @abc.abstractmethod
    def _details(self) -> Document: ...

    async def run(self) -> None:
        try:
            await self._read()
        except Exception as error:  # noqa: BLE001 - the page shows it
            self._report(error)
        self.loading = False
        self._notify_change()

    async def wait_for_change(self) -> None:
        with trio.move_on_after(0.2 if self.loading else 5):
            await self._changed.wait()

    def status(self) -> Document:
        window = self.history.ends()
        return {
            "version": self.version,
            "loading": self.loading,
            "bytes_read": self._bytes_read,
            "error": self._error.document() if self._error else None,
            "start": {"offset": window.steps[0].last, "time": window.start_ms},
            "end": {"offset": window.end_offset, "time": window.end_ms},
            "last_change": window.steps[-1].last,
            "trimmed": self.history.trimmed,
            "history_mb": self.history.budget_bytes >> 20,
            **self._details(),
        }

    def _notify_change(self) -> None:
        self.version += 1
        self._changed.set()
        self._changed = trio.Event()

    def _report(self, error: Exception) -> None:
        previous, self._error = self._error, as_explained(error)
        if previous is None:
            self._warn([self._error.text()])
        self._notify_change()

    def _replay(self, pieces: Iterable[LoadedSnapshot | RecordBatch]) -> None:
        try:
            for piece in pieces:
                if isinstance(piece, LoadedSnapshot):
                    self.history.load_snapshot(piece.id, self._counted(piece.batches))
                else:
                    self.history.add(*self._counted([piece]))
        except (MalformedRecord, ReplayError, CannotReplay) as error:
            cause = error.__cause__ if isinstance(error, CannotReplay) else error
            raise Refused(
                f"The log cannot be read beyond offset {self.history.end_offset}.",
                # The text about a malformed record may quote a secret.
                why=str(cause)
                if isinstance(cause, ReplayError)
                else "a record is damaged, or of a newer release",
                remedy="run `quorate log verify` on a node's directory",
            ) from error

    def _counted(self, batches: Iterable[RecordBatch]) -> Iterator[RecordBatch]:
        for batch in batches:
            trio.from_thread.check_cancelled()
            self._bytes_read += len(batch.data)
            yield batch


class StoredSource(Source):
    """A source that reads a metadata directory or a backup once."""

    def __init__(self, path: pathlib.Path, budget_bytes: int, warn: Warn = ignore) -> None:
        super().__init__(str(path), budget_bytes, warn)
        self._log = StoredLog.at(path)
        self._facts = {"live": False, "kafka": self._log.is_kafka, "cluster_id": self._log.cluster_id}
        self._size = max(1, self._log.size)

    async def _read(self) -> None:
        await trio.to_thread.run_sync(self._replay, self._log.history())

    def _details(self) -> Document:
        return {**self._facts, "progress": self._bytes_read / self._size}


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


class LiveSource(Source):
    """A source that follows a running cluster's log, and samples the quorum's status."""

    def __init__(self, session: Session, budget_bytes: int) -> None:
        super().__init__(",".join(map(str, session.servers)), budget_bytes, session.reporter.warn)
        self._session = session
        self._log = LiveLog(session, oldest=True)
        self._quorum: Document = {}
        self._probed: Document = {}
        self._probes: dict[int, BrokerProbe] = {}
        self._registrations: dict[int, Registration] = {}
        self._reached: dict[int, Address] = {}

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._sample_quorum)
            nursery.start_soon(self._sample_brokers)
            await super().run()

    def _details(self) -> Document:
        start, end = self.history.ends().steps[0].last, self._log.high_watermark
        return {
            "live": True,
            "kafka": self._log.is_kafka,
            "cluster_id": self._quorum.get("cluster_id"),
            "progress": (self.history.end_offset - start) / max(1, end - start) if end else 0,
            "quorum": self._quorum or None,
            "probed": self._probed,
        }

    async def _read(self) -> None:
        while True:
            shown = self.history.last_change, self.loading
            pieces, at_end = await self._fetch()
            if pieces:
                await trio.to_thread.run_sync(self._replay, pieces)
                pieces.clear()  # their bytes hold secrets
            self.loading = self.loading and not at_end
            if shown != (self.history.last_change, self.loading):
                self._notify_change()
            if at_end or self._error:
                await trio.sleep(1 if self._error else _FETCH_INTERVAL_S)

    async def _fetch(self) -> tuple[list[LoadedSnapshot | RecordBatch], bool]:
        """Fetches the next batches or snapshot. Also returns whether the high watermark was reached."""
        pieces: list[LoadedSnapshot | RecordBatch] = []
        size = 0
        while size < _BYTES_PER_REPLAY:
            try:
                piece = await self._log.next(wait=False)
            except Exception as error:  # noqa: BLE001 - a leader or an ACL may come later
                self._report(error)
                break
            self._error = None
            if piece is None:
                return pieces, True
            pieces.append(piece)
            if isinstance(piece, LoadedSnapshot):
                break
            if piece.end_offset == self._log.high_watermark:
                return pieces, True
            size += len(piece.data)
        return pieces, False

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
        """Samples apart from the quorum, whose status a hung broker must not delay."""
        session = attrs.evolve(self._session, timeout_ms=min(self._session.timeout_ms, _SAMPLE_TIMEOUT_MS))
        while True:
            await trio.sleep(_BROKER_INTERVAL_S)
            try:
                self._probed = {} if self.loading or self._error else await self._probe(session)
            except ExplainedError:  # the page then shows only what the log tells
                self._probed = {}

    def _is_rejected(self, id: int, probe: BrokerProbe) -> bool:
        if probe.failure is None or probe.cannot_connect:
            return False
        # A broker that has responded before has the right protocol, so a broken connection is worth a retry.
        return id not in self._reached or probe.failure.kind is FailureKind.AUTHENTICATION_FAILED

    async def _probe(self, session: Session) -> Document:
        image = self.history.ends().steps[-1].state.image
        registrations = logged_registrations(image)
        # Each attempt with unsuitable security settings is logged by the broker, so none is repeated.
        known = {
            id: probe
            for id, probe in self._probes.items()
            if registrations.get(id) == self._registrations[id]
        }
        self._reached = {id: at for id, at in self._reached.items() if id in known} | serving_addresses(known)
        rejecting = {id: probe for id, probe in known.items() if self._is_rejected(id, probe)}
        reached = {id: Registration(False, [address]) for id, address in self._reached.items()}
        # A copied cluster also lists the original's brokers, which do not fetch from it.
        fetching = {node["id"] for node in self._quorum.get("nodes", ())}
        ids = {id for id, broker in registrations.items() if id in fetching and not broker.is_fenced}
        self._probes = rejecting | await probe_brokers(
            session, registrations | reached, ids - rejecting.keys()
        )
        self._registrations = registrations
        moves = await trio.to_thread.run_sync(
            lambda: dict(itertools.islice(logged_moves(image), _MAX_MEASURED_MOVES))
        )
        measurable = {
            key: move for key, move in moves.items() if ids.issuperset([move.leader, *move.awaited])
        }
        waits = await read_waits(session, measurable, self._probes)
        return {
            "brokers": {
                id: {"state": probe.state, "why": probe.failure.text}
                for id, probe in self._probes.items()
                if probe.failure
            },
            "waits": {f"{topic}-{index}": attrs.asdict(wait) for (topic, index), wait in waits.items()},
        }
