"""Many locks, closing and log lines, in simulated time. A check is due each second, and a proof lasts for 4.8 s."""

import pytest
import trio

from quorate.library.coordination.outages import report_outages
from tests.library.simulated import PATH, Rig, holds, quiet


@pytest.fixture
async def rig(nursery):
    return Rig(nursery)


async def many_locks(client, count):
    attempts = [client.begin(path=f"/locks/{number:03}") for number in range(count)]
    await trio.sleep(2.5)
    assert all(map(holds, attempts))
    return attempts


class StepCounter(trio.abc.Instrument):
    steps = 0

    def before_task_step(self, task):
        self.steps += 1


async def test_the_steps_of_the_loop_do_not_grow_with_the_locks(rig, autojump_clock):
    attempts = await many_locks(rig.client(), 200)
    counter = StepCounter()
    trio.lowlevel.add_instrument(counter)

    await trio.sleep(6)

    assert all(map(holds, attempts))
    assert counter.steps < len(attempts)


async def test_a_check_does_not_queue_behind_the_watches_of_a_new_connection(rig, autojump_clock):
    client = rig.client()
    await many_locks(client, 50)
    calls = rig.record_calls()
    client.zookeeper.delay_s = 0.001

    client.zookeeper.reconnect()
    await trio.sleep(0.5)

    assert calls.index("multi") <= 2
    assert calls.count("get") == 50


async def test_the_loss_of_many_locks_is_one_line_and_an_orderly_end_is_none(rig, autojump_clock, caplog):
    client = rig.client()
    released, closed, *_ = await many_locks(client, 32)
    released.give_up()
    closed.interrupt("closed")

    client.zookeeper.disconnect()
    await trio.sleep(10)

    [line] = caplog.messages
    assert line.startswith("This process has lost the locks /locks/002, ")
    assert "/locks/011 and 20 more: no check of the lock succeeded in time" in line


async def test_only_a_long_outage_is_logged_each_minute_and_at_its_end(rig, autojump_clock, caplog):
    client = rig.client()
    client.zookeeper.connection_problems = ["zk is an unknown host"]
    rig.nursery.start_soon(report_outages, client.holder.session, "zk:2181")

    for outage_s in (3, 70):
        client.zookeeper.disconnect()
        await trio.sleep(outage_s)
        client.zookeeper.reconnect()
        await trio.sleep(100)

    assert caplog.messages == [
        "The Coordinator has had no connection to zk:2181 for 4 s: zk is an unknown host.",
        "The Coordinator has had no connection to zk:2181 for 64 s: zk is an unknown host.",
        "The Coordinator is connected to zk:2181 again, after 70 s.",
    ]


async def test_closing_warns_after_its_timeout_and_keeps_the_lock_until_the_holder_leaves(
    rig, autojump_clock, caplog
):
    client = rig.client()
    attempt = await client.contend()
    waiter = await rig.client().contend()

    attempt.interrupt("closed")
    async with trio.open_nursery() as closing:
        closing.start_soon(client.holder.close, 10)
        await trio.sleep(60)
        assert closing.child_tasks
        assert not waiter.acquired.done()
        assert caplog.text.count(f"to leave the lock {PATH}. It stays connected") == 1
        attempt.give_up()
    await quiet()

    assert waiter.held is not None
