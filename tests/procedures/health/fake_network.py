"""Connects the real admin client to a cluster of `random_clusters`, without sockets and on simulated time.

Requests and responses are encoded, and the nodes' own code authorizes and serves the reads. Only the brokers' fetches
from the quorum's leader are made up.
"""

import functools
import random
from collections.abc import Set
from types import SimpleNamespace
from unittest import mock

import attrs
import trio
import trio.testing

from quorate.admin.client import session
from quorate.admin.client.min_isr import MIN_ISR
from quorate.cluster import node_client
from quorate.metadata.ids import ReplicaKey
from quorate.metadata.protocol.cluster import ApiVersionsRequest, MetadataRequest
from quorate.metadata.protocol.raft import DescribeQuorumRequest, FetchRequest, VoteRequest
from quorate.metadata.protocol.table import APIS, decode_response, encode_request
from quorate.metadata.reporting import CollectedWarnings
from quorate.network import cluster_client
from quorate.network.addresses import Address
from quorate.network.call import Call
from quorate.network.failures import CallFailed, ConnectFailed, Failure, FailureKind
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.status.quorum import ReplicaStatus, quorum_status
from quorate.server.access.request_authorizer import RequestAuthorizer
from quorate.server.queries.api_versions import api_versions_response
from quorate.server.queries.configs import DescribingNode
from quorate.server.queries.image_reads import ImageReads, ReadContext
from quorate.server.queries.quorum import describe_quorum_response
from quorate.server.queries.read_scheduler import ReadScheduler
from quorate.server.queries.viewpoint import AtBroker, AtController
from tests.controller.cluster_state import CLUSTER_ID
from tests.procedures.health.random_clusters import ADMIN, CLIENT_HOST, PORTS

_WALL_MS = 1_000_000
"""The nodes' wall clock when the quorum starts."""
_FETCH_EVERY_MS = 500
_TIMEOUT_MS = 10_000


@attrs.frozen(kw_only=True)
class Client:
    """Where a command connects, as whom, and what its host cannot reach. The defaults see everything."""

    at_controllers: bool = False
    listener: str = "INTERNAL"
    principal: str = ADMIN
    blocked: Set[int] = frozenset()
    """The nodes behind a firewall. Other nodes reach them."""
    drops_packets: bool = False
    """Whether a failed connection times out, instead of being refused."""
    has_old_brokers: bool = False
    """Whether the brokers omit the fenced ones, as Kafka 3.9 does."""


class FakeNetwork:
    def __init__(self, brokers, quorum, client):
        self.brokers, self.quorum, self.client = brokers, quorum, client
        self._start_ms = quorum.world.now_ms

    def run(self, command):
        """Returns the result of an async function of a session. The quorum keeps running meanwhile."""
        if self.client.at_controllers:
            servers = [Address(f"host-{id}", 9000 + id) for id in self.quorum.voters]
        else:
            servers = [Address(f"host-{self.brokers.ids[0]}", PORTS[self.client.listener])]

        async def in_session():
            reporter = CollectedWarnings()
            async with session.open_session(servers, reporter=reporter, timeout_ms=_TIMEOUT_MS) as opened:
                return await command(opened)

        seeded = functools.partial(cluster_client.open_client, rng=random.Random(0))
        with (
            mock.patch.object(node_client, "connect", self._connect),
            mock.patch.object(cluster_client, "connect", self._connect),
            mock.patch.object(session, "open_client", seeded),
        ):
            return trio.run(in_session, clock=trio.testing.MockClock(autojump_threshold=0))

    def advance(self):
        self.quorum.run_until(self._start_ms + int(trio.current_time() * 1000))

    async def _connect(self, address, *, timeout_ms, **_):
        await trio.lowlevel.checkpoint()
        id = int(address.host.removeprefix("host-"))
        voter = self.quorum.voters.get(id)
        is_running = voter.up if voter else id in self.brokers.running
        is_closed = not is_running or id in self.client.blocked | self.quorum.deaf
        if (is_closed and self.client.drops_packets) or (voter and voter.paused):
            await trio.sleep(timeout_ms / 1000)
            raise ConnectFailed(FailureKind.TIMED_OUT, f"{address} did not accept a connection in time")
        if is_closed:
            raise ConnectFailed(FailureKind.REFUSED, f"{address} refused the connection")
        return _Connection(self, id, address)

    def status(self, voter):
        """Returns a voter's view of the quorum. A broker is forwarded to the newest leader, if there is one."""
        voter = voter or max(
            self.quorum.working(),
            key=lambda voter: (voter.core.leads, voter.core.election.epoch),
            default=None,
        )
        if voter is None:
            raise CallFailed(Failure(kind=FailureKind.TIMED_OUT, written=True, text="no voter responds"))
        now_ms = self.quorum.world.now_ms
        status = quorum_status(voter.core, now_ms, _WALL_MS + now_ms)
        return attrs.evolve(
            status, observers=tuple(map(self._observer, self.brokers.ids)) if status.leads else ()
        )

    def _observer(self, id):
        now_ms = self.quorum.world.now_ms
        if id in self.brokers.running:
            fetched_ms = now_ms - now_ms % _FETCH_EVERY_MS
        else:
            fetched_ms = self._start_ms - (60_000 if self.brokers.node.is_fenced(id) else 0)
        at_ms = _WALL_MS + fetched_ms
        return ReplicaStatus(
            replica=ReplicaKey(id), log_end_offset=0, last_fetch_ms=at_ms, last_caught_up_ms=at_ms
        )


class _Connection:
    """The client's `Connection`, and the node at its other end."""

    is_open = True

    def __init__(self, network, id, address):
        self._network, self._id, self._voter = network, id, network.quorum.voters.get(id)
        self._listener = next((name for name in PORTS if PORTS[name] == address.port), "CONTROLLER")
        self.route = SimpleNamespace(host=address.host, count=1)

    async def run(self):
        await trio.sleep_forever()

    async def discard(self):
        pass

    def pass_over(self):
        pass

    def version_of(self, api_key):
        return None if api_key == VoteRequest.api_key and not self._voter else APIS[api_key].last

    async def call(self, request, timeout_ms, **_):
        await trio.lowlevel.checkpoint()
        self._network.advance()
        client, cluster = self._network.client, self._network.brokers
        is_old = client.has_old_brokers and not self._voter
        if isinstance(request, FetchRequest) or (
            is_old and getattr(request, "include_fenced_brokers", False)
        ):
            raise CallFailed(Failure(kind=FailureKind.UNSUPPORTED_VERSION, written=False, text="unsupported"))
        version, frames = self.version_of(request.api_key), []
        sink = SimpleNamespace(deliver=lambda call, response, data: frames.append(data))
        frame = encode_request(request, version, 0, None)[4:]
        call = Call(sink, frame, client.principal, CLIENT_HOST, self._listener, 0, 0)
        authorizer = RequestAuthorizer(
            cluster.authorizer, lambda: cluster.image, at_controller=self._voter is not None
        )
        if authorizer.authorize(call, resume=None):
            self._reads(authorizer, call).serve(call, cluster.image)
        return decode_response(request.api_key, version, frames[0][4:])

    def _reads(self, authorizer, call):
        static = {} if self._voter else {MIN_ISR: str(self._network.brokers.defaults[self._id])}
        context = ReadContext(
            authorizer=authorizer,
            viewpoint=self._viewpoint,
            describing=DescribingNode(node_id=self._id, static=static, own_keys={}),
            token_secret=None,
        )
        more = {ApiVersionsRequest: self._api_versions}
        if isinstance(call.request, DescribeQuorumRequest):
            response = describe_quorum_response(self._network.status(self._voter), call.request)
            more[DescribeQuorumRequest] = lambda *_: response
        return ImageReads(context, ReadScheduler(), more)

    def _viewpoint(self, call):
        if not self._voter:
            return AtBroker(cluster_id=CLUSTER_ID, node_id=self._id, listener_name=self._listener)
        status = self._network.status(self._voter)
        leader = LeaderAndEpoch(status.epoch)
        if status.leader_id >= 0:
            leader = LeaderAndEpoch(status.epoch, status.leader_id, status.endpoints[status.leader_id][0])
        return AtController(cluster_id=CLUSTER_ID, leader=leader, listener_name=self._listener)

    def _api_versions(self, call, image):
        versions = api_versions_response(image, [MetadataRequest.api_key], kraft_version=1)
        if not self._voter:
            return versions
        core = self._voter.core
        return attrs.evolve(
            versions,
            replica_id=self._id,
            replica_directory_id=core.config.replica.directory_id,
            quorum_name=core.quorum_name,
        )
