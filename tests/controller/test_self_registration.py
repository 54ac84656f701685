"""When a controller repeats its registration."""

import random
from types import SimpleNamespace
from unittest import mock

import trio

from quorate.controller import self_registration
from quorate.metadata.ids import Endpoint
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.raft.core.messages import LeaderAndEpoch


async def test_a_new_leader_ends_the_backoff_and_starts_it_again(autojump_clock, monkeypatch) -> None:
    node, attempts_s = SimpleNamespace(leader=LeaderAndEpoch(0)), []

    async def fail(leader, *_):
        if leader.endpoint is not None:
            attempts_s.append(trio.current_time() - 60)
        return False

    monkeypatch.setattr(self_registration, "_register", fail)
    machine = SimpleNamespace(node=node, image=MetadataImage.EMPTY)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(self_registration.keep_registered, machine, None, random.Random(0))
        await trio.sleep(60)
        node.leader = LeaderAndEpoch(1, 2, Endpoint("CONTROLLER", "host-2", 9002))
        await trio.sleep(10)
        nursery.cancel_scope.cancel()

    assert attempts_s[0] <= 0.05
    assert attempts_s[1] <= 0.11
    assert attempts_s[-1] - attempts_s[-2] >= 1.6


async def test_a_controller_whose_image_lags_backs_off_after_a_success(autojump_clock, monkeypatch) -> None:
    monkeypatch.setattr(self_registration, "_register", register := mock.AsyncMock(return_value=True))
    machine = SimpleNamespace(node=SimpleNamespace(leader=LeaderAndEpoch(1)), image=MetadataImage.EMPTY)
    with trio.move_on_after(10):
        await self_registration.keep_registered(machine, None, random.Random(0))

    assert register.call_count == 10
