"""Checks before a rollback to ZooKeeper mode that no broker's disks are ahead of the restored metadata, and that
each configuration suits the old Kafka release. It also selects each broker's password encoder secret (pure).

A replica that is ahead of the metadata would follow an outdated leader and truncate its log. Its topic may be
unknown.
"""

import contextlib
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.coordinator_logs import Release, release_text
from quorate.disks.kafka_disks.effective import Configs
from quorate.disks.kafka_disks.host_blockers import host_blocker
from quorate.disks.kafka_disks.inventory import Inventory
from quorate.disks.kafka_disks.source_release import (
    ACL_AUTHORIZER,
    ADDRESS_KEYS,
    SIMPLE_AUTHORIZER,
    Releases,
    ignored_keys,
    moved_addresses,
    required_releases,
)
from quorate.metadata.findings import Category, Finding
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.image.configs import BROKER
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.backups.backup import Backup
from quorate.procedures.offline_migration.broker_rules import broker_location
from quorate.procedures.offline_migration.claims import UNKNOWN, UNSTARTED, Claim, PendingRollback
from quorate.procedures.offline_migration.formats import BrokerPlan, Manifest
from quorate.procedures.offline_migration.leaders import Copy, NoSafeLeader, choose
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.configs import decode_config
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.issues import FindingCollector
from quorate.zookeeper.kafka_znodes.read_configs import is_password
from quorate.zookeeper.kafka_znodes.secrets import decode_secret, looks_encrypted
from quorate.zookeeper.znodes import Tree

_FRESH_MS: Final = 3_600_000
_INSPECT: Final = "Stop it. If it is on another host, inspect it there again, or leave out its --inventory"
_SAVE: Final = (
    "With the controllers of this attempt running and all brokers stopped, write a new file with "
    "`quorate snapshot save`, and give it with --backup"
)
_SAVE_FOR_DISK: Final = (
    "with the controllers of this attempt running and all brokers stopped, write a new file with `quorate snapshot "
    "save`, and run `revert --zookeeper` with it as --backup. Then run this command again"
)
_SECRET: Final = "password.encoder.secret"
_TOKEN_SECRET: Final = "delegation.token.secret.key"


@attrs.frozen(kw_only=True)
class Disks:
    """The brokers' disks as they are now."""

    inventories: Sequence[Inventory]
    local: Collection[int] = ()
    """The brokers whose inventories this command has taken itself. Any other may have run since."""
    lost: Collection[int] = ()
    now_ms: int


@attrs.frozen(kw_only=True)
class OwnDisks:
    """One stopped broker, as `revert` sees it on its host."""

    broker_id: int
    cluster_id: str | None
    has_started: bool
    reverted_from: str | None
    """The digest of the conversion from which these disks were reverted, if any."""
    metadata_end: int | None
    epochs: Mapping[str, int]
    """The last leader epoch of each replica that may have changed since `prepare`, by path."""


def incompatible_settings(
    file: Configs, release: Release, was_ignored: Collection[str]
) -> Iterator[tuple[str, str]]:
    """Yields a problem and a remedy for each setting that keeps `release` from starting or serving clients as before.

    `was_ignored` has the keys that the broker ignored before the migration.
    """
    kafka, releases = f"Kafka {release_text(release)}", Releases.only(release)
    for key, required in required_releases(file).items():
        if required.includes(releases):
            continue
        if key == "authorizer.class.name":
            instead = ACL_AUTHORIZER if file[key] == SIMPLE_AUTHORIZER else SIMPLE_AUTHORIZER
            yield f"{kafka} lacks the authorizer {file[key]}", f"set {key}={instead}"
        elif key == "principal.builder.class":
            yield f"{kafka} lacks DefaultPrincipalBuilder", f"remove {key}"
        else:
            yield f"{kafka} does not know {key}={file[key]}", f"lower {key}"
    will_ignore, moved = set(ignored_keys(file, releases)), moved_addresses(file)
    lost = will_ignore.difference(was_ignored)
    if _TOKEN_SECRET in lost and "delegation.token.master.key" not in file:
        yield f"{kafka} ignores {_TOKEN_SECRET}", "rename that key to delegation.token.master.key"
    for key, old_keys in moved.items():
        if lost.intersection(old_keys):
            yield (
                f"{kafka} ignores {' and '.join(old_keys)}, so clients would not find it",
                f"write the address in {key}",
            )
    harmless = will_ignore.union(() if moved else ADDRESS_KEYS)
    if revived := ", ".join(key for key in was_ignored if key in file and key not in harmless):
        yield (
            f"{kafka} would apply {revived}, which the broker ignored before the migration",
            f"remove {revived}",
        )


def check_local_disks(
    disks: OwnDisks, claim: Claim | None, stored: Mapping[str, int]
) -> tuple[list[Finding], int]:
    """Returns the blockers of a broker's `revert`, and its report for the claim. `stored` has ZooKeeper's leader
    epochs by path.

    No partition has a leader in the backup, so every message that was acknowledged later has a higher epoch.
    Nothing blocks before `revert --zookeeper` has run, because that step checks the report.
    """
    ahead = [
        host_blocker(
            code="disk-ahead",
            path=path,
            message=f"it has leader epoch {disks.epochs[path]}, and ZooKeeper {epoch}: "
            "its newest messages would be truncated",
            remedy=f"{_SAVE_FOR_DISK}. If the topic was deleted and created again, move this directory out of log.dirs",
        )
        for path, epoch in stored.items()
        if disks.epochs[path] > epoch
    ]
    if claim is None:
        return ahead if disks.has_started else [], UNKNOWN
    has_started = disks.has_started or disks.reverted_from == claim.conversion
    report = (disks.metadata_end or UNKNOWN) if has_started else UNKNOWN if ahead else UNSTARTED
    if claim.wait is None or ahead:
        return [] if claim.wait is None else ahead, report
    if report == UNKNOWN and claim.wait.backup_end is not None:
        return [], claim.wait.backup_end  # its epochs vouch for it
    if claim.wait.covers(report):
        return [], report
    code, message = _ahead_of_backup(report, claim.wait.backup_end)
    return [
        host_blocker(code=code, path=f"broker {disks.broker_id}", message=message, remedy=_SAVE_FOR_DISK)
    ], report


def _ahead_of_backup(report: int, backup_end: int | None) -> tuple[str, str]:
    """Returns the issue code and message for a broker that is ahead of the restored metadata."""
    if backup_end is None:
        return "already-started", "The broker has started in KRaft mode, so ZooKeeper's metadata is outdated"
    return (
        "backup-outdated",
        f"The broker has the metadata up to offset {report}, and the backup up to {backup_end}",
    )


def check_disks(
    manifest: Manifest,
    disks: Disks,
    backup: Backup | None,
    release: Release | None,
    claim: Claim | None,
    claimed_ms: int,
    issues: FindingCollector,
) -> tuple[int, ...]:
    """Checks the inventories, and returns the brokers that must still compare their own disks.

    The disks are compared with `backup`, or with ZooKeeper's metadata if it is None.
    """
    taken = {
        candidate.broker_id: candidate
        for candidate in sorted(disks.inventories, key=lambda candidate: candidate.taken_at_ms)
    }
    usable: list[tuple[BrokerPlan, Inventory]] = []
    end = None if backup is None else backup.snapshot_id.offset
    for plan in manifest.brokers:
        inventory, where = taken.get(plan.id), f"broker {plan.id}"
        if inventory is None and plan.id in disks.lost:
            message = "Its disks are not compared: messages that only it has are lost. Never start it"
            issues.warn(Category.BROKERS, where, "lost-broker", message, "")
        elif inventory is None:
            report = UNSTARTED if claim is None else claim.reports.get(plan.id, UNSTARTED)
            if report != UNSTARTED and (end is None or report > end):
                issues.block(Category.BROKERS, where, *_ahead_of_backup(report, end), _SAVE)
        elif why := _unusable(manifest, plan, inventory, max(claimed_ms, disks.now_ms - _FRESH_MS)):
            issues.block(Category.BROKERS, where, "inventory-outdated", why, _INSPECT)
        else:
            usable.append((plan, inventory))
            ignored = manifest.old_config(plan).ignored
            for message, change in (
                () if release is None else incompatible_settings(inventory.file, release, ignored)
            ):
                where = broker_location(plan.id, inventory.server_properties)
                issues.block(
                    Category.BROKERS, where, "old-config", message, f"In that file, {change}; inspect again"
                )
    if backup is None:
        _check_unstarted(manifest, usable, issues)
    else:
        _check_backup(manifest, backup, usable, disks.lost, issues)
    # A host that cannot reach ZooKeeper reports with an inventory, which must be taken after the wait began.
    wait = None if claim is None else claim.wait
    answered = {
        plan.id for plan, inventory in usable if wait is not None and inventory.taken_at_ms >= wait.since_ms
    }
    settled = answered | (set(disks.lost) - taken.keys())
    pending = tuple(plan.id for plan in manifest.brokers if plan.id not in settled)
    elsewhere = PendingRollback(
        brokers=tuple(id for id in pending if id not in disks.local), backup_end=end, since_ms=0
    )
    # While the claim waits for another host, a broker of this one may run too.
    return pending if attrs.evolve(claim or Claim(""), wait=elsewhere).waits_for else ()


def _unusable(manifest: Manifest, plan: BrokerPlan, inventory: Inventory, since_ms: int) -> str:
    if inventory.cluster_id not in (None, manifest.cluster_id):
        return f"Its inventory is of cluster {inventory.cluster_id}"
    if not all(log_dir.fingerprint for log_dir in inventory.directories):
        return "Its inventory was taken while it was running"
    if inventory.taken_at_ms < since_ms:
        return "Its inventory is older than the conversion, or than an hour"
    lacking = {log_dir.path for log_dir in plan.directories} - {
        log_dir.path for log_dir in inventory.directories
    }
    return f"Its inventory lacks {min(lacking)}" if lacking else ""


def _copies(inventory: Inventory) -> Iterator[tuple[str, Copy]]:
    for directory in inventory.directories:
        for replica in directory.replicas:
            where = broker_location(inventory.broker_id, f"{directory.path}/{replica.name}")
            yield where, Copy(replica, directory.path, directory.clean_shutdown)


def _check_unstarted(
    manifest: Manifest, usable: Sequence[tuple[BrokerPlan, Inventory]], issues: FindingCollector
) -> None:
    """Checks that no broker has run in KRaft mode. It compares the logs too, since other traces may have been
    removed.
    """
    digest = content_digest(manifest)
    longer = {notice.where for notice in manifest.notices if notice.code in ("truncated", "stray")}
    for plan, inventory in usable:
        if inventory.after_start or inventory.reverted_from == digest:
            issues.block(Category.BROKERS, f"broker {plan.id}", *_ahead_of_backup(UNKNOWN, None), _SAVE)
            continue
        for where, copy in _copies(inventory):
            topic, index = manifest.topics.get(copy.replica.topic), copy.replica.partition
            end = topic.partitions[index].end_offset if topic and index < len(topic.partitions) else 0
            if copy.end > end and where not in longer:
                message = f"It ends at offset {copy.end}, and ZooKeeper's metadata is of a time when it ended at {end}"
                issues.block(Category.PARTITIONS, where, "disk-ahead", message, _SAVE)


def _check_backup(
    manifest: Manifest,
    backup: Backup,
    usable: Sequence[tuple[BrokerPlan, Inventory]],
    lost: Collection[int],
    issues: FindingCollector,
) -> None:
    sources, digest = [recovery.source for recovery in backup.image.recoveries], content_digest(manifest)
    # A recovery from the log of a Kafka broker has forgotten the restores before it.
    knows_origin = bool(sources) and backup.image.recoveries[0].kind == "restore"
    if knows_origin and manifest.backup_sha256 not in sources:
        message = "Its controllers were not restored from this conversion: it is of another attempt"
        issues.block(Category.CLUSTER, "the backup", "backup-outdated", message, _SAVE)
    for plan, inventory in usable:
        is_of_this_attempt = inventory.after_start or inventory.reverted_from == digest
        if is_of_this_attempt and (end := inventory.metadata_end or 0) > backup.snapshot_id.offset:
            issues.block(
                Category.BROKERS,
                f"broker {plan.id}",
                *_ahead_of_backup(end, backup.snapshot_id.offset),
                _SAVE,
            )
    seen = {plan.id for plan, _ in usable}
    for (name, index), copies in _assigned_copies(manifest, backup, usable, issues).items():
        topic = backup.image.topics.by_name(name)
        state = None if topic is None else topic.partition(index)
        assert state is not None
        if (
            seen.issuperset(set(state.isr) - set(lost))
            and not seen.isdisjoint(state.isr)
            and any(copy.end for copy in copies.values())
        ):
            try:
                choose(state, copies, has_state=True, only_one=False)
            except NoSafeLeader as error:
                remedy = f"Start the brokers in KRaft mode until the replicas are in sync. {_SAVE}"
                issues.block(Category.PARTITIONS, f"{name}-{index}", "disk-ahead", error.what, remedy)


def _assigned_copies(
    manifest: Manifest,
    backup: Backup,
    usable: Sequence[tuple[BrokerPlan, Inventory]],
    issues: FindingCollector,
) -> Mapping[tuple[str, int], Mapping[int, Copy]]:
    """Returns the replicas that the backup assigns, by partition and broker. Those newer than the backup are
    blockers.
    """
    copies: defaultdict[tuple[str, int], dict[int, Copy]] = defaultdict(dict)
    for plan, inventory in usable:
        strays = {name for log_dir in plan.directories for name in log_dir.strays}
        for where, copy in _copies(inventory):
            replica = copy.replica
            topic, first = backup.image.topics.by_name(replica.topic), manifest.topics.get(replica.topic)
            is_same = topic is not None and replica.topic_id in (None, uuid_to_text(topic.id))
            state = topic.partition(replica.partition) if topic is not None and is_same else None
            was_deleted = not is_same and first is not None and replica.topic_id == first.id
            if replica.name in strays and (state is None or plan.id not in state.replicas):
                continue
            if state is None and copy.end and not was_deleted:
                remedy = f"{_SAVE}. If its topic was deleted, move the directory out of log.dirs"
                issues.block(Category.TOPICS, where, "disk-ahead", "The backup lacks this partition", remedy)
            elif state is not None and replica.leader_epoch > state.leader_epoch:
                message = f"It has leader epoch {replica.leader_epoch}, and the backup {state.leader_epoch}"
                issues.block(Category.PARTITIONS, where, "disk-ahead", message, _SAVE)
            elif state is not None and plan.id in state.replicas:
                copies[replica.topic, replica.partition][plan.id] = copy
    return copies


def own_secrets(
    tree: Tree,
    image: MetadataImage,
    manifest: Manifest,
    secrets: Sequence[str],
    own: Mapping[int, str],
    issues: FindingCollector,
) -> dict[str, str]:
    """Returns the encoder secret of each broker with passwords: its file's, or the one that decrypts them, if
    known.

    A broker ignores a password that it cannot decrypt and uses its file's, so revoked credentials would work again.
    """
    chosen = {}
    for plan in manifest.brokers:
        if not any(map(is_password, image.configs.of(BROKER, str(plan.id)))):
            continue
        path = paths.broker_config(str(plan.id))
        remedy = f"give its file, with broker.id and {_SECRET}, to --server-properties"
        if (secret := own.get(plan.id) or _present_secret(tree, path, secrets)) is not None:
            chosen[str(plan.id)] = secret
        elif secrets and _SECRET not in plan.config:
            message = f"Its old file has no {_SECRET}, so it would ignore its dynamic passwords"
            issues.block(
                Category.BROKER_CONFIGS, path, "password-ignored", message, f"Add one there, and {remedy}"
            )
        elif secrets:
            message = f"Its passwords are encrypted with another file's {_SECRET}: it ignores them if its own differs"
            issues.warn(
                Category.BROKER_CONFIGS, path, "secret-assumed", message, f"If it may differ, {remedy}"
            )
    return chosen


def _present_secret(tree: Tree, path: str, secrets: Sequence[str]) -> str | None:
    with contextlib.suppress(KeyError, ZnodeFormatError):
        for value in filter(looks_encrypted, decode_config(tree[path].data).values()):
            for secret in secrets:
                with contextlib.suppress(ZnodeFormatError):
                    decode_secret(value, secret)
                    return secret
    return None
