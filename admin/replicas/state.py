"""The state file of a command that moves replicas: what it has changed in the cluster and not yet undone.

The cluster does not store who set a throttle. So each change is written here *before* it is made, and a run that was
killed at any moment can be resumed or cancelled without touching the throttles of others.
"""

import contextlib
import json
import os
import pathlib
from collections.abc import Iterator
from typing import Any, Final

import attrs

from quorate.admin.errors import Refused
from quorate.admin.replicas.goals import Drain, Goal
from quorate.admin.replicas.limits import PlanLimits
from quorate.admin.replicas.view import Move
from quorate.metadata import system

_VERSION: Final = 1


@attrs.frozen(kw_only=True)
class OwnRate:
    """A rate that the command has set on a broker."""

    broker: int
    key: str
    values: tuple[str, ...]
    """Every value that the command has given it, the newest last. Any other is somebody else's."""
    previous: str | None
    """The broker's own value before the command."""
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
    """The brokers that may get replicas; None: all that run."""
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

    @property
    def has_changes(self) -> bool:
        return bool(self.batch or self.rates or self.replicas)


class StateFile:
    """A state, and the file that keeps it."""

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
                "moves": [(*place, move.before, move.after) for place, move in limits.moves.items()],
                "samples": limits.samples,
            }
        replace_file(self.path, json.dumps(document))


def replace_file(path: pathlib.Path, text: str) -> None:
    """Replaces a state file in one step, and flushes it."""
    unfinished = path.with_name(f"{path.name}.new")
    with unfinished.open("w") as file:
        file.write(text)
        file.flush()
        system.fsync(file.fileno())
    unfinished.replace(path)
    directory = os.open(path.parent, os.O_RDONLY)
    try:
        system.fsync(directory)
    finally:
        os.close(directory)


@contextlib.contextmanager
def open_state(path: pathlib.Path, cluster_id: str | None, goal: Goal) -> Iterator[StateFile]:
    """Yields the state of an interrupted command, or a new one. The file is removed once nothing is left to undo.

    After an interruption between two batches it stays, if the next command needs its receivers or its throttle.

    Raises:
        Refused: the file is in use, unreadable, or of another command.
    """
    with locked(path):
        state = read_state(path, cluster_id, goal)
        keeps_choices = False
        try:
            yield StateFile(path, state)
        except BaseException as error:
            has_choices = state.receivers is not None or state.throttle is not None
            keeps_choices = has_choices and not isinstance(error, Refused)
            raise
        finally:
            if not (state.has_changes or keeps_choices):
                path.unlink(missing_ok=True)


def read_state(path: pathlib.Path, cluster_id: str | None, goal: Goal) -> MoveState:
    """Returns the state in the file, or a new one if there is no file.

    Raises:
        Refused: the file is unreadable, or of another command.
    """
    try:
        state = _parse(json.loads(path.read_text()))
    except FileNotFoundError:
        drained = sorted(goal.brokers) if isinstance(goal, Drain) else []
        return MoveState(cluster_id=cluster_id, goal=goal.title, brokers=drained)
    except (ValueError, TypeError, KeyError) as error:
        raise Refused(
            f"This is not the state file of a {goal.noun}.",
            where=str(path),
            why=f"{type(error).__name__}: {error}",
            remedy="name another file with --state-file",
        ) from error
    if (state.cluster_id, state.goal) != (cluster_id, goal.title):
        raise Refused(
            "The state file belongs to another command.",
            where=str(path),
            why=f"it is about {state.goal} in cluster {state.cluster_id}",
            remedy="finish or cancel that one, or name another file with --state-file",
        )
    return state


def _parse(document: Any) -> MoveState:
    if document["version"] != _VERSION:
        raise ValueError(f"its version is {document['version']}, and only {_VERSION} is known")
    return MoveState(
        cluster_id=document["cluster_id"],
        goal=document.get("goal") or Drain(document["brokers"]).title,
        brokers=document["brokers"],
        receivers=document["receivers"],
        throttle=document["throttle"],
        batch=[Move(**_with_tuples(move)) for move in document["batch"]],
        rates=[OwnRate(**_with_tuples(rate)) for rate in document["rates"]],
        replicas=[OwnReplicas(**_with_tuples(replicas)) for replicas in document["replicas"]],
        shared_brokers=[int(id) for id in document.get("shared_brokers", ())],
        is_rack_aware=document.get("is_rack_aware", True),
        limits=_parse_limits(document["limits"]) if document.get("limits") else None,
        has_ended=document.get("has_ended", False),
    )


def _parse_limits(document: Any) -> PlanLimits:
    targets = [int(id) for id in document["targets"]]
    moves = [
        Move(topic=topic, partition=int(index), before=(*map(int, before),), after=(*map(int, after),))
        for topic, index, before, after in document["moves"]
    ]
    if any(broker not in targets for move in moves for broker in move.receivers):
        raise ValueError("one of its moves adds a replica to a broker that is not a target")
    return PlanLimits(
        targets=targets,
        moves={move.place: move for move in moves},
        pending={(topic, int(index)): int(racks) for (topic, index), racks in document["pending"]},
        samples={
            id: [(topic, int(index)) for topic, index in document["samples"][str(id)]] for id in targets
        },
    )


def _with_tuples(fields: Any) -> dict[str, Any]:
    return {name: tuple(value) if isinstance(value, list) else value for name, value in dict(fields).items()}


@contextlib.contextmanager
def locked(path: pathlib.Path) -> Iterator[None]:
    """Locks a file beside the state file, because that one is replaced by each change."""
    if path.is_dir():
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
        if not system.try_lock(lock.fileno(), shared=False):
            raise Refused(
                "A command with this state file is already running.",
                where=str(path),
                remedy="wait for that command, or stop it first",
            )
        try:
            yield
        finally:
            lock_path.unlink(missing_ok=True)
