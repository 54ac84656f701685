"""The controller's shell: answers that nothing was written for wait until this node is known to lead still; when ACLs
count, and what the log says of them."""

import random
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast

import attrs
import pytest
import structlog
import trio
import trio.testing

from quorate.controller.engine.active import ActiveController
from quorate.controller.engine.events import ControllerEffects
from quorate.controller.engine.requests import OutboundResponse, PendingRequest
from quorate.controller.handlers.cost import LONG_REQUEST_COST
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.acls.permissions import Operation, Permission
from quorate.metadata.errors import ErrorCode, FatalError
from quorate.metadata.ids import Offset
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.network import workers
from quorate.raft.core.voters import NO_VOTERS, VoterHistory
from tests.controller.cluster_state import CLUSTER_ID, ClusterState
from tests.controller.stepped_controller import SteppedController, create
from tests.network.security.rights import acl_records, on_topic


@attrs.define
class Token:
    """Who asked."""

    said: list[Any] = attrs.field(factory=list)

    def respond(self, response: Any) -> None:
        self.said.append(response)


@attrs.define
class Active:
    """Gives the effects that a test wants."""

    effects: ControllerEffects

    def step(self, _event: object, _now_ms: int) -> ControllerEffects:
        return self.effects


@attrs.define
class Node:
    asked: list[Callable[[bool], None]] = attrs.field(factory=list)
    voters: VoterHistory = NO_VOTERS
    is_draining: bool = False

    def confirm_read(self, tell: Callable[[bool], None]) -> None:
        self.asked.append(tell)

    def now_ms(self) -> int:
        return 0

    def wake(self) -> None:
        """Nothing is proposed here."""


def stepped(answer: OutboundResponse) -> Node:
    active: Any = Active(ControllerEffects(responses=(answer,)))
    machine = ControllerMachine(active, wall_ms=lambda: 0)
    node: Any = Node()
    machine.node = node
    machine.take_turn(log_end=0, now_ms=0)  # type: ignore[arg-type]
    return node  # type: ignore[no-any-return]


def test_an_answer_whose_records_are_committed_leaves_at_once() -> None:
    token = Token()
    node = stepped(OutboundResponse(token, "done"))
    assert (token.said, node.asked) == (["done"], [])


@pytest.mark.parametrize(("leads", "said"), [(True, "exists already"), (False, "not controller")])
def test_an_answer_that_wrote_nothing_depends_on_who_leads(leads: bool, said: str) -> None:
    """Else a controller that was replaced while it stood still would deny what its successor has created."""
    token = Token()
    node = stepped(OutboundResponse(token, "exists already", "not controller"))
    assert token.said == []
    (tell,) = node.asked
    tell(leads)
    assert token.said == [said]


@attrs.define
class Following:
    """A log that is taken in batch by batch: what is committed grows by one at each step."""

    committed_end: int = 0
    image: MetadataImage = MetadataImage.EMPTY

    @property
    def committed_image(self) -> MetadataImage:
        at = Provenance(offset=self.committed_end - 1, epoch=1, append_time_ms=0)
        return attrs.evolve(self.image, provenance=at)

    def step(self, _event: object, _now_ms: int) -> ControllerEffects:
        self.committed_end += 1
        return ControllerEffects()


async def test_rights_count_once_the_log_was_caught_up_with_and_ever_after() -> None:
    """An image on the way there may grant what was taken away since."""
    active: Any = Following()
    machine = ControllerMachine(active, wall_ms=lambda: 0)
    node: Any = Node()
    machine.node = node
    assert machine.caught_up_image is None

    known = []
    for high_watermark in (3, 3, 3, 9):
        machine.on_committed((), Offset(high_watermark))
        known.append(machine.caught_up_image and machine.caught_up_image.offset)

    assert known == [None, None, 2, 3]


async def test_a_snapshot_at_the_end_of_an_idle_log_is_enough_to_be_caught_up() -> None:
    machine = ControllerMachine(cast(Any, Following(committed_end=9)), wall_ms=lambda: 0)
    machine.node = cast(Any, Node())

    machine.on_snapshot_current()

    assert machine.caught_up_image is not None


async def test_the_log_names_hosts_of_acls_that_match_nobody_once() -> None:
    cluster = ClusterState()
    cluster.replay(
        acl_records([on_topic(Operation.READ, "orders")], permission=Permission.DENY, host="10.0.0.0/99")
    )
    machine = ControllerMachine(cast(Any, Following(image=cluster.image)), wall_ms=lambda: 0)
    machine.node = cast(Any, Node())

    with structlog.testing.capture_logs() as logs:
        for high_watermark in (2, 2, 3):
            machine.on_committed((), Offset(high_watermark))

    (line,) = logs
    assert line["event"].startswith("ACLs deny nothing for the host '10.0.0.0/99'")


def machine_with_broken_worker(monkeypatch: pytest.MonkeyPatch, error: Exception) -> tuple[Any, Token]:
    """A long write has been handed to a worker whose thread raises the error."""

    def broken(_work: object) -> None:
        raise error

    monkeypatch.setattr(workers, "_work", broken)
    stepped = SteppedController()
    stepped.controller = ActiveController(
        config=stepped.config, cluster_id=CLUSTER_ID, rng=random.Random(1), has_worker=True
    )
    stepped.lead().broker(1)
    machine, token = ControllerMachine(stepped.controller, wall_ms=lambda: 0), Token()
    machine.node = cast(Any, SimpleNamespace(voters=NO_VOTERS, now_ms=lambda: stepped.now_ms))
    machine.node.disk_low = machine.node.is_draining = False
    machine.node.confirm_read = lambda tell: tell(True)
    machine.node.request_turn = lambda: machine.take_turn(stepped.log_end, stepped.now_ms)
    request = create("t", partitions=LONG_REQUEST_COST)
    machine.submit(PendingRequest(request=request, token=token, deadline_ms=10**9, api_version=7))
    return machine, token


@pytest.mark.slow
async def test_error_of_the_write_worker_costs_only_its_request(monkeypatch: pytest.MonkeyPatch) -> None:
    machine, token = machine_with_broken_worker(monkeypatch, MemoryError())

    with trio.fail_after(60):
        while not token.said:
            await trio.testing.wait_all_tasks_blocked(0.001)

    assert token.said[0].topics[0].error_code is ErrorCode.unknown_server_error
    assert (machine.active.active_epoch, machine.active.queue_length) == (1, 0)


def test_fatal_error_of_the_write_worker_ends_the_node(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        machine_with_broken_worker(monkeypatch, FatalError("the disk is gone"))
        await trio.sleep(60)

    with pytest.raises(trio.TrioInternalError) as raised:
        trio.run(main)

    assert "the disk is gone" in repr(raised.value.__cause__)


@pytest.mark.parametrize(("want_fence", "turns"), [(False, 0), (True, 1)])
def test_a_heartbeat_requests_a_turn_only_if_it_needs_records(want_fence: bool, turns: int) -> None:
    stepped = SteppedController()
    stepped.lead().broker(1)
    machine, token, requested = ControllerMachine(stepped.controller, wall_ms=lambda: 0), Token(), []
    machine.node = cast(Any, SimpleNamespace(voters=NO_VOTERS, now_ms=lambda: stepped.now_ms))
    machine.node.disk_low = machine.node.is_draining = False
    machine.node.request_turn = lambda: requested.append(True)
    machine.take_turn(stepped.log_end, stepped.now_ms)
    epoch = machine.image.cluster.brokers[1].epoch
    request = BrokerHeartbeatRequest(
        broker_id=1, broker_epoch=epoch, current_metadata_offset=epoch, want_fence=want_fence
    )

    machine.submit(PendingRequest(request=request, token=token, deadline_ms=10**9, api_version=1))

    assert (len(requested), len(token.said)) == (turns, 1 - turns)
