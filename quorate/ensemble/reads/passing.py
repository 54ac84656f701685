"""Decides which of a ZooKeeper client's queued reads its next write may overtake on its way to the leader (pure).

A session's requests take effect in order. That binds when a write is *applied*, not when it is sent. So a write need
not wait for the reads before it, as long as its member answers them just before it applies that write:

    requests    W1  R1  R2  W2  R3  W3
    sent        W1          W2      W3       at once, and so in one commit
    applied     W1  R1  R2  W2  R3  W3

Otherwise each read between two writes would cost a commit. A passed read is recent without a lease, because the tree
then has every record before a write that was sent after it.

Such a read cannot wait for a client that takes no responses, since the log must go on. So the responses that a
connection is owed in this way have a bound, and count at once against the buffers of all clients (`Link.reserve`).
Without room, the write waits for its reads. Only if other clients then enlarge the znodes by megabytes is the
connection closed.
"""

from typing import Final

from quorate.ensemble.connection.request_queue import NO_READS, OvertakenReads, RequestQueue
from quorate.ensemble.limits import MESSAGE_OVERHEAD, ServerLimits
from quorate.ensemble.reads.fast_path import ShortReads, is_short_read

MAX_READS: Final = 64
_MAX_BYTES: Final = 256 * 1024
"""The response size of the reads that one write may pass, besides `MAX_READS`. They delay the member's log."""
_MAX_WRITE_BYTES: Final = 4096
"""A write that turns out to be invalid passes nothing, and is decoded again in each turn until it is the next."""
_QUEUE_SHARE: Final = 4
"""All passed reads of a connection may fill a quarter of its queue of responses."""


def passable_reads(queue: RequestQueue, short_reads: ShortReads, limits: ServerLimits) -> OvertakenReads:
    """Returns the short reads at the head of `waiting`, if a short request follows them, and may pass if it writes."""
    frames: list[bytes] = []
    for frame in queue.waiting:
        if not is_short_read(frame):
            break
        if len(frames) == MAX_READS:
            return NO_READS
        frames.append(frame)
    else:
        return NO_READS
    if len(frame) > _MAX_WRITE_BYTES:
        return NO_READS
    response_bytes = sum([MESSAGE_OVERHEAD + short_reads.max_response_bytes(read, queue) for read in frames])
    room_bytes = limits.client_queue_bytes // _QUEUE_SHARE - queue.reserved_response_bytes
    if response_bytes > min(_MAX_BYTES, room_bytes):
        return NO_READS
    return OvertakenReads(tuple(frames), int(response_bytes))
