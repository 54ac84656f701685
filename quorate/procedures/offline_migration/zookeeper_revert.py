"""`revert --zookeeper`: rolls the cluster back to ZooKeeper mode (shell).

The claim is the /controller znode that `convert` wrote to keep ZooKeeper-mode brokers from serving. If no broker
has started in KRaft mode, a rollback only deletes the claim. Otherwise ZooKeeper has outdated epochs, ISRs and
producer ids, so it is first rewritten from a backup of the quorum. The claim stays until the last write, so no
broker serves from partial metadata and an interrupted run can be repeated.

In both cases the brokers' disks are first compared with the metadata. Brokers on other hosts do that in their own
`revert`, and the last of them releases the claim.
"""

import contextlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.disks.kafka_disks.checked_files import FINISH_WITH_OLD_RELEASE, content_digest
from quorate.disks.kafka_disks.coordinator_logs import FIRST_TOLERANT_RELEASE, OFFSETS, Release, release_text
from quorate.disks.kafka_disks.effective import effective_config
from quorate.disks.kafka_disks.host_blockers import raise_if_any
from quorate.disks.kafka_disks.source_release import parse_release
from quorate.metadata.command_errors import Refused
from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.image.configs import BROKER, TOPIC, Resource
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import ConfigRecord
from quorate.metadata.records.features import METADATA_VERSION
from quorate.procedures.backups.backup import Backup
from quorate.procedures.offline_migration.claims import (
    Claim,
    PendingRollback,
    check_no_quorum,
    check_stopped,
    claim_in,
)
from quorate.procedures.offline_migration.config_rules import converted_configs
from quorate.procedures.offline_migration.formats import Manifest
from quorate.procedures.offline_migration.revert_checks import (
    Disks,
    OwnDisks,
    check_disks,
    check_local_disks,
    own_secrets,
)
from quorate.procedures.offline_migration.survey import GIVE_SECRET
from quorate.zookeeper.controller_fence import Fence
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.configs import decode_config
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.issues import FindingCollector
from quorate.zookeeper.kafka_znodes.layout import WriteOptions, unwritable
from quorate.zookeeper.kafka_znodes.nodes import decode_controller
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import Reading, ReadOptions
from quorate.zookeeper.kafka_znodes.reconcile import reconcile
from quorate.zookeeper.kafka_znodes.secrets import Entropy
from quorate.zookeeper.kafka_znodes.topics import decode_state
from quorate.zookeeper.kafka_znodes.writes import Write
from quorate.zookeeper.znodes import (
    MAX_ZNODE_BYTES,
    Create,
    Delete,
    ErrorCode,
    MultiFailed,
    Op,
    SetData,
    Tree,
    op_bytes,
)

_LAST_LEVEL_OF_3: Final = 22
"""No broker of 3.9 offers a higher metadata.version."""
_READS_OFFSETS_OF_4: Final = FIRST_TOLERANT_RELEASE
"""Kafka 4 writes offsets in version 4 at every metadata.version (KIP-915)."""
_READS_OFFSETS_OF_3: Final[Release] = (2, 3, 0)
"""Kafka 3.9 writes groups in version 3 (KIP-345)."""
_ATTEMPTS: Final = 1000
"""The maximum attempts to update the claim. An attempt fails only if another broker's has succeeded."""


@attrs.frozen(kw_only=True)
class RollbackRequest:
    """The operator's inputs and options for a rollback."""

    manifest: Manifest
    disks: Disks
    backup: Backup | None = None
    """The quorum's backup, or None if no broker has started in KRaft mode."""
    release: Release | None = None
    """The Kafka release that the brokers will run, or None for the release that they ran before."""
    secrets: tuple[str, ...] = attrs.field(default=(), repr=False)
    own_secrets: Mapping[int, str] = attrs.field(factory=dict, repr=False)
    """Each broker's current password encoder secret, where it is known."""
    entropy: Entropy


@attrs.frozen(kw_only=True)
class RevertPlan:
    """The plan of a rollback, which `execute_rollback` executes."""

    is_done: bool = False
    issues: tuple[Finding, ...] = ()
    writes: tuple[Write, ...] = ()
    fence: Fence | None = None
    """The current controller epoch and its znode version. It is set only if a backup is written."""
    epoch: int = 0
    """The controller epoch of the writes: above that of every state (KAFKA-20488)."""
    wait: PendingRollback | None = None
    """The brokers whose reports the claim waits for after the writes."""

    @property
    def is_blocked(self) -> bool:
        return any(issue.severity is Severity.BLOCKER for issue in self.issues)


async def read_claim(zookeeper: ZooKeeper, *more: str) -> Tree:
    """Reads the cluster id, the claim and the controller epoch, plus the znodes in `more`."""
    await zookeeper.sync()
    nodes = await zookeeper.get_many([paths.CLUSTER_ID, paths.CONTROLLER, paths.CONTROLLER_EPOCH, *more])
    return {node.path: node for node in nodes if node is not None}


def require_claim(tree: Tree, manifest: Manifest) -> None:
    """Requires this manifest's claim in ZooKeeper. Without it, old brokers may have served since the conversion.

    Raises:
        Refused
    """
    if (claim := claim_in(tree)) is None or claim.conversion != content_digest(manifest):
        raise Refused(
            "ZooKeeper does not have this manifest's claim.",
            where=paths.CONTROLLER,
            why="the conversion was reverted, or it is of an earlier attempt or of another ZooKeeper",
            remedy="use the manifest of the last `convert`, or begin again with `inspect`; check --zookeeper",
        )


def require_current(tree: Tree, backup: Backup) -> None:
    """Rejects the backup of a conversion that was reverted. It passes if the tree belongs to another cluster.

    Raises:
        Refused
    """
    claim = claim_in(tree)
    if _cluster_id(tree) != backup.cluster_id:
        return
    if claim is not None and not claim.backup_sha256:
        raise Refused(
            "Quorate 0.2.0 began this migration.", where=paths.CONTROLLER, remedy=FINISH_WITH_OLD_RELEASE
        )
    if claim is None or claim.backup_sha256 != backup.sha256:
        raise Refused(
            "The backup is of an earlier attempt to leave ZooKeeper.",
            where=paths.CONTROLLER,
            why="its conversion was reverted, so topics and leaders may have changed since",
            remedy="copy metadata.backup and the controller's file of the last `convert`; check --zookeeper",
        )


def _cluster_id(tree: Tree) -> str | None:
    return read({path: tree[path] for path in tree.keys() & {paths.CLUSTER_ID}}, ReadOptions()).cluster_id


def plan_zookeeper_revert(tree: Tree, request: RollbackRequest) -> RevertPlan:
    """Plans and validates a rollback without changing anything.

    Raises:
        Refused: ZooKeeper, manifest and backup do not belong together.
    """
    reading = read(tree, ReadOptions(secrets=request.secrets))
    claim = _checked_claim(tree, reading, request)
    issues = FindingCollector(frozenset())
    claimed_ms = 0 if claim is None else tree[paths.CONTROLLER].stat.ctime
    wait = PendingRollback(
        brokers=check_disks(
            request.manifest, request.disks, request.backup, request.release, claim, claimed_ms, issues
        ),
        backup_end=None if request.backup is None else request.backup.snapshot_id.offset,
        since_ms=request.disks.now_ms if claim is None or claim.wait is None else claim.wait.since_ms,
    )
    if request.backup is None:
        return RevertPlan(is_done=True) if claim is None else RevertPlan(issues=issues.sorted(), wait=wait)
    image, present = (
        _with_old_configs(
            request.backup.image,
            tree,
            request.manifest,
            list(_pinned(request.backup.image, reading, request.manifest, issues)),
        ),
        reading.controller_epoch or 0,
    )
    epoch = max(present, reading.highest_controller_epoch) + 1
    writes = _writes(tree, image, epoch, request, issues)
    if claim is None and present != request.manifest.controller_epoch:
        if not writes:
            return RevertPlan(is_done=True)
        _require_unserved(tree, request)
    check_stopped(tree, issues)
    check_no_quorum(tree, issues)
    _check_brokers(image, request.manifest, issues)
    _check_features(image, request.manifest, issues)
    _check_group_offsets(image, request, issues)
    _check_storable(image, reading, bool(request.secrets), issues)
    for op in _oversized(tree, writes):
        message = f"It would have {op_bytes(op):,} bytes, more than ZooKeeper accepts"
        issues.block(
            Category.CLUSTER, op.path, "not-storable", message, "Make it smaller, and save another backup"
        )
    fence = Fence(present, tree[paths.CONTROLLER_EPOCH].stat.version)
    return RevertPlan(issues=issues.sorted(), writes=writes, fence=fence, epoch=epoch, wait=wait)


def _writes(
    tree: Tree, image: MetadataImage, epoch: int, request: RollbackRequest, issues: FindingCollector
) -> tuple[Write, ...]:
    own = own_secrets(tree, image, request.manifest, request.secrets, request.own_secrets, issues)
    secret = request.secrets[0] if request.secrets else None
    options = WriteOptions(controller_epoch=epoch, secret=secret, own_secrets=own, entropy=request.entropy)
    return tuple(reconcile(tree, image, options))


def _require_unserved(tree: Tree, request: RollbackRequest) -> None:
    """Allows writing another backup after a rollback only if a disk still needs it and no old broker has run.

    A broker that was the controller has left /brokers/ids after it raised the epoch.
    """
    ids = tree.get(paths.BROKER_IDS)
    has_run = ids is None or ids.stat.pzxid >= tree[paths.CONTROLLER_EPOCH].stat.mzxid
    if has_run or not any(inventory.after_start for inventory in request.disks.inventories):
        raise Refused(
            "The cluster is already back in ZooKeeper mode.",
            where=paths.CONTROLLER_EPOCH,
            why="the claim is gone and the epoch has risen: the backup would overwrite newer metadata",
            remedy="if `revert` refuses a broker's disks, run this on its host before any old broker starts. Once one "
            "has, move the replicas that it names out of log.dirs, and keep them: they have the newest messages",
        )


async def execute_rollback(
    zookeeper: ZooKeeper, tree: Tree, manifest: Manifest, way: RevertPlan, progress: Callable[[int], None]
) -> tuple[int, ...]:
    """Executes a rollback plan that has no blockers. Returns the brokers that the claim still waits for.

    Raises:
        Refused, ZooKeeperError
    """
    if way.is_done:
        return ()
    digest, checks = content_digest(manifest), list[Op]()
    if way.fence is not None:
        current, claim = (
            tree.get(paths.CONTROLLER),
            claim_in(tree) or Claim(digest, backup_sha256=manifest.backup_sha256),
        )
        data = attrs.evolve(claim, is_returning=True, wait=None).encode(manifest.controllers[0].id)
        mark = (
            Create(paths.CONTROLLER, data)
            if current is None
            else SetData(paths.CONTROLLER, data, current.stat.version)
        )
        checks.append((await way.fence.take_over(zookeeper, way.epoch, [mark])).check)
        for count, write in enumerate(way.writes, 1):
            await zookeeper.multi([*checks, *write.ops])
            progress(count)
    updated = await _update_claim(zookeeper, digest, lambda claim: attrs.evolve(claim, wait=way.wait), checks)
    return () if updated is None else updated.waits_for


async def compare_disks(zookeeper: ZooKeeper, disks: OwnDisks) -> tuple[Claim | None, int]:
    """Compares a broker's disks with world-readable znodes. Returns the claim, and the broker's report for it.

    Raises:
        Blocked: the disks are ahead of the metadata that is released.
        Refused: it is another cluster's ZooKeeper.
    """
    names = {path: path.rpartition("/")[2].rpartition("-") for path in disks.epochs}
    states = {path: paths.state(topic, int(index)) for path, (topic, _, index) in names.items()}
    tree = await read_claim(zookeeper, *states.values())
    cluster_id = _cluster_id(tree)
    if cluster_id is None or disks.cluster_id not in (None, cluster_id):
        raise Refused(f"It has the cluster {cluster_id}, and the disks are of {disks.cluster_id}.")
    stored: dict[str, int] = {}
    for path, state in states.items():
        with contextlib.suppress(KeyError, ZnodeFormatError):  # an old broker leaves such a replica alone
            stored[path] = decode_state(tree[state].data).leader_epoch
    claim = claim_in(tree)
    blockers, report = check_local_disks(disks, claim, stored)
    raise_if_any(disks.broker_id, blockers)
    return claim, report


async def report_reverted(zookeeper: ZooKeeper, conversion: str, broker_id: int, report: int) -> Claim | None:
    """Records a reverted broker in the claim. Returns the updated claim, or None if it is released."""
    return await _update_claim(
        zookeeper, conversion, lambda claim: attrs.evolve(claim, reports={**claim.reports, broker_id: report})
    )


async def withdraw_report(zookeeper: ZooKeeper, conversion: str, broker_id: int) -> None:
    """Removes a broker's report and restarts the rollback, because it is prepared again and may run in KRaft mode."""

    def without(claim: Claim) -> Claim:
        others = {id: report for id, report in claim.reports.items() if id != broker_id}
        return attrs.evolve(claim, wait=None, reports=others)

    await _update_claim(zookeeper, conversion, without)


async def _update_claim(
    zookeeper: ZooKeeper, conversion: str, change: Callable[[Claim], Claim], checks: Sequence[Op] = ()
) -> Claim | None:
    """Changes the claim, or releases it if it then waits for nobody. Several hosts may do that at once."""
    for _ in range(_ATTEMPTS):
        tree = await read_claim(zookeeper)
        if (current := claim_in(tree)) is None or current.conversion != conversion:
            return None
        node, claim = tree[paths.CONTROLLER], change(current)
        if (claim, claim.reports) == (current, current.reports):
            return claim
        is_over = claim.wait is not None and not claim.waits_for
        data = claim.encode(decode_controller(node.data).broker_id)
        op = Delete(node.path, node.stat.version) if is_over else SetData(node.path, data, node.stat.version)
        try:
            await zookeeper.multi([*checks, op])
        except MultiFailed as error:
            if error.path != node.path or error.code not in (ErrorCode.BAD_VERSION, ErrorCode.NO_NODE):
                raise
        else:
            return None if is_over else claim
    raise Refused("The claim keeps changing.", where=paths.CONTROLLER, remedy="run this command again")


def _pinned(
    image: MetadataImage, reading: Reading, manifest: Manifest, issues: FindingCollector
) -> Iterator[ConfigRecord]:
    """Yields the dynamic configs that were deleted in KRaft mode but stayed in force through the new files."""
    in_files = {
        name: effective_config(None, {}, {"": stored}).dynamic
        for name, stored in manifest.broker_configs.items()
    }
    for record in reading.records():
        if not isinstance(record, ConfigRecord) or record.resource_type != BROKER:
            continue
        is_set = any(record.name in image.configs.of(BROKER, name) for name in ("", record.resource_name))
        if not is_set and record.name in in_files.get(record.resource_name, ()):
            message = f"{record.name} stays: it was deleted in KRaft mode, but the brokers' new files kept its value"
            path = paths.broker_config(record.resource_name)
            issues.warn(Category.BROKER_CONFIGS, path, "config-kept", message, "Delete it with kafka-configs")
            yield record


def _with_old_configs(
    image: MetadataImage, tree: Tree, manifest: Manifest, pinned: Sequence[ConfigRecord]
) -> MetadataImage:
    """Undoes what `convert` dropped or changed, unless it was set since. ZooKeeper still has the old values."""
    resources: dict[Resource, str] = {
        (BROKER, name): paths.broker_config(name)
        for name in ("", *(str(broker.id) for broker in manifest.brokers))
    }
    for name, plan in manifest.topics.items():
        if (topic := image.topics.by_name(name)) is not None and uuid_to_text(topic.id) == plan.id:
            resources[TOPIC, name] = paths.topic_config(name)
    records = list(pinned)
    for (kind, name), path in resources.items():
        try:
            old = decode_config(tree[path].data) if path in tree else {}
        except ZnodeFormatError:
            continue  # the backup replaces it
        moved = (
            converted_configs(kind, name, old, manifest.target, FindingCollector(frozenset())) if old else {}
        )
        now = image.configs.of(kind, name)
        records += [
            ConfigRecord(resource_type=kind, resource_name=name, name=key, value=old.get(key))
            for key in sorted({*old, *moved})
            if old.get(key) != moved.get(key) == now.get(key)
        ]
    delta = MetadataDelta(image)
    delta.replay_all(records)
    return delta.apply(image.provenance)


def _checked_claim(tree: Tree, reading: Reading, request: RollbackRequest) -> Claim | None:
    manifest, backup, claim = request.manifest, request.backup, claim_in(tree)
    if reading.cluster_id != manifest.cluster_id or reading.controller_epoch is None:
        raise Refused(
            f"This ZooKeeper does not have the cluster {manifest.cluster_id}.",
            why=f"its cluster id is {reading.cluster_id}, and its controller epoch {reading.controller_epoch}",
            remedy="check --zookeeper with its chroot, and --manifest",
        )
    if claim is not None and claim.conversion != content_digest(manifest):
        raise Refused(
            "Another conversion has claimed the cluster.", where=paths.CONTROLLER, remedy="give its manifest"
        )
    if backup is None and claim is not None and claim.is_returning:
        raise Refused(
            f"ZooKeeper has {'only a part of ' * (claim.wait is None)}a backup.",
            why="`revert --backup` has not released the claim yet",
            remedy="run it again, with --backup",
        )
    if backup is not None and backup.cluster_id != manifest.cluster_id:
        raise Refused(f"The backup is of cluster {backup.cluster_id}, not of {manifest.cluster_id}.")
    if backup is not None and backup.sha256 == manifest.backup_sha256:
        raise Refused(
            "This is the backup that `convert` wrote.",
            why="it lacks all that has happened since the first start",
            remedy="stop the brokers, and write one with `quorate snapshot save`. If none has started, omit --backup",
        )
    return claim


def _check_brokers(image: MetadataImage, manifest: Manifest, issues: FindingCollector) -> None:
    for id, broker in sorted(image.cluster.brokers.items()):
        if not broker.fenced:
            message = "It was running when the backup was saved, so the backup may lack its last changes"
            remedy = "Stop all brokers, wait until `quorate brokers list` shows them fenced, and save another backup"
            issues.block(Category.BROKERS, f"broker {id}", "backup-too-early", message, remedy)
    for holder in image.topics.brokers_with_replicas():
        if manifest.broker(holder) is None:
            message = "It has replicas, and was never in ZooKeeper mode"
            remedy = "Reassign its partitions to the other brokers, and save another backup"
            issues.block(Category.BROKERS, f"broker {holder}", "new-broker", message, remedy)


def _check_features(image: MetadataImage, manifest: Manifest, issues: FindingCollector) -> None:
    for name, level in sorted(image.features.levels.items()):
        if level > (first := manifest.features.get(name, 0)):
            message = f"It was raised from {first} to {level}: brokers may have written what ZooKeeper mode cannot read"
            issues.block(
                Category.CLUSTER,
                f"feature {name}",
                "feature-raised",
                message,
                "A rollback is not possible. Stay in KRaft mode: `prepare` restores a disk that is already reverted",
            )


def _check_group_offsets(image: MetadataImage, request: RollbackRequest, issues: FindingCollector) -> None:
    """Blocks a rollback to a release that cannot read the group offsets.

    A single unknown record makes a broker lose all groups of that partition.
    """
    offered = (broker.features.get(METADATA_VERSION) for broker in image.cluster.brokers.values())
    ran_4 = request.manifest.target.is_kafka_4 or any(
        levels is not None and levels.max_supported_version > _LAST_LEVEL_OF_3 for levels in offered
    )
    needed = _READS_OFFSETS_OF_4 if ran_4 else _READS_OFFSETS_OF_3
    release = request.release or parse_release(request.manifest.oldest_release) or (0, 0, 0)
    if release < needed and image.topics.by_name(OFFSETS) is not None:
        oldest = release_text(needed)
        message = f"Kafka before {oldest} cannot read what Kafka {'4' if ran_4 else '3.9'} writes: groups lose offsets"
        remedy = f"Return to Kafka {oldest} or newer in ZooKeeper mode, and name it: --release 3.9.2"
        issues.block(Category.TOPICS, f"topic {OFFSETS}", "offsets-unreadable", message, remedy)


def _check_storable(
    image: MetadataImage, reading: Reading, with_secret: bool, issues: FindingCollector
) -> None:
    """Blocks metadata that ZooKeeper cannot store.

    Log directories are exempt because brokers report them again. Features are checked separately.
    """
    for issue in reading.of(Severity.BLOCKER):
        if issue.code in ("no-secret", "wrong-secret"):
            issues.block(issue.category, issue.path, issue.code, issue.message, GIVE_SECRET)
    for lost in unwritable(image, with_secret=with_secret):
        if lost.category not in (Category.PARTITIONS, Category.CLUSTER):
            remedy = "Delete it in the new cluster, and save another backup"
            remedy = GIVE_SECRET if "password.encoder.secret" in lost.description else remedy
            issues.block(
                lost.category, lost.about, "not-storable", f"ZooKeeper would lose {lost.description}", remedy
            )


def _oversized(tree: Tree, writes: tuple[Write, ...]) -> Iterator[Op]:
    """Yields the writes that exceed the znode size limit. An existing larger znode proves a higher limit."""
    limit = max(MAX_ZNODE_BYTES, *(node.stat.data_length for node in tree.values()))
    return (op for write in writes for op in write.ops if op_bytes(op) > limit)
