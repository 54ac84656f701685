"""Encodes and parses the claim with which an offline migration fences the ZooKeeper-mode cluster: a persistent
`/controller` znode that holds the digest of the migration's manifest (pure).

While the claim exists, no broker in ZooKeeper mode becomes the controller, so none leads a partition. During a
rollback it stays until every broker's disks have been compared with the metadata. Brokers on other hosts record
their results in the claim. The module also checks for running brokers and for a live migration.
"""

import json
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.disks.kafka_disks.typed_json import Mismatch, decoder, plain
from quorate.metadata.findings import Category
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError, decoded
from quorate.zookeeper.kafka_znodes.issues import FindingCollector
from quorate.zookeeper.kafka_znodes.nodes import ControllerZnode, decode_migration, encode_controller
from quorate.zookeeper.znodes import Tree

UNSTARTED: Final = 0
"""The report of a broker that has not run in KRaft mode."""
UNKNOWN: Final = -1
"""The report of a broker that has run in KRaft mode, but whose metadata log cannot be read."""

_MEMBER: Final = "quorateConversion"
_RETURNING: Final = "quorateReturning"
_BACKUP: Final = "quorateBackup"
_REPORTS: Final = "quorateReports"
_WAIT: Final = "quorateWait"


@attrs.frozen(kw_only=True)
class PendingRollback:
    """A rollback that has restored ZooKeeper's metadata, and waits until these brokers' disks are compared with it."""

    brokers: tuple[int, ...]
    backup_end: int | None
    """The offset of the backup that was written to ZooKeeper, or None if the metadata is unchanged since the
    shutdown.
    """
    since_ms: int

    def covers(self, report: int) -> bool:
        """Tells whether the restored metadata includes everything up to a broker's reported end offset."""
        return UNSTARTED <= report <= (self.backup_end or UNSTARTED)


@attrs.frozen
class Claim:
    """A conversion's claim, stored in fields of `/controller` that Kafka ignores."""

    conversion: str
    """The `content_digest` of the manifest."""
    is_returning: bool = False
    """`revert` has begun to write a backup to ZooKeeper."""
    wait: PendingRollback | None = None
    backup_sha256: str = attrs.field(default="", eq=False)
    """The SHA-256 of the conversion's backup."""
    reports: Mapping[int, int] = attrs.field(factory=dict, eq=False)
    """The metadata log end offset that each reverted broker has reported."""

    @property
    def waits_for(self) -> tuple[int, ...]:
        wait = self.wait
        if wait is None:
            return ()
        return tuple(id for id in wait.brokers if not wait.covers(self.reports.get(id, UNKNOWN)))

    def encode(self, controller_id: int) -> bytes:
        members = json.loads(
            encode_controller(ControllerZnode(broker_id=controller_id, timestamp_ms=0, kraft_epoch=0))
        )
        members |= {_MEMBER: self.conversion, _RETURNING: self.is_returning, _BACKUP: self.backup_sha256}
        members |= {_REPORTS: self.reports, _WAIT: self.wait}
        return json.dumps(members, default=plain).encode()


def claim_in(tree: Tree) -> Claim | None:
    """Returns the conversion's claim, or None if `/controller` is missing or was written by something else."""
    node = tree.get(paths.CONTROLLER)
    try:
        members = {} if node is None else decoded(node.data)
        if not isinstance(conversion := members.get(_MEMBER), str):
            return None
        reports = decoder(Mapping[str, int])(members.get(_REPORTS, {}))
        return Claim(
            conversion,
            is_returning=members.get(_RETURNING) is True,
            wait=None if members.get(_WAIT) is None else decoder(PendingRollback)(members[_WAIT]),
            backup_sha256=decoder(str)(members.get(_BACKUP, "")),
            reports={int(id): report for id, report in reports.items()},
        )
    except ZnodeFormatError, Mismatch, ValueError:
        return None


def check_no_quorum(tree: Tree, issues: FindingCollector) -> None:
    """Adds a blocker if a live migration has begun, because its quorum may have newer metadata than ZooKeeper."""
    remedy = "Finish that migration, or roll it back completely"
    node = tree.get(paths.CONTROLLER)
    if node is not None and not node.stat.ephemeral_owner and claim_in(tree) is None:
        message = "A quorum of controllers has claimed the cluster"
        issues.block(Category.CLUSTER, paths.CONTROLLER, "other-migration", message, remedy)
    node = tree.get(paths.MIGRATION)
    try:
        is_copied = node is not None and bool(node.data) and decode_migration(node.data).is_copied
    except ZnodeFormatError:
        is_copied = True
    if is_copied:
        message = "A quorum of controllers has copied the cluster"
        issues.block(Category.CLUSTER, paths.MIGRATION, "other-migration", message, remedy)


def check_stopped(tree: Tree, issues: FindingCollector) -> None:
    """Adds a blocker for each broker that is still registered or is the controller."""
    remedy = "Stop it. The znode of a killed broker lasts for zookeeper.session.timeout.ms"
    running = [path for path in tree if paths.parent(path) == paths.BROKER_IDS]
    for path in running:
        issues.block(
            Category.BROKERS, path, "broker-running", f"Broker {paths.name(path)} is running", remedy
        )
    node = tree.get(paths.CONTROLLER)
    if not running and node is not None and node.stat.ephemeral_owner:
        issues.block(
            Category.BROKERS, paths.CONTROLLER, "broker-running", "A broker is the controller", remedy
        )
