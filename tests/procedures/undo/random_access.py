"""Draws overlapping ACLs, and asks the real authorizer what they allow."""

import itertools

from quorate.metadata.acls.permissions import Operation, Resource
from quorate.server.access.authorizer import Authorizer
from tests.procedures.undo.stepped_cluster import acl

TOPICS = ("ab", "ac", "b")
RESOURCES = (*TOPICS, "a*", "ab*", "*", "cluster", "group:ab")
REQUESTS = [
    *itertools.product(
        ("User:u", "User:v", "User:other"),
        ("10.0.0.1", "10.0.0.2"),
        (Operation.READ, Operation.WRITE, Operation.DESCRIBE),
        [
            *((Resource.TOPIC, name) for name in (*TOPICS, "abx", "ax", "x")),
            (Resource.CLUSTER, "kafka-cluster"),
            (Resource.GROUP, "ab"),
        ],
    )
]


def access(image):
    """Returns the requests that are allowed, without and with allow.everyone.if.no.acl.found."""
    return {
        (authorizer.allow_if_no_acl, principal, host, operation, resource)
        for authorizer in (Authorizer(), Authorizer(allow_if_no_acl=True))
        for principal, host, operation, resource in REQUESTS
        if authorizer.decide(image, principal, host, operation, *resource).allowed
    }


def random_acls(rng, resources):
    """Draws from few principals, operations and hosts, so that many of the ACLs overlap."""
    users, hosts = rng.choices(("u", "v", "*"), k=2), rng.choices(("*", "*", "10.0.0.1", "10.0.0.2"), k=2)
    operations = rng.choices(("READ", "WRITE", "DESCRIBE", "DESCRIBE", "ALL"), k=2)
    words = (("ALLOW", "DENY"), users, operations, resources)
    drawn = (acl(" ".join(map(rng.choice, words)), rng.choice(hosts)) for _ in range(rng.randint(2, 9)))
    return [*dict.fromkeys(drawn)]
