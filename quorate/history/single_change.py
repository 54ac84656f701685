"""Finds the change at an offset of the metadata log, and which of its items have changed again since (pure)."""

from collections.abc import Container, Iterable, Iterator
from functools import partial
from typing import Any

from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.history.changes import Change
from quorate.history.replay import History, Step
from quorate.history.search import Piece
from quorate.history.state import State
from quorate.history.subjects import Subject
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.runs import Run
from quorate.metadata.records import (
    AnyRecord,
    ConfigRecord,
    NoOpRecord,
    PartitionChangeRecord,
    PartitionRecord,
    TopicRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.procedures.undo.selection import Item, SingleChange


def single_change(before: State, step: Step) -> SingleChange:
    """Returns what a step has changed. `before` is the state of the previous step."""
    change = SingleChange(step.first, before.image, {(change.kind, change.key) for change in step.changes})
    for (owner, key), value in _previous_values(before.image, step.state.image, step.changes):
        if key is None:
            change.acls.add(owner)
        else:
            change.previous.setdefault(owner, {})[key] = value
    return change


def note_later_step(change: SingleChange, before: State, step: Step) -> None:
    """Notes the items of the change that a later step has changed again."""
    again = (later for later in step.changes if (later.kind, later.key) in change.subjects)
    for item, _ in _previous_values(before.image, step.state.image, again):
        change.changed_again[item] = step.first


def _previous_values(
    before: MetadataImage, after: MetadataImage, changes: Iterable[Change]
) -> Iterator[tuple[Item, Any]]:
    for kind, owner, *_ in changes:
        if kind == "acl":
            yield (owner, None), None
        elif kind in ("config", "quota"):
            old, new = (
                image.configs.of(*owner) if kind == "config" else image.quotas.of(owner)
                for image in (before, after)
            )
            yield from (((owner, key), old.get(key)) for key in {*old, *new} if old.get(key) != new.get(key))


def changes_no_setting(record: AnyRecord | Run) -> bool:
    """Tells whether a record is one of the frequent kinds that cannot change a config, an ACL or a quota."""
    return isinstance(record, Run | PartitionRecord | PartitionChangeRecord | TopicRecord | NoOpRecord)


def _spares(subjects: Container[Subject], record: AnyRecord | Run) -> bool:
    """Tells whether a record certainly leaves the settings among the subjects as they are."""
    if isinstance(record, ConfigRecord):
        return ("config", (record.resource_type, record.resource_name)) not in subjects
    return changes_no_setting(record)


class ChangeSearch:
    """Replays a log to its end, and keeps the step that has the record at an offset. Its states have no secrets."""

    def __init__(self, offset: int) -> None:
        self._offset = offset
        self._history = History(0, on_step=self._add)
        self._before_batch = self.current
        self.change: SingleChange | None = None
        self.time_ms = 0
        self.earlier = self._before_batch
        """The state before the change's batch. Unlike the one before its step, that was once in effect."""
        self.has_stopped = False
        """Whether a snapshot hides the change, or some of the later ones."""

    @property
    def current(self) -> MetadataImage:
        return self._history.image()

    def take(self, piece: Piece) -> bool:
        if not isinstance(piece, LoadedSnapshot):
            self._take_batch(piece)
        elif piece.id.offset > self._offset:
            self.change, self.has_stopped = None, True
        else:
            self._history.load_snapshot(piece.id, piece.batches)
        return not self.has_stopped

    def _take_batch(self, batch: RecordBatch) -> None:
        """Describes only the batch of the change, and the later ones that may change its items again."""
        history = self._history
        if self.change is not None:
            history.add(batch, skips=partial(_spares, self.change.subjects))
        elif batch.end_offset > self._offset and (
            batch.base_offset <= self._offset or history.is_in_transaction
        ):
            self._before_batch = self.current
            history.add(batch)
        else:
            history.add(batch, skips=lambda _: True)

    def _add(self, before: State, step: Step) -> None:
        if self.change is not None:
            note_later_step(self.change, before, step)
        elif step.first <= self._offset <= step.last:
            self.change, self.time_ms = single_change(before, step), step.time_ms
            self.earlier = self._before_batch
