"""Chooses the ZooKeeper ACLs of new znodes in Kafka's tree (pure).

With `zookeeper.set.acl`, as in Kafka 3.9 (ZkData.defaultAcls), the creator of a znode has all permissions. Others may
read it, unless it holds secrets. Without it, Kafka gives all permissions to all clients, even below a protected znode.
Here no znode but `/consumers` gives unauthenticated clients more permissions than its parent does.
"""

from typing import Final

import attrs

from quorate.zookeeper.acls import OPEN, Acl, Permission
from quorate.zookeeper.kafka_znodes import paths

SECRET_ROOTS: Final = (paths.USERS, paths.BROKER_CONFIGS, paths.TOKENS)
"""The subtrees that hold secrets: user credentials, broker passwords and delegation tokens."""
CREATOR: Final = Acl(Permission.ALL, "auth", "")
"""The authenticated identity of the session."""
_READERS: Final = Acl(Permission.READ, "world", "anyone")
_HIDDEN: Final = ":x"
"""Suffix of a redacted digest, as shown to clients without ADMIN permission."""


@attrs.frozen
class KafkaAcls:
    """Chooses the ACL of a new znode in Kafka's tree. Implements `interface.AclRule`."""

    set_acl: bool = False
    """The value of `zookeeper.set.acl`."""

    def __call__(self, path: str, parent_acl: tuple[Acl, ...]) -> tuple[Acl, ...]:
        """The ACL of a new znode; `parent_acl`: that of its parent."""
        if path == paths.CONSUMERS:
            return OPEN  # old consumers write there without authentication
        world = 0
        for entry in parent_acl:
            world |= entry.permissions if entry.scheme == "world" else 0
        if not self.set_acl and world == Permission.ALL:
            return OPEN
        hidden = Permission.READ if path.startswith(SECRET_ROOTS) else 0
        if self.set_acl or any(
            entry.scheme == "digest" and entry.id.endswith(_HIDDEN) for entry in parent_acl
        ):
            return (CREATOR, _READERS) if world & ~hidden & Permission.READ else (CREATOR,)
        inherited = (
            attrs.evolve(entry, permissions=entry.permissions & ~hidden) if entry.scheme == "world" else entry
            for entry in parent_acl
        )
        return tuple(entry for entry in inherited if entry.permissions)
