"""Plans a restore from two metadata images and a selection: its steps in order, and what it leaves out (pure)."""

import functools
import uuid
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import attrs

from quorate.admin.client.config_losses import Values
from quorate.admin.text.acl_text import acl_sentence
from quorate.admin.text.wording import first_names
from quorate.metadata.acls.permissions import Acl, Permission, Resource
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.guardrails import Violation
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.settings import QuotaKey
from quorate.metadata.records.redaction import is_secret_config
from quorate.procedures.undo.acl_order import AclStep, ByScope, Scope, ordered_steps
from quorate.procedures.undo.broker_defaults import changed_defaults, default_risks
from quorate.procedures.undo.exclusions import Exclusion, exclusion
from quorate.procedures.undo.guardrail_check import violation
from quorate.procedures.undo.selection import Item, Selection, SingleChange
from quorate.procedures.undo.topic_risks import topic_risks

ALLOW_EVERYONE: Final = "allow.everyone.if.no.acl.found"
_ACCEPT: Final = "To restore it anyway, add --accept-risks"
_ANOTHER_ID: Final = "the topic has another id now"
_NEW_TOPIC: Final = "the topic did not exist before, and a restore removes no topic"
_TWICE: Final = "its batch has changed it twice, so the state in between was never in effect"


@attrs.frozen(kw_only=True)
class NodeSettings:
    """What the nodes have told of their own configuration."""

    defaults: Sequence[Values] = ()
    """As for `topic_risks`."""
    static: Mapping[str, Values] = attrs.Factory(dict)
    """What a topic would inherit without any dynamic config, by the id of each broker that has told."""
    allows_everyone: bool | None = None
    """The active controller's allow.everyone.if.no.acl.found, or None if it is unknown."""
    is_closed: bool = False
    """Whether that key is known to be false on all brokers too, which decide on topics and groups."""
    ignores_guardrails: bool = False
    """Whether the active controller is known to be a Kafka controller."""


type Changes = Mapping[str, tuple[Any, Any]]
"""The current and the earlier value of each key. None means that it is not set."""


class TopicStep(NamedTuple):
    name: str
    id: uuid.UUID | None
    changes: Changes


class BrokerStep(NamedTuple):
    """A change of one broker's defaults, or with the empty name, of those of all brokers."""

    name: str
    changes: Changes


class QuotaStep(NamedTuple):
    entity: QuotaKey
    changes: Changes


type Step = TopicStep | BrokerStep | QuotaStep | AclStep


def items_of(step: Step) -> list[Item]:
    return [(step.acl, None)] if isinstance(step, AclStep) else [(_owner(step), key) for key in step.changes]


def _owner(step: TopicStep | BrokerStep | QuotaStep) -> Any:
    if isinstance(step, QuotaStep):
        return step.entity
    return TOPIC if isinstance(step, TopicStep) else BROKER, step.name


@attrs.define
class Plan:
    steps: list[Step] = attrs.Factory(list)
    left_out: list[tuple[Step, str]] = attrs.Factory(list)
    """The selected changes that are not undone, each with the reason, which may be an `Exclusion`."""
    violations: list[tuple[TopicStep | BrokerStep, Violation]] = attrs.Factory(list)
    """The steps that a guardrail is expected to refuse, including those that are left out for a risk."""
    risks: list[str] = attrs.Factory(list)
    """The risks that need --accept-risks, whether it is given or not."""
    deleted_topics: list[str] = attrs.Factory(list)
    kept_acls: list[Acl] = attrs.Factory(list)
    """The added ACLs that stay: the selected ones, and every DENY."""
    warnings: list[str] = attrs.Factory(list)

    def is_empty(self) -> bool:
        return not (self.steps or self.left_out or self.deleted_topics)


def plan_restore(
    earlier: MetadataImage,
    current: MetadataImage,
    selection: Selection,
    settings: NodeSettings,
    change: SingleChange | None = None,
) -> Plan:
    """Plans the restore. ACLs come last, because they can take the operator's own rights away.

    With `change`, only its items are restored, and `earlier` is the whole state before its batch.
    """
    planner = _Planner(earlier, current, selection, settings, change)
    planner.plan_brokers()
    planner.plan_topics()
    planner.plan_quotas()
    if selection.has_acls() and (change is None or change.acls):
        planner.plan_acls()
        if change:
            planner.leave_out_repeated_acls(change)
    return planner.plan


def all_steps(
    earlier: MetadataImage, current: MetadataImage, change: SingleChange | None = None
) -> list[Step]:
    """Returns every change that a selection could restore, whether it is safe or not."""
    brokers = sorted({*earlier.configs.names(BROKER), *current.configs.names(BROKER)})
    plan = plan_restore(earlier, current, Selection(everything=True, brokers=brokers), NodeSettings(), change)
    return [*plan.steps, *(step for step, why in plan.left_out if not isinstance(why, Exclusion))]


def _restored(current: Mapping[str, Any], changes: Changes) -> dict[str, Any]:
    values = {**current, **{key: then for key, (_, then) in changes.items()}}
    return {key: value for key, value in values.items() if value is not None}


@attrs.define
class _Planner:
    earlier: MetadataImage
    current: MetadataImage
    selection: Selection
    settings: NodeSettings
    change: SingleChange | None
    plan: Plan = attrs.Factory(Plan)

    @property
    def _before(self) -> MetadataImage:
        """The image that has the earlier topics."""
        return self.change.before if self.change else self.earlier

    def _changes(self, owner: Any, now: Mapping[str, Any], then: Mapping[str, Any]) -> Changes:
        """Returns the differences of a config resource or a quota entity, as far as they are to be undone."""
        keys: Collection[str] = {*now, *then}
        if self.change:
            keys = then = self.change.previous.get(owner, {})
        pairs = {key: (now.get(key), then.get(key)) for key in sorted(keys)}
        return {key: pair for key, pair in pairs.items() if pair[0] != pair[1]}

    def _restorable_part[Kind: (TopicStep, BrokerStep, QuotaStep)](self, step: Kind) -> Kind:
        """Leaves out each key that cannot return, with its reason, and returns the rest of the step."""
        by_reason: defaultdict[str | None, dict[str, Any]] = defaultdict(dict)
        for key, (now, then) in step.changes.items():
            why = self._why_outdated((_owner(step), key))
            if not isinstance(step, QuotaStep):
                why = why or self._why_config_stays(_owner(step), key, then)
            by_reason[why][key] = now, then
        self.plan.left_out += [(step._replace(changes=part), why) for why, part in by_reason.items() if why]
        return step._replace(changes=by_reason[None])

    def _why_config_stays(self, resource: tuple[int, str], key: str, then: str | None) -> str | None:
        if excluded := exclusion(self.current, resource, key, then):
            return excluded
        is_hidden = self.change is not None and is_secret_config(resource[0], key)
        return "its earlier value is hidden. Restore it with --at" if is_hidden else None

    def _why_outdated(self, item: Item) -> str | None:
        offset = self.change.changed_again.get(item) if self.change else None
        return None if offset is None else f"it has changed again, at offset {offset}"

    def _why_another_topic(self, name: str) -> str | None:
        """Returns why nothing of a topic is restored, if it was deleted and created again."""
        if self.change is not None:
            return f"{_ANOTHER_ID}, so it is another topic" if self._has_another_id(name) else None
        is_left_out = self._has_another_id(name) and not self.selection.names_topic(name)
        return f"{_ANOTHER_ID}. To restore it anyway, name it with --topic" if is_left_out else None

    def _has_another_id(self, name: str) -> bool:
        keys = (self._before.topics.key_of(name), self.current.topics.key_of(name))
        return None not in keys and keys[0] != keys[1]

    def _add_risky(self, step: TopicStep | BrokerStep, risks: Sequence[str], advice: str = "") -> bool:
        """Adds the step, or leaves it out if it has a risk that is not accepted. Returns whether it is added."""
        self.plan.risks += risks
        values = {key: then for key, (_, then) in step.changes.items()}
        if not self.settings.ignores_guardrails and (broken := violation(self.current, _owner(step), values)):
            self.plan.violations.append((step, broken))
        if risks and not self.selection.accepts_risks:
            self.plan.left_out.append((step, f"{'; '.join(risks)}. {advice}{_ACCEPT}"))
            return False
        self.plan.steps.append(step)
        return True

    def _selected_brokers(self) -> Collection[str]:
        """A single change selects its brokers by itself, unless they would share the run with other configs."""
        selection = self.selection
        if self.change is None or not selection.has_topic("*") or selection.brokers:
            return selection.brokers
        names = self.change.names(BROKER)
        is_alone = not self.change.names(TOPIC) and ("" not in names or len(names) == 1)
        return names if is_alone and selection.everything else ()

    def plan_brokers(self) -> None:
        for name in sorted(self._selected_brokers()):
            now, then = (image.configs.of(BROKER, name) for image in (self.current, self.earlier))
            step = self._restorable_part(BrokerStep(name, self._changes((BROKER, name), now, then)))
            if step.changes:
                values = _restored(now, step.changes)
                risks = default_risks(self.current, name, values, self.settings.static)
                if self._add_risky(step, risks, self._topics_first(step)):
                    self.plan.warnings += risks

    def _topics_first(self, step: BrokerStep) -> str:
        """Returns advice if a topic inherits one of these defaults only because it has lost its own value."""
        keys = changed_defaults(step.changes)
        for (kind, name), then in () if self.change else self.earlier.configs.unordered():
            is_lost = kind == TOPIC and not keys.isdisjoint({*then} - {*self.current.configs.of(TOPIC, name)})
            if is_lost and self.current.topics.key_of(name):
                return f"Topic {name} had a value of its own, so restore the topics' configs first. "
        return ""

    def _defaults_first(self, changes: Changes) -> str:
        """Returns advice if a topic would inherit a default that has changed too."""
        removed = {key for key, (_, then) in changes.items() if then is None}
        for name, keys in self._changed_defaults.items():
            if removed & keys:
                option = f"--broker {name}" if name else "--broker-defaults"
                return f"The default that it would inherit has changed too, so restore that first, with {option}. "
        return ""

    @functools.cached_property
    def _changed_defaults(self) -> Mapping[str, set[str]]:
        """The topic configs with a risk whose defaults have changed, by broker."""
        changed = {}
        for name in () if self.change else ("", *map(str, self.current.cluster.brokers)):
            now, then = (image.configs.of(BROKER, name) for image in (self.current, self.earlier))
            changed[name] = changed_defaults(self._changes((BROKER, name), now, then))
        return changed

    def plan_topics(self) -> None:
        selection, plan = self.selection, self.plan
        for _, _, name in sorted(selection.resources):
            is_new = self._before.topics.key_of(name) is None and self.current.topics.key_of(name) is not None
            if is_new and selection.names_topic(name) and selection.has_topic(name) and not self.change:
                keys = ", ".join(sorted(self.current.configs.of(TOPIC, name)))
                plan.warnings.append(
                    f"topic {name} did not exist in the earlier state, so its configs stay{keys and f': {keys}'}. "
                    "If it was deleted and created again, choose a state before the deletion"
                )
        names = self._before.topics.names()
        if self.change:
            changed = {key for kind, key in self.change.subjects if kind == "topic"}
            names = sorted({*changed, *self.change.names(TOPIC)})
        for name in filter(selection.has_topic, names):
            topic, now = self.current.topics.by_name(name), self.current.configs.of(TOPIC, name)
            if topic is None and self._before.topics.key_of(name):
                plan.deleted_topics.append(name)
            elif changes := self._changes((TOPIC, name), now, self.earlier.configs.of(TOPIC, name)):
                self._plan_topic(TopicStep(name, topic.id if topic else None, changes), now)

    def _plan_topic(self, step: TopicStep, now: Values) -> None:
        is_new = self._before.topics.key_of(step.name) is None
        if why := _NEW_TOPIC if is_new else self._why_another_topic(step.name):
            self.plan.left_out.append((step, why))
            return
        step = self._restorable_part(step)
        if not step.changes:
            return
        restored = _restored(now, step.changes)
        risks = [*dict.fromkeys(topic_risks(now, restored, step.changes, self.settings.defaults))]
        if self._add_risky(step, risks, self._defaults_first(step.changes) if risks else ""):
            self.plan.warnings += [f"topic {step.name}: {risk}" for risk in risks]
        if self._has_another_id(step.name):
            self.plan.warnings.append(
                f"topic {step.name} was deleted and created again, so it is another topic"
            )

    def plan_quotas(self) -> None:
        entities = {*self.earlier.quotas.unordered(), *self.current.quotas.unordered()}
        if self.change:
            entities = {key for kind, key in self.change.subjects if kind == "quota"}
        for entity in filter(self.selection.has_entity, sorted(entities, key=repr)):
            changes = self._changes(entity, self.current.quotas.of(entity), self.earlier.quotas.of(entity))
            step = self._restorable_part(QuotaStep(entity, changes))
            if step.changes:
                self.plan.steps.append(step)

    def _selected_acls(self, then: set[Acl], now: set[Acl]) -> Iterator[AclStep]:
        """Yields the selected differences. The cluster's come last, so that the operator keeps its rights longest."""
        different = then ^ now
        if self.change:
            different = {acl for acl in different & self.change.acls if self._was_in_effect(acl)}
        removes = self.selection.removes_added_acls or self.change is not None
        for acl in sorted(
            different, key=lambda acl: (acl.resource_type == Resource.CLUSTER, attrs.astuple(acl))
        ):
            step, is_selected = AclStep(acl, adds=acl in then), self.selection.has_acl(acl)
            if is_selected and (step.adds or removes):
                yield step
            elif not step.adds and (is_selected or acl.permission_type == Permission.DENY):
                self.plan.kept_acls.append(acl)

    def _was_in_effect(self, acl: Acl) -> bool:
        """Whether an ACL had the same state before the single change as before that change's batch."""
        return (acl in self._before.acls.ids) == (acl in self.earlier.acls.ids)

    def leave_out_repeated_acls(self, change: SingleChange) -> None:
        for acl in sorted(filter(self.selection.has_acl, change.acls), key=attrs.astuple):
            step = AclStep(acl, adds=acl in change.before.acls.ids)
            if not self._was_in_effect(acl) and step.adds != (acl in self.current.acls.ids):
                self.plan.left_out.append((step, _TWICE))

    def plan_acls(self) -> None:
        plan, allows_everyone = self.plan, self.settings.allows_everyone
        then, now = set(self.earlier.acls.ids), set(self.current.acls.ids)
        existing, to_add, to_remove = ByScope(now), list[Acl](), list[Acl]()
        condition = f"with {ALLOW_EVERYONE}=true" if allows_everyone else f"if {ALLOW_EVERYONE} is true"
        for step in self._selected_acls(then, now):
            scope = Scope.of(step.acl)
            is_of_topic = scope.type == Resource.TOPIC and not scope.is_prefix
            why = self._why_outdated((step.acl, None)) or (
                is_of_topic and self._why_another_topic(scope.name)
            )
            is_first = scope.type == Resource.CLUSTER and not existing.covers(scope)
            if not why and is_first and allows_everyone is not False:
                effect = (
                    "the cluster's first ACL locks out everybody else, even brokers that are not super users"
                )
                plan.risks.append(f"{condition}, {effect}")
                why = None if self.selection.accepts_risks else f"{plan.risks[-1]}. {_ACCEPT}"
            if why:
                plan.left_out.append((step, why))
            else:
                (to_add if step.adds else to_remove).append(step.acl)
        steps, unsafe = ordered_steps(then, now, to_add, to_remove, is_closed=self.settings.is_closed)
        plan.steps += steps
        for step, other in unsafe.items():
            action = "restores" if other in then else "removes"
            unless = "a restore with --at first" if self.change else "the selection also"
            plan.left_out.append(
                (step, f"this could grant new access, unless {unless} {action} {acl_sentence(other)}")
            )
        if not self.settings.is_closed:
            after = ByScope(now ^ {step.acl for step in steps})
            if allows_everyone is False:
                steps = [step for step in steps if step.acl.resource_type != Resource.CLUSTER]
                condition = f"if a broker has {ALLOW_EVERYONE}=true"
            plan.warnings += [
                f"{condition}, {text}" for text in _default_access_warnings(steps, existing, after)
            ]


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
            yield f"{effect} {first_names(names)}"
