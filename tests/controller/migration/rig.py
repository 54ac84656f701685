"""A migration without sockets: a real controller, its log, an embedded ZooKeeper, and a driver.

`Quorum` is the drivers' view of the active controller: the real `ActiveController`, on a log that commits at once.
`Crashes` can kill the process at any write, to the log or to ZooKeeper. The tests use an autojump clock.
"""

import contextlib
import gzip
import json
import random
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Any

import attrs
import pytest
import trio

from quorate.controller.config import ControllerConfig
from quorate.controller.engine.requests import OwnOperation
from quorate.controller.handlers.policy_checks import Policies
from quorate.controller.migration.attachment import ZooKeeperMigration
from quorate.controller.migration.driver import MigrationDriver
from quorate.controller.migration.operations import Operation, order_of, write_order
from quorate.controller.migration.settings import DriverSettings
from quorate.controller.migration.states import DriverState
from quorate.metadata.ids import Epoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.brokers import (
    BrokerRegistrationRequest,
    ControllerRegistrationRequest,
    Feature,
)
from quorate.metadata.records import MigrationOrder
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.zookeeper.tree import all_znodes
from quorate.zookeeper.tree_dump import load_lines
from quorate.zookeeper.znodes import Tree, Znode
from tests import ROOT
from tests.controller.cluster_state import CLUSTER_ID, config, directory, incarnation
from tests.controller.stepped_controller import SteppedController
from tests.zookeeper.faulty import Call, Fault, FaultyServer, FaultyZooKeeper
from tests.zookeeper.kafka_znodes.trees import with_lightweight_brokers

ARTEFACTS = ROOT / "tests" / "artefacts" / "zookeeper"
SECRETS = (json.loads((ARTEFACTS / "truth-secrets.json").read_text())["password_encoder_secret"],)
_RESIGNATIONS = 10
ATTEMPT = uuid.UUID(int=0xA77E << 64)
FIRST, SECOND = uuid.UUID(int=0x1111 << 64), uuid.UUID(int=0x2222 << 64)


def real_tree(name: str) -> dict[str, Any]:
    """One of the trees that Kafka 3.9 wrote, with Quorate's brokers in the place of Kafka's."""
    return with_lightweight_brokers(kafka_tree(name))


def kafka_tree(name: str) -> dict[str, Any]:
    raw = (ARTEFACTS / name).read_bytes()
    return dict(
        load_lines((gzip.decompress(raw) if name.endswith(".gz") else raw).decode().splitlines()).tree
    )


class Killed(BaseException):
    """The process is gone."""


@attrs.define
class Crashes:
    """Kills the process at the n-th moment; there is one before and one after each write."""

    at: int | None = None
    moments: int = 0

    def moment(self) -> None:
        self.moments += 1
        if self.moments == self.at:
            raise Killed


@attrs.define(eq=False)
class Quorum:
    """A `ControllerAccess` of any node."""

    cluster_id: str = CLUSTER_ID
    settings: dict[str, Any] = attrs.Factory(dict)
    crashes: Crashes = attrs.Factory(Crashes)
    node_id: int = 3000
    attempt: uuid.UUID = ATTEMPT
    """Of all its orders."""
    node: SteppedController = attrs.field(init=False)
    resigned: list[str] = attrs.Factory(list)
    _news: trio.Event = attrs.Factory(trio.Event)

    def __attrs_post_init__(self) -> None:
        self.node = SteppedController(config=self._config(), policies=self._policies())
        self.node.lead()
        self.node.call(
            ControllerRegistrationRequest(
                controller_id=3000, incarnation_id=incarnation(3000), zk_migration_ready=True
            )
        )

    def _config(self) -> ControllerConfig:
        return config(migration_enabled=True, zookeeper_connect="zk", **self.settings)

    def _policies(self) -> Policies:
        return Policies(dual_write=ZooKeeperMigration(self._config()).check_dual_write)

    # --- ControllerAccess

    @property
    def epoch(self) -> Epoch | None:
        return self.node.controller.active_epoch

    @property
    def image(self) -> MetadataImage:
        return self.node.controller.committed_image

    @property
    def voters(self) -> Iterable[int]:
        return (3000,)

    async def write(
        self, epoch: Epoch, name: str, operation: Operation, *, changes_partitions: bool = False
    ) -> None:
        await trio.lowlevel.checkpoint()
        self.crashes.moment()
        rejection = self.call(
            OwnOperation(name=name, epoch=epoch, run=operation, changes_partitions=changes_partitions)
        )
        self.crashes.moment()
        if rejection is not None:
            raise rejection

    async def changed(self) -> None:
        await self._news.wait()

    def notify(self) -> None:
        news, self._news = self._news, trio.Event()
        news.set()

    def resign(self, epoch: Epoch, why: str) -> None:
        if epoch == self.epoch:
            self.resigned.append(why)
            if len(self.resigned) > _RESIGNATIONS:
                raise RuntimeError(f"one leader resigns after the other: {why}")
            self.fail_over()

    # --- what others do

    def call(self, request: Any) -> Any:
        """Submits a request, commits its records, and returns the response."""
        response = self.node.call(request)
        self.notify()
        return response

    def order(
        self, order: MigrationOrder, *, forced: bool = False, replaces: uuid.UUID | None = None
    ) -> None:
        assert self.epoch is not None
        operation = write_order(
            order,
            self.attempt,
            forced=forced,
            operator="User:test",
            expected=order_of(self.image),
            replaces=replaces,
        )
        rejection = self.call(OwnOperation(name="order", epoch=self.epoch, run=operation))
        assert rejection is None, rejection

    def registration(
        self, broker_id: int, *, migrating: bool = True, life: int = 0, lightweight: bool = True
    ) -> BrokerRegistrationRequest:
        features = [Feature(name="metadata.version", min_supported_version=1, max_supported_version=30)]
        if lightweight:
            features.append(Feature(name=LIGHTWEIGHT, min_supported_version=1, max_supported_version=1))
        return BrokerRegistrationRequest(
            broker_id=broker_id,
            cluster_id=CLUSTER_ID,
            incarnation_id=incarnation(broker_id, life),
            features=tuple(features),
            log_dirs=(directory(broker_id),),
            is_migrating_zk_broker=migrating,
        )

    def register(
        self, *broker_ids: int, migrating: bool = True, life: int = 0, lightweight: bool = True
    ) -> None:
        for broker_id in broker_ids:
            if broker_id in self.image.cluster.brokers:  # its previous process shuts down
                self.call(self.node.heartbeat(broker_id, want_shut_down=True))
            response = self.call(
                self.registration(broker_id, migrating=migrating, life=life, lightweight=lightweight)
            )
            assert response.error_code.value == 0, response
            self.call(self.node.heartbeat(broker_id))

    def lacks_flag(self) -> None:
        """This controller was restarted without the migration's key."""
        self.call(ControllerRegistrationRequest(controller_id=3000, incarnation_id=incarnation(3000, 1)))

    def fail_over(self) -> None:
        """The leader is gone; another one has the committed log, in a later epoch."""
        log = self.node.log[: self.node.committed]
        epoch = max(batch.epoch for batch in log)
        self.node = SteppedController(
            config=self._config(), policies=self._policies(), log=log, now_ms=self.node.now_ms
        )
        self.node.commit()
        self.node.lead(epoch + 1)
        self.notify()


@attrs.define(eq=False)
class QuorumView:
    """One process's view of the quorum. A frozen view shows no later changes."""

    quorum: Quorum
    frozen: tuple[Epoch | None, MetadataImage] | None = None

    def freeze(self) -> None:
        self.frozen = self.quorum.epoch, self.quorum.image

    @property
    def node_id(self) -> int:
        return self.quorum.node_id

    @property
    def epoch(self) -> Epoch | None:
        return self.quorum.epoch if self.frozen is None else self.frozen[0]

    @property
    def image(self) -> MetadataImage:
        return self.quorum.image if self.frozen is None else self.frozen[1]

    @property
    def voters(self) -> Iterable[int]:
        return self.quorum.voters

    async def write(
        self, epoch: Epoch, name: str, operation: Operation, *, changes_partitions: bool = False
    ) -> None:
        await self.quorum.write(epoch, name, operation, changes_partitions=changes_partitions)

    async def changed(self) -> None:
        while True:
            await self.quorum.changed()
            if self.frozen is None:
                return

    def notify(self) -> None:
        self.quorum.notify()

    def resign(self, epoch: Epoch, why: str) -> None:
        self.quorum.resign(epoch, why)


async def _no_voters_settings():
    """tests/cli/commands/migrate/test_settings.py has the comparison, with real controllers."""
    return {}


async def at_once(work: Callable[[], Any]) -> Any:
    """Replaces a thread, whose time an autojump clock does not see."""
    return work()


@attrs.define(eq=False)
class Migration:
    """A quorum, a ZooKeeper and a driver between them."""

    tree: Tree | None = None
    settings: dict[str, Any] = attrs.Factory(dict)
    secrets: tuple[str, ...] = SECRETS
    crashes: Crashes = attrs.Factory(Crashes)
    formatted_for: str | None = None
    """The quorum's cluster id, where it is not ZooKeeper's."""
    beside: Migration | None = None
    """Another quorum's, on the same ZooKeeper."""
    server: FaultyServer = attrs.field(init=False)
    quorum: Quorum = attrs.field(init=False)
    driver: MigrationDriver = attrs.field(init=False)
    view: QuorumView = attrs.field(init=False)
    """The newest driver's."""
    failed: bool = False
    """Whether the fault of `fail` has occurred."""
    _writing: bool = False
    _writes: int = 0
    _fault_at: tuple[int, Fault] | None = None

    def __attrs_post_init__(self) -> None:
        if self.beside is None:
            self.server = FaultyServer(self.tree, shuffle=random.Random(1), pause=self._pause)
            self.server.fault = self._fault
        else:
            self.server, self.tree = self.beside.server, self.beside.tree
        self.quorum = Quorum(crashes=self.crashes, settings=self.settings)
        self.driver = self.another_driver()

    def another_driver(self) -> MigrationDriver:
        """The driver of a new process, without the state of the previous one."""
        self.view = QuorumView(self.quorum)
        return MigrationDriver(
            self.view,
            self._connect,
            DriverSettings(
                cluster_id=self.formatted_for or self._cluster_of_the_tree(),
                ask_voters=_no_voters_settings,
                secrets=self.secrets,
                jute_maxbuffer=self.quorum.node.config.jute_maxbuffer,
                run_in_thread=at_once,
            ),
            now_ms=lambda: int(trio.current_time() * 1000),
            wall_ms=lambda: 1_700_000_000_000,
        )

    def replace_driver(self) -> None:
        self.driver = self.another_driver()

    def _cluster_of_the_tree(self) -> str:
        node = None if self.tree is None else self.tree.get("/cluster/id")
        return CLUSTER_ID if node is None or node.data is None else str(json.loads(node.data)["id"])

    @contextlib.asynccontextmanager
    async def _connect(self) -> AsyncIterator[FaultyZooKeeper]:
        session = self.server.connect()
        try:
            yield session
        finally:
            session.close()

    # --- what goes wrong

    def fail(self, number: int, fault: Fault) -> None:
        """The n-th write to ZooKeeper from now on fails."""
        self._writes = 0
        self._fault_at = (number, fault)

    def _fault(self, call: Call) -> Fault | None:
        self._writing = call.writes
        if not call.writes:
            return None
        self.crashes.moment()
        self._writes += 1
        if self._fault_at is not None and self._fault_at[0] == self._writes:
            self.failed = True
            return self._fault_at[1]
        return None

    async def _pause(self) -> None:
        await trio.lowlevel.checkpoint()
        if self._writing:
            self._writing = False
            self.crashes.moment()

    # --- running

    @property
    def state(self) -> DriverState:
        return self.driver.status.state

    async def until(self, *states: DriverState, driver: MigrationDriver | None = None) -> None:
        """Runs a driver until it is in one of these states."""
        status = (driver or self.driver).status
        await self._run_until(lambda: status.state in states, driver)

    async def until_failure(self) -> None:
        before = self.driver.status.failures
        await self._run_until(lambda: self.driver.status.failures > before)

    async def until_blocked(self) -> None:
        """Until a blocker was found and the order was withdrawn."""

        def is_blocked() -> bool:
            return bool(self.driver.status.blockers) and order_of(self.quorum.image) is MigrationOrder.WAIT

        await self._run_until(is_blocked)

    async def until_in_sync(self) -> None:
        """Until ZooKeeper is in sync with the log."""
        await self._run_until(
            lambda: (
                self.state is DriverState.DUAL_WRITE or self.state is DriverState.ROLLBACK_WAIT_FOR_BROKERS
            ),
            settled=True,
        )

    async def _run_until(
        self, is_there: Callable[[], bool], driver: MigrationDriver | None = None, *, settled: bool = False
    ) -> None:
        running = driver or self.driver
        async with trio.open_nursery() as nursery:
            nursery.start_soon(running.run)
            with trio.fail_after(300):
                while not is_there() or (  # noqa: ASYNC110
                    settled and running.status.written_offset < self.quorum.image.offset
                ):
                    await trio.sleep(0.05)
            nursery.cancel_scope.cancel()

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Runs a driver in the background, and waits for dual write first."""
        self.replace_driver()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.driver.run)
            with trio.fail_after(300):
                while self.state is not DriverState.DUAL_WRITE:  # noqa: ASYNC110  as above
                    await trio.sleep(0.05)
            yield
            nursery.cancel_scope.cancel()

    async def completes(self, scenario: Callable[[Migration], Awaitable[None]]) -> bool:
        """Runs a scenario; returns False if the process was killed during it."""
        try:
            await scenario(self)
        except BaseExceptionGroup as group:
            if group.split(Killed)[1] is not None:
                raise
            return False
        return True

    async def recover(self, *states: DriverState) -> None:
        """Another node leads, and its driver begins again."""
        self.crashes.at = None
        self.quorum.fail_over()
        self.replace_driver()
        await self.until(*states)

    # --- brokers and operators

    async def restart_brokers_in_kraft_mode(self) -> None:
        """Restarts every broker in KRaft mode; ZooKeeper has seen their sessions end."""
        session = self.server.connect()
        for broker in list(self.quorum.image.cluster.brokers):
            await session.delete(f"/brokers/ids/{broker}")
            self.quorum.register(broker, migrating=False, life=1)

    async def finalize(self) -> None:
        """Runs `quorate migrate finalize` to its response."""
        async with self.running():
            with trio.fail_after(300):
                await self.driver.finalize()

    def znodes(self) -> dict[str, Znode]:
        """The tree at this moment."""
        return {node.path: node for node in all_znodes(self.server.state.tree)}

    @contextlib.asynccontextmanager
    async def paused_while_writing(
        self, change: Callable[[], object]
    ) -> AsyncIterator[Callable[[], Awaitable[None]]]:
        """Pauses the driver just before it writes a change to ZooKeeper. `wake` resumes it, and waits until it has
        failed."""
        paused, go_on = trio.Event(), trio.Event()
        self.replace_driver()
        driver, view = self.driver, self.view
        armed: list[bool] = []
        session_writes = FaultyZooKeeper.multi

        async def multi(session: FaultyZooKeeper, ops: Any) -> Any:
            if armed and not paused.is_set():
                view.freeze()
                paused.set()
                await go_on.wait()
            return await session_writes(session, ops)

        async def wake() -> None:
            before = driver.status.failures
            go_on.set()
            while driver.status.failures == before:  # noqa: ASYNC110  as above
                await trio.sleep(0.05)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(FaultyZooKeeper, "multi", multi)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(driver.run)
                with trio.fail_after(300):
                    while self.state is not DriverState.DUAL_WRITE:  # noqa: ASYNC110  as above
                        await trio.sleep(0.05)
                armed.append(True)
                change()
                with trio.fail_after(300):
                    await paused.wait()
                yield wake
                nursery.cancel_scope.cancel()
