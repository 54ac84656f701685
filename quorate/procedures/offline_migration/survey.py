"""Reads Kafka's znodes for an offline migration: assigns missing topic ids, converts the configs for the target
release, and collects blockers and warnings (pure). `migrate plan --to` shows the result, and `convert` uses it.
"""

import hashlib
import uuid
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.disks.kafka_disks.coordinator_logs import Release
from quorate.disks.kafka_disks.effective import (
    UNCLEAN_ELECTION,
    Configs,
    OldConfig,
    effective_config,
    is_illegal_thread_change,
    is_true,
)
from quorate.disks.kafka_disks.inventory import Inventory, Replica
from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.ids import FIRST_FREE_UUID, uuid_from_text, uuid_to_text
from quorate.metadata.image.configs import BROKER, TOPIC, Resource
from quorate.metadata.records import ConfigRecord, DelegationTokenRecord
from quorate.procedures.offline_migration import claims
from quorate.procedures.offline_migration.config_rules import becomes_static, converted_configs
from quorate.procedures.offline_migration.formats import Target
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.configs import decode_config
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.issues import FindingCollector
from quorate.zookeeper.kafka_znodes.read_configs import is_password
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import Reading, ReadOptions
from quorate.zookeeper.kafka_znodes.secrets import looks_encrypted
from quorate.zookeeper.kafka_znodes.topics import TopicZnode, decode_topic, encode_topic
from quorate.zookeeper.znodes import Tree

FIRST_METADATA_VERSION: Final = 21
"""3.9-IV0: the brokers of both targets support it."""

_NOT_OFFLINE: Final = frozenset({
    "missing-broker", "leaderless", "wrong-leader", "leader-not-in-isr", "no-state", "stray-isr",
    "future-controller-epoch", "oversized", "other-cipher", "clear-password",
})  # fmt: skip
"""The reader's issues that are normal in a stopped cluster, or that the inventories decide."""
_BLOCKING: Final = frozenset({
    "partition-holes", "no-partitions", "no-replicas", "double-replica", "empty-isr", "stray-reassignment",
    "negative-replica",
})  # fmt: skip
"""The reader's warnings about topics that this migration does not understand."""
_REPAIR: Final = "Repair or delete the topic while the old cluster runs"
GIVE_SECRET: Final = (
    "Add --zookeeper-config FILE, where FILE has the brokers' password.encoder.secret. If their secrets differ, add "
    "--server-properties FILE for each"
)


@attrs.frozen(kw_only=True)
class Survey:
    """ZooKeeper's metadata, its configs as converted for the target release, and the issues in it."""

    reading: Reading
    """The metadata read from ZooKeeper, with an id for every topic."""
    configs: Mapping[Resource, Mapping[str, str]] = attrs.field(repr=False)
    """The topic and broker configs, converted for the target release."""
    file_configs: Mapping[str, Mapping[str, str]]
    """The brokers' dynamic configs that move only into their files, by id; "" is the default of all."""
    issues: tuple[Finding, ...]
    source: Release | None
    """The release that the old brokers ran, if the operator stated it."""

    @property
    def has_tokens(self) -> bool:
        return any(isinstance(record, DelegationTokenRecord) for record in self.reading.records())

    @property
    def has_acls(self) -> bool:
        return any(batch.records for batch in self.reading.batches if batch.category is Category.ACLS)

    def old_config(self, broker_id: int | None, file: Configs) -> OldConfig:
        stored = {
            name: {**self.configs.get((BROKER, name), {}), **self.file_configs.get(name, {})}
            for name in ("", str(broker_id))
        }
        return effective_config(broker_id, file, stored, self.source)


def survey(
    tree: Tree,
    target: Target,
    secrets: tuple[str, ...],
    controller_ids: Collection[int],
    inventories: Sequence[Inventory] = (),
    source: Release | None = None,
) -> Survey:
    """Reads the tree for a target release. Running brokers are no issue here."""
    options = ReadOptions(metadata_version=FIRST_METADATA_VERSION, secrets=secrets)
    issues = FindingCollector(frozenset())
    reading = read(_with_topic_ids(tree, inventories, issues), options)
    issues.findings += [_adapted(issue) for issue in reading.issues if issue.code not in _NOT_OFFLINE]
    stored: defaultdict[Resource, dict[str, str]] = defaultdict(dict)
    for record in reading.records():
        if isinstance(record, ConfigRecord) and record.value is not None:
            stored[record.resource_type, record.resource_name][record.name] = record.value
    for name, key in list(_clear_passwords(tree, stored)):
        del stored[BROKER, name][key]
        message = f"{key} is dropped: it is not encrypted, so the old broker ignored it and used its file"
        issues.warn(Category.BROKER_CONFIGS, paths.broker_config(name), "clear-password", message, "")
    file_configs = {
        name: moved
        for (kind, name), settings in stored.items()
        if kind == BROKER
        and (moved := {key: text for key, text in settings.items() if becomes_static(name, key)})
    }
    configs = {key: converted_configs(*key, settings, target, issues) for key, settings in stored.items()}
    brokers = {*reading.brokers, *reading.assigned}
    _check_threads(configs, brokers, issues)
    check_controller_ids(issues, controller_ids, brokers)
    claims.check_no_quorum(tree, issues)
    _check_old_consumers(tree, issues)
    return Survey(
        reading=reading, configs=configs, file_configs=file_configs, issues=issues.sorted(), source=source
    )


def forecast(surveyed: Survey, files: Mapping[str, OldConfig]) -> list[Finding]:
    """Warns about conditions that may block `convert`, depending on the inventories. `files` has the brokers'
    configurations by path.
    """
    issues = FindingCollector(frozenset())
    unclean = [
        paths.topic_config(name) if kind == TOPIC else paths.broker_config(name)
        for (kind, name), settings in surveyed.configs.items()
        if is_true(settings.get(UNCLEAN_ELECTION))
    ]
    unclean += (
        path
        for path, config in files.items()
        if config.is_on(UNCLEAN_ELECTION) and UNCLEAN_ELECTION not in config.dynamic
    )
    for path in unclean:
        message = f"{UNCLEAN_ELECTION} is true: `convert` refuses if a replica is behind at the stop"
        issues.warn(
            Category.PARTITIONS, path, "unclean-election", message, "Set it to false for the migration"
        )
    for topic, index in surveyed.reading.defaulted:
        message = "It has no state: `convert` refuses if its replicas contradict each other"
        issues.warn(Category.PARTITIONS, paths.state(topic, index), "no-state", message, "Start its brokers")
    return issues.findings


def check_controller_ids(issues: FindingCollector, controllers: Collection[int], brokers: set[int]) -> None:
    for id in sorted(brokers.intersection(controllers)):
        message = f"Broker {id} and a controller have the same id"
        remedy = "Give the controller another node.id: ids must be unique across both roles"
        issues.block(Category.BROKERS, f"{paths.BROKER_IDS}/{id}", "id-taken", message, remedy)


def derived_id(*parts: object) -> uuid.UUID:
    """Derives a deterministic UUID that Kafka accepts as a topic or directory id."""
    digest = hashlib.sha256(repr(parts).encode()).digest()
    while (candidate := uuid.UUID(bytes=digest[:16])).int < FIRST_FREE_UUID or uuid_to_text(candidate)[
        0
    ] == "-":
        digest = hashlib.sha256(digest).digest()
    return candidate


def _with_topic_ids(tree: Tree, inventories: Sequence[Inventory], issues: FindingCollector) -> Tree:
    """Returns the tree with an id for every topic, taken from the disks or derived.

    Topics have no id before protocol 2.8. The czxid distinguishes a topic from an earlier one of the same name.
    """
    on_disks: defaultdict[str, list[tuple[int, Replica]]] = defaultdict(list)
    for inventory in inventories:
        for replica in (stored for directory in inventory.directories for stored in directory.replicas):
            on_disks[replica.topic].append((inventory.broker_id, replica))
    cluster = tree.get(paths.CLUSTER_ID)
    completed = dict(tree)
    for path, node in tree.items():
        if paths.parent(path) != paths.TOPICS:
            continue
        try:
            topic = decode_topic(node.data)
        except ZnodeFormatError:
            continue  # the reader reports it
        id = _id_of_disks(topic, on_disks[paths.name(path)])
        if id is not None:
            message = (
                f"It keeps the id {uuid_to_text(id)} of all its replicas; "
                "an old tool removed it here (KAFKA-14190)"
            )
            issues.warn(Category.TOPICS, path, "topic-id-from-disks", message, "")
        elif topic.topic_id is None:
            id = derived_id(None if cluster is None else cluster.data, path, node.stat.czxid)
        if id is not None:
            completed[path] = attrs.evolve(node, data=encode_topic(attrs.evolve(topic, topic_id=id)))
    return completed


def _id_of_disks(topic: TopicZnode, replicas: Sequence[tuple[int, Replica]]) -> uuid.UUID | None:
    """Returns the topic id on which the disks agree, if ZooKeeper has none or a different one.

    If ZooKeeper has an id, a replica without one counts as disagreement, because it may belong to a recreated
    topic.
    """
    ids = {
        stored.topic_id for broker, stored in replicas if broker in topic.partitions.get(stored.partition, ())
    }
    if topic.topic_id is None:
        ids.discard(None)
    text = ids.pop() if len(ids) == 1 else None
    return None if text is None or uuid_from_text(text) == topic.topic_id else uuid_from_text(text)


def _clear_passwords(tree: Tree, stored: Mapping[Resource, Mapping[str, str]]) -> Iterator[tuple[str, str]]:
    for (kind, name), settings in stored.items():
        if kind == BROKER:
            written = decode_config(tree[paths.broker_config(name)].data)
            yield from (
                (name, key) for key in settings if is_password(key) and not looks_encrypted(written[key])
            )


def _adapted(issue: Finding) -> Finding:
    if issue.code in _BLOCKING:
        return attrs.evolve(issue, severity=Severity.BLOCKER, remedy=_REPAIR)
    return attrs.evolve(issue, remedy=GIVE_SECRET) if issue.code in ("no-secret", "wrong-secret") else issue


def _check_threads(
    configs: Mapping[Resource, Mapping[str, str]], brokers: Collection[int], issues: FindingCollector
) -> None:
    """Blocks a broker's thread count if Kafka could change it to the cluster default, but not back.

    A new broker starts with its own value, and may apply the default before returning to its own. Half is rounded
    down, so it can go from 3 to 1 but not from 1 to 3. The defaults then override all its own values.
    """
    defaults = configs.get((BROKER, ""), {})
    for id in sorted(brokers):
        for key, own in configs.get((BROKER, str(id)), {}).items():
            default = defaults.get(key, own)
            if is_illegal_thread_change(key, default, own) and not is_illegal_thread_change(
                key, own, default
            ):
                message = (
                    f"{key} is {own}, and the cluster's default {default}: the new broker may reject that step, and "
                    "with it all its own dynamic configs"
                )
                remedy = (
                    "Lower the broker's value by one, with kafka-configs while the old cluster runs, or with Kafka's "
                    "zookeeper-shell"
                )
                path = paths.broker_config(str(id))
                issues.block(Category.BROKER_CONFIGS, path, "threads-step", message, remedy)


def _check_old_consumers(tree: Tree, issues: FindingCollector) -> None:
    node = tree.get(paths.CONSUMERS)
    if node is not None and node.stat.num_children:
        message = f"Groups of old consumers keep offsets in ZooKeeper ({node.stat.num_children:,}): they are not copied"
        remedy = "Commit these offsets to Kafka before the stop, if the groups are still in use"
        issues.warn(Category.CLUSTER, paths.CONSUMERS, "zookeeper-offsets", message, remedy)
