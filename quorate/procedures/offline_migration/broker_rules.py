"""Checks the brokers before an offline migration (pure). Each needs a current inventory (the list of replicas on
its disks), and its settings, ACL behavior, log directories and delegation token secret must carry over to KRaft
mode.
"""

import datetime
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from quorate.disks.kafka_disks.coordinator_logs import release_text
from quorate.disks.kafka_disks.effective import OldConfig, is_true, known
from quorate.disks.kafka_disks.inventory import Inventory
from quorate.disks.kafka_disks.source_release import (
    Releases,
    parse_release,
    required_releases,
)
from quorate.metadata.acls.permissions import Operation, Pattern, Permission, Resource
from quorate.metadata.configs.effective import NodeConfigs, effective_topic_value
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.metadata.findings import Category
from quorate.metadata.records.security import AccessControlEntryRecord
from quorate.procedures.offline_migration.config_rules import VENDORS_TIERING, block_tiered_storage
from quorate.procedures.offline_migration.lost_brokers import check_lost, lost_broker_advice
from quorate.procedures.offline_migration.survey import Survey
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.issues import FindingCollector
from quorate.zookeeper.kafka_znodes.read_configs import is_password
from quorate.zookeeper.kafka_znodes.reading import Reading
from quorate.zookeeper.znodes import Tree

IGNORED_KEYS: Final = "keys-ignored"

_INSPECT: Final = "Run `quorate migrate offline inspect` on that broker's host, and add its file"
_LATEST_MS: Final = 253_402_300_799_000


def check_brokers(
    tree: Tree,
    survey: Survey,
    inventories: Sequence[Inventory],
    lost: Collection[int],
    issues: FindingCollector,
) -> None:
    """Adds the issues of all inventories."""
    reading = survey.reading
    _check_complete(reading, inventories, lost, issues)
    check_lost(reading, lost, {inventory.broker_id for inventory in inventories}, issues)
    active_ms = last_activity_ms(tree)
    for inventory in inventories:
        _check_identity(inventory, reading, active_ms, issues)
        old = survey.old_config(inventory.broker_id, inventory.file)
        where = broker_location(inventory.broker_id, inventory.server_properties)
        check_settings(where, old, reading, issues)
        _check_directories(inventory, issues)
    _check_directory_ids(inventories, issues)
    if survey.has_tokens and inventories:
        _check_tokens(inventories, issues)


def last_activity_ms(tree: Tree) -> int:
    """Returns the time of the last controller election or partition state change."""
    written = (
        node for path, node in tree.items() if path.endswith("/state") or path == paths.CONTROLLER_EPOCH
    )
    return max((node.stat.mtime for node in written), default=0)


def oldest_possible_release(settings: Mapping[str, str], cluster_id: str | None) -> tuple[int, int, int]:
    """Returns the oldest release that a broker can have run, judged by its protocol version and stored cluster id.

    A directory id proves nothing, because a new broker that was started too early generates one.
    """
    protocol = parse_release(settings.get("inter.broker.protocol.version", "")) or (0, 0, 0)
    return max((protocol[0], protocol[1], 0), (2, 0, 0) if cluster_id is None else (2, 4, 0))


def oldest_release(inventories: Sequence[Inventory]) -> str:
    """Returns the oldest release that any of the brokers can have run."""
    releases = (
        oldest_possible_release(inventory.settings, inventory.cluster_id) for inventory in inventories
    )
    return release_text(min(releases, default=(0, 0, 0)))


def broker_location(broker_id: int, path: str) -> str:
    return f"broker {broker_id}, {path}"


def _check_complete(
    reading: Reading, inventories: Sequence[Inventory], lost: Collection[int], issues: FindingCollector
) -> None:
    seen: dict[int, Inventory] = {}
    for inventory in inventories:
        if (first := seen.setdefault(inventory.broker_id, inventory)) is not inventory:
            message = f"Two inventories are of this broker, from {first.host} and {inventory.host}"
            where = broker_location(inventory.broker_id, inventory.server_properties)
            issues.block(Category.BROKERS, where, "inventory-twice", message, "Give one file for each broker")
    for id in sorted(reading.assigned.keys() - seen.keys() - set(lost)):
        message = f"Broker {id} has replicas ({reading.assigned[id]:,}), and its inventory is missing"
        remedy = f"{_INSPECT}. {lost_broker_advice(id)}"
        issues.block(Category.BROKERS, f"broker {id}", "inventory-missing", message, remedy)


def _check_identity(inventory: Inventory, reading: Reading, active_ms: int, issues: FindingCollector) -> None:
    where = broker_location(inventory.broker_id, inventory.server_properties)
    if inventory.cluster_id not in (None, reading.cluster_id):
        message = (
            f"Its disks belong to cluster {inventory.cluster_id}, and ZooKeeper has {reading.cluster_id}"
        )
        remedy = "Check --zookeeper with its chroot, and which inventories you gave"
        issues.block(Category.BROKERS, where, "other-cluster", message, remedy)
    if inventory.after_start:
        message = "Its inventory was taken after a start in KRaft mode, so ZooKeeper's metadata is outdated"
        issues.block(
            Category.BROKERS, where, "already-started", message, "Go on with `verify`, or back with `revert`"
        )
    if inventory.taken_at_ms < active_ms:
        message = (
            f"Its inventory is of {_time(inventory.taken_at_ms)}, and brokers ran until {_time(active_ms)}"
        )
        remedy = (
            "Inspect again, after the last broker has stopped. The clocks of brokers and ZooKeeper must agree"
        )
        issues.block(Category.BROKERS, where, "inventory-outdated", message, remedy)


def check_settings(where: str, old: OldConfig, reading: Reading, issues: FindingCollector) -> None:
    """Adds the issues in one broker's configuration. Both `plan` and `convert` use it."""
    settings = old.values
    if "password.encoder.secret" not in old.file:
        for key in filter(is_password, old.dynamic):
            message = f"It has no password.encoder.secret, so it ignored its dynamic {key}; the new broker would use it"
            remedy = (
                "Remove that config from /config/brokers/ID with Kafka's zookeeper-shell. If it is meant to apply, "
                "add the secret to the file, and inspect again"
            )
            issues.block(Category.BROKER_CONFIGS, where, "password-ignored", message, remedy)
    _check_release(where, old, issues)
    _check_retention(where, old, issues)
    if settings.get("authorizer.class.name"):
        acls = [record for record in reading.records() if isinstance(record, AccessControlEntryRecord)]
        _check_deletions(old, acls, issues)
        _check_prefixes(old, acls, issues)
    if settings.get("authorizer.zookeeper.url"):
        message = "authorizer.zookeeper.url is set: the ACLs of that ZooKeeper would be missing"
        remedy = "Add those ACLs to the cluster's own ZooKeeper, remove the key, and inspect again"
        issues.block(Category.ACLS, where, "acls-elsewhere", message, remedy)
    for key in filter(old.is_on, ("remote.log.storage.system.enable", VENDORS_TIERING)):
        block_tiered_storage(issues, where, "The broker", key)
    if not is_true(settings.get("delete.topic.enable", "true")):
        for name in reading.pending_deletions:
            message = (
                f"The topic {name} is marked for deletion, which delete.topic.enable=false prevents ({where})"
            )
            remedy = "Delete this znode to keep the topic; or set delete.topic.enable=true, and inspect again"
            issues.block(
                Category.TOPICS, f"{paths.DELETE_TOPICS}/{name}", "deletion-disabled", message, remedy
            )


def ambiguity_message(key: str, old_keys: Sequence[str]) -> str:
    return f"{key} comes from {' and '.join(old_keys)} only in older Kafka releases, and this broker's is unknown"


def _check_release(where: str, old: OldConfig, issues: FindingCollector) -> None:
    """Blocks if the broker's release is wrong, or is unknown and matters. Warns about the keys that it ignored."""
    for key, required in required_releases(old.file).items():
        if old.releases != Releases() and not required.overlaps(old.releases):
            message = f"Kafka {release_text(old.releases.first)} does not start with {key}={old.file[key]}"
            remedy = "Give --from the release that the brokers run in ZooKeeper mode"
            issues.block(Category.BROKER_CONFIGS, where, "wrong-release", message, remedy)
    for key, old_keys in old.ambiguous.items():
        remedy = "Add --from RELEASE to `plan` and `convert`. A broker logs its release at startup, as `Kafka version`"
        issues.block(
            Category.BROKER_CONFIGS, where, "release-unknown", ambiguity_message(key, old_keys), remedy
        )
    if old.ignored:
        message = f"Its Kafka release ignores {', '.join(sorted(old.ignored))}, so the migration does too"
        issues.warn(Category.BROKER_CONFIGS, where, IGNORED_KEYS, message, "")


def _check_retention(where: str, old: OldConfig, issues: FindingCollector) -> None:
    """Warns if an old broker may have retained more than its configuration says, which no file or znode would show.

    Before 3.7.2 and 3.8.1, a live change of any default of topics replaces `log.retention.hours` and
    `log.retention.minutes` by Kafka's default, until the next start (KAFKA-17584).
    """
    retention = TOPIC_KEYS["retention.ms"]
    of_topics = {synonym.name for key in TOPIC_KEYS.values() for synonym in key.synonyms}
    if "log.retention.ms" in old.values or of_topics.isdisjoint(old.dynamic):
        return
    stated = effective_topic_value(retention.name, {}, NodeConfigs(static=known(old.file))) or ""
    if stated.strip().isdecimal() and 0 < float(stated) < float(retention.default or 0):
        message = (
            "Its file keeps messages for less than 7 days. Kafka before 3.7.2 and 3.8.1 keeps 7 days instead after "
            "a dynamic change, until it restarts (KAFKA-17584). The new broker deletes by the file"
        )
        remedy = "If clients need the older messages, set log.retention.ms with kafka-configs before the stop"
        issues.warn(Category.BROKER_CONFIGS, where, "retention-in-doubt", message, remedy)


def _check_prefixes(
    old: OldConfig, acls: Sequence[AccessControlEntryRecord], issues: FindingCollector
) -> None:
    """Warns about one-character ACL prefixes, which Kafka 2.0 ignores.

    Only the authorizer's class hints at the release, so some later releases get the warning too.
    """
    if not (old.values.get("authorizer.class.name") or "").strip().endswith(".SimpleAclAuthorizer"):
        return
    short = sorted(
        {
            acl.resource_name
            for acl in acls
            if acl.pattern_type == Pattern.PREFIXED and len(acl.resource_name) == 1
        }
    )
    if short:
        message = (
            f"Kafka 2.0 ignores prefixes of one character, and the new brokers obey them: {short!r:.200}"
        )
        remedy = "On Kafka 2.0, remove those ACLs unless they are meant to apply"
        issues.warn(Category.ACLS, "the prefixed ACLs", "short-prefix", message, remedy)


def _check_deletions(
    old: OldConfig, acls: Sequence[AccessControlEntryRecord], issues: FindingCollector
) -> None:
    """Warns about DELETE permission on the cluster, which allows deleting every topic only in KRaft mode."""
    of_cluster = [acl for acl in acls if acl.resource_type == Resource.CLUSTER]
    principals = sorted(
        {
            acl.principal
            for acl in of_cluster
            if acl.permission_type == Permission.ALLOW and acl.operation in (Operation.ALL, Operation.DELETE)
        }
    )
    if principals:
        message = (
            f"{', '.join(principals)!r:.200} may delete every topic in KRaft mode, by an ACL of the cluster"
        )
        remedy = "If that is too much, replace that ACL by one for each other operation"
    elif not of_cluster and old.is_on("allow.everyone.if.no.acl.found"):
        message = "Every user may delete every topic in KRaft mode, despite its ACLs: the cluster resource has no ACL"
        remedy = "Add one with `kafka-acls --cluster`, since allow.everyone.if.no.acl.found is true"
    else:
        return
    issues.warn(Category.ACLS, "the ACLs of the cluster", "deletes-all-topics", message, remedy)


def _check_directories(inventory: Inventory, issues: FindingCollector) -> None:
    for directory in inventory.directories:
        where = broker_location(inventory.broker_id, directory.path)
        for name in directory.futures:
            remedy = "Start the old cluster, let the move finish, stop it, and inspect again"
            message = "A move between log directories is unfinished"
            issues.block(Category.PARTITIONS, f"{where}/{name}", "future-replica", message, remedy)
        if not directory.clean_shutdown and directory.replicas:
            message = (
                "The broker did not shut down cleanly: its first start recovers these logs, and takes longer"
            )
            issues.warn(Category.BROKERS, where, "unclean-stop", message, "")
        old = sorted({replica.topic for replica in directory.replicas if replica.message_format in (0, 1)})
        if old:
            message = (
                f"Topics have messages in format v0 or v1 ({len(old):,}, first {old[0]}): new ones will be v2"
            )
            issues.warn(
                Category.TOPICS, where, "old-format", message, "Upgrade clients that are older than 2.1"
            )


def _check_directory_ids(inventories: Sequence[Inventory], issues: FindingCollector) -> None:
    seen: dict[str, str] = {}
    for inventory in inventories:
        for directory in inventory.directories:
            where = broker_location(inventory.broker_id, directory.path)
            if (
                directory.directory_id is not None
                and (first := seen.setdefault(directory.directory_id, where)) != where
            ):
                message = f"It has the same directory.id as {first}"
                remedy = "Remove that line from one meta.properties, and inspect again"
                issues.block(Category.BROKERS, where, "directory-id-twice", message, remedy)


def _check_tokens(inventories: Sequence[Inventory], issues: FindingCollector) -> None:
    first = inventories[0]
    for inventory in inventories:
        if inventory.token_secret != first.token_secret:
            message = f"Its secret of delegation tokens differs from that of broker {first.broker_id}"
            remedy = "Give all brokers the same secret, and inspect again"
            issues.block(
                Category.TOKENS,
                broker_location(inventory.broker_id, inventory.server_properties),
                "token-secret",
                message,
                remedy,
            )
    remedy = "Check that the controllers' files have the brokers' delegation.token.secret.key"
    issues.warn(Category.TOKENS, paths.TOKENS, "tokens", "The cluster has delegation tokens", remedy)


def _time(ms: int) -> str:
    moment = datetime.datetime.fromtimestamp(min(ms, _LATEST_MS) / 1000, datetime.UTC)
    return moment.isoformat(timespec="milliseconds")
