"""Defines ZooKeeper's ACLs and client identities, validates new ACLs, checks permissions, and redacts hashes (pure).

A client has identities: `ip` from its address, `digest` from a name and password that it sent, `sasl` from SASL
authentication, and `x509` from its certificate. A znode's ACL grants permissions to identities, and is not
inherited from the parent. (ZooKeeper Programmer's Guide, "ZooKeeper access control using ACLs".)
"""

import base64
import enum
import hashlib
from collections.abc import Collection, Iterable
from typing import Final

import attrs

from quorate.zookeeper import acl_ids
from quorate.zookeeper.java_text import decoded


class Permission(enum.IntFlag):
    """The permission bits of an ACL entry, with ZooKeeper's values (ZooDefs.Perms)."""

    READ = 1
    WRITE = 2
    CREATE = 4
    DELETE = 8
    ADMIN = 16
    ALL = 31


@attrs.frozen
class Identity:
    """An authenticated identity of a client, such as `sasl:alice` (ZooKeeper's `Id`)."""

    scheme: str
    id: str


@attrs.frozen
class Acl:
    """One entry of a znode's ACL: the permissions that it grants to an identity."""

    permissions: int
    scheme: str
    id: str


SUPER: Final = Identity("super", "")
"""The super user's identity, which has all permissions on every znode."""
OPEN: Final = (Acl(Permission.ALL, "world", "anyone"),)
READ_ONLY: Final = (Acl(Permission.READ, "world", "anyone"),)

MAX_ACL_ENTRIES: Final = 128
MAX_ACL_BYTES: Final = 16 * 1024
"""The size limit of a new ACL, after `auth` is expanded. Every access to the znode scans its entries."""

SCHEMES: Final = frozenset({"digest", "ip", "sasl", "x509"})
"""The authentication schemes that give a client an identity."""

_ANY_SASL_USER: Final = "super"
"""ZooKeeper lets this user match every entry of the scheme `sasl`."""
_ENTRY_OVERHEAD: Final = 12


def permits(acl: tuple[Acl, ...], permissions: int, identities: Iterable[Identity]) -> bool:
    """Whether the ACL grants any of `permissions` to any of the identities."""
    if acl is OPEN or not acl:
        return True
    wanted = int(permissions)  # `&` of a flag costs several calls
    for entry in acl:
        if not entry.permissions & wanted:
            continue
        if entry.scheme == "world":
            return True
        for identity in identities:
            if identity.scheme == entry.scheme and _matches(identity, entry):
                return True
        if entry.scheme == "sasl" and sasl_alias(entry.id) in identities:
            return True
    return SUPER in identities


def sasl_alias(name: str) -> Identity:
    """Returns an identity that matches the entries for this SASL user, without being that user (letAnySaslUserDoX).

    Like `SUPER`, it is granted by the server, and `auth` does not expand to it.
    """
    return Identity(SUPER.scheme, f"sasl:{name}")


def without_aliases(identities: Iterable[Identity]) -> list[Identity]:
    return [identity for identity in identities if identity.scheme != SUPER.scheme or identity == SUPER]


def expanded(
    acl: Iterable[Acl], identities: Iterable[Identity], schemes: Collection[str]
) -> tuple[Acl, ...] | None:
    """Returns the ACL as it is stored: without repeated entries, and with `auth` replaced by the identities.

    Returns None if it is empty, invalid or too large. `schemes` are those that the server offers.
    """
    if acl is OPEN:
        return OPEN
    entries: list[Acl] = []
    for entry in dict.fromkeys(acl):
        if entry.scheme == "auth":
            authenticated = [identity for identity in identities if identity.scheme not in ("ip", "super")]
            if not authenticated:
                return None
            entries += [Acl(entry.permissions, identity.scheme, identity.id) for identity in authenticated]
        elif _is_valid(entry, schemes):
            entries.append(entry)
        else:
            return None
    stored = tuple(entries)
    if stored == OPEN:
        return OPEN
    return stored if 0 < len(stored) <= MAX_ACL_ENTRIES and acl_bytes(stored) <= MAX_ACL_BYTES else None


def acl_bytes(acl: tuple[Acl, ...]) -> int:
    """Returns the encoded size of an ACL in a message or a file."""
    return sum(_ENTRY_OVERHEAD + len(entry.scheme) + len(entry.id.encode()) for entry in acl)


def without_passwords(acl: tuple[Acl, ...]) -> tuple[Acl, ...]:
    """Redacts the password hashes in an ACL, for clients that may read it but not change it."""
    return tuple(
        attrs.evolve(entry, id=entry.id.partition(":")[0] + ":x") if entry.scheme == "digest" else entry
        for entry in acl
    )


def digest_identity(credential: bytes) -> Identity:
    """The identity of `name:password`. Without a colon the whole text is the name."""
    text = decoded(credential)
    # SHA-1 is ZooKeeper's format: clients compute it too, and existing trees store it
    hashed = base64.b64encode(hashlib.sha1(text.encode()).digest()).decode()
    return Identity("digest", f"{text.partition(':')[0]}:{hashed}")


def shown_name(identity: Identity) -> str:
    """Formats an identity for a WhoAmI response: without a password hash, and with addresses as Java writes them."""
    if identity.scheme == "digest":
        return identity.id.partition(":")[0]
    return acl_ids.java_host_address(identity.id) if identity.scheme == "ip" else identity.id


def _matches(identity: Identity, entry: Acl) -> bool:
    if identity.id == entry.id:
        return True
    if entry.scheme == "ip":
        return acl_ids.is_in_network(identity.id, entry.id)
    return entry.scheme == "sasl" and identity.id == _ANY_SASL_USER


def _is_valid(entry: Acl, schemes: Collection[str]) -> bool:
    if entry.scheme == "world":
        return entry.id == "anyone"
    return (
        entry.scheme in schemes
        and len(entry.id) <= MAX_ACL_BYTES
        and acl_ids.IS_VALID[entry.scheme](entry.id)
    )
