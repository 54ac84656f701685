"""Decides when enough members have joined a new ensemble for it to serve clients (pure).

Every ensemble begins with one voter, and the others join it. Until then a write would be on a single disk, although
zoo.cfg promises several. So the leader opens the ensemble to clients with a record, `EnsembleBootstrapped`:

    after a first start or an import    when every listed participant is a voter
    after a restore or a recovery       when a majority of them is, because the other hosts may be lost

A server that lists only itself, or nobody, serves at once.
"""

from collections.abc import Collection

from quorate.metadata.ids import NodeId


def why_too_few_joined(
    listed: frozenset[NodeId], voters: Collection[NodeId], *, is_successor: bool
) -> str | None:
    """Says which members a new ensemble waits for, or returns None if it may serve.

    Args:
        listed: the participants of zoo.cfg.
        voters: the voters of the log.
        is_successor: whether a restore or a recovery has created the ensemble.
    """
    missing = sorted(listed.difference(voters))
    if not missing:
        return None
    names = ", ".join(map(str, missing))
    not_joined = f"member {names} has not joined" if len(missing) == 1 else f"members {names} have not joined"
    if not is_successor:
        return f"the first start needs every member, and {not_joined}"
    majority = len(listed) // 2 + 1
    if len(listed) - len(missing) >= majority:
        return None
    why = (
        f"a restored or recovered ensemble needs {majority} of its {len(listed)} listed participants, "
        f"and {not_joined}. Start the missing members without their old files. If they are lost, remove their "
        "server lines from each running member's zoo.cfg, and restart the running members"
    )
    if len(voters) > 1:
        return why  # a member refuses to start with only its own line once its log has other voters
    return (
        f"{why}. With only its own line, a member serves at once, and stores each write on a single disk. "
        "Also set standaloneEnabled=false in that case, or old members that return cannot find it, and serve the "
        "old tree"
    )
