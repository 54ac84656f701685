"""Applies the built-in authorizer's rules to a cluster's ACLs and the settings of its nodes (pure).

Where a setting or the client's host is unknown, the rules run for every possible value. A verdict is definite only if
all of them give the same result.
"""

import enum
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Final, NamedTuple

import attrs

from quorate.admin.text.acl_text import acl_sentence
from quorate.admin.text.wording import node_names
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.hosts import sample_addresses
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
    def acl_filter(self) -> AclFilter:
        """Selects all ACLs of the resource. Those of other principals decide whether the default applies."""
        return AclFilter(resource_type=self.resource, resource_name=self.name, pattern_type=Pattern.MATCH)


@attrs.frozen(kw_only=True)
class Settings:
    """A node's settings of authorization. None is a value that is unknown."""

    authorizer: str | None = None
    """The class, which is empty if the node has no authorizer."""
    super_users: frozenset[str] | None = None
    allow_if_no_acl: bool | None = None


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

    @property
    def verdict(self) -> Verdict:
        verdicts = {ruling.reason.verdict for ruling in self.rulings}
        if len(verdicts) == 1:
            return verdicts.pop()
        if Verdict.UNKNOWN in verdicts:
            return Verdict.UNKNOWN
        return Verdict.DIFFERS if Verdict.ALLOWED in verdicts else Verdict.DENIED_UNLESS_SUPER_USER


_NO_ALLOW: Final = Reason(Verdict.DENIED, Cause.NO_ALLOW, "the resource has ACLs, but none allows this")
_CLOSED: Final = Reason(Verdict.DENIED, Cause.DEFAULT, "the resource has no ACL, and the default is to deny")


@attrs.frozen(slots=False)
class AccessCheck:
    """Answers questions about one client. `acls` must include those that the filters of all alternatives select."""

    principal: str
    host: str | None
    acls: Collection[Acl]
    nodes: Nodes

    def answer(self, right: Right) -> Answer:
        closed, opened = (self._by_acls(right, if_no_acl=value) for value in (False, True))
        brokers = self.nodes.brokers
        controllers = self.nodes.controllers if right.is_forwarded or not brokers else {}
        groups: dict[Reason, tuple[list[int | None], list[int | None]]] = {}
        for role, nodes in enumerate((brokers, controllers)):
            for id, settings in nodes.items():
                groups.setdefault(self._at_node(settings, closed, opened), ([], []))[role].append(id)
        rulings = [Ruling(reason, *ids) for reason, ids in groups.items()]
        return Answer(right=right, rulings=rulings, by_acls=closed)

    def depends_on_cluster(self, right: Right) -> bool:
        """Tells whether, for some host, only an alternative on the cluster allows the right."""
        return any(
            self._from_host(caller, right, if_no_acl=if_no_acl).verdict
            is not self._decide(caller, right, if_no_acl=if_no_acl).verdict
            for caller in self._callers
            for if_no_acl in {False, self.nodes.may_be_open}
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

    def _by_acls(self, right: Right, *, if_no_acl: bool) -> Reason:
        reasons = [self._from_host(caller, right, if_no_acl=if_no_acl) for caller in self._callers]
        if len({reason.verdict for reason in reasons}) == 1:
            # A reason that holds for every host explains more than an ACL for one of them.
            return min(reasons, key=lambda reason: any(acl.host != WILDCARD for acl in reason.acls))
        deciding = dict.fromkeys(acl for reason in reasons for acl in reason.acls)
        acls = sorted(deciding, key=lambda acl: acl.host == WILDCARD)[:_SHOWN_HOST_ACLS]
        return Reason(
            Verdict.UNKNOWN, Cause.HOST, "it depends on the client's address; add --host", tuple(acls)
        )

    def _from_host(self, caller: Caller, right: Right, *, if_no_acl: bool) -> Reason:
        reasons = [self._decide(caller, each, if_no_acl=if_no_acl) for each in right.alternatives]
        return next((reason for reason in reasons if reason.verdict is Verdict.ALLOWED), reasons[0])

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


def _allowing(acls: Iterable[Acl], right: Right) -> Iterator[Acl]:
    for acl in filter(right.acl_filter.matches, acls):
        if acl.permission_type == Permission.ALLOW and right.operation in decided_operations(acl):
            yield acl


def _decided_by(acl: Acl, verdict: Verdict) -> Reason:
    return Reason(verdict, Cause.ACL, acl_sentence(acl), (acl,))
