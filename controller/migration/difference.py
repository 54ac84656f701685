"""Represents one difference that migration verification finds between ZooKeeper and the metadata log (pure)."""

import enum

import attrs

from quorate.controller.migration.rows import Fields, Value
from quorate.metadata.findings import Category


class DifferenceKind(enum.StrEnum):
    """The kind of a difference."""

    ONLY_ZOOKEEPER = "only in ZooKeeper"
    ONLY_LOG = "only in the log"
    DIFFERENT = "different"
    UNREADABLE = "unreadable"


@attrs.frozen(kw_only=True)
class Difference:
    """One difference. If a whole row is missing, `field` is empty and the values are its fields."""

    category: Category
    kind: DifferenceKind
    key: str
    field: str = ""
    path: str = ""
    version: int = -1
    mzxid: int = -1
    zookeeper: Value | Fields = None
    log: Value | Fields = None
    expected: str = ""
    """A code of `verify.EXPECTED`; empty for an unexpected difference."""

    @property
    def identity(self) -> tuple[str, ...]:
        """Identifies the difference, with its values, across comparisons."""
        return self.category, self.kind, self.key, self.field, repr(self.zookeeper), repr(self.log)
