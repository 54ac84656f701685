"""Checks before a migration from ZooKeeper that the controllers' settings match those of the brokers, which applied
until then, and that the controllers use the same ZooKeeper chroot. Reports differences as blockers or warnings
(pure).

A broker in ZooKeeper mode publishes these settings in its znode, so neither a command nor a controller needs
credentials for it.

A controller blocks the migration if it differs in authorizer.class.name or allow.everyone.if.no.acl.found, or has no
authorizer although ZooKeeper has ACLs; if it lacks a super user, a policy or the secret of delegation tokens; if its
delete.topic.enable or unclean.leader.election.enable allows what a broker forbids; if it has a lower
default.replication.factor or min.insync.replicas; or if it lets delegation tokens live longer.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from quorate.controller.mixed import compared_settings as keys
from quorate.controller.mixed.compared_settings import ComparedSettings, Texts, with_dynamic
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity
from quorate.controller.mixed.settings_check import (
    Handover,
    differences,
    settings_findings,
    shown,
    unless_accepted,
)
from quorate.controller.wording import listed, one_line
from quorate.metadata.findings import Category, Finding, Severity
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records import ConfigRecord
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.reading import Reading

CONTROLLERS_FILES: Final = "the controllers' files"
"""The `path` of these issues, which concern no znode."""
_NOT_CHECKED: Final = "settings-not-checked"


def settings_issues(
    reading: Reading,
    controllers: Mapping[int, ComparedSettings | None],
    accepted: Collection[str] = (),
    files: Mapping[int, Texts] | None = None,
) -> list[Finding]:
    """Compares each controller's settings with the brokers'. A value of None means that they are unknown.

    Without controllers, it reports the settings that they will need. `files` has the available broker configuration
    files, which include secrets.
    """
    brokers = _brokers(reading, files or {})
    if not controllers:
        return list(_needed_settings_issues(brokers))
    has_acls = any(batch.records for batch in reading.batches if batch.category is Category.ACLS)
    issues = [*_unchecked_settings_issues(reading, brokers, controllers), *_different_chroots(controllers)]
    for controller in filter(None, controllers.values()):
        findings = settings_findings(controller, brokers, Handover.MIGRATION, accepted)
        if has_acls and all(node.values[keys.AUTHORIZER] == "" for node in (controller, *brokers)):
            unenforced = _unenforced_acls(controller.node_id)
            all_accepted = {*accepted, *controller.accepted}
            findings.append(unless_accepted(unenforced, keys.AUTHORIZER, all_accepted, Handover.MIGRATION))
        issues += map(_as_issue, findings)
    return list(dict.fromkeys(issues))


def _brokers(reading: Reading, files: Mapping[int, Texts]) -> list[ComparedSettings]:
    texts = dict(files)
    for broker in reading.brokers.values():
        if broker.znode is not None and broker.znode.settings is not None:
            texts[broker.id] = keys.with_hidden_from(broker.znode.settings, files.get(broker.id, {}))
    defaults = {
        record.name: record.value
        for batch in reading.batches
        if batch.category is Category.BROKER_CONFIGS
        for record in batch.records
        if isinstance(record, ConfigRecord) and (record.resource_type, record.resource_name) == (BROKER, "")
    }
    return [
        ComparedSettings.of(broker_id, with_dynamic(file, of_cluster=defaults, of_node={}), is_kafka=False)
        for broker_id, file in sorted(texts.items())
    ]


def _needed_settings_issues(brokers: Collection[ComparedSettings]) -> Iterator[Finding]:
    """Warns about the broker settings that the controllers will need."""
    needed = set()
    for broker in brokers:
        # Super users are compared only between two authorizers.
        for texts in ({}, {keys.AUTHORIZER: broker.values[keys.AUTHORIZER]}):
            plain = ComparedSettings.of(-1, texts, is_kafka=False)
            for difference in differences(plain, broker, Handover.MIGRATION):
                needed.add(f"{difference.name} is {shown(difference.key, difference.old)}")
    if needed:
        message = f"The controllers need these settings of the brokers: {'; '.join(sorted(needed))}"
        yield _warning(
            "controller-settings",
            message,
            "Copy these settings to each controller, and check each file with --controller-config FILE",
        )


def _unchecked_settings_issues(
    reading: Reading,
    brokers: Collection[ComparedSettings],
    controllers: Mapping[int, ComparedSettings | None],
) -> Iterator[Finding]:
    unchecked = sorted({*reading.brokers, *reading.assigned} - {broker.node_id for broker in brokers})
    if unchecked:
        message = f"Not checked against the brokers that show no settings in {paths.BROKER_IDS}: {listed(unchecked)}"
        remedy = "Run `quorate migrate plan` with --server-properties and --controller-config"
        yield _warning(_NOT_CHECKED, message, remedy)
    for node_id, settings in controllers.items():
        if settings is None:
            message = f"Not checked: controller {node_id} did not describe its settings"
            yield _warning(
                _NOT_CHECKED,
                message,
                "Run `quorate migrate plan` with its configuration in --controller-config",
            )


def _different_chroots(controllers: Mapping[int, ComparedSettings | None]) -> Iterator[Finding]:
    """Reports controllers with different chroots. Only the active controller connects to ZooKeeper, so a mistake
    would stay hidden until a failover.
    """
    ids_by_chroot: dict[str, list[int]] = {}
    for controller in filter(None, controllers.values()):
        if chroot := controller.values.get(keys.CHROOT):
            ids_by_chroot.setdefault(chroot, []).append(controller.node_id)
    if len(ids_by_chroot) > 1:
        chroots = [f"{one_line(chroot)} on controller {listed(ids)}" for chroot, ids in ids_by_chroot.items()]
        yield Finding(
            category=Category.CLUSTER,
            severity=Severity.BLOCKER,
            code="another-cluster",
            path=CONTROLLERS_FILES,
            message=f"The chroot in {keys.CHROOT} is {', and '.join(chroots)}",
            remedy="Give every controller the brokers' chroot",
        )


def _unenforced_acls(node_id: int) -> Incompatibility:
    return Incompatibility(
        "authorizer",
        VoterSeverity.NO_VOTE,
        f"ZooKeeper has ACLs, and {keys.AUTHORIZER} is not set on controller {node_id}.",
        why="every client could change all metadata",
        remedy="set it, and super.users, on all nodes",
    )


def _as_issue(finding: Incompatibility) -> Finding:
    return Finding(
        category=Category.CLUSTER,
        severity=Severity.BLOCKER if finding.severity.forbids(voting=True) else Severity.WARNING,
        code=_NOT_CHECKED if finding.severity is VoterSeverity.UNKNOWN else finding.code,
        path=CONTROLLERS_FILES,
        message=f"{finding.what} Reason: {finding.why}",
        remedy=finding.remedy[0].upper() + finding.remedy[1:],
    )


def _warning(code: str, message: str, remedy: str) -> Finding:
    return Finding(
        category=Category.CLUSTER,
        severity=Severity.WARNING,
        code=code,
        path=CONTROLLERS_FILES,
        message=message,
        remedy=remedy,
    )
