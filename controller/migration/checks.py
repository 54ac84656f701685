"""The individual checks that verify a migration by comparing ZooKeeper with the metadata log (pure).

Most of them filter the differences between both sides. Some check what is in no row: the controller, the state of the
migration, whether all brokers with replicas are registered. A check without its input is reported as not checked.
"""

import enum
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from quorate.controller.migration.difference import Difference, DifferenceKind
from quorate.controller.migration.rows import DEFAULT, Model
from quorate.metadata.findings import Category
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import MigrationState
from quorate.metadata.records.features import METADATA_VERSION
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.nodes import (
    decode_cluster_id,
    decode_controller,
    decode_controller_epoch,
    decode_migration,
)
from quorate.zookeeper.znodes import Tree


class Outcome(enum.StrEnum):
    """The outcome of a check."""

    PASSED = "passed"
    FAILED = "failed"
    NOT_CHECKED = "not checked"
    """The check does not apply, or its input is missing."""


@attrs.frozen(kw_only=True)
class Check:
    """The result of one numbered check."""

    number: int
    about: str
    outcome: Outcome
    detail: str
    """Describes the result."""

    @property
    def is_passed(self) -> bool:
        """Whether it did not fail."""
        return self.outcome is not Outcome.FAILED

    def document(self) -> dict[str, Any]:
        return {
            "number": self.number,
            "about": self.about,
            "outcome": self.outcome.value,
            "words": self.detail,
        }


@attrs.frozen(kw_only=True)
class Facts:
    """Inputs of the checks besides the znodes and the image. A field of None is unknown, so it is not checked."""

    cluster_id: str | None = None
    """The cluster id of the quorum."""
    controller_id: int | None = None
    """The id of the active controller, which claimed the cluster."""
    controller_epoch: int | None = None
    """Its Raft epoch."""
    zookeeper_epoch: int | None = None
    """The value of `/controller_epoch` in its claim."""
    copied_to: tuple[int, int] | None = None
    """(offset, epoch) of the end of the copy, or of the last write to ZooKeeper."""
    record_counts: Mapping[str, int] | None = None
    """The number of committed records in the copy, by type."""
    other_records: int | None = None
    """The number of records in the log besides bootstrap records, registrations, and the copy."""
    brokers_registered: bool = True
    """False: no broker could register, as in a rehearsal."""


def all_checks(
    tree: Tree,
    image: MetadataImage,
    zookeeper_model: Model,
    log_model: Model,
    differences: Sequence[Difference],
    facts: Facts,
    just_copied: bool,
) -> Iterator[Check]:
    """All checks, by number."""
    yield from sorted(
        _Checks(tree, image, zookeeper_model, log_model, differences, facts, just_copied).all(),
        key=lambda check: check.number,
    )


_BY_DIFFERENCES: Final[tuple[tuple[int, str, Category, tuple[str, ...]], ...]] = (
    (2, "names of topics", Category.TOPICS, ("",)),
    (3, "ids of topics", Category.TOPICS, ("id",)),
    (4, "numbers of partitions", Category.TOPICS, ("partitions",)),
    (5, "replicas, in order", Category.PARTITIONS, ("", "replicas")),
    (6, "replicas that a reassignment adds and removes", Category.PARTITIONS, ("adding", "removing")),
    (7, "leaders", Category.PARTITIONS, ("leader",)),
    (8, "leader epochs", Category.PARTITIONS, ("leader epoch",)),
    (9, "in-sync replicas, in order", Category.PARTITIONS, ("isr",)),
    (10, "recovery states of leaders", Category.PARTITIONS, ("recovery",)),
    (13, "configs of topics", Category.TOPIC_CONFIGS, ("", "value")),
    (22, "credentials", Category.CREDENTIALS, ("", "salt", "stored key", "server key", "iterations")),
    (25, "ACLs", Category.ACLS, ("", "there")),
    (26, "delegation tokens", Category.TOKENS, ("", "owner", "requester", "renewers", "issued", "expires", "ends")),
)  # fmt: skip


@attrs.define
class _Checks:
    tree: Tree
    image: MetadataImage
    zookeeper_side: Model
    log_side: Model
    differences: Sequence[Difference]
    facts: Facts
    just_copied: bool

    def all(self) -> Iterator[Check]:
        for number, about, category, fields in _BY_DIFFERENCES:
            yield self._by_differences(number, about, category, fields)
        yield from self._epochs_and_defaults()
        yield from self._configs()
        yield from self._quotas()
        yield from self._cluster()
        yield from self._brokers()
        yield from self._log()

    def _by_differences(self, number: int, about: str, category: Category, fields: tuple[str, ...]) -> Check:
        mismatches = [
            d
            for d in self.differences
            if d.category is category
            and not d.expected
            and (d.field in fields if d.kind is DifferenceKind.DIFFERENT else "" in fields)
        ]
        return _check_result(
            number, about, mismatches, f"{len(self.zookeeper_side.rows[category]):,} compared"
        )

    def _check_by_prefix(
        self, number: int, about: str, category: Category, of: str, without: str = ""
    ) -> Check:
        """Checks only rows whose key begins with `of`."""

        def is_selected(key: str) -> bool:
            return key.startswith(of) and not (without and without in key)

        mismatches = [
            d for d in self.differences if d.category is category and not d.expected and is_selected(d.key)
        ]
        count = sum(is_selected(key) for key in self.zookeeper_side.rows[category])
        return _check_result(number, about, mismatches, f"{count:,} compared")

    def _epochs_and_defaults(self) -> Iterator[Check]:
        about = "partition epochs are the versions of the states' znodes"
        if self.just_copied:
            yield self._by_differences(11, about, Category.PARTITIONS, ("partition epoch",))
        else:
            yield _not_checked(11, about, "this holds only right after the copy")
        count = len(self.zookeeper_side.defaulted)
        detail = f"{count:,}: {', '.join(self.zookeeper_side.defaulted[:10])}" if count else "none"
        yield Check(number=12, about="partitions without a state", outcome=Outcome.PASSED, detail=detail)
        orphans = sorted(
            {key.split(" ")[0] for key in self.zookeeper_side.not_copied[Category.TOPIC_CONFIGS]}
        )
        detail = f"{len(orphans):,}: {', '.join(orphans[:10])}" if orphans else "none"
        yield Check(number=14, about="configs without a topic", outcome=Outcome.PASSED, detail=detail)

    def _configs(self) -> Iterator[Check]:
        category = Category.BROKER_CONFIGS
        default = f"broker {DEFAULT} "
        yield self._check_by_prefix(15, "configs of brokers", category, "broker ", without=DEFAULT)
        yield self._check_by_prefix(16, "the default configs of all brokers", category, default)
        hidden = {
            key
            for model in (self.zookeeper_side, self.log_side)
            for key, row in model.rows[category].items()
            if str(row.fields.get("value", "")).startswith("hidden:")
        }
        mismatches = [
            d
            for d in self.differences
            if d.category is category
            and not d.expected
            and (d.key in hidden or d.kind is DifferenceKind.UNREADABLE)
        ]
        yield _check_result(
            17, "passwords of brokers, in clear text", mismatches, f"{len(hidden):,} compared"
        )

    def _quotas(self) -> Iterator[Check]:
        category = Category.QUOTAS
        yield self._check_by_prefix(18, "quotas of users", category, "user ")
        yield self._check_by_prefix(19, "quotas of clients", category, "client-id ", without=" user ")
        pairs = [
            d for d in self.differences if d.category is category and not d.expected and " user " in d.key
        ]
        count = sum(" user " in key for key in self.zookeeper_side.rows[category])
        yield _check_result(20, "quotas of users' clients", pairs, f"{count:,} compared")
        yield self._check_by_prefix(21, "quotas of IPs", category, "ip ")
        in_zookeeper, in_log = _count_user_kinds(self.zookeeper_side), _count_user_kinds(self.log_side)
        detail = ", ".join(f"{in_log[shape]:,} with {shape}" for shape in sorted(in_log)) or "none"
        outcome = (
            Outcome.PASSED
            if in_zookeeper == in_log or any(d.expected for d in self.differences)
            else Outcome.FAILED
        )
        yield Check(number=23, about="what users have", outcome=outcome, detail=detail)
        yield self._producer_ids()

    def _producer_ids(self) -> Check:
        about = "the next producer id is above all that were given"
        zookeeper_row, log_row = (
            m.rows[Category.PRODUCER_IDS].get("producer ids") for m in (self.zookeeper_side, self.log_side)
        )
        if zookeeper_row is None:
            return Check(number=24, about=about, outcome=Outcome.PASSED, detail="none was allocated")
        in_zookeeper, in_log = (
            zookeeper_row.fields["next id"],
            None if log_row is None else log_row.fields["next id"],
        )
        is_high_enough = isinstance(in_zookeeper, int) and isinstance(in_log, int) and in_log >= in_zookeeper
        detail = f"the next id is {in_zookeeper} in ZooKeeper and {'missing' if in_log is None else in_log} in the log"
        return Check(number=24, about=about, outcome=_outcome(is_high_enough), detail=detail)

    def _cluster(self) -> Iterator[Check]:
        about = "the id of the cluster"
        stored = _decoded(self.tree, paths.CLUSTER_ID, decode_cluster_id)
        if self.facts.cluster_id is None:
            yield _not_checked(1, about, "the quorum's cluster id is unknown")
        else:
            detail = f"{stored} in ZooKeeper, {self.facts.cluster_id} in the quorum"
            yield Check(
                number=1, about=about, outcome=_outcome(stored == self.facts.cluster_id), detail=detail
            )
        yield self._migration()
        yield self._controller()

    def _migration(self) -> Check:
        about = "the state of the migration, here and there"
        if self.facts.copied_to is None:
            return _not_checked(27, about, "the offset up to which ZooKeeper is written is unknown")
        migration = _decoded(self.tree, paths.MIGRATION, decode_migration)
        offset, epoch = self.facts.copied_to
        stored = None if migration is None else (migration.offset, migration.epoch)
        is_correct = stored == (offset, epoch) and self.image.migration is MigrationState.MIGRATION
        detail = f"/migration has {stored}, the log is {self.image.migration.name} at {(offset, epoch)}"
        return Check(number=27, about=about, outcome=_outcome(is_correct), detail=detail)

    def _controller(self) -> Check:
        about = "the controller that ZooKeeper names"
        if self.facts.controller_id is None:
            return _not_checked(31, about, "the active controller is unknown")
        controller = _decoded(self.tree, paths.CONTROLLER, decode_controller)
        epoch = _decoded(self.tree, paths.CONTROLLER_EPOCH, decode_controller_epoch)
        ephemeral = paths.CONTROLLER in self.tree and self.tree[paths.CONTROLLER].stat.ephemeral_owner != 0
        named = None if controller is None else (controller.broker_id, controller.kraft_epoch)
        is_correct = named == (self.facts.controller_id, self.facts.controller_epoch) and not ephemeral
        is_correct = is_correct and self.facts.zookeeper_epoch in (None, epoch)
        detail = (
            f"/controller names {named}{' (ephemeral)' if ephemeral else ''}, /controller_epoch is {epoch}"
        )
        return Check(number=31, about=about, outcome=_outcome(is_correct), detail=detail)

    def _brokers(self) -> Iterator[Check]:
        about = "brokers of ZooKeeper mode are registered, and so is every broker with replicas"
        if not self.facts.brokers_registered:
            yield _not_checked(28, about, "brokers have not had a chance to register")
            yield _not_checked(30, "metadata.version is the protocol of every broker", "as above")
            return
        registered = {int(broker) for broker in self.image.cluster.brokers}
        missing = sorted(set(self.image.topics.brokers_with_replicas()) - registered)
        mismatches = [d for d in self.differences if d.category is Category.BROKERS and not d.expected]
        detail = f"{len(registered):,} registered"
        if missing:
            detail = f"brokers {missing[:10]} hold replicas and are not registered"
        yield Check(
            number=28,
            about=about,
            outcome=_outcome(not mismatches and not missing),
            detail=_describe_mismatches(mismatches) if mismatches else detail,
        )
        yield self._protocols()

    def _protocols(self) -> Check:
        """Checks that brokers in ZooKeeper mode support the metadata.version. Each registers its
        inter.broker.protocol.version as its only level.
        """
        about = "metadata.version is the protocol of every broker"
        level = self.image.features.metadata_version
        others = sorted(
            broker.id
            for broker in self.image.cluster.brokers.values()
            if broker.is_migrating_zk_broker
            and (value := broker.features.get(METADATA_VERSION)) is not None
            and not value.min_supported_version <= level <= value.max_supported_version
        )
        detail = f"brokers {others[:10]} do not support level {level}" if others else f"{level} everywhere"
        return Check(number=30, about=about, outcome=_outcome(not others), detail=detail)

    def _log(self) -> Iterator[Check]:
        about = "records of the copy, by type"
        if self.facts.record_counts is None:
            yield _not_checked(29, about, "the log's records are unknown")
        else:
            expected = _record_counts(self.zookeeper_side)
            actual = {kind: count for kind, count in self.facts.record_counts.items() if count}
            detail = ", ".join(
                f"{actual.get(k, 0):,} of {expected.get(k, 0):,} {k}" for k in sorted({*expected, *actual})
            )
            yield Check(number=29, about=about, outcome=_outcome(actual == expected), detail=detail)
        about = "nothing else is in the log"
        if self.facts.other_records is None:
            yield _not_checked(32, about, "the log's records are unknown")
        else:
            count = self.facts.other_records
            yield Check(
                number=32, about=about, outcome=_outcome(count == 0), detail=f"{count:,} other records"
            )


_RECORDS: Final = {
    "TopicRecord": (Category.TOPICS,),
    "PartitionRecord": (Category.PARTITIONS,),
    "ConfigRecord": (Category.TOPIC_CONFIGS, Category.BROKER_CONFIGS),
    "ClientQuotaRecord": (Category.QUOTAS,),
    "UserScramCredentialRecord": (Category.CREDENTIALS,),
    "ProducerIdsRecord": (Category.PRODUCER_IDS,),
    "AccessControlEntryRecord": (Category.ACLS,),
    "DelegationTokenRecord": (Category.TOKENS,),
}


def _record_counts(model: Model) -> dict[str, int]:
    counts = {
        kind: sum(len(model.rows[category]) for category in categories)
        for kind, categories in _RECORDS.items()
    }
    return {kind: count for kind, count in counts.items() if count}


def _count_user_kinds(model: Model) -> Counter[str]:
    """The number of users by what they have: credentials, quotas, quotas of clients, and combinations."""
    by_user: dict[str, set[str]] = {}
    for key in model.rows[Category.CREDENTIALS]:
        by_user.setdefault(key.partition(" mechanism ")[0], set()).add("credentials")
    for key in model.rows[Category.QUOTAS]:
        entity = key.rpartition(" ")[0]
        if entity.startswith("user "):
            by_user.setdefault(entity, set()).add("quotas")
        elif " user " in entity:
            by_user.setdefault(f"user {entity.partition(' user ')[2]}", set()).add("quotas of clients")
    return Counter(" and ".join(sorted(shape)) for shape in by_user.values())


def _check_result(number: int, about: str, mismatches: Sequence[Difference], detail: str) -> Check:
    return Check(
        number=number,
        about=about,
        outcome=_outcome(not mismatches),
        detail=_describe_mismatches(mismatches) if mismatches else detail,
    )


def _describe_mismatches(mismatches: Sequence[Difference]) -> str:
    return f"at {mismatches[0].key}" + (f", and {len(mismatches) - 1:,} more" if len(mismatches) > 1 else "")


def _outcome(passed: bool) -> Outcome:
    return Outcome.PASSED if passed else Outcome.FAILED


def _not_checked(number: int, about: str, why: str) -> Check:
    return Check(number=number, about=about, outcome=Outcome.NOT_CHECKED, detail=why)


def _decoded(tree: Tree, path: str, decode: Any) -> Any:
    node = tree.get(path)
    if node is None:
        return None
    try:
        return decode(node.data)
    except ZnodeFormatError:
        return None
