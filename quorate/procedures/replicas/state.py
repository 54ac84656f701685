"""Reads, writes and locks the local state file of a reassignment command. It has the confirmed plan, the batch in
progress, and the throttles that the command has set and not yet removed.

The cluster does not store who set a throttle. So each change is written here *before* it is made, and a run that was
killed at any moment can be resumed or cancelled without touching the throttles of others.

An empty marker `.NAME.move` beside the file lets overlapping moves find it, whatever its name.
"""

import contextlib
import json
import pathlib
import re
from collections.abc import AsyncIterator, Iterator
from functools import partial
from typing import Annotated, Any, Final, NamedTuple, override

import attrs
import trio

from quorate.disks.kafka_disks.typed_json import Mismatch, Rule, decoder
from quorate.metadata import system
from quorate.metadata.bounded_json import check_readable, read_json
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.metadata.files import USER_FILES, replace_file
from quorate.metadata.path_checks import is_dir
from quorate.procedures.replicas.fit import NoRoom
from quorate.procedures.replicas.goals import Drain, Goal
from quorate.procedures.replicas.limits import PlanLimits
from quorate.procedures.replicas.view import Move

_VERSION: Final = 1
_MARKER_SUFFIX: Final = ".move"
_THROTTLE_LOCK: Final = ".quorate-throttles.lock"
_LOCK_RETRY_S: Final = 0.05
_MALFORMED: Final = (ValueError, TypeError, KeyError)
_ADDED_MEMBERS: Final[dict[str, Any]] = {
    "goal": "",
    "shared_brokers": [],
    "is_rack_aware": True,
    "limits": None,
    "has_ended": False,
    "allows_full_disks": False,
}
"""The defaults of the members that earlier releases did not write."""

type _Rate = Annotated[str, Rule("a rate", re.compile(r"\s*[+-]?\d+\s*").fullmatch)]
type _Throttle = Annotated[int | None, Rule("positive", lambda rate: rate is None or rate > 0)]


@attrs.frozen(kw_only=True)
class OwnRate:
    """A rate that the command has set on a broker."""

    broker: int
    key: str
    values: Annotated[tuple[_Rate, ...], Rule("at least one rate", bool)]
    """The values of this command and of the moves that it joined. The last is the one that this command needs."""
    previous: _Rate | None
    """The broker's own value before the command, and before the moves that it joined."""
    ceiling: int | None
    """The rate that applied before the command: the broker's own, or that of all brokers."""


@attrs.frozen(kw_only=True)
class OwnReplicas:
    """The entries that the command has added to a topic's list of throttled replicas."""

    topic: str
    key: str
    entries: tuple[str, ...]


@attrs.define(kw_only=True)
class MoveState:
    """The content of the state file."""

    cluster_id: str | None
    goal: str
    """The title of the goal."""
    brokers: list[int]
    """The brokers that are drained, in ascending order. Release 0.4.0 has these in place of `goal`."""
    receivers: list[int] | None = None
    """The brokers that may get replicas, or None for all running brokers."""
    throttle: int | None = None
    batch: list[Move] = attrs.Factory(list)
    """The reassignments that may be in progress."""
    rates: list[OwnRate] = attrs.Factory(list)
    replicas: list[OwnReplicas] = attrs.Factory(list)
    shared_brokers: list[int] = attrs.Factory(list)
    """The brokers whose previous rate seemed to belong to another throttled reassignment."""
    is_rack_aware: bool = True
    limits: PlanLimits | None = None
    """The limits of the confirmed plan. Releases up to 0.5.0 did not store them."""
    has_ended: bool = False
    """The plan was completed, cancelled or given up, so only rates are left to restore."""
    allows_full_disks: bool = False
    """The operator has overridden the check of the receivers' free space."""

    @property
    def has_choices(self) -> bool:
        """Whether a resumed command needs options from this state."""
        has_overrides = self.allows_full_disks or not self.is_rack_aware
        return self.receivers is not None or self.throttle is not None or has_overrides

    @property
    def has_changes(self) -> bool:
        return bool(self.batch or self.rates or self.replicas)


class StateFile:
    """A command's `MoveState` and the file in which it is saved."""

    def __init__(self, path: pathlib.Path, state: MoveState) -> None:
        self.path: Final = path
        self.state: Final = state

    def save(self) -> None:
        document: dict[str, Any] = {
            "version": _VERSION,
            **attrs.asdict(attrs.evolve(self.state, limits=None)),
        }
        if (limits := self.state.limits) is not None:
            document["limits"] = {
                "targets": limits.targets,
                "pending": [*limits.pending.items()],
                "moves": [(*partition, move.before, move.after) for partition, move in limits.moves.items()],
                "samples": limits.samples,
            }
        content = json.dumps(document).encode()
        check_readable(self.path, content, "move fewer partitions with one command")
        _marker(self.path).touch()
        replace_file(USER_FILES, self.path, content)

    def read_peers(self) -> dict[str, MoveState]:
        """Returns the states of this cluster's other moves in the same directory, by file name."""
        peers: dict[str, MoveState] = {}
        for marker in sorted(self.path.parent.glob(f".?*{_MARKER_SUFFIX}")):
            name = marker.stem[1:]
            if name != self.path.name:
                # A move with an unreadable file is treated like one on another machine.
                with contextlib.suppress(OSError, *_MALFORMED):
                    peers[name] = _load(marker.with_name(name))
        return {name: state for name, state in peers.items() if state.cluster_id == self.state.cluster_id}

    @contextlib.asynccontextmanager
    async def lock_directory(self, timeout_s: float) -> AsyncIterator[None]:
        """Keeps the other moves in this directory from changing throttles."""
        deadline_s = trio.current_time() + timeout_s
        path = self.path.with_name(_THROTTLE_LOCK)
        while trio.current_time() < deadline_s:
            with _try_lock(path) as is_locked:
                if is_locked:
                    yield
                    return
            await trio.sleep(_LOCK_RETRY_S)
        raise TimedOut(
            "Another move keeps the throttles locked.",
            where=str(path.absolute()),
            remedy="continue or stop any suspended move, and repeat the command. If none runs, delete this file",
        )


class UnsavedState(StateFile):
    """The state of a command that exits while its moves go on. It has no file, so it is foreign to all other moves."""

    def __init__(self) -> None:
        super().__init__(pathlib.Path(), MoveState(cluster_id=None, goal="", brokers=[]))

    @override
    def save(self) -> None:
        pass

    @override
    def read_peers(self) -> dict[str, MoveState]:
        return {}

    @override
    @contextlib.asynccontextmanager
    async def lock_directory(self, timeout_s: float) -> AsyncIterator[None]:
        yield


@contextlib.contextmanager
def _try_lock(path: pathlib.Path) -> Iterator[bool]:
    """Yields whether it got the lock. The holder deletes the lock file at the end."""
    with contextlib.ExitStack() as stack:
        is_locked = False
        # The file may belong to another user, or its directory may be missing.
        with contextlib.suppress(PermissionError, FileNotFoundError):
            fd = stack.enter_context(path.open("a")).fileno()
            is_locked = _lock_current_file(fd, path)
        if is_locked:
            stack.callback(path.unlink, missing_ok=True)
        yield is_locked


def _lock_current_file(fd: int, path: pathlib.Path) -> bool:
    """Returns False if the file is locked, or if its holder deleted it after we opened it."""
    return system.try_lock(fd, shared=False) and system.is_file_at(fd, path)


def _marker(path: pathlib.Path) -> pathlib.Path:
    return path.with_name(f".{path.name}{_MARKER_SUFFIX}")


@contextlib.contextmanager
def open_state(path: pathlib.Path, cluster_id: str | None, goal: Goal) -> Iterator[StateFile]:
    """Yields the state of an interrupted command, or a new one. The file is removed once nothing is left to undo.

    After an interruption between two batches, or a stop for lack of disk space, it stays if the next command needs
    its options.

    Raises:
        Refused: the file is in use, unreadable, or of another command.
    """
    with locked(path):
        state = read_state(path, cluster_id, goal)
        keeps_choices = False
        try:
            yield StateFile(path, state)
        except BaseException as error:
            can_resume = isinstance(error, NoRoom) or not isinstance(error, Refused)
            keeps_choices = state.has_choices and can_resume
            raise
        finally:
            if not (state.has_changes or keeps_choices):
                path.unlink(missing_ok=True)
                _marker(path).unlink(missing_ok=True)


def read_state(path: pathlib.Path, cluster_id: str | None, goal: Goal) -> MoveState:
    """Returns the state in the file, or a new one if there is no file.

    Raises:
        Refused: the file is unreadable, or of another command.
    """
    try:
        state = _load(path)
    except FileNotFoundError:
        drained = sorted(goal.brokers) if isinstance(goal, Drain) else []
        return MoveState(cluster_id=cluster_id, goal=goal.title, brokers=drained)
    except OSError as error:
        raise Refused(
            "The state file cannot be read.",
            where=str(path),
            why=error.strerror,
            remedy="check its path and permissions",
        ) from error
    except _MALFORMED as error:
        raise Refused(
            f"This is not the state file of a {goal.noun}.",
            where=str(path),
            why=f"{type(error).__name__}: {error}",
            remedy="repair it, or name another file with --state-file",
        ) from error
    if (state.cluster_id, state.goal) != (cluster_id, goal.title):
        raise Refused(
            "The state file belongs to another command.",
            where=str(path),
            why=f"it is about {state.goal} in cluster {state.cluster_id}",
            remedy="finish or cancel that one, or name another file with --state-file",
        )
    return state


def _load(path: pathlib.Path) -> MoveState:
    return _parse(read_json(path, object_pairs_hook=_unique_keys))


def _unique_keys(members: list[tuple[str, Any]]) -> dict[str, Any]:
    unique: dict[str, Any] = {}
    for key, value in members:
        if key in unique:
            raise ValueError(f"an object has the key {key!r} twice")
        unique[key] = value
    return unique


def _member(document: Any, name: str, kind: Any) -> Any:
    """Returns a member of a JSON object, which must have exactly this type."""
    if name not in document:
        raise ValueError(f"{name} is missing")
    try:
        return decoder(kind)(document[name])
    except Mismatch as error:
        raise ValueError(f"{name}{error.json_path}: {error.why}") from None


def _parse(document: Any) -> MoveState:
    member = partial(_member, _ADDED_MEMBERS | decoder(dict)(document))
    if member("version", int) != _VERSION:
        raise ValueError(f"its version is {document['version']}, and only {_VERSION} is known")
    brokers = [*member("brokers", tuple[int, ...])]
    receivers = member("receivers", tuple[int, ...] | None)
    limits = member("limits", dict | None)
    return MoveState(
        cluster_id=member("cluster_id", str | None),
        goal=member("goal", str) or Drain(brokers).title,
        brokers=brokers,
        receivers=None if receivers is None else [*receivers],
        throttle=member("throttle", _Throttle),
        batch=[*member("batch", tuple[Move, ...])],
        rates=[*member("rates", tuple[OwnRate, ...])],
        replicas=[*member("replicas", tuple[OwnReplicas, ...])],
        shared_brokers=[*member("shared_brokers", tuple[int, ...])],
        is_rack_aware=member("is_rack_aware", bool),
        limits=None if limits is None else _parse_limits(limits),
        has_ended=member("has_ended", bool),
        allows_full_disks=member("allows_full_disks", bool),
    )


class _PartitionRow(NamedTuple):
    topic: str
    partition: int


class _PendingRow(NamedTuple):
    partition: _PartitionRow
    racks: int


class _MoveRow(NamedTuple):
    topic: str
    partition: int
    before: tuple[int, ...]
    after: tuple[int, ...]


def _parse_limits(document: Any) -> PlanLimits:
    member = partial(_member, document)
    targets = [*member("targets", tuple[int, ...])]
    moves = [Move(**row._asdict()) for row in member("moves", tuple[_MoveRow, ...])]
    if any(broker not in targets for move in moves for broker in move.receivers):
        raise ValueError("one of its moves adds a replica to a broker that is not a target")
    return PlanLimits(
        targets=targets,
        moves={move.topic_partition: move for move in moves},
        pending=dict(member("pending", tuple[_PendingRow, ...])),
        samples={
            id: [*_member(member("samples", dict), str(id), tuple[_PartitionRow, ...])] for id in targets
        },
    )


@contextlib.contextmanager
def locked(path: pathlib.Path) -> Iterator[None]:
    """Holds the lock of a state file. The lock is a separate file, because each save replaces the state file."""
    if is_dir(path):
        raise Refused(
            "The state file is a directory.", where=str(path), remedy="name a file with --state-file"
        )
    lock_path = path.with_name(f"{path.name}.lock")
    try:
        lock = lock_path.open("a")
    except OSError as error:
        raise Refused(
            "The state file cannot be written.",
            where=str(path),
            why=error.strerror,
            remedy="name a file in a writable directory with --state-file",
        ) from error
    with lock:
        if not _lock_current_file(lock.fileno(), lock_path):
            raise Refused(
                "A command with this state file is already running.",
                where=str(path),
                remedy="wait for that command, or stop it first",
            )
        try:
            yield
        finally:
            lock_path.unlink(missing_ok=True)
