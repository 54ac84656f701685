"""Reads and decodes the znodes for the migration driver, compares them with the metadata log, and computes the writes
that bring ZooKeeper in sync (shell). It also checks the cluster id, the voters' settings, znode sizes and the number of
topic deletions.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

import attrs

from quorate.controller.migration.broker_settings import settings_issues
from quorate.controller.migration.checks import Facts
from quorate.controller.migration.ownership import CLAIM_PATHS
from quorate.controller.migration.readiness import blocker_document
from quorate.controller.migration.settings import DriverSettings
from quorate.controller.migration.status import MigrationStatus
from quorate.controller.migration.verify import Phase, Verification, VerifyOptions, verify
from quorate.controller.wording import one_line
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.image.changes import difference
from quorate.metadata.image.image import MetadataImage
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.clients import NOTHING_PRESERVED, PreservedData
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.layout import WriteOptions
from quorate.zookeeper.kafka_znodes.limits import ZnodeLimits, oversized_znodes
from quorate.zookeeper.kafka_znodes.nodes import decode_cluster_id
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import Reading, ReadOptions
from quorate.zookeeper.kafka_znodes.reconcile import reconcile
from quorate.zookeeper.kafka_znodes.writes import Write
from quorate.zookeeper.live_tree import differences, read_tree
from quorate.zookeeper.znodes import Tree

_MAX_READINGS: Final = 5
"""The maximum number of readings until two in a row are equal."""
_FEW_TOPICS: Final = 10
"""This many topics may always be deleted, whatever their share is."""


class StepBlocked(Exception):
    """The step cannot continue; the text says why. The driver retries it."""


@attrs.define(kw_only=True)
class Reconciler:
    """Reads ZooKeeper, compares it with the log, and computes the writes that make it equal. Updates the status."""

    status: MigrationStatus
    settings: DriverSettings
    now_ms: Callable[[], int]
    wall_ms: Callable[[], int]
    _kept: PreservedData = NOTHING_PRESERVED
    """Znodes of the last reading that are not copied and must stay."""

    async def read(self, zk: ZooKeeper, level: int) -> tuple[Tree, Reading]:
        """All znodes, and their metadata at a metadata.version."""
        return await self.decode(await read_tree(zk, progress=self._progress), level)

    async def read_again(
        self, zk: ZooKeeper, level: int, before: Tree, reading: Reading
    ) -> tuple[Tree, Reading]:
        """Returns a consistent reading after a claim, reusing the previous one if only the claim has changed. A
        claim fences other controllers, but not the writers of ACLs and tokens.

        Raises:
            StepBlocked: the znodes change in every reading.
        """
        tree: Tree = await read_tree(zk, progress=self._progress)
        if {*differences(before, tree)} <= {*CLAIM_PATHS}:
            return tree, reading
        return await self.decode(await self._read_until_stable(zk, tree), level)

    async def compare_settings(self, reading: Reading) -> list[Finding]:
        """Compares the voters' settings with the brokers'. Returns the blockers; the status gets the warnings."""
        issues = settings_issues(reading, await self.settings.ask_voters(), self.status.accepted)
        self.status.warnings = tuple(
            blocker_document(issue) for issue in issues if issue.severity is Severity.WARNING
        )
        return [issue for issue in issues if issue.severity is Severity.BLOCKER]

    async def require_own_cluster(self, zk: ZooKeeper, node_id: int) -> None:
        """Checks that this controller's zookeeper.connect leads to its own cluster.

        In another tree the claim would only seem lost: a new claim would take over a foreign cluster, and a
        rollback would leave the real claim in place.

        Raises:
            StepBlocked, ZooKeeperError
        """
        (znode,) = await zk.get_many((paths.CLUSTER_ID,))
        try:
            cluster_id = None if znode is None else decode_cluster_id(znode.data)
        except ZnodeFormatError:
            cluster_id = None
        if cluster_id != self.settings.cluster_id:
            description = "no cluster id" if cluster_id is None else f"the cluster id {one_line(cluster_id)}"
            raise StepBlocked(
                f"zookeeper.connect of controller {node_id} leads to {description} in {paths.CLUSTER_ID}, and this "
                f"cluster is {self.settings.cluster_id}. Correct its servers or its chroot, and restart that "
                "controller"
            )

    async def decode(self, tree: Tree, level: int) -> tuple[Tree, Reading]:
        """Decodes a tree at a metadata.version."""
        options = ReadOptions(metadata_version=level, secrets=self.settings.secrets)
        reading: Reading = await self.settings.run_in_thread(partial(read, tree, options))
        self._kept = reading.kept
        self.status.kept = tuple(
            {"path": issue.path, "words": issue.message} for issue in reading.preserved_issues()
        )
        return tree, reading

    async def _read_until_stable(self, zk: ZooKeeper, tree: Tree) -> Tree:
        for _ in range(_MAX_READINGS):
            next_tree = await read_tree(zk)
            if not differences(tree, next_tree):
                return tree
            tree = next_tree
        raise StepBlocked(f"the znodes changed during each of {_MAX_READINGS} readings")

    def _progress(self, category: Category, done: int, total: int) -> None:
        progress = self.status.begin(f"reading {category}", 0, self.now_ms())
        progress.done, progress.total, progress.last_ms = done, total, self.now_ms()

    def require_few_deletions(self, tree: Tree, image: MetadataImage) -> None:
        """Blocks a sync that would delete more than a few topics, and more than `max_deleted_percent` of all.

        Such a log probably belongs to another cluster.

        Raises:
            StepBlocked
        """
        topics = {
            paths.name(path) for path in tree if path.startswith(f"{paths.TOPICS}/") and path.count("/") == 3
        }
        deleted = {name for name in topics if image.topics.by_name(name) is None}
        deleted -= {paths.name(path) for path in tree if path.startswith(f"{paths.DELETE_TOPICS}/")}
        if (
            len(deleted) > _FEW_TOPICS
            and len(deleted) * 100 > len(topics) * self.settings.max_deleted_percent
        ):
            raise StepBlocked(
                f"Making ZooKeeper equal to the log would delete {len(deleted)} of its {len(topics)} topics. "
                "Nothing was written. If that is intended, raise quorate.migration.max.deleted.percent on the "
                "controllers."
            )

    async def require_znodes_fit(self, written: MetadataImage, image: MetadataImage) -> None:
        """Checks the size of every znode that has grown since `written`, the last image that ZooKeeper has stored.

        Dual write rejects such changes, but an earlier release, or one with a larger limit, may have acknowledged them.

        Raises:
            RequestRejected: INVALID_REQUEST.
        """
        limit = ZnodeLimits(None, self.settings.jute_maxbuffer).znode_bytes
        problem = await self.settings.run_in_thread(
            lambda: next(oversized_znodes(written, image, difference(written, image), limit), None)
        )
        if problem is not None:
            raise RequestRejected(
                ErrorCode.invalid_request,
                f"ZooKeeper cannot store the cluster's metadata: {problem}. Nothing was changed.",
            )

    async def sync_writes(self, tree: Tree, image: MetadataImage, controller_epoch: int) -> list[Write]:
        """The writes that make ZooKeeper equal to the log."""
        options = self.write_options(controller_epoch)
        writes: list[Write] = await self.settings.run_in_thread(lambda: list(reconcile(tree, image, options)))
        return writes

    def write_options(self, controller_epoch: int) -> WriteOptions:
        """The options for writes under a claim of that epoch."""
        secret = next(iter(self.settings.secrets), None)
        return WriteOptions(
            controller_epoch=controller_epoch, secret=secret, entropy=self.settings.entropy, kept=self._kept
        )

    async def are_equal(self, zk: ZooKeeper, image: MetadataImage, tree: Tree | None = None) -> bool:
        """Compares both sides; the status gets the differences. `tree`: a tree that was just read.

        A tree that is read during a write of ACLs may be inconsistent: after a difference it is read again until two
        readings are equal.
        """
        verification = await self.compared(tree or await read_tree(zk, progress=self._progress), image)
        if not verification.is_equal:
            verification = await self.compared(await self._read_until_stable(zk, await read_tree(zk)), image)
        self.status.verified = {
            "equal": verification.is_equal,
            "differences": len(verification.differences),
            "offset": image.offset,
            "ms": self.wall_ms(),
            "digests": {"zookeeper": verification.total_zookeeper, "log": verification.total_log},
        }
        if not verification.is_equal:
            first = verification.differences[0] if verification.differences else None
            failed = next(
                (f"{check.about}: {check.detail}" for check in verification.checks if not check.is_passed), ""
            )
            detail = (
                failed if first is None else f"first {first.kind.value}: {first.key} {first.field}".rstrip()
            )
            self.status.failed(
                f"both sides differ; {detail}", "" if first is None else first.path, self.wall_ms()
            )
        return verification.is_equal

    async def compared(self, tree: Tree, image: MetadataImage) -> Verification:
        """The result that `migrate verify` would have."""
        # Live brokers are not metadata: `readiness` checks them, and they change while both sides are read.
        facts = Facts(cluster_id=self.settings.cluster_id, brokers_registered=False)
        options = VerifyOptions(phase=Phase.DUAL_WRITE, secrets=self.settings.secrets, facts=facts)
        verification: Verification = await self.settings.run_in_thread(partial(verify, tree, image, options))
        return verification
