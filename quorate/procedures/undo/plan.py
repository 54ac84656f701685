"""Plans a restore from two metadata images and a selection: its steps in order, and what it leaves out (pure)."""

import uuid
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import attrs

from quorate.admin.client.config_losses import Values
from quorate.admin.text.acl_text import acl_sentence
from quorate.admin.text.wording import first_names
from quorate.metadata.acls.permissions import Acl, Pattern, Permission, Resource
from quorate.metadata.image.configs import TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.settings import QuotaKey
from quorate.procedures.replicas.throttle import FOLLOWER_REPLICAS, LEADER_REPLICAS
from quorate.procedures.undo.acl_order import AclStep, ByScope, Scope, ordered_steps
from quorate.procedures.undo.topic_risks import topic_risks

KINDS: Final = ("acls", "configs", "quotas")
THROTTLES: Final = (LEADER_REPLICAS, FOLLOWER_REPLICAS)
_OPEN: Final = "with allow.everyone.if.no.acl.found=true"
_ACCEPT: Final = "To restore it anyway, add --accept-risks"
_ANOTHER_ID: Final = "the topic has another id now. To restore it anyway, name it with --topic"


@attrs.frozen(kw_only=True)
class Selection:
    """What to restore. All names are exact. `principals` narrows the selection to their ACLs."""

    everything: bool = False
    resources: Collection[tuple[int, int, str]] = ()
    """The type, pattern type and name of each resource. A literal topic also stands for its configs."""
    principals: Collection[str] = ()
    entities: Collection[QuotaKey] = ()
    kinds: Collection[str] = KINDS
    removes_added_acls: bool = False
    accepts_risks: bool = False

    def names_topic(self, name: str) -> bool:
        return (Resource.TOPIC, Pattern.LITERAL, name) in self.resources

    def has_acls(self) -> bool:
        return "acls" in self.kinds and bool(self.everything or self.resources or self.principals)

    def has_acl(self, acl: Acl) -> bool:
        is_named = (acl.resource_type, acl.pattern_type, acl.resource_name) in self.resources
        return (self.everything or is_named or not self.resources) and (
            not self.principals or acl.principal in self.principals
        )

    def has_topic(self, name: str) -> bool:
        return "configs" in self.kinds and not self.principals and (self.everything or self.names_topic(name))

    def has_entity(self, entity: QuotaKey) -> bool:
        return "quotas" in self.kinds and (
            entity in self.entities or (self.everything and not self.principals)
        )


type Changes = Mapping[str, tuple[Any, Any]]
"""The current and the earlier value of each key. None means that it is not set."""


class TopicStep(NamedTuple):
    name: str
    id: uuid.UUID | None
    changes: Changes


class QuotaStep(NamedTuple):
    entity: QuotaKey
    changes: Changes


type Step = TopicStep | QuotaStep | AclStep


@attrs.define
class Plan:
    steps: list[Step] = attrs.Factory(list)
    left_out: list[tuple[Step, str]] = attrs.Factory(list)
    """The selected changes that are not undone, each with the reason."""
    deleted_topics: list[str] = attrs.Factory(list)
    kept_acls: list[Acl] = attrs.Factory(list)
    """The added ACLs that stay: the selected ones, and every DENY."""
    warnings: list[str] = attrs.Factory(list)

    def is_empty(self) -> bool:
        return not (self.steps or self.left_out or self.deleted_topics)


def plan_restore(
    earlier: MetadataImage, current: MetadataImage, selection: Selection, defaults: Sequence[Values]
) -> Plan:
    """Plans the restore. ACLs come last, because they can take the operator's own rights away.

    `defaults` is as for `topic_risks`.
    """
    plan = Plan()
    _plan_topics(plan, earlier, current, selection, defaults)
    for entity in sorted({*earlier.quotas.unordered(), *current.quotas.unordered()}, key=repr):
        changes = _changes(current.quotas.of(entity), earlier.quotas.of(entity))
        if changes and selection.has_entity(entity):
            plan.steps.append(QuotaStep(entity, changes))
    if selection.has_acls():
        _plan_acls(plan, earlier, current, selection)
    return plan


def all_steps(earlier: MetadataImage, current: MetadataImage) -> list[Step]:
    """Returns every change that a selection could restore, whether it is safe or not."""
    plan = plan_restore(earlier, current, Selection(everything=True), ())
    return [*plan.steps, *(step for step, _ in plan.left_out)]


def _changes(current: Mapping[str, Any], earlier: Mapping[str, Any]) -> Changes:
    pairs = {key: (current.get(key), earlier.get(key)) for key in sorted({*current, *earlier})}
    return {key: pair for key, pair in pairs.items() if pair[0] != pair[1] and key not in THROTTLES}


def _is_replaced(earlier: MetadataImage, current: MetadataImage, selection: Selection, name: str) -> bool:
    keys = (earlier.topics.key_of(name), current.topics.key_of(name))
    return None not in keys and keys[0] != keys[1] and not selection.names_topic(name)


def _plan_topics(
    plan: Plan,
    earlier: MetadataImage,
    current: MetadataImage,
    selection: Selection,
    defaults: Sequence[Values],
) -> None:
    for _, _, name in sorted(selection.resources):
        is_new = earlier.topics.key_of(name) is None and current.topics.key_of(name) is not None
        if is_new and selection.names_topic(name) and selection.has_topic(name):
            plan.warnings.append(
                f"topic {name} did not exist in the earlier state, so its configs stay. "
                "If it was deleted and created again, choose a state before the deletion"
            )
    for name in filter(selection.has_topic, earlier.topics.names()):
        topic, now, then = (
            current.topics.by_name(name),
            current.configs.of(TOPIC, name),
            earlier.configs.of(TOPIC, name),
        )
        if topic is None:
            plan.deleted_topics.append(name)
        elif changes := _changes(now, then):
            step = TopicStep(name, topic.id, changes)
            risks = [*dict.fromkeys(topic_risks(now, then, changes, defaults))]
            if _is_replaced(earlier, current, selection, name):
                plan.left_out.append((step, _ANOTHER_ID))
            elif risks and not selection.accepts_risks:
                plan.left_out.append((step, f"{'; '.join(risks)}. {_ACCEPT}"))
            else:
                plan.steps.append(step)
                plan.warnings += [f"topic {name}: {risk}" for risk in risks]


def _plan_acls(plan: Plan, earlier: MetadataImage, current: MetadataImage, selection: Selection) -> None:
    then, now = set(earlier.acls.ids), set(current.acls.ids)
    existing, to_add, to_remove = ByScope(now), list[Acl](), list[Acl]()
    # The cluster's ACLs end each phase, so that the operator keeps its rights as long as possible.
    for acl in sorted(
        then ^ now, key=lambda acl: (acl.resource_type == Resource.CLUSTER, attrs.astuple(acl))
    ):
        step, scope = AclStep(acl, adds=acl in then), Scope.of(acl)
        if not (selection.has_acl(acl) and (step.adds or selection.removes_added_acls)):
            if not step.adds and (selection.has_acl(acl) or acl.permission_type == Permission.DENY):
                plan.kept_acls.append(acl)
        elif (
            scope.type == Resource.TOPIC
            and not scope.is_prefix
            and _is_replaced(earlier, current, selection, scope.name)
        ):
            plan.left_out.append((step, _ANOTHER_ID))
        elif scope.type == Resource.CLUSTER and not existing.covers(scope) and not selection.accepts_risks:
            why = f"{_OPEN}, the cluster's first ACL locks out everybody else, even brokers that are not super users"
            plan.left_out.append((step, f"{why}. {_ACCEPT}"))
        else:
            (to_add if step.adds else to_remove).append(acl)
    steps, unsafe = ordered_steps(then, now, to_add, to_remove)
    plan.steps += steps
    for step, other in unsafe.items():
        action = "restores" if other in then else "removes"
        why = f"this could grant new access, unless the selection also {action} {acl_sentence(other)}"
        plan.left_out.append((step, why))
    plan.warnings += _default_access_warnings(steps, existing, ByScope(now ^ {step.acl for step in steps}))


def _default_access_warnings(steps: Sequence[AclStep], before: ByScope, after: ByScope) -> Iterator[str]:
    for adds, others, effect in (
        (True, before, "a first ACL locks everybody else out of"),
        (False, after, "removing the last ACL gives everybody access to"),
    ):
        scopes = {Scope.of(step.acl) for step in steps if step.adds is adds}
        names = [
            f"{Resource(scope.type).name.lower()} {scope.name}{'*' if scope.is_prefix else ''}"
            for scope in sorted(scopes)
            if not others.covers(scope)
        ]
        if names:
            yield f"{_OPEN}, {effect} {first_names(names)}"
