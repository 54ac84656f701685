"""`quorate storage restore`: a controller's directory in a new quorum, from a backup of the cluster's metadata."""

import hashlib
import pathlib
import random
import uuid
from collections.abc import Sequence
from typing import Any, Final

import attrs

from quorate.admin.cli.errors import Refused
from quorate.admin.directories.backup import Backup
from quorate.admin.recovery.new_quorum import OFFSETS_SKIPPED, Restoration, restore_directory, with_recovery
from quorate.metadata.ids import (
    FIRST_FREE_UUID,
    ZERO_UUID,
    Endpoint,
    Epoch,
    NodeId,
    Offset,
    OffsetAndEpoch,
    uuid_to_text,
)
from quorate.metadata.raft.core.recovery_ids import first_epoch
from quorate.metadata.raft.log.directory import FormatPlan, Quorum, first_voters
from quorate.metadata.raft.log.identity import MetaProperties
from quorate.metadata.raft.log.initial_voters import InitialVoter
from quorate.metadata.records import QuorumRecoveryRecord, VotersRecord

RESTORE: Final = "restore"


@attrs.frozen(kw_only=True)
class Restored:
    """A restored directory."""

    backup: Backup
    directory: pathlib.Path
    meta: MetaProperties
    snapshot_id: OffsetAndEpoch
    voters: VotersRecord
    record: QuorumRecoveryRecord


def restore(
    backup: Backup,
    *,
    directory: pathlib.Path,
    node_id: NodeId,
    endpoint: Endpoint | None,
    initial: Sequence[InitialVoter],
    cluster_id: str | None,
    epoch_above: int,
    rng: random.Random,
) -> Restored:
    """Creates the directory of one of the new voters. All of them get the same bytes.

    Raises:
        StorageRefused, StorageFailed: see `new_quorum.restore_directory`.
    """
    plan = FormatPlan(
        directory=directory,
        cluster_id=cluster_id or backup.cluster_id,
        node_id=node_id,
        listener="CONTROLLER" if endpoint is None else endpoint.name,
        is_controller=True,
        quorum=Quorum.INITIAL_CONTROLLERS if initial else Quorum.STANDALONE,
        endpoint=endpoint,
        initial=initial,
    )
    directory_id, voters = first_voters(plan, rng)
    if voters is None:
        raise Refused("The new quorum would have no voters.", where=str(directory))
    epoch = first_epoch([backup.snapshot_id.epoch, epoch_above])
    snapshot_id = OffsetAndEpoch(Offset(backup.snapshot_id.offset + OFFSETS_SKIPPED), epoch)
    record = _record(backup, plan.cluster_id, voters, epoch)
    meta = MetaProperties(
        cluster_id=plan.cluster_id,
        node_id=node_id,
        directory_id=directory_id,
        recovery_id=record.recovery_id,
    )
    image = with_recovery(backup.image, record)
    restore_directory(
        Restoration(target=directory, meta=meta, snapshot_id=snapshot_id, voters=voters, image=image)
    )
    return Restored(
        backup=backup,
        directory=directory,
        meta=meta,
        snapshot_id=snapshot_id,
        voters=voters,
        record=record,
    )


def _record(backup: Backup, cluster_id: str, voters: VotersRecord, epoch: Epoch) -> QuorumRecoveryRecord:
    """The same for every voter of the new quorum: independent of time and machine.

    The history id tells two restores apart. A restore by a release without history ids has another recovery id.
    """
    before = backup.image.recoveries
    return QuorumRecoveryRecord(
        recovery_id=_derived_id(f"{backup.sha256} {cluster_id} {epoch} {voters} with history id"),
        previous_recovery_id=before[-1].recovery_id if before else ZERO_UUID,
        kind=RESTORE,
        time_ms=backup.image.provenance.append_time_ms,
        operator="",
        source=backup.sha256,
        source_directory_id=ZERO_UUID,
        source_end_offset=backup.snapshot_id.offset,
        source_epoch=backup.snapshot_id.epoch,
        epoch=epoch,
        digest=bytes.fromhex(backup.image_digest),
        shown=(),
    )


def _derived_id(text: str) -> uuid.UUID:
    """A deterministic id, the same for every voter."""
    drawn = uuid.UUID(bytes=hashlib.sha256(text.encode()).digest()[:16])
    while drawn.int < FIRST_FREE_UUID or uuid_to_text(drawn).startswith("-"):
        drawn = uuid.UUID(bytes=hashlib.sha256(drawn.bytes).digest()[:16])
    return drawn


def document(done: Restored) -> dict[str, Any]:
    return {
        "directory": str(done.directory),
        "cluster_id": done.meta.cluster_id,
        "node_id": done.meta.node_id,
        "directory_id": uuid_to_text(done.meta.directory_id),
        "recovery_id": uuid_to_text(done.record.recovery_id),
        "snapshot_id": str(done.snapshot_id),
        "voters": [
            {"id": one.voter_id, "directory_id": uuid_to_text(one.voter_directory_id)}
            for one in done.voters.voters
        ],
        "backup": done.backup.document(),
    }


def lines(done: Restored) -> list[str]:
    voters = ", ".join(str(one.voter_id) for one in done.voters.voters)
    return [
        *done.backup.lines(),
        "",
        f"Restored {done.directory} for controller {done.meta.node_id} of cluster {done.meta.cluster_id}.",
        f"Voters {voters}; the log continues after snapshot {done.snapshot_id}.",
        f"Recovery id {uuid_to_text(done.record.recovery_id)}. Quorate's brokers and observers with that",
        "cluster id discard their old log when they find it.",
    ]
