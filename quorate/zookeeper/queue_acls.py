"""The ACLs of the znodes that a lock creates (pure).

1. A new znode is open to the same users as its parent, so a protected path stays protected.
2. Whoever may create znodes in the parent may also read and delete in the new znode, and so can use it as a queue.
3. A server hides digests from a client without ADMIN, which therefore cannot copy them. A new path leaves those users
   out. A contender's znode is readable by everybody instead: only who may list the queue learns its random name.
"""

from typing import Final

import attrs

from quorate.zookeeper.acls import OPEN, READ_ONLY, Acl, Permission, permits

_QUEUE_PERMISSIONS: Final = Permission.CREATE | Permission.READ | Permission.DELETE
_CREATOR: Final = Acl(Permission.ALL, "auth", "")
_HIDDEN: Final = ":x"


@attrs.frozen(kw_only=True)
class QueueAcls:
    """Chooses the ACLs of the lock znodes that one client creates."""

    has_credentials: bool = False
    """Whether the client authenticates. If not, its znodes are entirely open wherever everybody may create znodes."""
    digest_user: str | None = None
    """The user name in the client's digest credentials."""
    set_acl: bool = False
    """`zookeeper.set.acl`: unauthenticated clients may at most read."""

    def of_path(self, parent: tuple[Acl, ...]) -> tuple[Acl, ...]:
        """Returns the ACL of a queue's path, or of one of its ancestors."""
        is_open = OPEN[0] in parent if self.has_credentials else permits(parent, Permission.CREATE, ())
        if is_open and not self.set_acl:
            return OPEN
        inherited = [self._inherited(entry) for entry in parent if not _is_hidden(entry)]
        acl = tuple(entry for entry in inherited if entry.permissions)
        may_be_hidden = self.digest_user is not None and any(map(_is_hidden, parent))
        return (_CREATOR, *acl) if self.set_acl or may_be_hidden else acl

    def of_contender(self, queue: tuple[Acl, ...]) -> tuple[Acl, ...]:
        acl = self.of_path(queue)
        if self.hidden_users(queue, Permission.READ) and not permits(acl, Permission.READ, ()):
            return (*acl, *READ_ONLY)
        return acl

    def hidden_users(self, acl: tuple[Acl, ...], permission: int) -> list[str]:
        """Returns the other users with this permission whose entries cannot be copied."""
        hidden = [entry for entry in acl if _is_hidden(entry) and entry.permissions & permission]
        names = [entry.id.removesuffix(_HIDDEN) for entry in hidden]
        if self.digest_user is not None and self.digest_user in names:
            names.remove(self.digest_user)  # a second entry of this name has another password
        return names

    def _inherited(self, entry: Acl) -> Acl:
        permissions = entry.permissions
        if permissions & Permission.CREATE:
            permissions |= _QUEUE_PERMISSIONS
        if self.set_acl and entry.scheme == "world":
            permissions &= Permission.READ
        return attrs.evolve(entry, permissions=permissions)


def lets_creators_delete(acl: tuple[Acl, ...]) -> bool:
    """Whether every entry that grants CREATE also grants DELETE.

    If not, only the server can tell whether a client may delete its own znode.
    """
    return all(
        entry.permissions & Permission.DELETE for entry in acl if entry.permissions & Permission.CREATE
    )


def _is_hidden(entry: Acl) -> bool:
    return entry.scheme == "digest" and entry.id.endswith(_HIDDEN)
