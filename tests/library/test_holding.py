"""Taking, keeping and releasing a lock, with a fault at each step. The session timeout is 12 s, so a check is due each
second, and a proof lasts for 4.8 s."""

import math

import pytest
import trio

import quorate
from quorate.zookeeper.acls import Acl
from quorate.zookeeper.znodes import Create
from tests.library.simulated import PATH, PATIENCE_S, Rig, end_of, holds, quiet
from tests.zookeeper.faulty import Fault


@pytest.fixture
async def rig():
    async with trio.open_nursery() as nursery:
        yield Rig(nursery)
        nursery.cancel_scope.cancel()


async def test_contenders_hold_in_turn_with_rising_tokens(rig, autojump_clock):
    attempts = [await rig.client().contend() for _ in range(3)]

    for attempt in attempts:
        assert [other for other in attempts if holds(other)] == [attempt]
        attempt.wanted.cancel()
        await quiet()

    tokens = [attempt.acquired.result().place.token for attempt in attempts]
    assert tokens == sorted(set(tokens))
    assert rig.queue() == []


async def test_the_tenure_ends_before_its_znode_is_deleted(rig, autojump_clock):
    attempt = await rig.client().contend()
    held_at_delete = []
    rig.server.fault = lambda call: held_at_delete.append(holds(attempt)) if call.name == "delete" else None

    attempt.wanted.cancel()
    await quiet()

    assert held_at_delete == [False]


async def test_a_handoff_after_a_short_wait_takes_one_read(rig, autojump_clock):
    first = await rig.client().contend()
    second = await rig.client().contend()
    calls = rig.record_calls()

    first.wanted.cancel()
    await quiet()

    assert holds(second)
    assert calls == ["delete", "children"]


async def test_a_handoff_after_a_long_wait_needs_a_confirmed_check(rig, autojump_clock):
    first = await rig.client().contend()
    second = await rig.client().contend()
    await trio.sleep(1.5)
    calls = rig.record_calls()

    first.wanted.cancel()
    await quiet()

    assert holds(second)
    assert calls == ["delete", "children", "multi"]


async def test_a_holder_keeps_its_lock_with_one_check_a_second_and_a_waiter_sends_nothing(
    rig, autojump_clock
):
    attempt = await rig.client().contend()
    await rig.client().contend()
    calls = rig.record_calls()

    await trio.sleep(30.5)

    assert holds(attempt)
    assert calls == ["multi", "get"] + ["multi"] * 29


async def test_the_locks_of_a_session_share_one_check(rig, autojump_clock):
    client = rig.client()
    attempts = []
    for number in range(20):
        attempts.append(client.begin(path=f"/locks/{number}"))
        await trio.sleep(0.13)
    await trio.sleep(5)
    calls = rig.record_calls()

    await trio.sleep(10)

    assert all(map(holds, attempts))
    assert calls == ["multi"] * 10


@pytest.mark.parametrize("deleted", [0, 1])
async def test_a_deleted_znode_ends_only_its_own_tenure(rig, autojump_clock, deleted):
    client = rig.client()
    attempts = [client.begin(path=f"/locks/{number}") for number in range(2)]
    await trio.sleep(1.5)
    client.zookeeper.reconnect()  # which drops the watches
    await trio.sleep(2)

    await rig.server.connect().delete(attempts[deleted].acquired.result().place.znode)
    await quiet()
    assert not holds(attempts[deleted])

    await trio.sleep(10)
    assert holds(attempts[1 - deleted])


@pytest.mark.parametrize("waits", [False, True], ids=["create", "check"])
async def test_a_write_just_after_a_pause_is_no_proof(rig, autojump_clock, waits):
    """Apache's leader may not have heard of the client for almost a timeout. It hears of a resumed session itself."""
    first = await rig.client().contend()
    client = rig.client()
    waiter = await client.contend() if waits else None
    await trio.sleep(11)
    client.zookeeper.silence_ended_s = trio.current_time()
    client.zookeeper.reconnect = lambda: None
    first.wanted.cancel()
    waiter = waiter or client.begin()
    await trio.sleep(1)
    assert not waiter.acquired.done()

    del client.zookeeper.reconnect
    await trio.sleep(0.1)

    assert holds(waiter)


async def test_the_deadline_counts_from_when_the_last_confirmed_check_was_sent(rig, autojump_clock):
    client = rig.client()
    attempt = await client.contend()
    ended = end_of(attempt)
    client.zookeeper.delay_s = 0.4  # the check of second 1 is confirmed at 1.8
    await trio.sleep(1.9)
    client.zookeeper.delay_s = math.inf

    await trio.sleep(10)

    assert ended == [pytest.approx(1 + 4.8)]


async def test_a_tenure_stays_ended_and_keeps_its_znode_when_checks_succeed_again(rig, autojump_clock):
    """The holder may still be working, so its successor waits for the release while it can."""
    client = rig.client()
    attempt = await client.contend()
    waiter = await rig.client().contend()
    client.zookeeper.disconnect()
    await trio.sleep(5)
    client.zookeeper.reconnect()
    await trio.sleep(5)
    assert (holds(attempt), holds(waiter)) == (False, False)

    attempt.wanted.cancel()
    await quiet()

    assert holds(waiter)


async def test_a_short_loss_of_the_connection_does_not_end_the_tenure(rig, autojump_clock):
    client = rig.client()
    attempt = await client.contend()
    client.zookeeper.disconnect()
    await trio.sleep(4)
    client.zookeeper.reconnect()
    await trio.sleep(10)

    assert holds(attempt)


async def test_a_holder_is_told_within_a_tenth_of_a_second_after_its_machine_resumes(rig, autojump_clock):
    client = rig.client()
    ended = end_of(await client.contend())
    await trio.sleep(0.25)

    client.suspended_s = 3600
    await trio.sleep(0.1)

    assert len(ended) == 1


async def test_an_expired_session_ends_the_tenure_at_once(rig, autojump_clock):
    client = rig.client()
    attempt = await client.contend()

    rig.server.expire(client.zookeeper.session_id)
    await quiet()

    assert not holds(attempt)


async def test_a_deleted_znode_ends_the_tenure_at_the_next_check(rig, autojump_clock):
    attempt = await rig.client().contend()
    ended = end_of(attempt)

    await rig.server.connect().delete(attempt.acquired.result().place.znode)
    await trio.sleep(2)

    assert ended == [pytest.approx(1)]


async def test_a_znode_that_outlasts_its_session_gives_no_lock(rig, autojump_clock):
    """A recovery of the ensemble leaves such znodes."""
    first = await rig.client().contend()
    client = rig.client()
    waiter = await client.contend()
    former_session = client.zookeeper.session_id
    client.zookeeper.disconnect()
    client.zookeeper._session = rig.server.open_session(12_000)
    client.zookeeper.reconnect()

    first.wanted.cancel()
    await quiet()

    assert waiter.acquired.result().place.session != former_session
    assert len(rig.queue()) == 1


async def test_a_first_check_that_is_outdated_when_it_succeeds_gives_no_lock(rig, autojump_clock):
    first = await rig.client().contend()
    client = rig.client()
    waiter = await client.contend()
    await trio.sleep(2)

    def suspend_at_first_check(call):
        if call.name == "multi" and call.session == client.zookeeper.session_id:
            client.suspended_s = 5

    rig.server.fault = suspend_at_first_check
    first.wanted.cancel()
    await trio.sleep(0.5)

    assert holds(waiter)


@pytest.mark.parametrize("fault", list(Fault))
@pytest.mark.parametrize("number", range(14))
async def test_a_fault_at_any_call_leaves_no_orphan(rig, autojump_clock, fault, number):
    calls = []

    def inject(call):
        calls.append(call)
        return fault if len(calls) == number + 1 else None

    rig.server.fault = inject
    attempts = [await rig.client().contend() for _ in range(2)]
    await trio.sleep(0.5)
    assert len(rig.queue()) <= 2
    assert sum(map(holds, attempts)) == 1

    for attempt in attempts:
        attempt.wanted.cancel()
    await trio.sleep(0.5)

    assert len(calls) > number
    assert rig.queue() == []


@pytest.mark.parametrize("half_trips", range(20))
async def test_a_cancellation_at_any_moment_leaves_no_orphan(rig, autojump_clock, half_trips):
    client = rig.client()
    client.zookeeper.delay_s = 0.01
    attempt = client.begin()
    await trio.sleep(0.01 * half_trips + 0.005)

    attempt.wanted.cancel()
    await trio.sleep(0.5)

    assert attempt.released.done()
    assert rig.queue() == []


async def test_a_create_that_arrives_after_it_was_given_up_is_deleted(rig, autojump_clock):
    first = await rig.client().contend()
    client = rig.client()
    waiter = await client.contend()
    [own] = [name for name in rig.queue() if name.endswith("1")]
    await client.zookeeper.create(f"{PATH}/{own[:-10]}", ephemeral=True, sequential=True)

    first.wanted.cancel()
    await quiet()
    waiter.wanted.cancel()
    await quiet()

    assert rig.queue() == []


async def test_a_release_without_a_connection_returns_and_is_finished_later(rig, autojump_clock):
    client = rig.client()
    attempt = await client.contend()
    client.zookeeper.disconnect()

    attempt.wanted.cancel()
    await trio.sleep(2)
    assert attempt.released.done()
    assert len(rig.queue()) == 1

    client.zookeeper.reconnect()
    await quiet()
    assert rig.queue() == []


@pytest.mark.parametrize("timeout_s", [0, 5])
async def test_a_timeout_names_the_holder_and_leaves_the_queue(rig, autojump_clock, timeout_s):
    holder = await rig.client().contend()
    attempt = await rig.client().contend(timeout_s)
    await trio.sleep(timeout_s)
    await quiet()

    assert isinstance(attempt.acquired.exception(), quorate.LockTimeout)
    assert f"{holder.acquired.result().place.znode} holds it" in str(attempt.acquired.exception())
    assert len(rig.queue()) == 1


async def test_a_timeout_names_no_holder_if_the_server_fell_silent_during_the_wait(rig, autojump_clock):
    await rig.client().contend()
    client = rig.client()
    attempt = await client.contend(5)
    client.zookeeper.delay_s = math.inf

    await trio.sleep(5 + PATIENCE_S + 2)

    assert isinstance(attempt.acquired.exception(), quorate.Unreachable)


async def test_a_slow_ensemble_still_gives_the_lock(rig, autojump_clock):
    client = rig.client()
    client.zookeeper.delay_s = 0.5
    attempt = client.begin()

    await trio.sleep(60)

    assert holds(attempt)
    assert len(rig.queue()) == 1


async def test_a_missing_permission_is_rejected(rig, autojump_clock):
    read_only = Create("/locks", acl=(Acl(1, "world", "anyone"),))
    rig.server.write(rig.server.connect().session_id, read_only)

    attempt = await rig.client().contend()

    assert isinstance(attempt.acquired.exception(), quorate.Rejected)
    assert "NO_AUTH" in str(attempt.acquired.exception())


async def test_a_login_that_fails_after_a_reconnection_ends_the_wait(rig, autojump_clock):
    await rig.client().contend()
    client = rig.client()
    attempt = await client.contend()

    client.zookeeper.disconnect()
    await trio.sleep(1)
    client.zookeeper.has_failed_auth = True
    await trio.sleep(15)

    assert isinstance(attempt.acquired.exception(), quorate.Rejected)
    assert "AUTH_FAILED" in str(attempt.acquired.exception())
