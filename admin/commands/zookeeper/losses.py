"""What a dump lacks of its tree, and what a load loses of its dump (pure)."""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

import attrs

from quorate.admin.text.wording import plural, printable
from quorate.metadata.zookeeper.tree_dump import Dump
from quorate.metadata.zookeeper.tree_loading import COUNTER_STEPS, Ephemerals, counter_steps, loaded_paths
from quorate.metadata.zookeeper.znodes import shortened

BACKUP: Final = "a dump is no backup. `quorate snapshot save` takes one of a Quorate ensemble"


@attrs.frozen
class Loss:
    kind: str
    count: int | None
    """Of znodes. None: unknown."""
    text: str


def some(paths: Collection[str], one: str) -> str:
    """`2 znodes (first /a)`."""
    return (
        f"{plural(len(paths), one)} ({'first ' if len(paths) > 1 else ''}{printable(shortened(min(paths)))})"
    )


def masked_acls(dump: Dump) -> list[str]:
    """A client without the permission ADMIN gets `x` for the hash in a digest id."""
    return [
        path
        for path, acl in (dump.acls or {}).items()
        if any(entry.scheme == "digest" and entry.id.partition(":")[2] == "x" for entry in acl)
    ]


def dump_losses(dump: Dump) -> list[Loss]:
    """With those of a load that has the default options."""
    _, behind = counter_steps(dump.tree, loaded_paths(dump.tree, Ephemerals.PERSISTENT), COUNTER_STEPS)
    hidden = "the server hid the digest ids of {}: `load --acls` needs a dump by a client with the permission ADMIN"
    return [
        *_loss("digest_ids", masked_acls(dump), hidden),
        *load_losses(dump, Ephemerals.PERSISTENT, behind, versions=True, acls=False),
    ]


def load_losses(
    dump: Dump, ephemerals: Ephemerals, behind: Mapping[str, int], *, versions: bool, acls: bool
) -> list[Loss]:
    """`behind`: the steps that sequence counters lack."""
    tree = dump.tree
    opened = "open to all, unless zookeeper.set.acl is on"
    owned = (
        "a load leaves out {}"
        if ephemerals is Ephemerals.SKIP
        else "a load makes {} persistent, so locks stay held. `load --ephemeral skip` leaves them out"
    )
    return [
        *_loss(
            "consistency",
            dump.changed,
            "the dump is not the tree of one moment: {} changed while it was read",
        ),
        *_loss(
            "unreadable", dump.unreadable, "the dump lacks {} and all below, which its client could not read"
        ),
        *_loss(
            "acls",
            () if acls else dump.acls,
            f"a load drops the ACLs of {{}}: they are then {opened}. `load --acls` keeps them",
            unknown=f"the dump has no ACLs: loaded znodes are {opened}",
        ),
        *_loss(
            "ephemerals", [path for path in tree if tree[path].stat.ephemeral_owner], owned, "ephemeral znode"
        ),
        *_loss(
            "sequence_counters",
            behind,
            "a load sets the sequence counters of {} back, so sequential creates may fail or come out of order. "
            f"`load --counter-steps` must be higher by {sum(behind.values())} to keep them",
        ),
        *_loss(
            "versions",
            () if versions else [path for path in tree if tree[path].stat.version],
            "a load sets the data versions of {} to 0",
        ),
        *_loss(
            "lifetimes",
            dump.lifetimes,
            "a load makes containers and TTL nodes persistent: {}",
            unknown="a load makes containers and TTL nodes persistent; a client cannot tell which znodes these are",
        ),
        Loss(
            "zxids",
            len(tree),
            "a load gives all znodes new zxids, times and ACL versions, so fencing tokens may go back",
        ),
    ]


def _loss(
    kind: str, paths: Collection[str] | None, text: str, noun: str = "znode", *, unknown: str = ""
) -> Iterator[Loss]:
    if paths is None:
        yield Loss(kind, None, unknown)
    elif paths:
        yield Loss(kind, len(paths), text.format(some(paths, noun)))
