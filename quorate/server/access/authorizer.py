"""Implements the built-in authorizer, which checks super users and then ACLs as Kafka's StandardAuthorizer does,
and parses `super.users` and `authorizer.class.name` (pure; KIP-11, KIP-290, KIP-801).

Until a node has loaded the metadata, it authorizes super users only: ACLs may be missing, or already deleted.
"""

import re
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.acls.index import ALLOWED, NOT_ALLOWED, Decision
from quorate.metadata.acls.permissions import Operation, Resource
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage

STANDARD_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
_JAVA_PACKAGES: Final = ("com.", "io.", "kafka.", "net.", "org.")
"""The usual beginnings of a Java class's name. Any other Java class fails later, when the node imports it."""

USER: Final = "User"
"""The principal type of all clients."""
_NEXT_PRINCIPAL = re.compile(r",\s*(?=\w+:)")

DENIAL_CODES: Final[Mapping[Resource, ErrorCode]] = {
    Resource.TOPIC: ErrorCode.topic_authorization_failed,
    Resource.GROUP: ErrorCode.group_authorization_failed,
    Resource.CLUSTER: ErrorCode.cluster_authorization_failed,
}


@attrs.frozen(kw_only=True)
class Authorizer:
    """The built-in authorizer, which decides from the node's settings and the ACLs in a metadata image."""

    super_users: frozenset[str] = frozenset()
    """Exact principals, as `User:alice`."""
    allow_if_no_acl: bool = False
    """Whether every client may access a resource without ACLs."""

    def is_super_user(self, principal: str) -> bool:
        return principal in self.super_users

    def decide(
        self,
        image: MetadataImage | None,
        principal: str,
        host: str,
        operation: Operation,
        resource: Resource,
        name: str,
    ) -> Decision:
        """Decides whether the principal may perform the operation. `image` is None until the metadata is loaded."""
        if self.is_super_user(principal):
            return ALLOWED
        if image is None:
            return NOT_ALLOWED
        index = image.acls.index
        return index.decide(
            index.caller(principal, host), operation, resource, name, if_no_acl=self.allow_if_no_acl
        )


def parse_super_users(text: str) -> frozenset[str]:
    """Parses `User:alice;User:bob`. The separator is a semicolon, because the names in certificates have commas.

    Raises:
        ValueError: a part is not a principal.
    """
    principals = [part.strip() for part in text.split(";") if part.strip()]
    for principal in principals:
        kind, colon, name = principal.partition(":")
        if not (kind and colon and name):
            raise ValueError(f"{principal!r} is not a principal; write type:name, as in User:alice;User:bob")
        if _NEXT_PRINCIPAL.search(name):
            separated = _NEXT_PRINCIPAL.sub(";", principal)
            raise ValueError(
                f"{principal!r} is one principal: names may have commas. Separate principals by semicolons: {separated}"
            )
        if kind != USER and kind.upper() == USER.upper():
            raise ValueError(
                f"{principal!r} is not a principal; the type is case-sensitive, so write {USER}:{name}"
            )
    return frozenset(principals)


def is_python_class(name: str) -> bool:
    """Tells whether the name is `package.module:Class` or `package.module.Class`, without importing it.

    The second form is also Java's. So a Python package that is named like one of Java's needs the colon.
    """
    if ":" not in name and name.startswith(_JAVA_PACKAGES):
        return False
    module, _, attribute = name.rpartition(":" if ":" in name else ".")
    return all(part.isidentifier() for part in (*module.split("."), attribute))


def parse_authorizer_class(text: str) -> str:
    """The value of `authorizer.class.name`; empty: there is no authorizer.

    Raises:
        ValueError: it names neither Kafka's StandardAuthorizer nor a Python class.
    """
    name = text.strip()
    if name not in ("", STANDARD_AUTHORIZER) and not is_python_class(name):
        raise ValueError(
            f"Java classes cannot be loaded; only {STANDARD_AUTHORIZER} is built in. Name that one, or a Python "
            "authorizer as package.module:Class, with a colon; quorate.metadata.acls.authorizers has the interface"
        )
    return name
