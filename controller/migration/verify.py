"""Verifies a migration by comparing ZooKeeper with the metadata log (pure). The result has each difference with its
znode and both values, digests of both sides, and the outcomes of `checks`.

All differences are reported. Expected ones (`EXPECTED`) are listed separately, and the evidence names what is not
compared.
"""

import enum
from collections.abc import Iterator, Mapping
from typing import Any, Final

import attrs

from quorate.controller.migration.checks import Check, Facts, all_checks
from quorate.controller.migration.difference import Difference, DifferenceKind
from quorate.controller.migration.rows import (
    Fields,
    Hider,
    Model,
    Row,
    Value,
    hider,
    is_secret_in_clear,
    model_of_image,
    unstorable_keys,
)
from quorate.controller.migration.znode_rows import model_of_tree
from quorate.metadata.findings import Category
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.redaction import redacted_id
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.categories import category_of
from quorate.zookeeper.kafka_znodes.layout import unwritable
from quorate.zookeeper.znodes import Tree


class Phase(enum.StrEnum):
    """The phase of the migration, which determines the expected differences."""

    COPIED = "copied"
    """There were no writes since the copy: everything is equal."""
    DUAL_WRITE = "dual write"
    """ZooKeeper follows the log: partition epochs and znode versions differ."""


EXPECTED: Final[Mapping[str, str]] = {
    "partition-epoch": "In dual write several changes of a partition may be one write, so epoch and version diverge",
    "pending-deletion": "A topic that is being deleted is not copied",
    "orphan-config": "Configs of a topic that does not exist are not copied",
    "kept": "No broker uses it: it is not copied, and stays in ZooKeeper",
    "left-out": "It cannot be decoded, and was left out on purpose",
    "kraft-broker": "A broker that has left ZooKeeper mode has no znode any more",
    "no-form": "ZooKeeper cannot store it",
    "on-its-way": "It is new since the previous comparison: metadata changed between the readings of both sides",
}
"""Expected differences, by code."""

_NOT_COPIED: Final = {
    Category.TOPICS: "pending-deletion",
    Category.TOPIC_CONFIGS: "orphan-config",
    Category.QUOTAS: "kept",
}

NOT_COMPARED: Final = (
    "ids of ACLs: ZooKeeper has none",
    "log directories of replicas, eligible leader replicas, feature levels: ZooKeeper has no form for them",
    "the controller epoch in states of partitions: it says who wrote them",
    "begin and broker of the block of producer ids: only the next id counts",
    "the order of members in JSON, empty nodes of configs, notifications, time stamps of /controller",
    "ciphertext of passwords: they are compared in clear text, and shown as hashes",
    "access control lists of znodes",
)


@attrs.frozen(kw_only=True)
class VerifyOptions:
    """The input of a verification besides both sides."""

    phase: Phase = Phase.COPIED
    secrets: tuple[str, ...] = attrs.field(default=(), repr=False)
    """`password.encoder.secret` and `password.encoder.old.secret`."""
    lenient: frozenset[Category] = frozenset()
    """The categories in which undecodable metadata was left out on purpose."""
    facts: Facts = attrs.Factory(Facts)
    before: frozenset[tuple[str, ...]] | None = None
    """The identities of the differences in a previous comparison; None: there was none."""


@attrs.frozen(kw_only=True)
class CategoryResult:
    """The result for one category of metadata: rows, digests, differences."""

    category: Category
    zookeeper: int
    log: int
    digest_zookeeper: str
    digest_log: str
    different: int
    expected: int


@attrs.frozen(kw_only=True)
class Verification:
    """The result of a verification."""

    phase: Phase
    offset: int
    epoch: int
    categories: tuple[CategoryResult, ...]
    total_zookeeper: str
    total_log: str
    differences: tuple[Difference, ...]
    expected: tuple[Difference, ...]
    defaulted: tuple[str, ...]
    checks: tuple[Check, ...]

    @property
    def is_equal(self) -> bool:
        """Whether there are neither unexpected differences nor failed checks."""
        return not self.differences and all(check.is_passed for check in self.checks)

    def evidence(self) -> dict[str, Any]:
        """The result as a JSON document, without secrets."""
        return {
            "equal": self.is_equal,
            "phase": self.phase.value,
            "offset": self.offset,
            "epoch": self.epoch,
            "digests": {"zookeeper": self.total_zookeeper, "log": self.total_log},
            "categories": [_category_document(summary) for summary in self.categories],
            "checks": [check.document() for check in self.checks],
            "differences": [_difference_document(difference) for difference in self.differences],
            "expected": [_difference_document(difference) for difference in self.expected],
            "expected_codes": dict(EXPECTED),
            "defaulted": list(self.defaulted),
            "not_compared": list(NOT_COMPARED),
        }


def _category_document(summary: CategoryResult) -> dict[str, Any]:
    return {
        "category": summary.category.value,
        "rows": {"zookeeper": summary.zookeeper, "log": summary.log},
        "digests": {"zookeeper": summary.digest_zookeeper, "log": summary.digest_log},
        "different": summary.different,
        "expected": summary.expected,
    }


def _difference_document(difference: Difference) -> dict[str, Any]:
    def plain(value: Value | Fields) -> Any:
        return dict(value) if isinstance(value, Mapping) else value

    return {
        "category": difference.category.value,
        "kind": difference.kind.value,
        "key": difference.key,
        "field": difference.field or None,
        "path": difference.path or None,
        "version": difference.version if difference.version >= 0 else None,
        "mzxid": difference.mzxid if difference.mzxid >= 0 else None,
        "zookeeper": plain(difference.zookeeper),
        "log": plain(difference.log),
        "expected": difference.expected or None,
    }


def verify(tree: Tree, image: MetadataImage, options: VerifyOptions) -> Verification:
    """Compares all metadata in a ZooKeeper tree with an image of the log."""
    hide = hider(options.facts.cluster_id)
    zookeeper = model_of_tree(tree, hide, options.secrets)
    log = model_of_image(image, hide)
    comparison = _Comparison(zookeeper, log, options, tree, unstorable_keys(image, bool(options.secrets)))
    compared = (*comparison.differences(), *_other_resources(image))
    shown = (_without_secrets(difference, hide) for difference in compared)
    all_differences = tuple(
        attrs.evolve(difference, expected="on-its-way")
        if _is_new_difference(difference, options.before)
        else difference
        for difference in shown
    )
    differences = tuple(difference for difference in all_differences if not difference.expected)
    expected = tuple(difference for difference in all_differences if difference.expected)
    forgotten = {
        (original.category, original.key)
        for original, difference in zip(compared, all_differences, strict=True)
        if difference.expected not in ("", "partition-epoch")
    }
    for model in (zookeeper, log):
        _drop_expected_differences(model, options, forgotten)
    return Verification(
        phase=options.phase,
        offset=image.offset,
        epoch=image.provenance.epoch,
        categories=tuple(_result(category, zookeeper, log, all_differences) for category in Category),
        total_zookeeper=zookeeper.total_digest(),
        total_log=log.total_digest(),
        differences=differences,
        expected=expected,
        defaulted=tuple(zookeeper.defaulted),
        checks=tuple(
            all_checks(
                tree, image, zookeeper, log, all_differences, options.facts, options.phase is Phase.COPIED
            )
        ),
    )


def _without_secrets(difference: Difference, hide: Hider) -> Difference:
    """Hides the secrets that rows have in clear text: the ids of tokens, and configs that Kafka does not define.

    An unreadable znode keeps its path, which the operator needs to repair it.
    """
    if difference.kind is DifferenceKind.UNREADABLE:
        return difference
    if difference.category is Category.TOKENS:
        name = redacted_id(difference.key.removeprefix("token "))
        path = f"{paths.TOKENS}/{name}" if difference.path else ""
        return attrs.evolve(difference, key=f"token {name}", path=path)
    if not is_secret_in_clear(difference.category, difference.key):
        return difference

    def hidden(side: Value | Fields) -> Value | Fields:
        if isinstance(side, Mapping):
            return {field: hide(difference.key, str(value)) for field, value in side.items()}
        return hide(difference.key, str(side)) if difference.kind is DifferenceKind.DIFFERENT else side

    return attrs.evolve(difference, zookeeper=hidden(difference.zookeeper), log=hidden(difference.log))


def _is_new_difference(difference: Difference, before: frozenset[tuple[str, ...]] | None) -> bool:
    return not difference.expected and before is not None and difference.identity not in before


def _result(
    category: Category, zookeeper: Model, log: Model, all_differences: tuple[Difference, ...]
) -> CategoryResult:
    in_category = [difference for difference in all_differences if difference.category is category]
    return CategoryResult(
        category=category,
        zookeeper=len(zookeeper.rows[category]),
        log=len(log.rows[category]),
        digest_zookeeper=zookeeper.digest(category),
        digest_log=log.digest(category),
        different=sum(not difference.expected for difference in in_category),
        expected=sum(bool(difference.expected) for difference in in_category),
    )


def _drop_expected_differences(
    model: Model, options: VerifyOptions, expected: set[tuple[Category, str]]
) -> None:
    """Removes expected differences, so that the digests are equal exactly if there are no unexpected ones."""
    if options.phase is Phase.DUAL_WRITE:
        partitions = model.rows[Category.PARTITIONS]
        for key, row in partitions.items():
            fields = {name: value for name, value in row.fields.items() if name != "partition epoch"}
            partitions[key] = attrs.evolve(row, fields=fields)
    for category, key in expected:
        model.rows[category].pop(key, None)
    if not options.facts.brokers_registered:
        model.rows[Category.BROKERS].clear()


@attrs.define
class _Comparison:
    zookeeper_model: Model
    log_model: Model
    options: VerifyOptions
    tree: Tree
    unstorable: frozenset[tuple[Category, str]]

    def differences(self) -> Iterator[Difference]:
        for category in Category:
            if category is Category.BROKERS and not self.options.facts.brokers_registered:
                continue
            zookeeper_rows, log_rows = self.zookeeper_model.rows[category], self.log_model.rows[category]
            for key in sorted({*zookeeper_rows, *log_rows}):
                yield from self._compare_rows(category, key, zookeeper_rows.get(key), log_rows.get(key))
            for key, row in sorted(self.zookeeper_model.not_copied[category].items()):
                yield self._not_copied(category, key, row)
        for path, why in sorted(self.zookeeper_model.unreadable):
            yield self._unreadable(path, why)

    def _compare_rows(
        self, category: Category, key: str, zookeeper_row: Row | None, log_row: Row | None
    ) -> Iterator[Difference]:
        if zookeeper_row is not None and log_row is not None:
            for field in sorted({*zookeeper_row.fields, *log_row.fields}):
                yield from self._compare_field(category, key, field, zookeeper_row, log_row)
        elif zookeeper_row is not None:
            yield Difference(
                category=category,
                kind=DifferenceKind.ONLY_ZOOKEEPER,
                key=key,
                path=zookeeper_row.path,
                version=zookeeper_row.version,
                mzxid=zookeeper_row.mzxid,
                zookeeper=zookeeper_row.fields,
            )
        elif log_row is not None:
            yield self._only_log(category, key, log_row)

    def _only_log(self, category: Category, key: str, row: Row) -> Difference:
        return Difference(
            category=category,
            kind=DifferenceKind.ONLY_LOG,
            key=key,
            log=row.fields,
            expected=self._why_only_log(category, key),
        )

    def _why_only_log(self, category: Category, key: str) -> str:
        if category is Category.BROKERS:
            return "kraft-broker"
        return "no-form" if (category, key) in self.unstorable else ""

    def _compare_field(
        self, category: Category, key: str, field: str, zookeeper_row: Row, log_row: Row
    ) -> Iterator[Difference]:
        zookeeper_value, log_value = zookeeper_row.fields.get(field), log_row.fields.get(field)
        # True is 1 and 1.0 is 1 to Python; here they are not.
        if type(zookeeper_value) is type(log_value) and zookeeper_value == log_value:
            return
        drifted = field == "partition epoch" and self.options.phase is Phase.DUAL_WRITE
        yield Difference(
            category=category,
            kind=DifferenceKind.DIFFERENT,
            key=key,
            field=field,
            path=zookeeper_row.path,
            version=zookeeper_row.version,
            mzxid=zookeeper_row.mzxid,
            zookeeper=zookeeper_value,
            log=log_value,
            expected="partition-epoch" if drifted else "",
        )

    def _not_copied(self, category: Category, key: str, row: Row) -> Difference:
        return Difference(
            category=category,
            kind=DifferenceKind.ONLY_ZOOKEEPER,
            key=key,
            path=row.path,
            version=self.tree[row.path].stat.version,
            mzxid=self.tree[row.path].stat.mzxid,
            expected=_NOT_COPIED[category],
        )

    def _unreadable(self, path: str, why: str) -> Difference:
        category = category_of(path)
        stat = self.tree[path].stat
        return Difference(
            category=category,
            kind=DifferenceKind.UNREADABLE,
            key=path,
            path=path,
            version=stat.version,
            mzxid=stat.mzxid,
            zookeeper=why,
            expected="left-out" if category in self.options.lenient else "",
        )


def _other_resources(image: MetadataImage) -> Iterator[Difference]:
    """Configs that ZooKeeper mode does not support: those of client metrics and groups."""
    for unsupported in unwritable(image, with_secret=True):
        if unsupported.category is Category.BROKER_CONFIGS:
            yield Difference(
                category=unsupported.category,
                kind=DifferenceKind.ONLY_LOG,
                key=unsupported.about,
                log=unsupported.description,
                expected="no-form",
            )
