"""Control records, which Raft writes about the quorum itself (KIP-595, KIP-630, KIP-853).

In Kafka's record format, each begins with its own version and is identified by the record's key. In Quorate's, they
have a version like every other record, and negative type numbers.
"""

import uuid
from typing import ClassVar, Final

from attrs import field

from quorate.metadata.ids import ZERO_UUID, Endpoint, NodeId
from quorate.metadata.records.declare import (
    BYTES,
    INT16,
    INT32,
    INT64,
    STRING,
    UINT16,
    UUID,
    ArrayOf,
    ControlRecord,
    kafka,
    quorate_only,
    struct_of,
)
from quorate.metadata.values import value_class


@value_class(kw_only=True)
class LeaderChangeVoter:
    """A voter in a LeaderChange record."""

    voter_id: NodeId = field(metadata=kafka(INT32, "The voter."))
    voter_directory_id: uuid.UUID = field(
        default=ZERO_UUID, metadata=kafka(UUID, "Its directory; zero where it is not known.", since=1)
    )


_LEADER_CHANGE_VOTERS = ArrayOf(struct_of(LeaderChangeVoter))


@value_class(kw_only=True)
class LeaderChangeRecord(ControlRecord):
    """The first record of every epoch, written by its leader. Version 1: directory ids."""

    control_type: ClassVar = 2
    versions: ClassVar = (0, 1)

    leader_id: NodeId = field(metadata=kafka(INT32, "The leader of this epoch."))
    voters: tuple[LeaderChangeVoter, ...] = field(
        metadata=kafka(_LEADER_CHANGE_VOTERS, "All voters at that time.")
    )
    granting_voters: tuple[LeaderChangeVoter, ...] = field(
        metadata=kafka(_LEADER_CHANGE_VOTERS, "The voters that elected the leader, itself included.")
    )


@value_class(kw_only=True)
class SnapshotHeaderRecord(ControlRecord):
    """The first record of a snapshot."""

    control_type: ClassVar = 3
    versions: ClassVar = (0, 0)

    last_contained_log_timestamp: int = field(
        metadata=kafka(INT64, "Append time of the last batch that the snapshot covers, wall clock ms.")
    )
    end_offset: int = field(default=0, metadata=quorate_only(INT64, "The end offset of the snapshot's id."))
    epoch: int = field(default=0, metadata=quorate_only(INT32, "The epoch of the snapshot's id."))


@value_class(kw_only=True)
class SnapshotFooterRecord(ControlRecord):
    """The last record of a snapshot; without it a snapshot is incomplete."""

    control_type: ClassVar = 4
    versions: ClassVar = (0, 0)

    record_count: int = field(
        default=0, metadata=quorate_only(INT64, "The number of data records before it.")
    )
    digest: bytes = field(
        default=b"", metadata=quorate_only(BYTES, "The SHA-256 of all bytes before the footer's batch.")
    )


@value_class(kw_only=True)
class KRaftVersionRecord(ControlRecord):
    """Finalizes kraft.version: 0 static voters, 1 voters in the log."""

    control_type: ClassVar = 5
    versions: ClassVar = (0, 0)

    k_raft_version: int = field(metadata=kafka(INT16, "The level of kraft.version."))


@value_class(kw_only=True)
class VersionRange:
    """The levels of kraft.version that a voter supports."""

    min_supported_version: int = field(metadata=kafka(INT16, "The lowest level it supports."))
    max_supported_version: int = field(metadata=kafka(INT16, "The highest level it supports."))


KRAFT_VERSION: Final = "kraft.version"
KRAFT_VERSIONS: Final = VersionRange(min_supported_version=0, max_supported_version=1)
"""The levels of kraft.version that this code supports."""

_ENDPOINT = struct_of(
    Endpoint,
    name=kafka(STRING, "The listener's name, in upper case."),
    host=kafka(STRING, "The host it advertises."),
    port=kafka(UINT16, "The port it advertises."),
)


@value_class(kw_only=True)
class Voter:
    """A voter in a Voters record."""

    voter_id: NodeId = field(metadata=kafka(INT32, "The voter."))
    voter_directory_id: uuid.UUID = field(metadata=kafka(UUID, "Its directory."))
    endpoints: tuple[Endpoint, ...] = field(metadata=kafka(ArrayOf(_ENDPOINT), "Where it can be reached."))
    kraft_version_feature: VersionRange = field(
        metadata=kafka(struct_of(VersionRange), "The levels of kraft.version it supports.")
    )


@value_class(kw_only=True)
class VotersRecord(ControlRecord):
    """The whole set of voters from here on (KIP-853)."""

    control_type: ClassVar = 6
    versions: ClassVar = (0, 0)

    voters: tuple[Voter, ...] = field(metadata=kafka(ArrayOf(struct_of(Voter)), "The voters."))
