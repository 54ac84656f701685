"""Applies the built-in authorizer's rules to a cluster's ACLs and the settings of its nodes (pure).

Where a setting, a node's release or the client's host is unknown, the rules run for every possible value. A verdict is
definite only if all of them give the same result.
"""

import enum
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache, cached_property
from itertools import chain
from typing import Final, NamedTuple

import attrs

from quorate.admin.text.acl_text import acl_sentence
from quorate.admin.text.wording import node_names
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.hosts import java_spelling, sample_addresses
from quorate.metadata.acls.index import AclIndex, Caller, decided_operations
from quorate.metadata.acls.permissions import (
    CLUSTER_NAME,
    WILDCARD,
    WILDCARD_PRINCIPAL,
    Acl,
    Operation,
    Pattern,
    Permission,
    Resource,
)
from quorate.server.access.authorizer import STANDARD_AUTHORIZER

_FORWARDED: Final = frozenset({
    Operation.CREATE, Operation.DELETE, Operation.ALTER, Operation.ALTER_CONFIGS, Operation.CLUSTER_ACTION,
    Operation.CREATE_TOKENS,
})  # fmt: skip
_SHOWN_HOST_ACLS: Final = 5
_PROBED_TOPIC: Final = "hardcode"
"""Kafka's `authorizeByResourceType` tries this name first, which lets in super users and the default."""
_ANY_SUFFIX: Final = "\0"
"""No ACL has a name with it, so a prefix with it stands for the other names that begin so."""


class Right(NamedTuple):
    """An operation on one resource."""

    operation: Operation
    resource: Resource
    name: str

    @property
    def is_forwarded(self) -> bool:
        """Whether brokers pass some request that needs this right to the active controller."""
        if self.resource is Resource.GROUP:
            return self.operation is Operation.ALTER_CONFIGS
        describes_quorum = self.resource is Resource.CLUSTER and self.operation is Operation.DESCRIBE
        return describes_quorum or self.operation in _FORWARDED

    @property
    def alternatives(self) -> tuple[Right, ...]:
        """The rights of which one suffices. Create or Delete on the cluster covers every topic, despite a DENY."""
        if self.resource is Resource.TOPIC and self.operation in (Operation.CREATE, Operation.DELETE):
            return self, Right(self.operation, Resource.CLUSTER, CLUSTER_NAME)
        return (self,)

    @property
    def follows_from_any_write(self) -> bool:
        """Whether Write on any topic suffices too, as for an idempotent producer since Kafka 2.8."""
        return self.operation is Operation.IDEMPOTENT_WRITE and self.resource is Resource.CLUSTER

    def acl_filters(self, principal: str) -> list[AclFilter]:
        """Selects all ACLs that can decide this right for the principal."""
        filters = [right.acl_filter for right in self.alternatives]
        if self.follows_from_any_write:
            filters.append(_write_to(_PROBED_TOPIC).acl_filter)
            principals = principal, WILDCARD_PRINCIPAL
            filters += (AclFilter(resource_type=Resource.TOPIC, principal=name) for name in principals)
        return filters

    @property
    def acl_filter(self) -> AclFilter:
        """Selects all ACLs of the resource. Those of other principals decide whether the default applies."""
        return AclFilter(resource_type=self.resource, resource_name=self.name, pattern_type=Pattern.MATCH)


class HostMatching(enum.Enum):
    """How a node compares the host of an ACL with a client's address."""

    TEXT = enum.auto()
    """Kafka up to 4.3 knows only addresses in Java's spelling."""
    NETWORKS = enum.auto()
    """Kafka 4.4.0 also knows networks (KIP-1276)."""
    ANY_SPELLING = enum.auto()
    """Quorate, and Kafka from 4.4.1, also know every spelling of an address."""

    def ignores(self, host: str) -> bool:
        if "/" in host:
            return self is HostMatching.TEXT
        return self is not HostMatching.ANY_SPELLING and host != java_spelling(host)


class Deletion(enum.StrEnum):
    """The requests that need Delete on a topic. Only the first also accepts Delete on the cluster."""

    TOPIC = "DeleteTopics"
    RECORDS = "DeleteRecords"


@attrs.frozen(kw_only=True)
class Settings:
    """A node's settings of authorization. None is a value that is unknown."""

    authorizer: str | None = None
    """The class, which is empty if the node has no authorizer."""
    super_users: frozenset[str] | None = None
    allow_if_no_acl: bool | None = None
    host_matching: frozenset[HostMatching] = frozenset(HostMatching)
    """Each one that the node's release may have."""


@attrs.frozen
class Nodes:
    """The settings of the nodes that authorize requests, by id. The id None stands for nodes that were not found."""

    brokers: Mapping[int | None, Settings]
    controllers: Mapping[int | None, Settings]

    @property
    def may_be_open(self) -> bool:
        """Whether some node may allow every client to use a resource without ACLs."""
        nodes = (*self.brokers.values(), *self.controllers.values())
        return any(node.authorizer != "" and node.allow_if_no_acl is not False for node in nodes)

    def may_ignore(self, host: str) -> bool:
        """Tells whether some node may ignore the ACLs for this host."""
        nodes = (*self.brokers.values(), *self.controllers.values())
        return any(matching.ignores(host) for matching in _host_matchings(nodes))


class Verdict(enum.StrEnum):
    """Whether an operation is allowed."""

    ALLOWED = "allowed"
    DENIED = "denied"
    DENIED_UNLESS_SUPER_USER = "denied-unless-super-user"
    DIFFERS = "differs"
    """Some nodes allow it, and others do not."""
    UNKNOWN = "unknown"


class Cause(enum.StrEnum):
    """What decides a verdict, or keeps it unknown."""

    ACL = "acl"
    SUPER_USER = "super-user"
    NO_ALLOW = "no-allow"
    DEFAULT = "default"
    NO_AUTHORIZER = "no-authorizer"
    HOST = "host"
    RELEASE = "release"
    HIDDEN_DEFAULT = "hidden-default"
    OTHER_AUTHORIZER = "other-authorizer"
    UNREAD_SETTINGS = "unread-settings"


@attrs.frozen
class Reason:
    """A verdict, and its cause."""

    verdict: Verdict
    cause: Cause
    text: str
    acls: tuple[Acl, ...] = ()


@attrs.frozen
class Ruling:
    """The reason that some nodes share."""

    reason: Reason
    brokers: Sequence[int | None]
    controllers: Sequence[int | None]

    @property
    def node_names(self) -> str:
        roles = (("broker", "the brokers", self.brokers), ("controller", "the controller", self.controllers))
        return " and ".join(
            unlisted if None in ids else node_names(noun, [id for id in ids if id is not None])
            for noun, unlisted, ids in roles
            if ids
        )


@attrs.frozen(kw_only=True)
class Answer:
    """What the nodes decide about one right."""

    right: Right
    rulings: Sequence[Ruling]
    by_acls: Reason
    """The verdict without super users, if a resource without ACLs is closed."""
    request: Deletion | None = None
    """It is set if the answer does not hold for all requests that need the right."""

    @property
    def verdict(self) -> Verdict:
        verdicts = {ruling.reason.verdict for ruling in self.rulings}
        if len(verdicts) == 1:
            return verdicts.pop()
        if Verdict.UNKNOWN in verdicts:
            return Verdict.UNKNOWN
        return Verdict.DIFFERS if Verdict.ALLOWED in verdicts else Verdict.DENIED_UNLESS_SUPER_USER


class _Case(NamedTuple):
    right: Right
    request: Deletion | None
    if_no_acl: bool


_NO_ALLOW: Final = Reason(Verdict.DENIED, Cause.NO_ALLOW, "the resource has ACLs, but none allows this")
_CLOSED: Final = Reason(Verdict.DENIED, Cause.DEFAULT, "the resource has no ACL, and the default is to deny")


@attrs.frozen(slots=False)
class AccessCheck:
    """Answers questions about one client. `acls` must include those that the rights' `acl_filters` select."""

    principal: str
    host: str | None
    acls: Collection[Acl]
    nodes: Nodes

    def answers(self, right: Right) -> list[Answer]:
        """Returns one answer, or two if a topic may be deleted and its records may not, or the reverse."""
        answer = self.answer(right)
        if right.operation is not Operation.DELETE or right.resource is not Resource.TOPIC:
            return [answer]
        of_records = self.answer(right, Deletion.RECORDS)
        if of_records.verdict is answer.verdict:
            return [answer]
        return [attrs.evolve(answer, request=Deletion.TOPIC), of_records]

    def answer(self, right: Right, request: Deletion | None = None) -> Answer:
        @cache
        def by_acls(matchings: frozenset[HostMatching], if_no_acl: bool) -> Reason:
            return self._by_acls(_Case(right, request, if_no_acl), matchings)

        brokers = self.nodes.brokers
        is_forwarded = right.is_forwarded and request is not Deletion.RECORDS
        controllers = self.nodes.controllers if is_forwarded or not brokers else {}
        groups: dict[Reason, tuple[list[int | None], list[int | None]]] = {}
        for role, nodes in enumerate((brokers, controllers)):
            for id, settings in nodes.items():
                closed, opened = (by_acls(settings.host_matching, value) for value in (False, True))
                groups.setdefault(self._at_node(settings, closed, opened), ([], []))[role].append(id)
        return Answer(
            right=right,
            rulings=[Ruling(reason, *ids) for reason, ids in groups.items()],
            by_acls=by_acls(_host_matchings((*brokers.values(), *controllers.values())), False),
            request=request,
        )

    def _at_node(self, settings: Settings, closed: Reason, opened: Reason) -> Reason:
        if settings.authorizer is None:
            return Reason(Verdict.UNKNOWN, Cause.UNREAD_SETTINGS, "the settings could not be read")
        if not settings.authorizer:
            return Reason(Verdict.ALLOWED, Cause.NO_AUTHORIZER, "no authorizer is configured")
        if settings.authorizer != STANDARD_AUTHORIZER:
            return Reason(Verdict.UNKNOWN, Cause.OTHER_AUTHORIZER, f"the authorizer is {settings.authorizer}")
        if self.principal in (settings.super_users or ()):
            return Reason(Verdict.ALLOWED, Cause.SUPER_USER, f"{self.principal} is in super.users")
        if settings.allow_if_no_acl is None and closed.verdict is not opened.verdict:
            return Reason(
                Verdict.UNKNOWN, Cause.HIDDEN_DEFAULT, "allow.everyone.if.no.acl.found is set, but hidden"
            )
        reason = opened if settings.allow_if_no_acl else closed
        if reason.verdict is Verdict.DENIED and settings.super_users is None:
            return attrs.evolve(reason, verdict=Verdict.DENIED_UNLESS_SUPER_USER)
        return reason

    def _by_acls(self, case: _Case, matchings: Collection[HostMatching]) -> Reason:
        reasons = [self._at_release(case, matching) for matching in HostMatching if matching in matchings]
        if len({reason.verdict for reason in reasons}) == 1:
            return reasons[0]
        deciding = dict.fromkeys(acl for reason in reasons for acl in reason.acls)
        acls = [acl for acl in deciding if any(matching.ignores(acl.host) for matching in matchings)]
        text = "it depends on the release of Kafka, which may ignore an ACL's host"
        return Reason(Verdict.UNKNOWN, Cause.RELEASE, text, tuple(acls[:_SHOWN_HOST_ACLS]))

    def _at_release(self, case: _Case, matching: HostMatching) -> Reason:
        reasons = [self._from_host(_as_matched(caller, matching), case) for caller in self._callers]
        if len({reason.verdict for reason in reasons}) == 1:
            # A reason that holds for every host explains more than an ACL for one of them.
            return min(reasons, key=lambda reason: any(acl.host != WILDCARD for acl in reason.acls))
        deciding = dict.fromkeys(acl for reason in reasons for acl in reason.acls)
        acls = sorted(deciding, key=lambda acl: acl.host == WILDCARD)[:_SHOWN_HOST_ACLS]
        return Reason(
            Verdict.UNKNOWN, Cause.HOST, "it depends on the client's address; add --host", tuple(acls)
        )

    def _from_host(self, caller: Caller, case: _Case) -> Reason:
        right = case.right
        first, *others = (right,) if case.request is Deletion.RECORDS else right.alternatives
        if right.follows_from_any_write:
            others += map(_write_to, self._writable_names(caller))
        reason = self._decide(caller, first, if_no_acl=case.if_no_acl)
        reasons = chain([reason], (self._decide(caller, other, if_no_acl=case.if_no_acl) for other in others))
        allowing = next((each for each in reasons if each.verdict is Verdict.ALLOWED), reason)
        if right.follows_from_any_write and allowing is not reason:
            cause = allowing.text if allowing.acls else "allow.everyone.if.no.acl.found is true"
            return attrs.evolve(allowing, text=f"Write on any topic suffices: {cause}")
        return allowing

    def _writable_names(self, caller: Caller) -> Iterator[str]:
        """Yields topic names, of which the caller may write to one if it may write to any."""
        for acl in (acl for client in caller.rule_keys for acl in self._own_acls.get(client, ())):
            is_allowing = acl.permission_type == Permission.ALLOW
            if acl.resource_type != Resource.TOPIC or not is_allowing:
                continue
            if acl.pattern_type == Pattern.PREFIXED:
                yield acl.resource_name + _ANY_SUFFIX
            else:
                yield _ANY_SUFFIX if acl.resource_name == WILDCARD else acl.resource_name
        yield _PROBED_TOPIC

    def _decide(self, caller: Caller, right: Right, *, if_no_acl: bool) -> Reason:
        decision = self._index.decide(caller, *right, if_no_acl=if_no_acl)
        if decision.forbidden_by is not None:
            return _decided_by(decision.forbidden_by, Verdict.DENIED)
        if not decision.allowed:
            return _NO_ALLOW if self._is_listed(caller, right) else _CLOSED
        own = (acl for client in caller.rule_keys for acl in self._own_acls.get(client, ()))
        if allowing := sorted(_allowing(own, right), key=lambda acl: acl.operation != right.operation):
            return _decided_by(allowing[0], Verdict.ALLOWED)
        subject = "the cluster" if right.resource is Resource.CLUSTER else "the resource"
        text = f"{subject} has no ACL, and allow.everyone.if.no.acl.found is true"
        return Reason(Verdict.ALLOWED, Cause.DEFAULT, text)

    def _is_listed(self, caller: Caller, right: Right) -> bool:
        """Tells whether the resource of a denied right has any ACL. If not, the default could allow it."""
        return not self._index.decide(caller, *right, if_no_acl=True).allowed

    @cached_property
    def _index(self) -> AclIndex:
        return AclIndex.EMPTY.changed((), self.acls)

    @cached_property
    def _own_acls(self) -> Mapping[tuple[str, str], Sequence[Acl]]:
        """The ACLs that apply to the principal, by their principal and host."""
        acls: dict[tuple[str, str], list[Acl]] = {}
        for acl in self.acls:
            if acl.principal in (self.principal, WILDCARD_PRINCIPAL):
                acls.setdefault((acl.principal, acl.host), []).append(acl)
        return acls

    @cached_property
    def _callers(self) -> Sequence[Caller]:
        hosts = [self.host] if self.host else sample_addresses(host for _, host in self._own_acls)
        return [self._index.caller(self.principal, host) for host in hosts]


def _write_to(topic: str) -> Right:
    return Right(Operation.WRITE, Resource.TOPIC, topic)


def _host_matchings(nodes: Iterable[Settings]) -> frozenset[HostMatching]:
    matchings = (node.host_matching for node in nodes if node.authorizer != "")
    return frozenset(chain(*matchings)) or frozenset({HostMatching.ANY_SPELLING})


def _as_matched(caller: Caller, matching: HostMatching) -> Caller:
    """Keeps the ignored ACLs from matching. Their resource still has ACLs, so the default does not apply."""
    keys = tuple((principal, host) for principal, host in caller.rule_keys if not matching.ignores(host))
    return attrs.evolve(caller, rule_keys=keys)


def _allowing(acls: Iterable[Acl], right: Right) -> Iterator[Acl]:
    for acl in filter(right.acl_filter.matches, acls):
        if acl.permission_type == Permission.ALLOW and right.operation in decided_operations(acl):
            yield acl


def _decided_by(acl: Acl, verdict: Verdict) -> Reason:
    return Reason(verdict, Cause.ACL, acl_sentence(acl), (acl,))
