"""A problem that is found before a migration from ZooKeeper, or before its rollback (pure).

The checks of znodes, log directories and broker configurations all report a `Finding`.
"""

import enum

import attrs


class Category(enum.StrEnum):
    """Kinds of metadata, as named in reports and progress."""

    CLUSTER = "cluster"
    BROKERS = "brokers"
    TOPICS = "topics"
    PARTITIONS = "partitions"
    TOPIC_CONFIGS = "topic configs"
    BROKER_CONFIGS = "broker configs"
    QUOTAS = "quotas"
    CREDENTIALS = "credentials"
    PRODUCER_IDS = "producer ids"
    ACLS = "acls"
    TOKENS = "tokens"


class Severity(enum.StrEnum):
    """How a finding affects the operation that was checked, the worst first."""

    BLOCKER = "blocker"
    """Must be fixed, or skipped explicitly (lenient), before the operation."""
    WARNING = "warning"
    """Does not prevent the operation, but should be reviewed before it."""
    NOTE = "note"
    """Normal, but easily overlooked."""


@attrs.frozen(kw_only=True)
class Finding:
    """One problem that a check found, with its location and remedy."""

    category: Category
    severity: Severity
    code: str
    """A stable identifier for this kind of problem, which scripts can match."""
    path: str
    """Where the problem is: usually a znode, a file or a directory."""
    message: str
    """Describes the problem. It contains no secret."""
    remedy: str
    """What the operator should do, or an empty string if nothing is needed."""
