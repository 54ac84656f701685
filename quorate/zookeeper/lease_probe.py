"""A read with which a client learns that the leader has just extended its session (pure).

ZooKeeper's protocol proves that only by a write, which waits behind other clients' data. So a Quorate member gives
a special meaning to `exists` on one path, without a watch. It responds once the leader has confirmed this
heartbeat, with a stat that no znode can have. Apache ZooKeeper treats it as an ordinary read.
Each response is its own proof, so a client may move between both kinds of server.
"""

from typing import Final

from quorate.zookeeper.znodes import Stat

PATH: Final = "/zookeeper/quorate-lease"
_IMPOSSIBLE_LENGTH: Final = -1


def confirmation(session: int) -> Stat:
    """Returns the stat with which a member confirms this session."""
    return Stat(
        czxid=0,
        mzxid=0,
        ctime=0,
        mtime=0,
        version=0,
        cversion=0,
        aversion=0,
        ephemeral_owner=session,
        data_length=_IMPOSSIBLE_LENGTH,
        num_children=0,
        pzxid=0,
    )


def confirmed_session(stat: Stat | None) -> int | None:
    """Returns the session that a probe's response confirms, or None if the server does not support the probe.

    A real znode at the probe's path confirms nothing.
    """
    if stat is None or stat.data_length != _IMPOSSIBLE_LENGTH:
        return None
    return stat.ephemeral_owner
