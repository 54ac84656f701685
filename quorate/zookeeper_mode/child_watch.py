"""Watches the children of a znode that may not exist yet (shell)."""

import trio

from quorate.zookeeper.interface import Watcher, ZooKeeper
from quorate.zookeeper.znodes import ErrorCode, ZooKeeperError


def event_setter(event: trio.Event) -> Watcher:
    """Returns a watcher that sets the event."""
    return lambda _: event.set()


async def watch_children(zookeeper: ZooKeeper, path: str, watch: Watcher) -> list[str]:
    """Lists and watches a znode's children. A missing znode has none, and is watched for its creation."""
    while True:
        try:
            return await zookeeper.children(path, watch)
        except ZooKeeperError as error:
            if error.code is not ErrorCode.NO_NODE:
                raise
        # If the znode has just appeared, list it again: this watch does not report children.
        if await zookeeper.exists(path, watch) is None:
            return []
