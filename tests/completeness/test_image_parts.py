"""Each module that lists the parts of the image notices every change of every part, or is exempt for a reason."""

import functools
import os
from collections.abc import Callable, Mapping

import attrs
import pytest

from quorate.cli.commands.migrate.offline import newer_quorum
from quorate.cluster.log_identity import LogIdentity
from quorate.controller.migration.rows import model_of_image
from quorate.disks.metadata_logs import image_differences
from quorate.history.replay import History
from quorate.library.feed.positions import Position
from quorate.library.feed.replay import Replay
from quorate.library.feed.updates import has_changes, update_between
from quorate.metadata import records as r
from quorate.metadata.image import tree
from quorate.metadata.image.changes import difference
from quorate.metadata.image.writer import digest
from quorate.zookeeper.kafka_znodes.layout import WriteOptions
from quorate.zookeeper.kafka_znodes.writer import writes
from tests import SOURCE
from tests.completeness.sample_log import RECORDS, Step, batches_of, steps


@attrs.frozen
class Reader:
    """A module that lists the parts. `exempt` has, by reason, the parts and the record types that it ignores."""

    file: str
    notices: Callable[[Step], object]
    exempt: Mapping[str, tuple[str | type, ...]] = attrs.Factory(dict)
    hint: str = ""


def _differs(view):
    return lambda step: view(step.before) != view(step.after)


@functools.cache
def _offsets_in_the_console() -> set[int]:
    history = History(1 << 30)
    for batch in batches_of(RECORDS):
        history.add(batch)
    return {step.last for step in history.window().steps}


@functools.cache
def _offsets_in_the_feed() -> set[int]:
    """A change counts if the feed finds it both in the log and by comparing two images."""
    replay = Replay()
    offsets = set()
    for batch in batches_of(RECORDS):
        before = replay.image
        deltas = replay.add(batch)
        position = Position(LogIdentity(cluster_id="c", recovery_id=None, history_id=None), batch.end)
        update = functools.partial(update_between, before, replay.image, reason="change", position=position)
        if has_changes(update(deltas=deltas)) and has_changes(update(deltas=None)):
            offsets.add(batch.base_offset)
    return offsets


def _is_named_as_a_difference(step: Step) -> bool:
    lines = image_differences.image_differences(step.before, step.after)
    return any("snapshots do not store" not in line for line in lines)


def _is_written_to_zookeeper(step: Step) -> bool:
    return any(
        writes(step.before, step.after, WriteOptions(controller_epoch=1, secret="s", entropy=os.urandom))
    )


OF_THE_QUORUM = (
    "migration",
    "migration_order",
    "migration_claims",
    "recoveries",
    "recovery_state",
    "former_isrs",
)
NOT_IN_ZOOKEEPER = (*OF_THE_QUORUM,)
"""The parts that ZooKeeper has no znode for, and that a cluster may lose when it goes back there."""
_OF_CONTROLLERS = (r.RegisterControllerRecord, r.UnregisterControllerRecord)
_OF_FENCING = (r.FenceBrokerRecord, r.UnfenceBrokerRecord, r.BrokerRegistrationChangeRecord)
_ZOOKEEPER_HINT = "A part without a znode goes into NOT_IN_ZOOKEEPER."

READERS = [
    Reader("metadata/image/delta.py", lambda step: step.changes, hint="See MetadataDelta.changes."),
    Reader("metadata/image/changes.py", lambda step: difference(step.before, step.after)),
    Reader("metadata/image/writer.py", _differs(digest)),
    Reader(
        "metadata/image/tree.py",
        _differs(lambda image: tree.cat(tree.browse(image))),
        {"only the migration's driver needs them": ("migration_claims",)},
        hint="It sees only what metadata/image/writer.py writes.",
    ),
    Reader("disks/metadata_logs/image_differences.py", _is_named_as_a_difference),
    Reader(
        "history/subjects.py",
        lambda step: step.offset in _offsets_in_the_console(),
        {
            "the console shows a recovery, but not its steps": ("recovery_state", "former_isrs"),
            "only the migration's driver needs them": ("migration_claims",),
        },
        hint="A subject needs an entry in FIELDS, and a line in _subjects of history/replay.py.",
    ),
    Reader(
        "library/feed/updates.py",
        lambda step: step.offset in _offsets_in_the_feed(),
        {
            "the feed tells nothing about logins": ("credentials", "tokens"),
            "only nodes need them": (*OF_THE_QUORUM, *_OF_CONTROLLERS, "features", "producer_ids"),
        },
        hint="Its public values are in values.py and views.py beside it.",
    ),
    Reader(
        "zookeeper/kafka_znodes/writer.py",
        _is_written_to_zookeeper,
        {
            "no znode has them": (*NOT_IN_ZOOKEEPER, "features", r.ClearElrRecord),
            "brokers write their own znodes": ("cluster",),
        },
        hint=_ZOOKEEPER_HINT,
    ),
    Reader(
        "controller/migration/rows.py",
        _differs(lambda image: model_of_image(image, lambda _owner, secret: secret)),
        {"no znode has them": (*NOT_IN_ZOOKEEPER, "features", *_OF_CONTROLLERS, *_OF_FENCING)},
        hint=_ZOOKEEPER_HINT,
    ),
    Reader(
        "cli/commands/migrate/offline/newer_quorum.py",
        _differs(newer_quorum._parts),
        {"no znode has them": NOT_IN_ZOOKEEPER, "brokers write their own znodes": ("cluster",)},
        hint=_ZOOKEEPER_HINT,
    ),
]


def _noticed(reader: Reader) -> dict[tuple[type, str], bool]:
    """Tells for each record type and part whether the reader notices such a change.

    A reader of images gets the change of one part at a time, so that one part cannot cover for another.
    """
    noticed = {}
    for step in steps():
        for part in step.changed_parts:
            key = (type(step.record), part)
            before = attrs.evolve(step.after, **{part: getattr(step.before, part)})
            noticed[key] = noticed.get(key) or bool(reader.notices(attrs.evolve(step, before=before)))
    return noticed


@pytest.mark.parametrize("reader", READERS, ids=lambda reader: reader.file)
def test_a_reader_notices_every_change_from_which_it_is_not_exempt(reader):
    exempt = {entry for entries in reader.exempt.values() for entry in entries}
    missed = [key for key, is_noticed in _noticed(reader).items() if not is_noticed]
    forgotten = [
        f"{part} after a {record.__name__}" for record, part in missed if not exempt & {record, part}
    ]

    assert (SOURCE / reader.file).exists()
    assert not forgotten, (
        f"{reader.file} ignores the change of {forgotten}. Handle it there, or give READERS in "
        f"tests/completeness/test_image_parts.py the reason for an exemption. {reader.hint}"
    )
    assert not exempt.difference(*missed), "these exemptions are no longer needed"
