"""`quorate storage restore`: creates a controller's directory for a new quorum from a metadata backup."""

import hashlib
import pathlib
import random
import uuid
from collections.abc import Callable, Sequence
from typing import Any, Final

import attrs

from quorate.admin.text.table import Table
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import (
    FIRST_FREE_UUID,
    ZERO_UUID,
    Endpoint,
    NodeId,
    OffsetAndEpoch,
    uuid_to_text,
)
from quorate.metadata.image.writer import digest
from quorate.metadata.records import QuorumRecoveryRecord, VotersRecord
from quorate.procedures.backups.backup import Backup
from quorate.procedures.recovery.attempts import RESTORE
from quorate.procedures.recovery.initial_metadata import InitialMetadata
from quorate.procedures.recovery.new_quorum import Restoration, restore_directory, with_recovery
from quorate.raft.log.directory import FormatPlan, Quorum, first_voters
from quorate.raft.log.identity import MetaProperties
from quorate.raft.log.initial_voters import InitialVoter

LOST_SINCE: Final = (
    "Credentials, ACLs, quotas, configs and feature levels return to those of the backup.",
    "Later ones are lost, and those that were REVOKED since are valid again.",
)
_RESTORE_ONCE: Final = (
    "Restore each voter only once. If this one has already run in that quorum, do not start it:",
    "voters that have not heard of it would take it for new, and could lose acknowledged writes.",
    'See "A voter that lost its disk" in docs/recovery.md.',
)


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
    initial_metadata: InitialMetadata,
    *,
    directory: pathlib.Path,
    node_id: NodeId,
    endpoint: Endpoint | None,
    initial: Sequence[InitialVoter],
    cluster_id: str | None,
    rng: random.Random,
    check: Callable[[Restoration], None] = lambda restoration: None,
    dry_run: bool = False,
) -> Restored:
    """Creates the directory of one of the new voters. With the same inputs, all get the same snapshot and recovery
    id.

    `check` sees the new quorum before anything is written, and may raise. A dry run writes nothing.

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
    snapshot_id = initial_metadata.snapshot_id
    record = _audit_record(backup, plan.cluster_id, voters, initial_metadata)
    meta = MetaProperties(
        cluster_id=plan.cluster_id,
        node_id=node_id,
        directory_id=directory_id,
        recovery_id=record.recovery_id,
    )
    image = with_recovery(initial_metadata.image, record)
    restoration = Restoration(
        target=directory, meta=meta, snapshot_id=snapshot_id, voters=voters, image=image
    )
    check(restoration)
    if not dry_run:
        restore_directory(restoration)
    return Restored(
        backup=backup,
        directory=directory,
        meta=meta,
        snapshot_id=snapshot_id,
        voters=voters,
        record=record,
    )


def _audit_record(
    backup: Backup, cluster_id: str, voters: VotersRecord, initial_metadata: InitialMetadata
) -> QuorumRecoveryRecord:
    """Builds the restore's audit record. It depends on neither time nor machine, so every voter gets the same one.

    The history id tells two restores apart. A restore by a release without history ids has another recovery id.
    """
    before, epoch = backup.image.recoveries, initial_metadata.snapshot_id.epoch
    origin = f"{backup.sha256} {cluster_id} {epoch} {voters} with history id"
    if initial_metadata.image.recovery_state is not None:
        # Voters that were restored with different inventories or options must not form one quorum.
        origin += f" {digest(initial_metadata.image).hex()}"
    return QuorumRecoveryRecord(
        recovery_id=_derived_id(origin),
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
    candidate = uuid.UUID(bytes=hashlib.sha256(text.encode()).digest()[:16])
    while candidate.int < FIRST_FREE_UUID or uuid_to_text(candidate).startswith("-"):
        candidate = uuid.UUID(bytes=hashlib.sha256(candidate.bytes).digest()[:16])
    return candidate


def document(restored: Restored) -> dict[str, Any]:
    return {
        "directory": str(restored.directory),
        "cluster_id": restored.meta.cluster_id,
        "node_id": restored.meta.node_id,
        "directory_id": uuid_to_text(restored.meta.directory_id),
        "recovery_id": uuid_to_text(restored.record.recovery_id),
        "snapshot_id": str(restored.snapshot_id),
        "voters": [
            {"id": voter.voter_id, "directory_id": uuid_to_text(voter.voter_directory_id)}
            for voter in restored.voters.voters
        ],
        "backup": restored.backup.document(),
    }


def report(backup: Backup, initial_metadata: InitialMetadata, now_ms: int) -> list[str | Table]:
    """Returns what the operator reads before anything is written."""
    if initial_metadata.is_for_new_brokers:
        return [*backup.lines()]
    return [*backup.lines(), *initial_metadata.lines(now_ms), "", *LOST_SINCE]


def lines(restored: Restored) -> list[str]:
    voters = ", ".join(str(voter.voter_id) for voter in restored.voters.voters)
    return [
        "",
        f"Restored {restored.directory} for controller {restored.meta.node_id} of cluster {restored.meta.cluster_id}.",
        f"Voters {voters}; the log continues after snapshot {restored.snapshot_id}.",
        f"Recovery id {uuid_to_text(restored.record.recovery_id)}. Quorate brokers and observers of this",
        "cluster discard their old metadata log when they reach the restored quorum.",
        *(_RESTORE_ONCE if len(restored.voters.voters) > 1 else ()),
    ]
