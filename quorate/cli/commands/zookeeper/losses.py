"""Builds the warnings of `quorate zookeeper dump` and `load` about what they do not preserve, such as ACLs,
ephemeral owners, sequence counters and zxids (pure).
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

import attrs

from quorate.admin.text.wording import plural, printable
from quorate.zookeeper.tree_dump import Dump
from quorate.zookeeper.tree_loading import COUNTER_STEPS, Ephemerals, counter_steps, loaded_paths
from quorate.zookeeper.znodes import shortened

BACKUP: Final = "a dump is not a backup. `quorate snapshot save` takes one of a Quorate ensemble"


@attrs.frozen
class Loss:
    """One kind of information that a dump or a load loses, and its warning."""

    kind: str
    count: int | None
    """The number of affected znodes, or None if it is unknown."""
    text: str


def summarize_paths(paths: Collection[str], noun: str) -> str:
    """Counts the paths and names the first, as in `2 znodes (first /a)`."""
    return (
        f"{plural(len(paths), noun)} ({'first ' if len(paths) > 1 else ''}{printable(shortened(min(paths)))})"
    )


def masked_acls(dump: Dump) -> list[str]:
    """Returns the paths whose digest ACLs have `x` for the hash, as a client without the ADMIN permission sees
    them.
    """
    return [
        path
        for path, acl in (dump.acls or {}).items()
        if any(entry.scheme == "digest" and entry.id.partition(":")[2] == "x" for entry in acl)
    ]


def dump_losses(dump: Dump) -> list[Loss]:
    """Returns what the dump lacks, and what loading it with the default options would lose."""
    _, behind = counter_steps(dump.tree, loaded_paths(dump.tree, Ephemerals.SKIP), COUNTER_STEPS)
    hidden = "the server hid the digest ids of {}: `load` needs a dump by a client with the permission ADMIN"
    return [
        *_loss("digest_ids", masked_acls(dump), hidden),
        *load_losses(dump, Ephemerals.SKIP, behind, versions=True, acls=True),
    ]


def load_losses(
    dump: Dump, ephemerals: Ephemerals, behind: Mapping[str, int], *, versions: bool, acls: bool
) -> list[Loss]:
    """Returns what loading the dump loses. `behind` has the steps that each sequence counter will lack."""
    tree = dump.tree
    opened = "open to all, unless zookeeper.set.acl is on"
    owned = (
        "a load leaves out {}"
        if ephemerals is Ephemerals.SKIP
        else "a load makes {} persistent, so locks stay held"
    )
    return [
        *_loss(
            "consistency",
            dump.changed,
            "the dump is not a consistent snapshot: {} changed while it was read",
        ),
        *_loss(
            "unreadable", dump.unreadable, "the dump lacks {} and all below, which its client could not read"
        ),
        *_loss(
            "acls",
            () if acls and dump.acls is not None else dump.acls,
            f"a load drops the ACLs of {{}}: they are then {opened}",
            unknown=f"the dump has no ACLs: after `load --no-acls`, its znodes are {opened}",
        ),
        *_loss(
            "ephemerals", [path for path in tree if tree[path].stat.ephemeral_owner], owned, "ephemeral znode"
        ),
        *_loss(
            "sequence_counters",
            behind,
            "a load lowers the sequence counters of {}, so sequential creates may fail or come out of order. "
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
        yield Loss(kind, len(paths), text.format(summarize_paths(paths, noun)))
