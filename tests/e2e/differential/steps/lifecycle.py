"""Brokers start, lag, stop, crash and restart, time passes, and the controller restarts."""

from typing import Final

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import BrokerRegistrationRequest, UnregisterBrokerRequest
from tests.e2e.differential.comparison import KAFKA_FAILED, CannotGoOn, Event
from tests.e2e.differential.outcomes import RESPONSE
from tests.e2e.differential.plan import SESSION_TICKS
from tests.e2e.differential.side import Side
from tests.e2e.differential.stand_ins import StandIn
from tests.e2e.differential.steps import disks, placement, replication
from tests.e2e.differential.world import UNKNOWN_BROKER, World

REGISTRATION: Final = "the registration"
EARLY_REGISTRATION: Final = "the early registration"
EARLY_RETURN: Final = "the early registration and unfencing"
TICKS_WAITED: Final = "ticks until the registration"


async def start(world: World, broker: StandIn) -> None:
    (broker.incarnation,) = world.new_ids(1)
    if broker.online != broker.disks:  # a disk that had failed has no proof of the clean stop
        broker.has_stopped_cleanly = False
    if not broker.has_stopped_cleanly:
        world.messages.restart_uncleanly(broker.id)
    broker.failed, broker.cordoned = [], None
    broker.wants_shutdown, broker.lags = False, False
    # Mostly it recovers its logs until both controllers have accepted it, so that their states can be compared.
    broker.wants_fence = world.chance(0.9)
    await _register(world, broker)
    if broker.wants_fence and world.chance(0.1):  # the response was lost, so it asks again
        await world.send(broker.registration, broker=broker.id)
    if broker.wants_fence:
        broker.wants_fence, broker.lags = False, world.chance(0.1)
    reports_first = world.chance(0.5)
    if reports_first:
        await disks.report_homeless_replicas(world, broker)
    await world.heartbeat(broker)
    if not reports_first:
        await disks.report_homeless_replicas(world, broker)


async def _register(world: World, broker: StandIn) -> None:
    """Tries at each controller once a tick, until the session of the former process no longer blocks it."""
    comparison, route = world.comparison, world.route_of(broker, BrokerRegistrationRequest.api_key)
    waited = {comparison.ours: 0, comparison.theirs: 0}
    was_unfenced = (
        broker.id in world.image.cluster.brokers and not world.image.cluster.broker(broker.id).fenced
    )

    async def attempt(side: Side) -> ErrorCode:
        if broker.is_registered(side):
            return ErrorCode.none
        response = await side.call(broker.registration(side), route)
        waited[side] += response.error_code is not ErrorCode.none
        return response.error_code

    await comparison.on_both(world.keep_alive)
    for _ in range(SESSION_TICKS + 1):
        ours, theirs = await comparison.on_both(attempt)
        if theirs is ErrorCode.unknown_server_error:
            raise CannotGoOn(f"{KAFKA_FAILED} at the registration of {broker.id}")
        if ErrorCode.duplicate_broker_registration not in (ours, theirs):
            break
        await (world.tick() if ours is theirs else world.pass_time())
    name = REGISTRATION
    if len(set(waited.values())) > 1 and not broker.wants_fence:
        name = EARLY_RETURN
        await comparison.on_both(world.keep_alive)
    elif len(set(waited.values())) > 1 and was_unfenced:
        name = EARLY_REGISTRATION
    responses = [{RESPONSE: {TICKS_WAITED: ticks}} for ticks in waited.values()]
    await comparison.compare(Event(name, broker.id), *responses)


async def _end_process(world: World, broker: StandIn, *, is_clean: bool) -> None:
    broker.incarnation, broker.has_stopped_cleanly = None, is_clean
    await world.comparison.on_both(lambda side: side.hang_up(broker.id))


async def kill(world: World, broker: StandIn) -> None:
    if not world.is_settled:
        await world.tick()  # Kafka fences brokers whose sessions end together in the order of a hash table
    await _end_process(world, broker, is_clean=False)


async def _crash(world: World, broker: StandIn) -> None:
    await kill(world, broker)
    if world.chance(0.3):  # the machine has lost its power, and so the page cache
        world.messages.lose(broker.id, world.comparison.ours.partitions)


async def _shut_down(world: World, broker: StandIn) -> None:
    comparison = world.comparison
    await world.settle()  # a silent broker would delay the shutdown
    broker.wants_shutdown = True
    broker.wants_fence |= world.chance(0.1)
    sides = comparison.ours, comparison.theirs
    leads = {any(one.leader == broker.id for one in side.partitions.values()) for side in sides}
    # The first responses differ if it leads only on one side, or if one slice cannot tell that it leads nothing.
    if False in leads and (True in leads or world.plan.has_small_slices):
        await comparison.ask(broker.heartbeat, world.route_of(broker))
    elif not (await world.heartbeat(broker)).should_shut_down:
        if world.chance(0.5):
            await world.rng.choice((placement.place_topic, replication.change_isrs))(world)
        if world.chance(0.1):
            await _crash(world, broker)
            return
        await world.heartbeat(broker)  # it has to wait, since the others have not read of the new leaders
    await comparison.on_both(world.keep_alive)
    assert (await world.heartbeat(broker)).should_shut_down
    await _end_process(world, broker, is_clean=True)


def _some_running(world: World) -> StandIn:
    return world.some_broker(lambda one: one.is_running)


async def start_stopped(world: World) -> None:
    broker = world.some_broker(lambda one: not one.is_running)
    disks.change_while_stopped(world, broker)
    await start(world, broker)


async def shut_down(world: World) -> None:
    await _shut_down(world, _some_running(world))


async def crash(world: World) -> None:
    await _crash(world, _some_running(world))


async def restart_cleanly(world: World) -> None:
    """One turn of a rolling restart, during which a topic is created."""
    broker = _some_running(world)
    await _shut_down(world, broker)
    await placement.place_topic(world)
    await start(world, broker)


async def restart_quickly(world: World) -> None:
    """A supervisor restarts a killed broker within its session. Another one may have died just before."""
    if world.chance(0.5):
        await crash(world)
    broker = _some_running(world)
    await _crash(world, broker)
    await start(world, broker)


async def retire_empty_disk(world: World) -> None:
    broker = world.some_broker(lambda one: one.is_running and len(one.online) > 1)
    disk = world.rng.choice(broker.online)
    await disks.drain(world, broker, disk)
    await _shut_down(world, broker)
    broker.disks.remove(disk)
    world.messages.lose_disks(broker.id, [disk])
    await start(world, broker)


async def fence(world: World) -> None:
    broker = world.some_broker(world.is_active)
    broker.wants_fence = True
    await world.heartbeat(broker)


async def unfence(world: World) -> None:
    broker = world.some_broker(lambda one: one.is_running and not world.is_active(one))
    broker.wants_fence = broker.lags = False
    await world.heartbeat(broker)


async def unregister(world: World) -> None:
    id = world.rng.choice([*world.brokers, UNKNOWN_BROKER])
    await world.send(UnregisterBrokerRequest(broker_id=id))
    if id in world.brokers and id not in world.image.cluster.brokers:
        await _end_process(world, world.brokers[id], is_clean=False)


async def restart_controller(world: World) -> None:
    """The new controller knows only the log. A broker may die meanwhile, and gets a whole session from it."""
    await world.settle()
    await world.tick()  # ours runs the periodic elections when it starts, so none may be pending
    if world.chance(0.5):
        await crash(world)
    for side in (world.comparison.ours, world.comparison.theirs):
        await side.restart()
        await world.keep_alive(side)
    await world.comparison.compare(Event("the restart of the controller"))


STEPS: Final = {
    start_stopped: 16,
    shut_down: 2,
    crash: 3,
    restart_cleanly: 2,
    restart_quickly: 3,
    retire_empty_disk: 2,
    fence: 3,
    unfence: 12,
    unregister: 1,
    restart_controller: 0.5,
    World.tick: 4,
    World.settle: 3,
}
