"""Converts Kafka's znodes to KRaft metadata records, and collects the problems that affect a migration.

It also reads the cluster id, controller, live brokers and migration state. The records are in the order of Kafka's
migration (KIP-866), sorted within each step.

Sorting makes the records of a tree deterministic; Kafka uses the order in which ZooKeeper lists znodes. As in Kafka,
features, brokers, requests of old tools, notifications and consumer offsets are not copied.
"""

from collections.abc import Callable
from typing import Final

import attrs

from quorate.metadata.findings import Category
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.admin_nodes import decode_partitions, decode_reassignment
from quorate.zookeeper.kafka_znodes.child_index import ChildIndex
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.issues import FindingCollector
from quorate.zookeeper.kafka_znodes.nodes import (
    ControllerZnode,
    MigrationZnode,
    decode_broker,
    decode_cluster_id,
    decode_controller,
    decode_controller_epoch,
    decode_migration,
)
from quorate.zookeeper.kafka_znodes.read_configs import ConfigsReader
from quorate.zookeeper.kafka_znodes.read_security import SecurityReader
from quorate.zookeeper.kafka_znodes.read_topics import TopicsReader
from quorate.zookeeper.kafka_znodes.reading import BrokerNode, Reading, ReadOptions
from quorate.zookeeper.znodes import Tree

_DEFAULT_MAX_BYTES: Final = 1_048_576
"""A znode with more data than this is beyond ZooKeeper's default limit (jute.maxbuffer)."""
_TOPICS_SHOWN: Final = 5
_CLUSTER_ID_REMEDY: Final = (
    "Write the id that the brokers have in meta.properties: with another id, none of them starts"
)
_EPOCH_REMEDY: Final = (
    "Write a number there that is above every controller_epoch in the states of partitions: with a smaller one no "
    "broker's controller elects leaders for them"
)


def read(tree: Tree, options: ReadOptions) -> Reading:
    """Reads all znodes; what cannot be decoded becomes an issue."""
    child_index = ChildIndex(tree)
    issues = FindingCollector(options.lenient)
    cluster = _ClusterReader(child_index, issues)
    cluster_id = cluster.cluster_id()
    epoch = cluster.controller_epoch()
    topics = TopicsReader(child_index, options, issues, epoch)
    configs = ConfigsReader(child_index, options, issues)
    security = SecurityReader(child_index, issues, cluster_id)
    batches = [
        *topics.batches(),
        *configs.brokers(),
        *configs.clients(),
        *configs.producer_ids(),
        *security.acls(),
        *security.tokens(),
    ]
    brokers = cluster.brokers()
    cluster.check_placement(brokers, topics)
    cluster.check_requests()
    cluster.check_sizes()
    controller_node = child_index.get(paths.CONTROLLER)
    return Reading(
        cluster_id=cluster_id,
        controller=cluster.controller(),
        controller_is_ephemeral=controller_node is not None and controller_node.stat.ephemeral_owner != 0,
        controller_epoch=epoch,
        highest_controller_epoch=topics.highest_controller_epoch,
        brokers=brokers,
        assigned=dict(sorted(topics.assigned.items())),
        migration=cluster.migration(),
        pending_deletions=tuple(topics.pending),
        defaulted=tuple(topics.defaulted),
        batches=tuple(batches),
        kept=configs.kept,
        issues=issues.sorted(),
    )


@attrs.define
class _ClusterReader:
    """Reads znodes of the cluster as a whole, which are not copied."""

    child_index: ChildIndex
    issues: FindingCollector

    def _decoded[T](
        self,
        path: str,
        decode: Callable[[bytes | None], T],
        remedy: str,
        missing: tuple[str, str],
    ) -> T | None:
        """Decodes a required znode, or adds a blocker. `missing` has the message and remedy for an absent znode."""
        node = self.child_index.get(path)
        if node is None:
            self.issues.block(Category.CLUSTER, path, "no-znode", *missing)
            return None
        try:
            return decode(node.data)
        except ZnodeFormatError as error:
            self.issues.block(Category.CLUSTER, path, error.code, str(error), remedy)
            return None

    def cluster_id(self) -> str | None:
        missing = "The cluster has no id: this ZooKeeper holds no Kafka cluster, or the chroot is wrong"
        remedy = "Use the brokers' chroot in --zookeeper and in the controllers' zookeeper.connect"
        return self._decoded(paths.CLUSTER_ID, decode_cluster_id, _CLUSTER_ID_REMEDY, (missing, remedy))

    def controller_epoch(self) -> int | None:
        missing = "No controller was ever elected", "Start a broker once, which writes it"
        if self.child_index.children(paths.TOPICS):
            missing = "The controller epoch is missing, although topics exist", _EPOCH_REMEDY
        return self._decoded(paths.CONTROLLER_EPOCH, decode_controller_epoch, _EPOCH_REMEDY, missing)

    def _optional[T](self, path: str, decode: Callable[[bytes | None], T]) -> T | None:
        """Decodes a znode, or returns None if it is missing or invalid.

        It adds no issue, because `controller.migration.ownership` checks these znodes.
        """
        node = self.child_index.get(path)
        try:
            return decode(node.data) if node is not None and node.data else None
        except ZnodeFormatError:
            return None

    def controller(self) -> ControllerZnode | None:
        return self._optional(paths.CONTROLLER, decode_controller)

    def migration(self) -> MigrationZnode | None:
        return self._optional(paths.MIGRATION, decode_migration)

    def brokers(self) -> dict[int, BrokerNode]:
        by_id: dict[int, BrokerNode] = {}
        for name in self.child_index.children(paths.BROKER_IDS):
            path = f"{paths.BROKER_IDS}/{name}"
            if not name.isdecimal():
                error = ZnodeFormatError("malformed-name", f"{name!r} is not a broker id")
                self.issues.undecodable(Category.BROKERS, path, error)
                continue
            node = self.child_index.tree[path]
            try:
                znode = decode_broker(node.data)
            except ZnodeFormatError as error:
                self.issues.undecodable(Category.BROKERS, path, error, "The broker registers by itself")
                znode = None
            by_id[int(name)] = BrokerNode(id=int(name), epoch=node.stat.czxid, znode=znode)
        return dict(sorted(by_id.items()))

    def check_placement(self, brokers: dict[int, BrokerNode], topics: TopicsReader) -> None:
        for broker_id in sorted(topics.assigned):
            if broker_id in brokers:
                continue
            topic_names = list(topics.topics_by_broker[broker_id])
            more = f" and {len(topic_names) - _TOPICS_SHOWN} more" if len(topic_names) > _TOPICS_SHOWN else ""
            count = topics.assigned[broker_id]
            message = (
                f"Broker {broker_id} holds {count} {'replica' if count == 1 else 'replicas'} and is not registered. "
                "A migration does not wait for it: until it is back, partitions may be leaderless. Topics: "
                f"{', '.join(topic_names[:_TOPICS_SHOWN])}{more}"
            )
            remedy = "Start it before the migration, or reassign its partitions if it is decommissioned"
            path = f"{paths.BROKER_IDS}/{broker_id}"
            self.issues.warn(Category.BROKERS, path, "missing-broker", message, remedy)

        broker_ids = {str(broker_id) for broker_id in (*brokers, *topics.assigned)}
        for name in self.child_index.children(paths.BROKER_CONFIGS):
            if name.isdecimal() and name not in broker_ids:
                message = f"Broker {name} does not exist, but has configs: they are copied"
                path = paths.broker_config(name)
                self.issues.note(Category.BROKER_CONFIGS, path, "no-such-broker", message)

    def check_requests(self) -> None:
        """Warns of requests from old tools that no controller has started. Kafka's migration drops them too."""
        self._requests(paths.REASSIGN_PARTITIONS, decode_reassignment, "reassignments")
        self._requests(paths.PREFERRED_ELECTION, decode_partitions, "elections")

    def _requests(self, path: str, decode: Callable[[bytes | None], object], request_kind: str) -> None:
        node = self.child_index.get(path)
        if node is None:
            return
        remedy = "Wait until the controller has started them, or request them again after the migration"
        try:
            decode(node.data)
            message = f"There are requested {request_kind} that were not started: they are not copied"
        except ZnodeFormatError as error:
            message = (
                f"There are requested {request_kind} that cannot be decoded: {error}. They are not copied"
            )
        self.issues.warn(Category.CLUSTER, path, "request-dropped", message, remedy)

    def check_sizes(self) -> None:
        for path, node in self.child_index.tree.items():
            size = len(node.data or b"")
            if size > _DEFAULT_MAX_BYTES:
                message = f"It has {size:,} bytes, above ZooKeeper's default limit of {_DEFAULT_MAX_BYTES:,}"
                remedy = (
                    "Set quorate.zookeeper.jute.maxbuffer on the controllers to the servers' jute.maxbuffer"
                )
                self.issues.warn(Category.CLUSTER, path, "oversized", message, remedy)
