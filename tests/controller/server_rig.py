"""A controller's server on a fake of its node, and the calls that tests send to it."""

from collections.abc import Callable
from typing import Any

from quorate.controller.engine.requests import PendingRequest
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult
from quorate.controller.handlers.table import HANDLERS
from quorate.controller.server import ControllerServer
from quorate.metadata.errors import RequestRejected
from quorate.metadata.ids import Endpoint, Epoch, ReplicaKey
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.error_responses import error_response
from quorate.metadata.protocol.table import APIS, decode_response, encode_request
from quorate.network.call import Call, respond_to_read
from quorate.raft.core import messages
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.server.kafka_brokers.service import KafkaBrokerService
from quorate.server.voter_kinds import Fetchers
from tests.controller.cluster_state import config
from tests.paper.rig import CoreRig
from tests.raft.node_rig import ReplicaQueries

CLUSTER = "MkU3OEVBNTcwNTJENDM2Qg"
NOW_MS = 50_000


class FakeBackend(ReplicaQueries):
    """A fake of both the node and the active controller's state machine."""

    def __init__(self) -> None:
        self.core = CoreRig().core
        self.active_epoch: Epoch | None = Epoch(0)
        self.is_stalled = False
        self.replay_problem = None
        self.node = self.active = self
        self.flush_overdue_ms: int | None = None
        self.image = MetadataImage.EMPTY
        self.caught_up_image: MetadataImage | None = self.image
        self.leader = LeaderAndEpoch(Epoch(0))
        self.received: list[tuple[messages.Request, str | None, Callable[[Any], None]]] = []
        self.submitted: list[PendingRequest] = []
        self.observed_fetches: list[messages.FetchRequest] = []
        self.reads: list[Callable[[bool], None]] = []

    def receive(
        self, request: messages.Request, cluster_id: str | None, reply: Callable[[Any], None]
    ) -> None:
        self.received.append((request, cluster_id, reply))

    def now_ms(self) -> int:
        return NOW_MS

    def on_fetch(self, fetch: Any, connected: Any) -> None:
        self.observed_fetches.append(fetch)

    def submit(self, pending: PendingRequest) -> None:
        self.submitted.append(pending)

    def on_add_voter(self, voter: ReplicaKey, timeout_ms: int) -> RequestRejected | None:
        return None

    def fetchers(self) -> Fetchers:
        return Fetchers()

    def confirm_read(self, tell: Callable[[bool], None]) -> None:
        self.reads.append(tell)

    def answer(self, call: Call, work: Callable[[], Any], sources: Any) -> None:
        call.respond(work())

    def submit_quick(self, call: Call, read: Callable[[Call], Any], cost: int) -> None:
        respond_to_read(call, read)


class Sent:
    """One call, and its response frames."""

    def __init__(
        self,
        request: Any,
        version: int | None = None,
        *,
        correlation_id: int = 42,
        principal: str = "User:alice",
    ) -> None:
        api = APIS[request.api_key]
        self.version = api.last if version is None else version
        self.frames: list[bytes] = []
        self.is_abandoned = False
        self.call = Call(
            self,
            encode_request(request, self.version, correlation_id, "client-1")[4:],
            principal=principal,
            client_host="10.0.0.7",
            listener_name="CONTROLLER",
            connection_id=1,
            received_ms=NOW_MS,
        )

    def deliver(self, call: Call, response: Any, data: bytes) -> None:
        self.frames.append(data)

    def abandon(self, call: Call) -> None:
        self.is_abandoned = True

    @property
    def response(self) -> Any:
        (frame,) = self.frames
        return decode_response(self.call.api_key, self.version, frame[4:])


def serving(backend: FakeBackend) -> ControllerServer:
    stands: Any = backend
    # The sender of all calls here: test_access.py tests the ACLs.
    trusting = config(authorizer_class=STANDARD_AUTHORIZER, super_users=frozenset({"User:alice"}))
    kafka = KafkaBrokerService(stands, stands, CLUSTER)
    kafka.on_fetch = backend.on_fetch
    return ControllerServer(
        config=trusting,
        machine=stands,
        node=stands,
        scheduler=stands,
        kafka=kafka,
        cluster_id=CLUSTER,
    )


def leads(backend: FakeBackend) -> CoreRig:
    rig = CoreRig()
    rig.become_leader()
    backend.core = rig.core
    backend.leader = LeaderAndEpoch(rig.epoch, rig.core.id, Endpoint("CONTROLLER", "host-1", 9001))
    backend.active_epoch = rig.epoch
    return rig


def decided(context: Context, request: Any) -> ControllerResult[Any]:
    """Runs the request's handler; a rejection becomes an error response, as on the active controller."""
    try:
        return HANDLERS[type(request)](context, request)
    except RequestRejected as error:
        return ControllerResult([], error_response(request, error.code, error.message))
