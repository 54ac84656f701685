"""The checks of `migrate offline verify`: compares the KRaft cluster's brokers, topics, offsets, stray replicas,
configs, ACLs, users and quotas with the manifest, which records them as of the ZooKeeper-mode shutdown (pure).
"""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from quorate.controller.migration.checks import Outcome
from quorate.disks.kafka_disks.effective import Configs
from quorate.disks.kafka_disks.log_dirs import name_in_stray
from quorate.metadata.acls.permissions import Operation, Permission, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.keys import key_for
from quorate.metadata.errors import ErrorCode
from quorate.procedures.offline_migration.broker_rules import broker_location
from quorate.procedures.offline_migration.config_checks import (
    BrokerCheck,
    controller_differences,
    is_about_retention,
)
from quorate.procedures.offline_migration.formats import Acl, DirectoryPlan, Manifest
from quorate.procedures.offline_migration.observation import Controllers, Entity, Placement, Settings

_STRAY: Final = re.compile(r"(\.[0-9a-f]{32})?-stray$")
_STARTS: Final = "start offsets"

Strays = Mapping[tuple[int, str], Sequence[str]]
"""The names that end in -stray, by broker and log directory."""


@attrs.frozen
class CheckSummary:
    """The result of one check: how many items were compared, and how they differ."""

    about: str
    compared: int
    differences: tuple[str, ...] = ()
    unchecked: str = ""
    """What was left out, and why."""

    @property
    def outcome(self) -> Outcome:
        if self.differences:
            return Outcome.FAILED
        return Outcome.NOT_CHECKED if self.unchecked else Outcome.PASSED


def is_serving(manifest: Manifest, placement: Placement) -> bool:
    """Returns whether every broker of the manifest is listed, and every partition has reported its end offset."""
    return all(broker.id in placement.brokers for broker in manifest.brokers) and all(
        isinstance(end := placement.end_offsets.get((name, index)), int) and not isinstance(end, ErrorCode)
        for name, topic in manifest.topics.items()
        for index in range(len(topic.partitions))
    )


def brokers_with_hold(manifest: Manifest, settings: Settings) -> list[int]:
    """Returns the brokers that still run with the temporary `HOLD` overrides of `prepare`."""
    return [id for id, check in _broker_checks(manifest, settings, ()).items() if check.held]


def risks_messages(failed: Iterable[CheckSummary]) -> bool:
    """Whether retention has removed what the old brokers kept, or may do so."""
    return any(
        finding.about == _STARTS or any(map(is_about_retention, finding.differences)) for finding in failed
    )


def suggests_early_start(manifest: Manifest, placement: Placement, strays: Strays) -> bool:
    """Whether a log is shorter than at the stop, or a replica was set aside."""
    return bool(_strays(manifest, strays).differences) or any(
        _is_short(placement, name, index, plan.end_offset)
        for name, topic in manifest.topics.items()
        for index, plan in enumerate(topic.partitions)
    )


def findings(
    manifest: Manifest,
    placement: Placement,
    settings: Settings,
    controllers: Controllers,
    strays: Strays,
    accepted: Collection[str] = (),
) -> list[CheckSummary]:
    """Runs all checks. Topics created since the start and the `accepted` keys do not count as differences."""
    checks = _broker_checks(manifest, settings, accepted)
    partitions = sum(len(topic.partitions) for topic in manifest.topics.values())
    absent = (
        f"broker {broker.id} does not run"
        for broker in manifest.brokers
        if broker.id not in placement.brokers
    )
    of_topics = _topic_configs(manifest, settings, checks)
    return [
        CheckSummary("brokers", len(manifest.brokers), tuple(absent)),
        CheckSummary("topics", len(manifest.topics), tuple(_topics(manifest, placement))),
        CheckSummary("leaders", partitions, tuple(_leaders(manifest, placement))),
        _start_offsets(manifest, placement, settings, checks),
        CheckSummary("end offsets", partitions, tuple(_end_offsets(manifest, placement))),
        _strays(manifest, strays),
        of_topics,
        _broker_configs(manifest, settings, checks),
        _listeners(manifest, checks),
        _acls(manifest, settings.acls),
        _authorizers(manifest, controllers),
        _controller_configs(manifest, controllers, accepted),
        CheckSummary(
            "users", len(manifest.users), tuple(_differences("user ", manifest.users, settings.users))
        ),
        _quotas(manifest, settings.quotas),
    ]


def _broker_checks(
    manifest: Manifest, settings: Settings, accepted: Collection[str]
) -> dict[int, BrokerCheck]:
    return {
        broker.id: BrokerCheck(manifest, broker, settings.brokers[broker.id], accepted)
        for broker in manifest.brokers
        if broker.id in settings.brokers
    }


def _topics(manifest: Manifest, placement: Placement) -> Iterator[str]:
    for name, topic in manifest.topics.items():
        if name not in placement.topic_ids:
            yield f"topic {name} is missing, or this client may not see it"
        elif placement.topic_ids[name] != topic.id:
            yield f"topic {name} has the id {placement.topic_ids[name]} instead of {topic.id}"


def _leaders(manifest: Manifest, placement: Placement) -> Iterator[str]:
    for name, topic in manifest.topics.items():
        for index, plan in enumerate(topic.partitions):
            if (name, index) not in placement.leaders:
                yield f"{name}-{index} has no leader; broker {plan.leader} has its messages"


def _start_offsets(
    manifest: Manifest, placement: Placement, settings: Settings, checks: Mapping[int, BrokerCheck]
) -> CheckSummary:
    """Compares log start offsets. A higher one is a loss only if the old broker would have kept those messages."""
    compared, differences, expired, earlier = 0, [], [], []
    for name, topic in manifest.topics.items():
        for index, planned in enumerate(topic.start_offsets):
            start = placement.start_offsets.get((name, index))
            if start is None or isinstance(start, ErrorCode):
                continue  # the end offsets report it
            compared += 1
            if start == planned:
                continue
            message = f"{name}-{index} begins at offset {start} instead of {planned}"
            check = checks.get(placement.leaders.get((name, index), -1))
            if start < planned:
                # A log that was emptied begins earlier too, and the end offsets report that.
                if not _is_short(placement, name, index, topic.partitions[index].end_offset):
                    earlier.append(message)
            elif (
                check
                and check.may_delete(topic.configs)
                and not _changes_retention(name, topic.configs, check, settings)
            ):
                expired.append(message)
            else:
                differences.append(f"{message}: messages were deleted")
    unchecked = ""
    if earlier:
        unchecked = (
            f"{len(earlier):,} partitions serve deleted messages again: repeat "
            f"kafka-delete-records with the manifest's start_offsets; {earlier[0]}"
        )
    elif expired:
        unchecked = (
            "retention is as before, or as you chose with --set or --accept. It has removed messages of "
            f"{len(expired):,} partitions, whose age can no longer be read; {expired[0]}"
        )
    return CheckSummary(_STARTS, compared, tuple(differences), unchecked)


def _is_short(placement: Placement, topic: str, index: int, planned_end: int) -> bool:
    end = placement.end_offsets.get((topic, index))
    return end is not None and not isinstance(end, ErrorCode) and end < planned_end


def _changes_retention(
    name: str, overrides: Mapping[str, str], check: BrokerCheck, settings: Settings
) -> bool:
    stored = _configs(ResourceType.TOPIC, {name: overrides}, {name: settings.topic_configs.get(name, {})})
    return check.changes_retention or any(map(is_about_retention, stored.differences))


def _topic_configs(manifest: Manifest, settings: Settings, checks: Mapping[int, BrokerCheck]) -> CheckSummary:
    overrides = {name: topic.configs for name, topic in manifest.topics.items()}
    stored = _configs(ResourceType.TOPIC, overrides, settings.topic_configs)
    inherited = (
        message
        for name, (broker, running) in settings.topics.items()
        if broker in checks
        for message in checks[broker].inherited(name, overrides[name], running)
    )
    return attrs.evolve(stored, differences=(*stored.differences, *inherited))


def _broker_configs(
    manifest: Manifest, settings: Settings, checks: Mapping[int, BrokerCheck]
) -> CheckSummary:
    stored = _configs(ResourceType.BROKER, manifest.broker_configs, settings.broker_configs)
    running = [check.compare(listeners=False) for check in checks.values()]
    unchecked = ""
    if hidden := sorted({key for check in checks.values() for key in check.hidden}):
        unchecked = f"brokers hide {', '.join(hidden)}: try current and revoked credentials"
    return CheckSummary(
        stored.about,
        stored.compared + sum(count for count, _ in running),
        tuple(
            dict.fromkeys(
                [*stored.differences, *(message for _, messages in running for message in messages)]
            )
        ),
        unchecked,
    )


def _listeners(manifest: Manifest, checks: Mapping[int, BrokerCheck]) -> CheckSummary:
    return CheckSummary(
        "listeners",
        len(checks),
        tuple(message for check in checks.values() for message in check.compare(listeners=True)[1]),
    )


def _why_unchecked(manifest: Manifest, controllers: Controllers, answered: Collection[int]) -> str:
    """Explains why some controllers were not checked, or returns an empty string."""
    missing = [controller.id for controller in manifest.controllers if controller.id not in answered]
    reasons = []
    if running := ", ".join(str(id) for id in missing if id in controllers.running):
        reasons.append(
            f"controllers {running} run, but rejected this client: add --controller-config with their listener's "
            "TLS settings and a super user's credentials"
        )
    if silent := ", ".join(str(id) for id in missing if id not in controllers.running):
        reasons.append(f"controllers {silent} did not answer: start them, or check the network to them")
    return "; ".join(reasons)


def _authorizers(manifest: Manifest, controllers: Controllers) -> CheckSummary:
    """Checks that the controllers have an authorizer, because the active one authorizes forwarded requests."""
    about = "authorization"
    if not manifest.had_authorizer:
        return CheckSummary(about, 0)
    lacking = [f"controller {id}" for id, has in controllers.has_authorizer.items() if not has]
    if not lacking and controllers.active_has_authorizer is False:
        lacking = ["the active controller"]
    return CheckSummary(
        about,
        len(controllers.has_authorizer) or int(controllers.active_has_authorizer is not None),
        tuple(
            f"{who} has no authorizer, so every client may delete topics: restart it with the file of `convert`"
            for who in lacking
        ),
        _why_unchecked(manifest, controllers, controllers.has_authorizer),
    )


def _controller_configs(
    manifest: Manifest, controllers: Controllers, accepted: Collection[str]
) -> CheckSummary:
    compared, differences = controller_differences(manifest, controllers.configs, accepted)
    unchecked = [_why_unchecked(manifest, controllers, controllers.configs)]
    has_users = any(broker.config.get("super.users") for broker in manifest.brokers)
    if any(
        (has_users and running.values.get("super.users") is None)
        or (manifest.had_authorizer and running.hidden & {"super.users", "allow.everyone.if.no.acl.found"})
        for running in controllers.configs.values()
    ):
        unchecked.append("the controllers hide super.users and allow.everyone.if.no.acl.found")
    return CheckSummary(
        "controller configs", compared, tuple(differences), "; ".join(filter(None, unchecked))
    )


def _end_offsets(manifest: Manifest, placement: Placement) -> Iterator[str]:
    for name, topic in manifest.topics.items():
        for index, plan in enumerate(topic.partitions):
            end, leader = placement.end_offsets.get((name, index)), placement.leaders.get((name, index))
            if end is None or isinstance(end, ErrorCode):
                yield f"{name}-{index} has no known end: {'no leader' if end is None else end.name.upper()}"
            elif end < plan.end_offset:
                yield (
                    f"{name}-{index} ends at offset {end} on broker {leader}; "
                    f"broker {plan.leader} had {plan.end_offset}"
                )


def _strays(manifest: Manifest, strays: Strays) -> CheckSummary:
    plans = [(broker.id, log_dir) for broker in manifest.brokers for log_dir in broker.directories]
    unseen = sorted({id for id, log_dir in plans if (id, log_dir.path) not in strays})
    return CheckSummary(
        "strays",
        sum(len(strays.get((id, log_dir.path), ())) for id, log_dir in plans),
        tuple(
            f"{broker_location(id, f'{log_dir.path}/{name}')} was not announced; "
            "keep it, it may have the only copy of messages"
            for id, log_dir in plans
            for name in _unannounced(log_dir, strays.get((id, log_dir.path), ()))
        ),
        f"brokers {', '.join(map(str, unseen))}: run `inspect` on their hosts again, and add --inventory FILE"
        if unseen
        else "",
    )


def _unannounced(plan: DirectoryPlan, names: Iterable[str]) -> Iterator[str]:
    announced, earlier = Counter(map(name_in_stray, plan.strays)), set(plan.earlier_strays)
    for name in names:
        if name not in earlier:
            replica = name_in_stray(_STRAY.sub("", name))
            announced[replica] -= 1
            if announced[replica] < 0:
                yield name


def _configs(
    kind: ResourceType, expected: Mapping[str, Configs], actual: Mapping[str, Configs | ErrorCode]
) -> CheckSummary:
    differences = []
    for name, observed in actual.items():
        who = f"{kind.name.lower()} {name or '(default)'}"
        if isinstance(observed, ErrorCode):
            differences.append(f"{who}: {observed.name.upper()}")
            continue
        planned = expected.get(name, {})
        hidden = {key for side in (planned, observed) for key, value in side.items() if value is None}
        differences += _differences(
            f"{who}: ", _canonical(kind, planned, hidden), _canonical(kind, observed, hidden)
        )
    return CheckSummary(
        f"{kind.name.lower()} configs",
        sum(len(expected.get(name, ())) for name in actual),
        tuple(differences),
    )


def _canonical(kind: ResourceType, configs: Configs, hidden: set[str]) -> dict[str, str]:
    def shown(name: str, value: str | None) -> str:
        if value is None or name in hidden:
            return "[hidden]"
        key = key_for(kind, name)
        return value if key is None else key.canonical(value)

    return {name: shown(name, value) for name, value in configs.items()}


def _acls(manifest: Manifest, actual: frozenset[Acl] | None) -> CheckSummary:
    expected = frozenset(manifest.acls)
    if actual is None:
        if manifest.had_authorizer:
            return CheckSummary(
                "ACLs", len(expected), ("the broker has no authorizer, and the old ones had",)
            )
        return CheckSummary(
            "ACLs", 0, unchecked="the brokers have no authorizer, as before" if expected else ""
        )
    differences = (
        f"{_acl_text(acl)} is {'missing' if acl in expected else 'new'}" for acl in sorted(expected ^ actual)
    )
    return CheckSummary("ACLs", len(expected), tuple(differences))


def _acl_text(acl: Acl) -> str:
    def named(kind: Any, code: int) -> str:
        return next((member.name for member in kind if member == code), str(code))

    return (
        f"{named(Permission, acl.permission_type)} {named(Operation, acl.operation)} for {acl.principal} from "
        f"{acl.host} on {named(Resource, acl.resource_type).lower()} {acl.resource_name}"
    )


def _quotas(manifest: Manifest, actual: Mapping[Entity, Mapping[str, float]]) -> CheckSummary:
    def named(entity: Iterable[tuple[str, str | None]]) -> str:
        return ", ".join(
            sorted(f"{kind} {'(default)' if name is None else repr(name)}" for kind, name in entity)
        )

    expected = {
        f"{named(quota.entity.items())}: {key}": value
        for quota in manifest.quotas
        for key, value in quota.values.items()
    }
    observed = {
        f"{named(entity)}: {key}": repr(value)
        for entity, values in actual.items()
        for key, value in values.items()
    }
    return CheckSummary("quotas", len(expected), tuple(_differences("", expected, observed)))


def _differences(prefix: str, expected: Mapping[str, object], actual: Mapping[str, object]) -> Iterator[str]:
    for key in sorted(expected.keys() | actual.keys()):
        if key not in actual:
            yield f"{prefix}{key} is missing"
        elif key not in expected:
            yield f"{prefix}{key} is new"
        elif expected[key] != actual[key]:
            yield f"{prefix}{key} is {actual[key]} instead of {expected[key]}"
