"""The quorum-state file: epoch, leader and vote, replaced before a vote is sent (KIP-595).

One line of JSON with its own CRC. A voter with a missing or corrupt file does not start, and never assumes epoch 0: it
could vote twice.
"""

import json
import uuid
from pathlib import Path
from typing import Any, Final

from crc32c import crc32c

from quorate.metadata.files import Files, failing_storage, read_whole, replace_file
from quorate.metadata.ids import Epoch, NodeId, Offset, ReplicaKey, uuid_from_text, uuid_to_text
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.log.errors import REPLACE, QuorumStateRefused
from quorate.raft.log.file_checks import FileLost, checking
from quorate.raft.log.layout import QUORUM_STATE
from quorate.raft.log.reserve import Reserve

DATA_VERSION: Final = 2
"""The file's format version. Unlike Kafka's 0 and 1, it has a CRC and stores leader and vote together."""


class QuorumStateFile:
    """Reads and writes a directory's quorum-state file. `reserve` provides space for a vote when the disk is full."""

    def __init__(self, files: Files, directory: Path, reserve: Reserve | None = None) -> None:
        self._files = files
        self._path = directory / QUORUM_STATE
        self._reserve = reserve
        self._written: ElectionState | None = None

    def write(self, election: ElectionState) -> None:
        """Replaces the file, durably, before returning.

        Raises:
            StorageFailed: the disk can no longer be trusted.
        """
        content = _encode(election)
        with failing_storage("Writing the vote", self._path):
            if self._reserve is None:
                replace_file(self._files, self._path, content)
            else:
                self._reserve.retry_if_full(lambda: replace_file(self._files, self._path, content))
        self._written = election

    def check_file(self, at_start: ElectionState) -> None:
        """Checks that the file has the last election state.

        Raises:
            FileLost: it was removed or replaced. StorageFailed: an I/O error.
        """
        with checking(self._path):
            try:
                on_disk = _decode(read_whole(self._files, self._path))
            except ValueError:
                on_disk = None
            if on_disk != (self._written or at_start):
                raise FileLost(self._path, "replaced")

    def read(self) -> ElectionState:
        """Reads the stored election state.

        Raises:
            QuorumStateRefused: missing, corrupt, or of another format.
            StorageFailed: an I/O error.
        """
        try:
            with failing_storage("Reading the vote", self._path):
                content = read_whole(self._files, self._path)
        except StorageFailed as error:
            if isinstance(error.__cause__, FileNotFoundError):
                raise self._refused(
                    "is missing", "the directory is formatted, so the file must have been deleted"
                ) from None
            raise
        try:
            return _decode(content)
        except ValueError as error:
            raise self._refused("is damaged", str(error)) from None

    def _refused(self, what: str, why: str) -> QuorumStateRefused:
        return QuorumStateRefused(
            f"The file {QUORUM_STATE} {what}: this replica's last vote is unknown",
            where=self._path,
            why=f"{why}. Starting without it could mean voting twice in one epoch",
            remedy=REPLACE,
        )


def check_against_log(election: ElectionState, last_epoch: Epoch, path: Path) -> None:
    """Checks the epoch: the election state is persisted before an append, so the log never has a later epoch.

    Raises:
        QuorumStateRefused: the log's epoch is later: the file is an old copy.
    """
    if election.epoch < last_epoch:
        raise QuorumStateRefused(
            f"The file {QUORUM_STATE} is older than the log",
            where=path / QUORUM_STATE,
            why=f"it has epoch {election.epoch}, but the log has records of epoch {last_epoch}: it was restored from a "
            "copy, and later votes are lost",
            remedy=REPLACE,
        )


def _encode(election: ElectionState) -> bytes:
    voted = election.voted
    directory = voted.directory_id if voted is not None else None
    fields: dict[str, Any] = {
        "data_version": DATA_VERSION,
        "leaderEpoch": election.epoch,
        "leaderId": -1 if election.leader_id is None else election.leader_id,
        "votedId": -1 if voted is None else voted.id,
        "votedDirectoryId": None if directory is None else uuid_to_text(directory),
    }
    if election.was_voter:
        fields["wasVoter"] = True
    if election.participants:
        fields["participants"] = ",".join(sorted(map(uuid_to_text, election.participants)))
    if election.has_lost_log:
        fields["hasLostLog"] = True
    if election.history_id is not None:
        fields["historyId"] = election.history_id
    elif election.origin is not None:
        fields["originOffset"] = election.origin
    return json.dumps({**fields, "crc32c": _crc(fields)}, separators=(",", ":")).encode() + b"\n"


def _crc(fields: dict[str, Any]) -> int:
    return crc32c(json.dumps(fields, sort_keys=True, separators=(",", ":")).encode())


def _decode(content: bytes) -> ElectionState:
    """Parses the quorum-state file. Raises ValueError with the reason if it is invalid."""
    try:
        fields = json.loads(content)
    except ValueError, RecursionError:
        raise ValueError("its content is not JSON") from None
    if not isinstance(fields, dict) or fields.get("data_version") != DATA_VERSION:
        raise ValueError(f"its data_version is not {DATA_VERSION}")
    crc = fields.pop("crc32c", None)
    if crc != _crc(fields):
        raise ValueError("its crc does not match its content")
    leader, voted = _number(fields, "leaderId", -1), _number(fields, "votedId", -1)
    directory = fields.get("votedDirectoryId", False)
    if not isinstance(directory, str | None):
        raise ValueError("it has no valid votedDirectoryId")  # noqa: TRY004
    key = None
    if voted >= 0:
        key = ReplicaKey(NodeId(voted), None if directory is None else uuid_from_text(directory))
    return ElectionState(
        Epoch(_number(fields, "leaderEpoch", 0)),
        NodeId(leader) if leader >= 0 else None,
        key,
        was_voter=fields.get("wasVoter") is True,
        origin=Offset(_number(fields, "originOffset", 0, bits=63)) if "originOffset" in fields else None,
        history_id=_number(fields, "historyId", 0, bits=63) if "historyId" in fields else None,
        participants=_participants(fields),
        has_lost_log=fields.get("hasLostLog") is True,
    )


def _participants(fields: dict[str, Any]) -> frozenset[uuid.UUID]:
    text = fields.get("participants", "")
    if not isinstance(text, str):
        raise ValueError("it has no valid participants")  # noqa: TRY004
    return frozenset(uuid_from_text(directory_id) for directory_id in text.split(",") if directory_id)


def _number(fields: dict[str, Any], name: str, lowest: int, bits: int = 31) -> int:
    value = fields.get(name)
    if type(value) is not int or not lowest <= value < 2**bits:
        raise ValueError(f"it has no valid {name}")
    return value
