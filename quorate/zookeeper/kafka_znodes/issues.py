"""Collects and sorts the migration blockers, warnings and notes found in Kafka's znodes, and supplies remedies.

The reader can thus report all of them, instead of failing at the first.
"""

from collections.abc import Iterable, Mapping
from typing import Final

import attrs

from quorate.metadata.findings import Category, Finding, Severity
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError

# Remedies for undecodable znodes: what is at stake, and a fix that loses nothing. None removes a znode whose absence
# Kafka would take for "never existed".

_NEWER_KAFKA_REMEDY: Final = (
    "A newer Kafka wrote it: leave it, and migrate with a release of Quorate that supports it"
)
_SECRET_REMEDY: Final = "Set password.encoder.secret to the value that the brokers have"

DEFAULT_REMEDIES: Final[Mapping[Category, str]] = {
    Category.CLUSTER: "Find out which client wrote it before you change anything",
    Category.BROKERS: "Restart the broker: it writes the znode again",
    Category.TOPICS: "Do not remove it: the topic would be gone, and its messages with it. Write the assignment "
    "again, as kafka-topics --describe still shows it",
    Category.PARTITIONS: "Do not remove it: every replica would count as in sync, and acknowledged messages could be "
    "lost. Write it again with the leader and the ISR that kafka-topics --describe shows, and a leader_epoch above the "
    "last one in the leader's leader-epoch-checkpoint",
    Category.TOPIC_CONFIGS: "Set all configs of the topic again with kafka-configs: without them the defaults apply, "
    "and retention may delete messages",
    Category.BROKER_CONFIGS: "Set all of these configs again with kafka-configs: without them the static configs apply",
    Category.QUOTAS: "Set all its values again with kafka-configs. A user's znode holds the password too: "
    "without it the user cannot authenticate",
    Category.CREDENTIALS: "Set the user's password again with kafka-configs: authentication with this credential fails",
    Category.PRODUCER_IDS: "Do not remove it: producer ids would be allocated twice, and messages dropped as "
    'duplicates. Write a block above all allocated ids: {"version":1,"broker":-1,"block_start":"1000000000000",'
    '"block_end":"1000000000999"}',
    Category.ACLS: 'Write {"version":1,"acls":[]} there, and add the ACLs of the resource again with kafka-acls: until '
    "then nothing is denied there",
    Category.TOKENS: "Have its owner create another token, then remove this one: authentication with it fails",
}
"""Default remedies, by category."""

_REMEDIES_BY_CODE: Final[Mapping[tuple[Category, str], str]] = {
    (Category.BROKERS, "malformed-name"): "Remove the znode: no broker created it",
    (Category.BROKER_CONFIGS, "malformed-name"): "Remove the znode: no broker reads it",
    (Category.BROKER_CONFIGS, "no-secret"): _SECRET_REMEDY,
    (Category.BROKER_CONFIGS, "unknown-cipher"): "Set the config again, encrypted by AES/CBC or AES/GCM",
    (
        Category.BROKER_CONFIGS,
        "wrong-secret",
    ): f"{_SECRET_REMEDY}; during a rotation, set password.encoder.old.secret too",
    (
        Category.CREDENTIALS,
        "misplaced-credential",
    ): "Remove it with kafka-configs: a credential belongs to a user",
    (Category.QUOTAS, "malformed-name"): "Remove the znode: no user, client or IP can have that name",
    (Category.QUOTAS, "not-a-number"): "Set the quota again with kafka-configs",
    (Category.QUOTAS, "unknown-mechanism"): "Remove it with kafka-configs: Kafka has no such mechanism",
    (Category.ACLS, "unknown-permission"): "Add the ACL again with kafka-acls: it neither allows nor denies",
}


def remedy_for(category: Category, code: str) -> str:
    """Returns the remedy for an undecodable znode, by the code of its `ZnodeFormatError`."""
    return (
        _NEWER_KAFKA_REMEDY
        if code == "unknown-version"
        else _REMEDIES_BY_CODE.get((category, code), DEFAULT_REMEDIES[category])
    )


@attrs.define
class FindingCollector:
    """Collects the issues of a tree. In the `lenient` categories, undecodable parts are skipped with a warning."""

    lenient: frozenset[Category]
    findings: list[Finding] = attrs.Factory(list)

    def undecodable(
        self, category: Category, path: str, error: ZnodeFormatError, left_out: str = "It is left out"
    ) -> None:
        """Adds a blocker, or in a lenient category a warning that names the effect."""
        remedy = remedy_for(category, error.code)
        if category in self.lenient:
            self.warn(category, path, error.code, f"{error}. {left_out}", remedy)
        else:
            self.block(category, path, error.code, str(error), remedy)

    def block(self, category: Category, path: str, code: str, message: str, remedy: str) -> None:
        self._add(Severity.BLOCKER, category, path, code, message, remedy)

    def warn(self, category: Category, path: str, code: str, message: str, remedy: str) -> None:
        self._add(Severity.WARNING, category, path, code, message, remedy)

    def note(self, category: Category, path: str, code: str, message: str, remedy: str = "") -> None:
        self._add(Severity.NOTE, category, path, code, message, remedy)

    def _add(
        self, severity: Severity, category: Category, path: str, code: str, message: str, remedy: str
    ) -> None:
        issue = Finding(
            category=category, severity=severity, code=code, path=path, message=message, remedy=remedy
        )
        self.findings.append(issue)

    def sorted(self) -> tuple[Finding, ...]:
        """Returns the issues with blockers first, then by category and path."""
        return in_order(self.findings)


def in_order(issues: Iterable[Finding]) -> tuple[Finding, ...]:
    """Sorts issues with blockers first, then by category and path."""
    severities, categories = list(Severity), list(Category)

    def sort_key(issue: Finding) -> tuple[int, int, str, str]:
        severity, category = severities.index(issue.severity), categories.index(issue.category)
        return severity, category, issue.path, issue.code

    return tuple(sorted(issues, key=sort_key))
