"""Finds the objects that only the cyclic garbage collector can free. A server that has frozen them never does."""

import gc
import socket
import struct
from collections import Counter
from collections.abc import Awaitable, Callable
from types import FrameType

import trio
import trio.testing


async def cyclic_garbage(action: Callable[[], Awaitable[object]]) -> Counter[str]:
    """Runs the action with the collector disabled, and counts the garbage by its type, or a frame by its function."""
    await action()  # imports and caches leave garbage once
    gc.disable()
    gc.freeze()
    try:
        for _ in range(2):  # an accepting task refers to its last connection
            await action()
            await trio.testing.wait_all_tasks_blocked()
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        return Counter(
            item.f_code.co_qualname if isinstance(item, FrameType) else type(item).__name__
            for item in gc.garbage
        )
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.unfreeze()
        gc.enable()


def reset_on_close(stream: trio.SocketStream) -> None:
    stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
