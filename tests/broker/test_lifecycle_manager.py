"""The lifecycle's shell: the requests that it sends, and when it opens the listeners or ends the process."""

import random
import uuid

import attrs
import pytest
import trio
import trio.testing

from quorate.broker.lifecycle import BrokerState, LifecycleSettings
from quorate.broker.lifecycle_manager import LifecycleManager
from quorate.broker.loader import Cause, Publication
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.protocol.brokers import (
    BrokerHeartbeatRequest,
    BrokerHeartbeatResponse,
    BrokerRegistrationRequest,
    BrokerRegistrationResponse,
    Feature,
    Listener,
)
from quorate.metadata.records import RegisterBrokerRecord
from quorate.metadata.records.features import format_records
from quorate.network.connection import FailureKind
from tests.broker.wire import Wire, failure, leader

Clock = trio.testing.MockClock
OURS = uuid.UUID(int=900)
BROKER = NodeId(5)
IDENTITY = BrokerRegistrationRequest(
    broker_id=BROKER,
    cluster_id="a-cluster",
    incarnation_id=OURS,
    listeners=(Listener(name="PLAINTEXT", host="b5", port=9092, security_protocol=0),),
    features=(Feature(name="f", min_supported_version=1, max_supported_version=2),),
    rack="r",
    log_dirs=(uuid.UUID(int=901),),
)


@pytest.fixture
def wire() -> Wire:
    return Wire()


@pytest.fixture
async def manager(wire: Wire, nursery: trio.Nursery) -> LifecycleManager:
    """A started manager that knows no controller yet."""
    manager = LifecycleManager(IDENTITY, LifecycleSettings(), wire, random.Random(1))
    nursery.start_soon(manager.run)
    await trio.sleep(0.07)
    return manager


def registered(epoch: int, *, fenced: bool = True) -> RegisterBrokerRecord:
    return RegisterBrokerRecord(
        version=3,
        broker_id=BROKER,
        incarnation_id=OURS,
        broker_epoch=epoch,
        end_points=(),
        features=(),
        rack=None,
        fenced=fenced,
    )


def publication(offset: int, epoch: int) -> Publication:
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all([*format_records(), registered(epoch)])
    image = delta.apply(Provenance(offset=offset, epoch=1, append_time_ms=0))
    return Publication(MetadataImage.EMPTY, image, Cause.FIRST)


def beat(caught_up: bool = False, fenced: bool = True, stop: bool = False) -> BrokerHeartbeatResponse:
    return BrokerHeartbeatResponse(is_caught_up=caught_up, is_fenced=fenced, should_shut_down=stop)


def running(manager: LifecycleManager, wire: Wire) -> None:
    """Registers the broker and brings it to the state RUNNING."""
    manager.leader_changed(leader(1))
    wire.take().on_response(BrokerRegistrationResponse(broker_epoch=7))
    waiting = wire.take()
    manager.published(publication(7, epoch=7))
    waiting.on_response(beat(caught_up=True, fenced=False))
    assert manager.state is BrokerState.RUNNING


async def test_the_broker_registers_with_its_identity(
    manager: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    assert wire.sent == []  # nobody to send to yet
    manager.leader_changed(leader(1))
    sent = wire.take()
    assert (sent.endpoint.host, sent.timeout_ms) == ("c1", LifecycleSettings().request_timeout_ms)
    assert sent.request == BrokerRegistrationRequest(
        broker_id=5,
        cluster_id="a-cluster",
        incarnation_id=OURS,
        listeners=IDENTITY.listeners,
        features=IDENTITY.features,
        rack="r",
        log_dirs=IDENTITY.log_dirs,
    )


async def test_the_broker_registers_catches_up_and_starts_running(
    manager: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    manager.leader_changed(leader(1))
    wire.take().on_response(BrokerRegistrationResponse(broker_epoch=7))
    first = wire.take()
    assert first.request == BrokerHeartbeatRequest(
        broker_id=5, broker_epoch=7, current_metadata_offset=-1, want_fence=True
    )
    manager.published(publication(7, epoch=7))
    first.on_response(beat())
    await trio.testing.wait_all_tasks_blocked()
    assert not manager.running.is_set()

    await trio.sleep(0.2)
    second = wire.take()
    assert second.request == BrokerHeartbeatRequest(
        broker_id=5, broker_epoch=7, current_metadata_offset=7, want_fence=False
    )
    second.on_response(beat(caught_up=True, fenced=False))
    assert manager.running.is_set()
    assert manager.state is BrokerState.RUNNING


async def test_the_registration_waits_for_a_controller(
    manager: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    await trio.sleep(5)
    assert wire.sent == []
    manager.leader_changed(leader(None, epoch=2))
    assert wire.sent == []
    manager.leader_changed(leader(2, epoch=3))
    await trio.sleep(0.2)
    assert wire.take().endpoint.host == "c2"


async def test_nothing_is_sent_to_a_controller_that_no_longer_leads(
    manager: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    running(manager, wire)
    manager.leader_changed(leader(None, epoch=2))
    await trio.sleep(10)
    assert wire.sent == []


async def test_a_rejection_and_a_broken_connection_are_retried_at_the_next_controller(
    manager: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    manager.leader_changed(leader(1))
    wire.take().on_response(BrokerRegistrationResponse(error_code=ErrorCode.not_controller))
    await trio.sleep(0.3)
    wire.take().on_response(failure(FailureKind.RESET, written=True))
    manager.leader_changed(leader(2, epoch=2))
    await trio.sleep(0.3)
    sent = wire.take()
    assert sent.endpoint.host == "c2"
    assert isinstance(sent.request, BrokerRegistrationRequest)


async def test_a_connection_that_is_refused_synchronously_is_retried(
    manager: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    wire.refuses = True
    manager.leader_changed(leader(1))
    await trio.sleep(1)
    wire.refuses = False
    await trio.sleep(5)
    assert isinstance(wire.take().request, BrokerRegistrationRequest)


async def test_another_brokers_controlled_shutdown_triggers_a_heartbeat(
    manager: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    running(manager, wire)
    for broker_id, beats in ((BROKER, []), (NodeId(6), [20])):
        delta = MetadataDelta(MetadataImage.EMPTY)
        delta.replay(
            attrs.evolve(registered(7), broker_id=broker_id, fenced=False, in_controlled_shutdown=True)
        )
        if broker_id != BROKER:
            delta.replay(registered(7))
        image = delta.apply(Provenance(offset=20, epoch=1, append_time_ms=0))
        manager.published(Publication(MetadataImage.EMPTY, image, Cause.LOG, (delta,)))
        await trio.sleep(0.1)
        assert [sent.request.current_metadata_offset for sent in wire.sent] == beats


async def test_the_broker_stops_when_the_controller_completes_the_shutdown(
    manager: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    running(manager, wire)
    wire.sent.clear()
    manager.shut_down()
    sent = wire.take()
    assert sent.request.want_shut_down
    assert not manager.ended.is_set()
    sent.on_response(beat(caught_up=True, fenced=True, stop=True))
    assert manager.ended.is_set()
    assert manager.ending is not None
    assert manager.ending.clean


async def test_an_immediate_shutdown_does_not_wait_for_the_controller(
    manager: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    running(manager, wire)
    manager.shut_down(at_once=True)
    assert manager.ending is not None
    assert not manager.ending.clean


async def test_the_broker_stops_if_it_cannot_register_in_time(
    manager: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    with trio.fail_after(61):
        await manager.ended.wait()
    assert manager.ending is not None
    assert "did not succeed in time" in manager.ending.reason
    assert "no active controller is known" in manager.ending.reason


# ---- without a log (a broker in ZooKeeper mode that migrates) ----------------------------------------------


@pytest.fixture
async def without_log(wire: Wire, nursery: trio.Nursery) -> LifecycleManager:
    """A manager that gets no images, only the controllers' responses."""
    identity = attrs.evolve(IDENTITY, is_migrating_zk_broker=True)
    manager = LifecycleManager(identity, LifecycleSettings(), wire, random.Random(1), follows_log=False)
    nursery.start_soon(manager.run)
    await trio.sleep(0.07)
    return manager


async def test_a_broker_without_a_log_is_caught_up_once_it_is_registered(
    without_log: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    without_log.leader_changed(leader(1))
    asks = wire.take()
    assert asks.request.is_migrating_zk_broker
    asks.on_response(BrokerRegistrationResponse(broker_epoch=7))
    wire.take().on_response(beat())
    await trio.sleep(LifecycleSettings().heartbeat_interval_ms / 1000)
    second = wire.take()

    assert second.request.current_metadata_offset >= 7
    assert not second.request.want_fence
    second.on_response(beat(caught_up=True, fenced=False))
    assert without_log.state is BrokerState.RUNNING


async def test_a_broker_without_a_log_detects_a_lost_registration_from_a_heartbeat(
    without_log: LifecycleManager, wire: Wire, autojump_clock: Clock
) -> None:
    without_log.leader_changed(leader(1))
    wire.take().on_response(BrokerRegistrationResponse(broker_epoch=7))
    wire.take().on_response(BrokerHeartbeatResponse(error_code=ErrorCode.stale_broker_epoch))
    again = wire.take()

    assert isinstance(again.request, BrokerRegistrationRequest)
    again.on_response(BrokerRegistrationResponse(broker_epoch=9))
    assert wire.take().request.broker_epoch == 9
