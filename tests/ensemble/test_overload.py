"""A member under load: what keeps a session alive passes data, clients take turns, and records get applied."""

import pytest
import trio
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.forward import (
    LIGHT_WORK,
    Accepted,
    Forward,
    Handshake,
    NotAccepted,
    Touch,
    Writes,
    read_forward,
    write_cost,
    write_forward,
)
from quorate.ensemble.in_memory import MemoryLink
from quorate.ensemble.intake import HOLD_MS, Intake
from quorate.ensemble.leases import grace_ms
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.scheduling import ClientTimeShare, TurnQueue
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.zookeeper.messages import PING_XID, Connect
from quorate.zookeeper.znodes import EventType
from tests.ensemble.limited_server import KIB, large_reads, serving, turns, with_large_znode
from tests.ensemble.memory_rig import TIMEOUT_MS, MemoryRig
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import (
    PING,
    RECURSIVE,
    add_watch,
    count_descendants,
    create,
    encoded,
    multi,
    set_data,
)

LIFE_MS = TIMEOUT_MS + grace_ms(TIMEOUT_MS)
BULK = multi([set_data("/")] * 50)


def with_writers(count: int, requests: int = 100, **limits: int) -> MemoryRig:
    rig = MemoryRig(**limits)
    rig.writers = [rig.connect() for _ in range(count)]
    for writer in rig.writers:
        writer.send(*[BULK] * requests)
    return rig


def changes_until(rig: MemoryRig, condition) -> int:
    """How many ops of the writers are applied meanwhile."""
    before = rig.state.tree.nodes["/"].version
    next(_ for _ in rig.host.steps() if condition())
    return rig.state.tree.nodes["/"].version - before


def propose(rig: MemoryRig, batches: list) -> None:
    """Takes turns, and commits nothing."""
    while (due_ms := rig.member.next_deadline()) is not None and due_ms <= rig.host.time_ms:
        end = batches[-1].end_offset if batches else rig.member.end.offset
        batches += rig.member.take_turn(end, rig.host.time_ms)


def forwarded(client, *requests, first_number: int = 1) -> Forward:
    frames = [encoded(1, one) for one in requests]
    return Forward(0, writes=[Writes(client.session, client.connection.attachment, (), first_number, frames)])


# ---- handshakes, pings and touches


def test_handshake_passes_the_queued_writes() -> None:
    rig = with_writers(4)
    changes_until(rig, lambda: rig.member.leader.intake.work > 500)
    link = MemoryLink("127.0.0.1:2")
    rig.member.connect(
        link.connection, Connect(0, TIMEOUT_MS, rig.client.session, rig.client.password, False)
    )

    assert changes_until(rig, lambda: link.connection.session) <= 300


@pytest.mark.parametrize("is_right", [True, False], ids=["its password", "another password"])
def test_handshake_extends_its_session_on_arrival(is_right: bool) -> None:
    rig = MemoryRig()
    rig.wait(LIFE_MS - 1)
    handshake = Handshake(
        5, rig.client.session, rig.client.password if is_right else bytes(16), TIMEOUT_MS, 0
    )
    rig.member.serve_forward(Forward(0, [handshake]), lambda result: None)
    rig.host.time_ms += 1
    rig.host.run()

    assert (rig.client.session in rig.state.sessions) == is_right


def test_flood_of_handshakes_leaves_writes_their_turn() -> None:
    rig = MemoryRig(forward_requests=10, turn_requests=1)
    rig.member.serve_forward(Forward(0, [Handshake(1 + n, 0, b"", TIMEOUT_MS, 0) for n in range(100)]), bool)
    rig.client.send(create("/a"))
    changes_until(rig, lambda: rig.has("/a"))

    assert len(rig.state.sessions) <= 12


def test_touch_counts_from_its_age_also_on_the_wire() -> None:
    rig = MemoryRig()
    rig.wait(5000)
    touch = Touch(rig.client.session, rig.client.connection.attachment, 3000)
    rig.member.serve_forward(read_forward(0, write_forward(Forward(0, touches=[touch]))), bool)
    rig.wait(LIFE_MS - 3001)
    assert rig.state.sessions

    rig.wait(1)
    assert not rig.state.sessions


def test_touch_with_a_negative_age_extends_nothing() -> None:
    data = write_forward(Forward(0, touches=[Touch(1, 2, -5)]))

    assert read_forward(0, data).touches == [Touch(1, 2, 0)]


def test_touch_is_answered_with_what_is_committed_before_that_is_applied() -> None:
    rig, batches, results = with_writers(1), [], []
    propose(rig, batches)
    rig.host.high_watermark = batches[0].end_offset
    touch = Touch(rig.client.session, rig.client.connection.attachment)
    rig.member.serve_forward(Forward(0, touches=[touch]), results.append)

    assert results == [Accepted(rig.state.last_zxid + batches[0].record_count, [])]


def test_client_is_heard_while_a_long_request_arrives() -> None:
    rig = MemoryRig()
    for _ in range(4):
        rig.wait(TIMEOUT_MS // 2)
        rig.member.receive(rig.client.connection, [])

    assert not rig.client.connection.is_closed


def test_ping_waits_for_no_slice_of_a_backlog() -> None:
    rig = MemoryRig(turn_requests=32)
    reader = rig.connect()
    reader.send(*[kazoo.GetACL("/")] * 100)
    rig.client.send(PING)

    assert ([one.xid for one in rig.client.replies()], len(reader.replies())) == ([PING_XID], 32)


# ---- queues


def test_leader_queues_and_proposes_only_so_much_work() -> None:
    rig, batches = with_writers(16), []
    propose(rig, batches)
    leader = rig.member.leader

    assert 2048 <= leader.overlay.changes < 2048 + 50
    assert 1000 <= leader.intake.work < 2000 + 50


@pytest.mark.parametrize("writers", [1, 40])
def test_light_client_waits_for_two_forwards_however_many_clients_write_in_bulk(writers: int) -> None:
    rig = with_writers(writers, 200 // writers, forward_requests=100, turn_requests=64)
    changes_until(rig, lambda: rig.state.tree.nodes["/"].version > 4000)
    rig.client.send(create("/light"))

    assert changes_until(rig, lambda: rig.has("/light")) <= 500


def test_clients_that_write_in_bulk_get_equal_shares() -> None:
    rig = with_writers(3, forward_requests=100)
    changes_until(rig, lambda: rig.state.tree.nodes["/"].version >= 3000)

    assert all(15 <= len(one.replies()) <= 25 for one in rig.writers)


@pytest.mark.parametrize("writers", [1, 3])
@pytest.mark.parametrize("long_writes_that_fit", [0, 1, 2])
def test_only_the_first_long_write_of_a_forward_exceeds_its_limit(
    writers: int, long_writes_that_fit: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    counts = []
    honest_offer = Intake.offer

    def offer(intake: Intake, forward: Forward, *arguments) -> None:
        counts.append(sum(len(writes.frames) for writes in forward.writes))
        honest_offer(intake, forward, *arguments)

    monkeypatch.setattr(Intake, "offer", offer)
    bulk_work = write_cost(encoded(1, BULK))
    rig = with_writers(writers, 10, forward_requests=(long_writes_that_fit + 1) * bulk_work - 1)
    changes_until(rig, lambda: rig.state.tree.nodes["/"].version == writers * 10 * 50)

    assert max(counts) == max(1, long_writes_that_fit)


def test_connection_that_is_put_back_has_the_next_heavy_turn() -> None:
    waiting = TurnQueue()
    for name in "AB":
        waiting.add(name, is_heavy=True)
    waiting.put_back(waiting.pop())
    waiting.add("a", is_heavy=False)

    assert [waiting.pop() for _ in range(3)] == ["a", "A", "B"]


def test_held_forwards_of_all_members_are_taken_together() -> None:
    rig, results = MemoryRig(forward_requests=10, turn_requests=1), []
    for client in [rig.connect() for _ in range(3)]:
        rig.member.serve_forward(forwarded(client, BULK), results.append)
    assert results == [Accepted()]

    rig.member.take_turn(rig.member.end.offset, 0)
    assert results == [Accepted()] * 3


def offer_writes(intake: Intake, session: int, count: int, now_ms: int = 0) -> None:
    """Offers a Forward with so many short writes of one session."""
    writes = Writes(session, 1, (), 1, [encoded(1, create("/a"))] * count)
    intake.offer(Forward(1, writes=[writes]), bool, now_ms)


def drained_sessions(intake: Intake) -> list[int]:
    sessions = []
    while not intake.is_empty:
        sessions.append(intake.pop().writes.session)
    return sessions


def with_full_queue() -> Intake:
    """Returns an intake that has room again after one write of session 1, which has ten."""
    intake = Intake(ServerLimits(forward_requests=10), lambda *_: True)
    offer_writes(intake, session=1, count=10)
    return intake


def test_light_write_passes_the_heavy_writes_of_its_round_and_no_earlier_ones() -> None:
    intake = with_full_queue()
    offer_writes(intake, session=2, count=LIGHT_WORK + 1)
    offer_writes(intake, session=3, count=LIGHT_WORK)
    intake.pop()
    intake.poll(0)

    assert drained_sessions(intake) == [1] * 9 + [3] * LIGHT_WORK + [2] * (LIGHT_WORK + 1)


def test_light_write_that_missed_its_round_passes_the_heavy_writes_of_that_round() -> None:
    intake = with_full_queue()
    offer_writes(intake, session=3, count=1)
    intake.poll(HOLD_MS)
    intake.pop()
    offer_writes(intake, session=2, count=20, now_ms=HOLD_MS)
    offer_writes(intake, session=3, count=1, now_ms=HOLD_MS)

    assert drained_sessions(intake) == [1] * 9 + [3] + [2] * 20


def test_light_write_passes_no_write_of_its_own_session() -> None:
    intake = Intake(ServerLimits(), lambda *_: True)
    frame = encoded(1, create("/a"))
    writes = [Writes(1, 1, (), 1, [frame] * 20), Writes(1, 1, (), 21, [frame])]
    intake.offer(Forward(1, writes=writes), bool, 0)

    assert [intake.pop().number for _ in range(21)] == list(range(1, 22))


@pytest.mark.parametrize("why", ["time", "election"])
def test_held_forward_is_refused_in_the_end(why: str) -> None:
    rig, results = with_writers(1, uncommitted_changes=1), []
    propose(rig, batches := [])
    rig.member.serve_forward(forwarded(rig.client, create("/a")), results.append)
    rig.host.time_ms = HOLD_MS - 1
    propose(rig, batches)
    assert results == []

    if why == "time":
        rig.host.time_ms = HOLD_MS
        propose(rig, batches)
    else:
        rig.member.on_leader_change(LeaderAndEpoch(1))
    assert results == [NotAccepted.REFUSED]


@pytest.mark.parametrize(("has_missed_turn", "size"), [(True, 1), (False, 1), (True, 5000)])
def test_forward_that_was_refused_loses_no_turn(has_missed_turn: bool, size: int) -> None:
    intake, results = Intake(ServerLimits(forward_requests=1, uncommitted_bytes=4000), lambda *_: True), []

    def offer(session: int, now_ms: int, size: int = 1) -> None:
        writes = Writes(session, 1, (), 1, [bytes(8 + size)])
        intake.offer(Forward(1, writes=[writes]), results.append, now_ms)

    offer(1, 0)
    offer(2, 0)
    intake.poll(HOLD_MS)
    assert results == [Accepted(), NotAccepted.REFUSED]
    if has_missed_turn:
        intake.pop()
        offer(1, HOLD_MS, size)
    results.clear()

    offer(2, HOLD_MS)
    offer(2, HOLD_MS)
    assert results == ([Accepted()] if has_missed_turn and size == 1 else [])


def test_writes_that_were_refused_are_sent_again_in_order() -> None:
    rig, batches = with_writers(2, 30, uncommitted_changes=1, forward_requests=100), []
    for rig.host.time_ms in range(0, 3 * HOLD_MS, 10):
        propose(rig, batches)
    rig.host.high_watermark = batches[-1].end_offset
    rig.member.on_committed(batches, batches[-1].end_offset)
    rig.wait(100)

    assert [[one.xid for one in writer.replies()] for writer in rig.writers] == [[*range(1, 31)]] * 2


def test_light_connections_have_their_turns_between_two_heavy_ones() -> None:
    waiting = TurnQueue()
    for name in ("A", "B", "a", "b", "A"):
        waiting.add(name, is_heavy=name.isupper())
    order = []
    for _ in range(8):
        order.append(waiting.pop())
        waiting.add(order[-1], is_heavy=order[-1].isupper())

    assert "".join(order) == "abAabBab"


def test_light_client_waits_for_one_long_read_however_many_clients_send_them() -> None:
    rig = MemoryRig(turn_requests=32)
    rig.client.write_all([create("/d"), *[create(f"/d/{number}") for number in range(600)]])
    light, *readers = [rig.connect() for _ in range(11)]
    for reader in readers:
        reader.send(*[count_descendants("/d")] * 5)
    changes_until(rig, lambda: all(one.connection.traffic.sent > 1 for one in readers))
    before = rig.member.traffic.sent
    light.send(kazoo.Exists("/", None))
    changes_until(rig, light.replies)

    assert rig.member.traffic.sent - before <= 3


# ---- committed records


def test_clients_wait_after_their_share_until_what_was_committed_then_is_applied() -> None:
    offsets = {"committed": 5, "applied": 0}
    share = ClientTimeShare(3, lambda: offsets["committed"], lambda: offsets["applied"])

    def take_turn(steps):
        share.on_turn_begun()
        for _ in range(steps):
            share.on_step()
        share.on_turn_ended()

    take_turn(2)
    assert not share.is_exhausted()

    take_turn(5)
    assert share.is_exhausted()
    offsets.update(committed=9, applied=4)
    assert share.is_exhausted()
    offsets["applied"] = 5
    assert not share.is_exhausted()

    take_turn(2)
    assert not share.is_exhausted()
    take_turn(1)
    assert share.is_exhausted()


def test_reader_does_not_keep_committed_records_from_being_applied() -> None:
    rig, batches = MemoryRig(turn_requests=32), []
    rig.client.write_all([create("/d"), *[create(f"/d/{number}") for number in range(3000)]])
    rig.connect().send(*[set_data("/")] * 320)
    propose(rig, batches)
    rig.host.high_watermark = batches[-1].end_offset
    rig.client.send(*[count_descendants("/d")] * 50)
    for batch in batches:
        for _ in rig.member.prepare(batch):
            rig.member.take_turn(batches[-1].end_offset, 0)
        rig.member.on_committed([batch], batches[-1].end_offset)
        rig.member.take_turn(batches[-1].end_offset, 0)

    assert len(rig.client.replies()) <= 2


@pytest.mark.parametrize("is_committed", [True, False])
def test_late_commits_postpone_an_expiry_and_late_applying_does_not(is_committed: bool) -> None:
    rig, batches = with_writers(1), []
    propose(rig, batches)
    if is_committed:
        rig.host.high_watermark = batches[-1].end_offset
    for rig.host.time_ms in range(0, LIFE_MS + 1, 250):
        propose(rig, batches)

    assert rig.member.leader.expired == 2 * is_committed


# ---- the pace of pings


@pytest.mark.parametrize("quiet_ms", [TIMEOUT_MS // 2, TIMEOUT_MS])
def test_event_reaches_a_quiet_client_at_once(quiet_ms: int) -> None:
    rig = MemoryRig()
    rig.client.request(kazoo.Exists("/a", True))
    rig.wait(quiet_ms)
    rig.connect().request(create("/a"))

    assert rig.client.events() == [(EventType.CREATED, "/a")]


def test_events_extend_no_session_and_its_connection_is_closed_first() -> None:
    rig = MemoryRig()
    rig.client.request(add_watch("/", RECURSIVE))
    writer = rig.connect()
    for _ in range(LIFE_MS // 500 - 1):
        rig.wait(500)
        writer.request(set_data("/"))
    assert (rig.client.connection.is_closed, rig.client.session in rig.state.sessions) == (True, True)

    rig.wait(500)
    assert rig.client.session not in rig.state.sessions


# ---- sockets


async def _stuck(rig):
    """A client with megabytes of responses that it has not taken, and its connection."""
    client = await with_large_znode(rig)
    await client.pipeline(large_reads(50))
    (connection,) = rig.member.connections.all()
    await until(lambda: connection.traffic.sent == 53 and not connection.outbox.pieces)
    await turns()
    return client, connection


async def _drained_bytes(client) -> int:
    """Raises trio.BrokenResourceError at a reset."""
    size = 0
    while data := await client.stream.receive_some(1024 * KIB):
        size += len(data)
    return size


async def test_queued_responses_wait_while_the_lease_has_lapsed(tmp_path) -> None:
    async with serving(tmp_path) as rig, trio.open_nursery() as nursery:
        client, connection = await _stuck(rig)
        rig.member.connections.leases.forget(connection)  # its last touch must not renew the lease
        connection.lease.ends_ms = 0
        connection.lease.heard_ms += 1
        before = rig.ports.buffers.total_bytes
        nursery.start_soon(_drained_bytes, client)
        await until(lambda: len(connection.link._progress) == 1)
        await turns()
        assert rig.ports.buffers.total_bytes >= before - 33 * KIB > 0

        connection.lease.ends_ms = 2**62
        connection.link.resume()
        await until(lambda: rig.ports.buffers.total_bytes == 0)
        nursery.cancel_scope.cancel()


async def test_queued_responses_are_dropped_by_a_reset_when_the_session_moves(tmp_path) -> None:
    async with serving(tmp_path) as rig:
        client, _ = await _stuck(rig)
        await rig.connected(session=client.session, password=client.password)
        await until(lambda: rig.ports.connections == 1)

        with pytest.raises(trio.BrokenResourceError):
            await _drained_bytes(client)


async def test_client_that_closes_its_session_gets_all_its_responses(tmp_path) -> None:
    async with serving(tmp_path) as rig:
        client, connection = await _stuck(rig)
        await client.send(99, kazoo.Close())
        await until(lambda: connection.is_closed)

        assert await _drained_bytes(client) > 50 * 200 * KIB


async def test_link_tells_what_a_full_connection_has_not_read(tmp_path) -> None:
    async with serving(tmp_path, client_requests=5, read_ahead_requests=5, client_queue_bytes=KIB) as rig:
        client = await with_large_znode(rig)
        await client.pipeline(large_reads(100))
        (connection,) = rig.member.connections.all()
        await until(lambda: connection.is_full and connection.link.is_congested)
        await client.pipeline([PING] * 2)

        await until(lambda: connection.link.unread_bytes == 24)


async def test_member_reads_ahead_until_an_eighth_of_its_buffers_is_used(tmp_path) -> None:
    async with serving(tmp_path, buffer_bytes=8000 * KIB) as rig:
        await rig.connected()
        link = rig.member.connections.all()[0].link
        rig.ports.buffers.total_bytes += 999 * KIB
        assert link.may_read_ahead
        rig.ports.buffers.total_bytes += KIB
        assert not link.may_read_ahead


async def test_response_that_follows_the_last_queued_byte_has_one_writer(tmp_path) -> None:
    """Without room in its queue, a client's next request is served just when its writer has finished."""
    async with serving(tmp_path, client_queue_bytes=0) as rig:
        client = await rig.connected()
        await client.do(create("/large"), set_data("/large", bytes(1000 * KIB)))
        await client.pipeline(large_reads(40))

        assert [(await client.response())[0] for _ in range(40)] == list(range(40))
