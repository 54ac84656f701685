"""Draws ACLs, settings and questions, and answers them as `acls check` does."""

import random
from typing import NamedTuple

import attrs

from quorate.metadata.acls.permissions import (
    CLUSTER_NAME,
    SUPPORTED_OPERATIONS,
    Acl,
    Operation,
    Pattern,
    Permission,
    Resource,
)
from quorate.procedures.access.reading import settings_of
from quorate.procedures.access.verdicts import AccessCheck, Answer, HostMatching, Nodes, Right
from quorate.server.access.authorizer import STANDARD_AUTHORIZER

USERS = ("User:alice", "User:bob", "User:CN=carol,OU=shop")
ADDRESSES = (
    "10.0.0.1",
    "10.0.0.2",
    "10.0.1.1",
    "10.9.9.9",
    "192.0.2.1",
    "2001:db8::1",
    "2001:db8::2",
    "fd00::1",
)
_HOSTS = ("*",) * 6 + (
    "10.0.0.1",
    "10.0.0.0/24",
    "10.0.0.0/8",
    "2001:db8:0:0:0:0:0:1",
    "2001:db8::/32",
    "2001:db8::2",
)
_NAMES = ("shop", "shop.orders", "shop.orders.eu", "shopping", "billing")
_PREFIXES = ("s", "shop.", "shop.orders", "bill")


class Question(NamedTuple):
    """A question, with the ACLs and the settings of its cluster."""

    acls: tuple[Acl, ...]
    super_users: str
    allow_everyone: str
    principal: str
    host: str | None
    right: Right

    def answer(self, matching: HostMatching = HostMatching.NETWORKS) -> Answer:
        """Gives the check only the ACLs that its filters would fetch."""
        configs = {
            "authorizer.class.name": STANDARD_AUTHORIZER,
            "super.users": self.super_users,
            "allow.everyone.if.no.acl.found": self.allow_everyone,
        }
        settings = attrs.evolve(settings_of(configs), host_matching=frozenset({matching}))
        nodes = Nodes({101: settings}, {1: settings})
        filters = self.right.acl_filters(self.principal)
        acls = [acl for acl in self.acls if any(each.matches(acl) for each in filters)]
        return AccessCheck(self.principal, self.host, acls, nodes).answer(self.right)


def draw_question(rng: random.Random) -> Question:
    resource = rng.choice([*Resource, Resource.TOPIC, Resource.TOPIC, Resource.GROUP])
    name = CLUSTER_NAME if resource is Resource.CLUSTER else rng.choice(_NAMES)
    right = Right(rng.choice(SUPPORTED_OPERATIONS[resource]), resource, name)
    if rng.random() < 0.1:
        right = Right(Operation.IDEMPOTENT_WRITE, Resource.CLUSTER, CLUSTER_NAME)
    return Question(
        acls=tuple(dict.fromkeys(_draw_acl(rng, right) for _ in range(rng.choice((0, 2, 6, 12, 24))))),
        super_users=rng.choice(("", "", "User:admin", f"User:admin; {rng.choice(USERS)}")),
        allow_everyone=rng.choice(("false", "true", "TRUE")),
        principal=rng.choice(USERS),
        host=rng.choice(ADDRESSES),
        right=right,
    )


def _draw_acl(rng: random.Random, right: Right) -> Acl:
    if right.follows_from_any_write and rng.random() < 0.7:
        right = Right(Operation.WRITE, Resource.TOPIC, "hardcode")
    resource = rng.choice([right.resource] * 4 + [Resource.CLUSTER, Resource.TOPIC])
    pattern = (
        Pattern.LITERAL if resource is Resource.CLUSTER else rng.choice((Pattern.LITERAL, Pattern.PREFIXED))
    )
    names = (*_NAMES, right.name, "*") if pattern is Pattern.LITERAL else _PREFIXES
    return Acl(
        resource_type=resource,
        resource_name=CLUSTER_NAME if resource is Resource.CLUSTER else rng.choice(names),
        pattern_type=pattern,
        principal=rng.choice((*USERS, "User:*", "User:*")),
        host=rng.choice(_HOSTS),
        operation=rng.choice(
            (right.operation, right.operation, Operation.ALL, *SUPPORTED_OPERATIONS[resource])
        ),
        permission_type=rng.choice((Permission.ALLOW, Permission.ALLOW, Permission.DENY)),
    )
