"""The in-memory index of ACLs. It authorizes operations as Kafka's StandardAuthorizer does, with one lookup per
prefix length, and lists the ACLs of a resource pattern.

Three kinds of pattern match a resource: its literal name, the literal `*`, and every prefix of the name. The rules of
each pattern are keyed by principal and host, so the number of other principals does not matter.

1. a matching DENY denies, regardless of other ACLs;
2. a matching ALLOW allows; some operations are allowed by others (READ implies DESCRIBE);
3. otherwise a resource that has any ACL, even for other principals, is denied;
4. a resource without ACLs follows `allow.everyone.if.no.acl.found`.

The index is part of the image, and is immutable and structurally shared like it. A thread may read one index while the
next is built.
"""

import sys
from collections.abc import Collection, Iterable, Iterator
from functools import partial
from itertools import product
from typing import ClassVar, Final

import attrs
from immutables import Map

from quorate.metadata.acls.hosts import HostIndex
from quorate.metadata.acls.permissions import (
    ANY,
    WILDCARD,
    WILDCARD_PRINCIPAL,
    Acl,
    Operation,
    Pattern,
    Permission,
    Resource,
)
from quorate.metadata.acls.spellings import RespelledPrincipal
from quorate.metadata.memo import ENTRY_BYTES, Memo

type _Client = tuple[str, str]
"""(principal, host), as written in an ACL."""
type _OperationBits = tuple[int, int]
"""(denied operations, allowed operations), with a bit for each operation."""
type _Rules = Map[_Client, _OperationBits]

_NO_OPERATIONS: Final[_OperationBits] = (0, 0)
_NO_RULES: Final[_Rules] = Map()


def _bits(*operations: Operation) -> int:
    return sum(1 << operation for operation in operations)


_DENIED_BY: Final = {
    operation: _bits(operation, Operation.ALL) for operation in Operation if operation is not Operation.ALL
} | {Operation.ALL: _bits(Operation.ALL)}
"""For each operation, the operations whose DENY denies it: only itself and ALL."""
_ALLOWED_BY: Final = _DENIED_BY | {
    Operation.DESCRIBE: _bits(
        Operation.DESCRIBE,
        Operation.READ,
        Operation.WRITE,
        Operation.DELETE,
        Operation.ALTER,
        Operation.ALL,
    ),
    Operation.DESCRIBE_CONFIGS: _bits(Operation.DESCRIBE_CONFIGS, Operation.ALTER_CONFIGS, Operation.ALL),
}
"""For each operation, the operations whose ALLOW implies it (KIP-11)."""


def decided_operations(acl: Acl) -> set[Operation]:
    """Returns the operations that an ACL allows or denies, with the implied ones."""
    decided_by = _DENIED_BY if acl.permission_type == Permission.DENY else _ALLOWED_BY
    return {operation for operation, bits in decided_by.items() if bits >> acl.operation & 1}


@attrs.frozen
class Decision:
    """The result of an authorization."""

    allowed: bool
    forbidden_by: Acl | None = None
    """The DENY ACL that matched, if any. A request can also be denied because it lacks an ALLOW."""


ALLOWED: Final = Decision(True)
NOT_ALLOWED: Final = Decision(False)


@attrs.frozen
class Caller:
    """The caller, and the principals and hosts that match it in ACLs."""

    principal: str
    """The principal with its type, such as `User:alice`."""
    host: str
    rule_keys: tuple[_Client, ...]
    deny_only_keys: tuple[_Client, ...] = ()
    """The subset of `rule_keys` for which only a DENY counts."""


def _caller(hosts: HostIndex, client: _Client) -> Caller:
    principal, host = client
    principals = dict.fromkeys((principal, WILDCARD_PRINCIPAL))
    return Caller(principal, host, tuple(product(principals, (WILDCARD, *hosts.matching(host)))))


def _caller_size(client: _Client, caller: Caller) -> int:
    return ENTRY_BYTES + sum(map(sys.getsizeof, (*client, *caller.rule_keys)))


def _caller_cache(hosts: HostIndex) -> Memo[_Client, Caller]:
    return Memo(partial(_caller, hosts), _caller_size)


@attrs.frozen(eq=False)
class _TypeRules:
    """The rules for the resources of one type."""

    literals: Map[str, _Rules]
    prefixes: Map[str, _Rules]
    lengths: Map[int, int]
    """Length of a prefix -> how many prefixes have it."""
    sorted_lengths: tuple[int, ...]
    """The prefix lengths, in ascending order."""


_NO_TYPE_RULES: Final = _TypeRules(Map(), Map(), Map(), ())


@attrs.frozen(eq=False)
class AclIndex:
    """All ACLs of one metadata image, indexed for authorization."""

    EMPTY: ClassVar[AclIndex]

    types: Map[int, _TypeRules] = attrs.field(repr=False)
    hosts: HostIndex = attrs.field(repr=False)
    _callers: Memo[_Client, Caller] = attrs.field(repr=False)
    """The cache of callers. Indexes with the same `hosts` share it, and it is freed with the last of them."""

    def caller(self, principal: str, host: str) -> Caller:
        """Returns the caller to pass to `decide`. `host` is the client's IP address."""
        if isinstance(principal, RespelledPrincipal):
            own = self._callers[str(principal), host].rule_keys
            former = tuple(key for key in self._callers[principal.former, host].rule_keys if key not in own)
            return Caller(principal, host, own + former, former)
        return self._callers[principal, host]

    def names(self, resource_type: int, pattern: Pattern) -> Collection[str]:
        """The names or prefixes that have ACLs, in no order."""
        return self._patterns(resource_type, pattern)

    def patterns_for(
        self, resource_type: int, pattern_type: int, name: str
    ) -> list[tuple[int, Pattern, str]]:
        """The patterns that a filter with this name can select. Both types may be ANY, and the second MATCH."""
        patterns: list[tuple[int, Pattern, str]] = []
        for resource in self.types if resource_type == ANY else (resource_type,):
            if pattern_type == Pattern.MATCH:
                lengths = self.types.get(resource, _NO_TYPE_RULES).sorted_lengths
                patterns += [(resource, Pattern.LITERAL, literal) for literal in {name, WILDCARD}]
                patterns += [(resource, Pattern.PREFIXED, name[:end]) for end in lengths if end <= len(name)]
            else:
                kinds = (Pattern.LITERAL, Pattern.PREFIXED)
                patterns += [(resource, kind, name) for kind in kinds if pattern_type in (ANY, kind)]
        return patterns

    def acls_of(self, resource_type: int, pattern: Pattern, name: str) -> Iterator[Acl]:
        """The ACLs of exactly this pattern, in no order."""
        for (principal, host), sets in self._patterns(resource_type, pattern).get(name, _NO_RULES).items():
            for permission, bits in zip((Permission.DENY, Permission.ALLOW), sets, strict=True):
                for operation in range(bits.bit_length()):
                    if bits >> operation & 1:
                        yield Acl(
                            resource_type=resource_type,
                            resource_name=name,
                            pattern_type=int(pattern),
                            principal=principal,
                            host=host,
                            operation=operation,
                            permission_type=int(permission),
                        )

    def client_count(self, resource_type: int, pattern: Pattern, name: str) -> int:
        """Returns how many pairs of principal and host have ACLs of exactly this pattern."""
        return len(self._patterns(resource_type, pattern).get(name, _NO_RULES))

    def _patterns(self, resource_type: int, pattern: Pattern) -> Map[str, _Rules]:
        type_rules = self.types.get(resource_type, _NO_TYPE_RULES)
        return type_rules.prefixes if pattern is Pattern.PREFIXED else type_rules.literals

    def changed(self, removed: Iterable[Acl], added: Iterable[Acl]) -> AclIndex:
        """The index after a change. `removed` must be in this index, and `added` must not."""
        removed, added = tuple(removed), tuple(added)
        changes: dict[int, _TypeRulesBuilder] = {}
        for acls, present in ((removed, False), (added, True)):
            for acl in acls:
                type_rules = changes.get(acl.resource_type)
                if type_rules is None:
                    before = self.types.get(acl.resource_type, _NO_TYPE_RULES)
                    type_rules = changes[acl.resource_type] = _TypeRulesBuilder(before)
                type_rules.put(acl, present)
        types = self.types
        for resource_type, change in changes.items():
            types = types.set(resource_type, change.build())
        hosts = self.hosts.changed(removed, added)
        return AclIndex(types, hosts, self._callers if hosts is self.hosts else _caller_cache(hosts))

    def decide(
        self, caller: Caller, operation: Operation, resource: Resource, name: str, *, if_no_acl: bool
    ) -> Decision:
        """Decides whether the caller may perform the operation.

        `if_no_acl` is the result for a resource without ACLs.
        """
        denied_by, allowed_by = _DENIED_BY[operation], _ALLOWED_BY[operation]
        is_allowed = has_acls = False
        for rules in _matching_rules(self.types.get(resource, _NO_TYPE_RULES), name):
            has_acls = True
            for client in caller.rule_keys:
                operation_bits = rules.get(client)
                if operation_bits is None:
                    continue
                denied, allowed = operation_bits
                if denied & denied_by:
                    return self._denial(client, operation, resource, name)
                if allowed & allowed_by and client not in caller.deny_only_keys:
                    is_allowed = True
        return ALLOWED if is_allowed or (if_no_acl and not has_acls) else NOT_ALLOWED

    def _denial(self, client: _Client, operation: Operation, resource: Resource, name: str) -> Decision:
        """Finds the DENY ACL that matched. This is a second lookup, because few requests need it."""
        type_rules = self.types.get(resource, _NO_TYPE_RULES)
        patterns = [(Pattern.LITERAL, name), (Pattern.LITERAL, WILDCARD)]
        patterns += [(Pattern.PREFIXED, name[:length]) for length in type_rules.sorted_lengths]
        for kind, text in patterns:
            rules = (type_rules.literals if kind is Pattern.LITERAL else type_rules.prefixes).get(
                text, _NO_RULES
            )
            denied, _ = rules.get(client, _NO_OPERATIONS)
            if denied & _DENIED_BY[operation]:
                return Decision(False, _deny_acl(kind, text, resource, client, operation, denied))
        return NOT_ALLOWED


AclIndex.EMPTY = AclIndex(Map(), HostIndex.EMPTY, _caller_cache(HostIndex.EMPTY))


def _matching_rules(type_rules: _TypeRules, name: str) -> Iterator[_Rules]:
    """The rules of each pattern that matches a name."""
    literals = type_rules.literals
    rules = literals.get(name)
    if rules is not None:
        yield rules
    if name != WILDCARD:
        rules = literals.get(WILDCARD)
        if rules is not None:
            yield rules
    prefixes = type_rules.prefixes
    for length in type_rules.sorted_lengths:
        if length > len(name):
            break
        rules = prefixes.get(name[:length])
        if rules is not None:
            yield rules


class _TypeRulesBuilder:
    """A mutable copy of one resource type's rules, used during a change."""

    def __init__(self, before: _TypeRules) -> None:
        self._literals = before.literals.mutate()
        self._prefixes = before.prefixes.mutate()
        self._lengths = before.lengths.mutate()

    def put(self, acl: Acl, present: bool) -> None:
        is_prefix = acl.pattern_type == Pattern.PREFIXED
        patterns = self._prefixes if is_prefix else self._literals
        name, client, bit = acl.resource_name, (acl.principal, acl.host), 1 << acl.operation
        rules = patterns.get(name, _NO_RULES)
        denied, allowed = rules.get(client, _NO_OPERATIONS)
        if acl.permission_type == Permission.DENY:
            denied = denied | bit if present else denied & ~bit
        else:
            allowed = allowed | bit if present else allowed & ~bit
        after = rules.set(client, (denied, allowed)) if denied or allowed else rules.delete(client)
        if after:
            patterns[name] = after
        else:
            del patterns[name]
        if is_prefix and bool(rules) != bool(after):
            self._count(len(name), 1 if after else -1)

    def _count(self, length: int, increment: int) -> None:
        count = self._lengths.get(length, 0) + increment
        if count:
            self._lengths[length] = count
        else:
            del self._lengths[length]

    def build(self) -> _TypeRules:
        lengths = self._lengths.finish()
        return _TypeRules(self._literals.finish(), self._prefixes.finish(), lengths, tuple(sorted(lengths)))


def _deny_acl(
    kind: Pattern, name: str, resource: Resource, client: _Client, operation: Operation, denied: int
) -> Acl:
    principal, host = client
    return Acl(
        resource_type=int(resource),
        resource_name=name,
        pattern_type=int(kind),
        principal=principal,
        host=host,
        operation=int(operation if denied >> operation & 1 else Operation.ALL),
        permission_type=int(Permission.DENY),
    )
