"""Names the fields of flat records, the tuple form of Partition and PartitionChange records (pure).

Most records of a large log create or change a partition, and an object for each would cost more than replaying it. So
these two types of record also exist as plain tuples, called *flat records*. A flat record is exactly what the log's
CBOR holds (`records.cbor_rows`): the type, the version, and then the fields in the order of the record's class.

Code reads a field as `flat[ISR]`, and never by a number. An older version lacks the last fields, so those are read with
a slice, which is empty if they are missing. tests/metadata/image/test_layout.py checks the names with the codec.
"""

from typing import Final

from quorate.metadata.records import PartitionChangeRecord, PartitionRecord

type Brokers = tuple[int, ...]

# --- both types of record -----------------------------------------------------------------------------------

RECORD_TYPE: Final = 0
VERSION: Final = 1
INDEX: Final = 2
"""The partition's number within its topic."""
TOPIC_ID: Final = 3

PARTITION: Final = PartitionRecord.api_key
CHANGE: Final = PartitionChangeRecord.api_key
"""This and `PARTITION` are the two values of the field `RECORD_TYPE`."""
FULL_VERSION: Final = 2
"""This version of either record has every field. Version 1 lacks the two lists of eligible leader replicas."""

# --- Partition ----------------------------------------------------------------------------------------------

type FlatPartition = tuple[
    int, int, int, bytes,  # type, version, index, topic id
    Brokers, Brokers, Brokers, Brokers,  # replicas, ISR, removing, adding
    int, int, int, int,  # leader, recovery state, leader epoch, partition epoch
    tuple[bytes, ...],  # directories
    *tuple[Brokers, ...],  # since version 2: eligible, last known
]  # fmt: skip
"""A Partition record of version 1 or 2."""

REPLICAS: Final = 4
ISR: Final = 5
REMOVING: Final = 6
ADDING: Final = 7
LEADER: Final = 8
RECOVERY: Final = 9
LEADER_EPOCH: Final = 10
PARTITION_EPOCH: Final = 11
DIRECTORIES: Final = 12
ELIGIBLE: Final = 13
LAST_KNOWN: Final = 14

_TWO_EMPTY_LISTS: Final = ((), ())  # in version 2
_NO_FIELDS: Final = ()  # in earlier versions
NO_ELR: Final = (_TWO_EMPTY_LISTS, _NO_FIELDS)
"""`flat[ELIGIBLE:]` is one of these if the partition has no eligible leader replicas, and no last known ones."""

# --- PartitionChange ----------------------------------------------------------------------------------------

type FlatChange = tuple[
    int, int, int, bytes,  # type, version, index, topic id
    Brokers | None, int | None,  # ISR, leader
    Brokers | None, Brokers | None, Brokers | None, int | None,  # replicas, removing, adding, recovery state
    tuple[bytes, ...] | None,  # since version 1: directories
    *tuple[Brokers | None, ...],  # since version 2: eligible, last known
]  # fmt: skip
"""A PartitionChange record. A field is None if it stays unchanged.

An earlier version is a shorter tuple, so its later fields are read by slices, which may be empty.
"""

NEW_ISR: Final = 4
NEW_LEADER: Final = 5
NEW_REPLICAS: Final = 6
NEW_REMOVING: Final = 7
NEW_ADDING: Final = 8
NEW_RECOVERY: Final = 9
NEW_DIRECTORIES: Final = 10
NEW_ELIGIBLE: Final = 11
NEW_LAST_KNOWN: Final = 12

NO_RARE_CHANGE: Final = (None,) * (NEW_ELIGIBLE - NEW_REPLICAS)
"""`change[NEW_REPLICAS:NEW_ELIGIBLE]` equals this if a change sets only the leader, the ISR and the eligible replicas.

Those *rare* fields hold the assignment and the recovery state. A broker that leaves or returns seldom changes them.
"""

NOTHING_AFTER_LEADER: Final = (NO_RARE_CHANGE, (*NO_RARE_CHANGE, None, None))
"""The fields after the leader are one of these, by version, if a change sets only ISR and leader."""

type Flat = FlatPartition | FlatChange
