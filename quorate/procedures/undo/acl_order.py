"""Orders the changes that restore ACLs, and holds back those that could grant new access (pure).

Safety rule: wherever a restore is interrupted, nobody has access that they had neither in the earlier state nor before
the restore. So DENYs are added first and removed last. That suffices if all changes are undone. If only some are, a
change is held back when an ACL that stays missing, or one that stays added, could combine with it.
"""

import bisect
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Set
from itertools import takewhile
from typing import NamedTuple

import attrs

from quorate.metadata.acls.hosts import hosts_overlap
from quorate.metadata.acls.index import decided_operations
from quorate.metadata.acls.permissions import WILDCARD, WILDCARD_PRINCIPAL, Acl, Pattern, Permission


class Scope(NamedTuple):
    """The resources to which an ACL applies. The wildcard is the empty prefix."""

    type: int
    name: str
    is_prefix: bool

    @classmethod
    def of(cls, acl: Acl) -> Scope:
        if acl.pattern_type == Pattern.PREFIXED:
            return cls(acl.resource_type, acl.resource_name, True)
        is_wildcard = acl.resource_name == WILDCARD
        return cls(acl.resource_type, "" if is_wildcard else acl.resource_name, is_wildcard)

    def enclosing(self) -> list[Scope]:
        prefixes = (Scope(self.type, self.name[:length], True) for length in range(len(self.name) + 1))
        return [*prefixes] if self.is_prefix else [*prefixes, self]


class ByScope:
    """Finds ACLs by the resources to which they apply."""

    def __init__(self, acls: Iterable[Acl]) -> None:
        self._acls: defaultdict[Scope, list[Acl]] = defaultdict(list)
        for acl in acls:
            self._acls[Scope.of(acl)].append(acl)
        self._sorted = sorted(self._acls)

    def covers(self, scope: Scope) -> bool:
        """Whether every resource in the scope has an ACL."""
        return any(wider in self._acls for wider in scope.enclosing())

    def sharing(self, scope: Scope) -> Iterator[tuple[Scope, list[Acl]]]:
        """Yields the ACLs that have resources in common with the scope, each list with those resources."""
        yield from ((scope, self._acls[wider]) for wider in scope.enclosing() if wider in self._acls)
        if scope.is_prefix:
            first = bisect.bisect_left(self._sorted, scope._replace(is_prefix=False))
            later = (self._sorted[at] for at in range(first, len(self._sorted)))
            inside = takewhile(
                lambda other: other.type == scope.type and other.name.startswith(scope.name), later
            )
            yield from ((narrower, self._acls[narrower]) for narrower in inside)

    def overlapping(self, acl: Acl) -> Acl | None:
        """Returns an ACL that can apply to the same request as this one."""
        shared = (other for _, others in self.sharing(Scope.of(acl)) for other in others)
        return min((other for other in shared if _can_meet(acl, other)), key=attrs.astuple, default=None)


def _can_meet(acl: Acl, other: Acl) -> bool:
    return (
        (acl.principal == other.principal or WILDCARD_PRINCIPAL in (acl.principal, other.principal))
        and hosts_overlap(acl.host, other.host)
        and not decided_operations(acl).isdisjoint(decided_operations(other))
    )


class AclStep(NamedTuple):
    acl: Acl
    adds: bool


def ordered_steps(
    earlier: Set[Acl],
    current: Set[Acl],
    to_add: Collection[Acl],
    to_remove: Collection[Acl],
    *,
    is_closed: bool = False,
) -> tuple[list[AclStep], dict[AclStep, Acl]]:
    """Returns the safe steps in order, and each of the others with the changed ACL that makes it unsafe.

    `is_closed` means that allow.everyone.if.no.acl.found is false on all nodes.
    """
    steps: list[AclStep] = []
    unsafe: dict[AclStep, Acl] = {}
    present = set(current)

    def take(step: AclStep, obstacle: Acl | None) -> None:
        if obstacle is None:
            steps.append(step)
            (present.add if step.adds else present.remove)(step.acl)
        else:
            unsafe[step] = obstacle

    for acl in _of(Permission.DENY, to_add):
        take(AclStep(acl, adds=True), None)
    missing_denials = ByScope(_of(Permission.DENY, earlier - present))
    for acl in _of(Permission.ALLOW, to_add):
        take(AclStep(acl, adds=True), missing_denials.overlapping(acl))

    missing, staying = ByScope(earlier - present), ByScope(present.difference(to_remove))

    def opened(acl: Acl) -> Acl | None:
        """A resource that loses its last ACL is open to all, with allow.everyone.if.no.acl.found."""
        shared = () if is_closed else missing.sharing(Scope.of(acl))
        lost = (other for scope, others in shared if not staying.covers(scope) for other in others)
        return min(lost, key=attrs.astuple, default=None)

    for acl in _of(Permission.ALLOW, to_remove):
        take(AclStep(acl, adds=False), opened(acl))
    new_grants = ByScope(_of(Permission.ALLOW, present - earlier))
    for acl in _of(Permission.DENY, to_remove):
        obstacle = missing_denials.overlapping(acl) or new_grants.overlapping(acl) or opened(acl)
        take(AclStep(acl, adds=False), obstacle)
    return steps, unsafe


def _of(permission: Permission, acls: Iterable[Acl]) -> list[Acl]:
    return [acl for acl in acls if acl.permission_type == permission]
