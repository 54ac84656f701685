"""Sorts sequential znodes by creation order, even after their parent's counter has overflowed (shell).

The counter is a signed 32-bit number. After 2147483647 a member goes on with -2147483648, up to -000000001. Apache's
server repeats 2147483647, and gives negative numbers to creates that overlap. There only the czxid shows the order.
"""

import re
from collections.abc import Iterable
from typing import Final

from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.paths import child_of

NUMBER: Final = r"([0-9]{10}|-[0-9]{9,10})\Z"
"""The end of a sequential znode's name, as a regular expression."""
_MAX_SEQUENCE: Final = 2**31 - 1


async def oldest_first(
    zookeeper: ZooKeeper, parent: str, names: Iterable[str], pattern: re.Pattern[str]
) -> list[str]:
    """The children that `pattern` finds, in the order of their creation. The pattern's only group is `NUMBER`."""
    numbered = sorted((int(match[1]), name) for name in names if (match := pattern.search(name)))
    ordered = [name for _, name in numbered]
    if len(numbered) < 2 or (numbered[0][0] >= 0 and numbered[-1][0] < _MAX_SEQUENCE):
        return ordered
    znodes = await zookeeper.get_many([child_of(parent, name) for name in ordered])
    czxids = {
        name: znode.stat.czxid for name, znode in zip(ordered, znodes, strict=True) if znode is not None
    }
    return sorted(czxids, key=czxids.__getitem__)
