"""When a controller repeats its registration."""

import random
import uuid
from types import SimpleNamespace
from unittest import mock

import attrs
import pytest
import trio
from immutables import Map

from quorate.controller import self_registration
from quorate.metadata.ids import Endpoint
from quorate.metadata.image.cluster import ClusterImage, ControllerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.brokers import ControllerRegistrationRequest
from quorate.metadata.records.features import SNAPSHOT_FORMAT
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.core.voters import NO_VOTERS
from tests.network.names import Stub, names
from tests.paper.rig import CoreRig

__all__ = ["names"]


async def test_a_frozen_leader_does_not_delay_the_registration_with_its_successor(
    names, autojump_clock, nursery
) -> None:
    names.serve("paused", successor := Stub())
    node = SimpleNamespace(leader=LeaderAndEpoch(1, 1, Endpoint("C", "10.0.0.1", 9093)), is_voter=True)
    machine = SimpleNamespace(node=node, image=MetadataImage.EMPTY)
    registration = ControllerRegistrationRequest(controller_id=3, incarnation_id=uuid.UUID(int=1))
    nursery.start_soon(self_registration.keep_registered, machine, registration, random.Random(0))

    await trio.sleep(2)
    node.leader = LeaderAndEpoch(2, 2, Endpoint("C", "10.0.0.2", 9093))
    await trio.sleep(0.2)

    assert successor.requests == [registration]


async def test_a_new_leader_ends_the_backoff_and_starts_it_again(autojump_clock, monkeypatch) -> None:
    node, attempts_s = SimpleNamespace(leader=LeaderAndEpoch(0), is_voter=True), []

    async def fail(leader, *_, is_voter):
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
    machine = SimpleNamespace(
        node=SimpleNamespace(leader=LeaderAndEpoch(1), is_voter=True), image=MetadataImage.EMPTY
    )
    with trio.move_on_after(10):
        await self_registration.keep_registered(machine, None, random.Random(0))

    assert register.call_count == 10


@pytest.mark.parametrize(
    ("is_voter", "voters_features", "registers"),
    [(False, {}, False), (True, {}, True), (False, {SNAPSHOT_FORMAT: 0}, True)],
)
async def test_a_standby_does_not_register_beside_a_voter_of_kafka(
    autojump_clock, monkeypatch, is_voter, voters_features, registers
) -> None:
    monkeypatch.setattr(self_registration, "_register", register := mock.AsyncMock(return_value=True))
    voter = ControllerRegistration(
        id=2, incarnation_id=None, zk_migration_ready=False, listeners=(), features=Map(voters_features)
    )
    image = attrs.evolve(MetadataImage.EMPTY, cluster=ClusterImage(Map(), Map({2: voter})))
    voters = CoreRig().core.log.voters
    node = SimpleNamespace(leader=LeaderAndEpoch(1), is_voter=is_voter, voters=voters)
    with trio.move_on_after(10):
        await self_registration.keep_registered(
            SimpleNamespace(node=node, image=image, caught_up_image=image), None, random.Random(0)
        )

    assert register.called is registers


async def test_a_standby_does_not_register_before_it_knows_the_voters(autojump_clock, monkeypatch) -> None:
    monkeypatch.setattr(self_registration, "_register", register := mock.AsyncMock(return_value=True))
    voters = NO_VOTERS
    node = SimpleNamespace(leader=LeaderAndEpoch(1), is_voter=False, voters=voters)
    machine = SimpleNamespace(node=node, image=MetadataImage.EMPTY, caught_up_image=None)
    with trio.move_on_after(10):
        await self_registration.keep_registered(machine, None, random.Random(0))

    assert not register.called


@pytest.mark.parametrize(("levels", "attempts"), [({}, 1), ({"metadata.version": 14}, 0)])
async def test_only_a_finalized_low_metadata_version_delays_the_registration(
    autojump_clock, monkeypatch, levels, attempts
) -> None:
    monkeypatch.setattr(self_registration, "_register", register := mock.AsyncMock(return_value=True))
    empty = MetadataImage.EMPTY
    image = attrs.evolve(
        empty,
        provenance=attrs.evolve(empty.provenance, offset=2),
        features=attrs.evolve(empty.features, levels=levels),
    )
    machine = SimpleNamespace(node=SimpleNamespace(leader=LeaderAndEpoch(1), is_voter=True), image=image)
    with trio.move_on_after(0.01):
        await self_registration.keep_registered(machine, None, random.Random(0))

    assert register.call_count == attempts
