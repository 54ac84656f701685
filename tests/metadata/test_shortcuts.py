"""Code that exists only for speed gives the same results as the plain code that it replaces."""

from unittest.mock import patch

import pytest
import trio
from hypothesis import given

from quorate.metadata.network.direct_socket import DirectSocket
from quorate.metadata.network.poller import Poller
from quorate.metadata.raft.disk.flush_thread import FlushThread
from quorate.metadata.raft.node import RaftNode
from quorate.metadata.records.cbor_rows import FORMS
from tests.metadata import plain_codecs
from tests.metadata.raft.node_rig import records_of, running
from tests.properties.strategies import records

PLAIN_FORMS = plain_codecs.record_forms()


def as_tuples(row):
    return tuple(map(as_tuples, row)) if isinstance(row, list | tuple) else row


@given(record=records())
def test_generated_record_functions_equal_a_loop_over_the_fields(record):
    key = record.type_number, record.version
    row = as_tuples(PLAIN_FORMS[key].pack(record))

    assert as_tuples(FORMS[key].pack(record)) == row
    assert FORMS[key].unpack(row) == PLAIN_FORMS[key].unpack(row)


async def committed_names(clock):
    """Writes three records on a single voter, each after the commit of the one before. Returns them by batch."""
    async with running(clock) as rig:
        await rig.until_leader()
        base = rig.log.end_offset
        for offset, name in enumerate("abc", base):
            rig.write(name)
            rig.node.turn_soon()
            await rig.hears(f"committed {offset}..{offset + 1}")
        return records_of(rig.log, base)


async def test_a_node_commits_the_same_batches_if_only_its_own_task_takes_turns(mock_clock):
    with patch.object(RaftNode, "turn_soon", RaftNode.turn_later):
        plain = await committed_names(mock_clock)

    assert await committed_names(mock_clock) == plain == [["a"], ["b"], ["c"]]


async def test_a_node_commits_the_same_batches_if_it_never_blocks_for_a_flush(mock_clock):
    start = FlushThread.start
    asked_to_wait = []

    def start_without_waiting(thread, flush, *, wait_inline):
        asked_to_wait.append(wait_inline)
        return start(thread, flush, wait_inline=False)

    with patch.object(FlushThread, "start", start_without_waiting):
        plain = await committed_names(mock_clock)

    assert any(asked_to_wait)
    assert await committed_names(mock_clock) == plain == [["a"], ["b"], ["c"]]


MESSAGES = [b"short", bytes(range(251)) * 8000, b"last"]
"""The second one is larger than a socket's buffer."""


async def carried(near, far):
    """Sends the messages from one end of a connection as a node does, and returns what the other end receives."""
    received = bytearray()

    def take(data):
        received.extend(data)
        return True

    async with far, trio.open_nursery() as nursery, near:
        nursery.start_soon(DirectSocket(far).feed, take)
        for message in MESSAGES:
            written = DirectSocket(near).write(message)
            await near.send_all(message[written:])
    return received


def socket_pair():
    return map(trio.SocketStream, trio.socket.socketpair())


@pytest.mark.parametrize(
    ("owner", "shortcut", "declined"), [(Poller, "of_this_run", None), (DirectSocket, "write", 0)]
)
async def test_a_socket_carries_the_same_bytes_without_a_shortcut(owner, shortcut, declined):
    with patch.object(owner, shortcut, return_value=declined) as replacement:
        plain = await carried(*socket_pair())

    replacement.assert_called()
    assert await carried(*socket_pair()) == plain == b"".join(MESSAGES)
