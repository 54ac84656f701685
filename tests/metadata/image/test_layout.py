"""The names of the fields of flat records follow the order in which the codec writes them."""

from uuid import UUID

import pytest

from quorate.metadata.image import layout
from quorate.metadata.image.runs import flat_change, flat_partition
from quorate.metadata.image.table import Page
from quorate.metadata.records import PartitionChangeRecord, PartitionRecord
from quorate.metadata.records.cbor_rows import FORMS

PARTITION_FIELDS = {
    "partition_id": layout.INDEX,
    "topic_id": layout.TOPIC_ID,
    "replicas": layout.REPLICAS,
    "isr": layout.ISR,
    "removing_replicas": layout.REMOVING,
    "adding_replicas": layout.ADDING,
    "leader": layout.LEADER,
    "leader_recovery_state": layout.RECOVERY,
    "leader_epoch": layout.LEADER_EPOCH,
    "partition_epoch": layout.PARTITION_EPOCH,
    "directories": layout.DIRECTORIES,
    "eligible_leader_replicas": layout.ELIGIBLE,
    "last_known_elr": layout.LAST_KNOWN,
}
CHANGE_FIELDS = {
    "partition_id": layout.INDEX,
    "topic_id": layout.TOPIC_ID,
    "isr": layout.NEW_ISR,
    "leader": layout.NEW_LEADER,
    "replicas": layout.NEW_REPLICAS,
    "removing_replicas": layout.NEW_REMOVING,
    "adding_replicas": layout.NEW_ADDING,
    "leader_recovery_state": layout.NEW_RECOVERY,
    "directories": layout.NEW_DIRECTORIES,
    "eligible_leader_replicas": layout.NEW_ELIGIBLE,
    "last_known_elr": layout.NEW_LAST_KNOWN,
}
TOPIC_ID, DIRECTORY = UUID(int=1_000), UUID(int=2_000)
VALUES = {
    "partition_id": 40,
    "topic_id": TOPIC_ID,
    "replicas": (11, 12, 13, 14),
    "isr": (12, 11),
    "removing_replicas": (11,),
    "adding_replicas": (12,),
    "leader": 12,
    "leader_recovery_state": 1,
    "leader_epoch": 50,
    "partition_epoch": 60,
    "directories": (DIRECTORY,) * 4,
    "eligible_leader_replicas": (13,),
    "last_known_elr": (14,),
}
"""No two fields have the same value."""
FLAT_VALUES = VALUES | {"topic_id": TOPIC_ID.bytes, "directories": (DIRECTORY.bytes,) * 4}


def as_tuple(value):
    return tuple(value) if isinstance(value, list) else value


@pytest.mark.parametrize(
    ("record_class", "record_type", "fields"),
    [
        (PartitionRecord, layout.PARTITION, PARTITION_FIELDS),
        (PartitionChangeRecord, layout.CHANGE, CHANGE_FIELDS),
    ],
)
def test_the_codec_writes_each_field_where_the_layout_names_it(record_class, record_type, fields):
    record = record_class(version=layout.FULL_VERSION, **{name: VALUES[name] for name in fields})

    written = FORMS[record_type, layout.FULL_VERSION].pack(record)

    expected = {layout.RECORD_TYPE: record_type, layout.VERSION: layout.FULL_VERSION}
    expected |= {place: FLAT_VALUES[name] for name, place in fields.items()}
    assert dict(enumerate(map(as_tuple, written))) == expected
    assert record_class.versions[-1] == layout.FULL_VERSION


def test_a_partition_and_its_row_give_the_flat_record_of_the_codec():
    record = PartitionRecord(version=layout.FULL_VERSION, **VALUES)
    expected = tuple(map(as_tuple, FORMS[layout.PARTITION, layout.FULL_VERSION].pack(record)))

    flat = flat_partition(TOPIC_ID.bytes, record.partition_id, record)

    assert flat == expected
    assert Page.of({TOPIC_ID.bytes: [flat]}).flat(0) == expected


@pytest.mark.parametrize(
    ("version", "length"),
    [(0, layout.NEW_DIRECTORIES), (1, layout.NEW_ELIGIBLE), (2, layout.NEW_LAST_KNOWN + 1)],
)
def test_an_older_change_lacks_only_the_last_fields(version, length):
    record = PartitionChangeRecord(
        version=version, partition_id=0, topic_id=TOPIC_ID, leader_recovery_state=1
    )

    flat = flat_change(record)

    assert len(flat) == length
    assert flat[layout.NEW_RECOVERY] == 1
