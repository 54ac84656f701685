"""Sends a ZooKeeper server's Forward requests to the leader, on connections that it keeps open and probes (shell).

Each kind of Forward has a connection of its own, its *channel*. Responses on one connection keep their order. The
leader holds back its response to touches until a majority confirms it, and that to writes until it has room. Neither
may delay the other.

A member can lose the means to open a connection while its open ones go on working: a ticket or a certificate expires,
or a firewall changes. So it opens all channels as soon as it knows a leader, and sends a probe on each idle one, which
would otherwise be closed. The probe is a DescribeMember, which every release answers. A channel that keeps failing is
*broken*, and `Member.on_channels_checked` reacts to that.
"""

import enum
import math
from collections.abc import Callable
from typing import Final, NamedTuple

import attrs
import trio

from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.forward import Forward, NotAccepted, OnResult, Result, read_accepted, write_forward
from quorate.ensemble.member import Member
from quorate.ensemble.settings import LISTENER
from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.ids import Endpoint
from quorate.metadata.protocol.ensemble import (
    DescribeMemberRequest,
    DescribeMemberResponse,
    ForwardRequest,
    ForwardResponse,
)
from quorate.network.accepting import RateLimitedWarnings
from quorate.network.addresses import Address
from quorate.network.connection import (
    MAX_TRANSFER_MS,
    ClientSecurity,
    Connection,
    Failure,
    connect,
)
from quorate.network.link_pool import LinkPool
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.node import RaftNode

_MIB: Final = 1024 * 1024
_CHECK_EVERY_S: Final = 0.25
_PROBE_WORKING_S: Final = 5.0
_PROBE_FAILING_S: Final = 0.5
"""The idle time after which a failing connection is probed. `_PROBE_WORKING_S` applies to a working one."""
_BROKEN_AFTER_TIMEOUTS: Final = 2
"""A connection is broken after failing for this many request timeouts. A dead leader is replaced sooner."""
_REJECTED_BY_LEADER: Final = "the leader has rejected a Forward, so requests of this member's clients wait"
_BROKEN: Final = "the member accepts no clients"


class _LinkKind(enum.Enum):
    WRITES = "writes"
    HANDSHAKES = "new sessions"
    TOUCHES = "client heartbeats"


class _Destination(NamedTuple):
    """The key of a connection in the pool."""

    endpoint: Endpoint
    kind: _LinkKind


@attrs.define
class _Channel:
    """The health of one connection to one leader. Times are on trio's clock."""

    destination: _Destination
    unanswered: int = 0
    last_result_at: float = -math.inf
    failing_since: float = math.inf
    failure: str | None = None
    """Why the last request failed, or None if it succeeded."""

    def on_result(self, failure: str | None) -> None:
        self.unanswered -= 1
        self.last_result_at = trio.current_time()
        self.failure = failure
        self.failing_since = math.inf if failure is None else min(self.failing_since, self.last_result_at)


class _Forwarding(NamedTuple):
    channel: _Channel
    forward: Forward
    on_result: OnResult


class _Probe(NamedTuple):
    channel: _Channel
    leader: LeaderAndEpoch


class ForwardLinks:
    """A member's connections to the leader. `send` is a `forward.Send`. It and `keep_open` work while `pool` runs."""

    def __init__(
        self,
        config: MemberConfig,
        cluster_id: str,
        security: ClientSecurity | None,
        node: Callable[[], RaftNode],
    ) -> None:
        """`node` is a function because the node is made later: it needs the member, which needs these links."""
        self._config = config
        self._cluster_id = cluster_id
        self._security = security
        self._node = node
        self._timeout_ms = config.quorum.request_timeout_ms
        self._warnings = RateLimitedWarnings(LISTENER)
        self._channels: dict[_LinkKind, _Channel] = {}
        self._channel_target: tuple[int, Endpoint] | None = None
        """The epoch and address of the leader to which `_channels` connect."""
        self.pool: Final = LinkPool(self._connect, self._send_on, _fail, timeout_ms=self._timeout_ms)

    def send(self, leader: LeaderAndEpoch, forward: Forward, on_result: OnResult) -> None:
        """Sends a Forward to the leader. `on_result` is called once, and at once if the leader has no address."""
        if self._switch_to_leader(leader):
            self._submit(_Forwarding(self._channels[_kind_of(forward)], forward, on_result))
        else:
            on_result(NotAccepted.REFUSED)

    def _switch_to_leader(self, leader: LeaderAndEpoch) -> bool:
        """Points `_channels` at this leader. Returns False if the leader has no address."""
        endpoint = leader.endpoint
        if endpoint is None and leader.leader_id is not None:
            endpoint = self._node().voters.last.endpoint(leader.leader_id)
        if endpoint is None:
            return False
        if self._channel_target != (leader.epoch, endpoint):
            self._channel_target = (leader.epoch, endpoint)
            self._channels = {kind: _Channel(_Destination(endpoint, kind)) for kind in _LinkKind}
        return True

    # ---- testing the channels ---------------------------------------------------------------------------

    async def keep_open(self, member: Member) -> None:
        """Probes the connections to the leader, and reports their state to the member, until it is cancelled."""
        while True:
            leader = member.known_leader
            if leader is None or leader.leader_id == self._config.member_id:
                self._channel_target = None
            elif self._switch_to_leader(leader):
                for channel in self._channels.values():
                    if self._needs_probe(channel):
                        self._submit(_Probe(channel, leader))
                self._report(member, leader)
            await trio.sleep(_CHECK_EVERY_S)

    def _needs_probe(self, channel: _Channel) -> bool:
        if channel.unanswered:
            return False
        connection = self.pool.last_connection(channel.destination)
        works = channel.failure is None and connection is not None and connection.is_open
        idle_s = trio.current_time() - channel.last_result_at
        return idle_s >= (_PROBE_WORKING_S if works else _PROBE_FAILING_S)

    def _is_broken(self, channel: _Channel) -> bool:
        """Tells whether a connection has kept failing for too long.

        It measures from failure to failure, so one request that fails after a pause is not enough.
        """
        return (
            channel.last_result_at - channel.failing_since >= _BROKEN_AFTER_TIMEOUTS * self._timeout_ms / 1000
        )

    def _report(self, member: Member, leader: LeaderAndEpoch) -> None:
        why_broken = None
        for kind, channel in self._channels.items():
            if self._is_broken(channel):
                why_broken = f"it cannot send {kind.value} to leader {leader.leader_id}: {channel.failure}"
                self._warnings.warn(_BROKEN, why=why_broken)
                break
        # If touches fail too, the leader may be dead. The leases then decide how long each client waits for the next.
        renews_leases = self._channels[_LinkKind.TOUCHES].failure is None
        writes_hang = renews_leases and self._is_broken(self._channels[_LinkKind.WRITES])
        member.on_channels_checked(why_broken, writes_hang=writes_hang)

    # ---- requests ------------------------------------------------------------------------------------

    def _submit(self, pending: _Forwarding | _Probe) -> None:
        pending.channel.unanswered += 1
        self.pool.send(pending.channel.destination, pending)

    async def _connect(self, destination: _Destination, timeout_ms: int) -> Connection:
        address = Address(destination.endpoint.host, destination.endpoint.port)
        client_id = f"member-{self._config.member_id}"
        return await connect(address, timeout_ms=timeout_ms, client_id=client_id, security=self._security)

    def _send_on(self, connection: Connection, pending: _Forwarding | _Probe) -> None:
        if isinstance(pending, _Probe):
            self._send_probe(connection, pending)
        else:
            self._send_forward(connection, pending)

    def _send_probe(self, connection: Connection, probe: _Probe) -> None:
        def on_response(response: DescribeMemberResponse | Failure) -> None:
            if isinstance(response, Failure):
                probe.channel.on_result(response.text)
            elif response.member_id != probe.leader.leader_id:
                probe.channel.on_result(f"member {response.member_id} has its address")
                connection.pass_over()
            else:
                probe.channel.on_result(None)

        request = DescribeMemberRequest(member_id=self._config.member_id)
        connection.send(request, on_response, timeout_ms=self._timeout_ms)

    def _send_forward(self, connection: Connection, pending: _Forwarding) -> None:
        channel, forward, on_result = pending
        request = ForwardRequest(
            cluster_id=self._cluster_id, epoch=forward.epoch, data=write_forward(forward)
        )

        def on_response(response: ForwardResponse | Failure) -> None:
            if isinstance(response, Failure):
                channel.on_result(response.text)
            elif response.error_code is ErrorCode.none:
                channel.on_result(None)
            elif response.error_code is ErrorCode.not_leader_or_follower:
                channel.on_result(None)  # a busy leader responds in this way too
                connection.pass_over()
            else:
                why = f"{response.error_message or response.error_code.name:.300}"
                self._warnings.warn(_REJECTED_BY_LEADER, why=why)
                channel.on_result(why)
                connection.pass_over()
            on_result(_result_of(response))

        # A fixed timeout would end every attempt to send a large request over a slow link.
        timeout_ms = self._timeout_ms * (1 + len(request.data) // _MIB)
        connection.send(request, on_response, timeout_ms=timeout_ms, longest_ms=MAX_TRANSFER_MS)


def _kind_of(forward: Forward) -> _LinkKind:
    if forward.touches:
        return _LinkKind.TOUCHES
    return _LinkKind.WRITES if forward.writes else _LinkKind.HANDSHAKES


def _fail(pending: _Forwarding | _Probe, failure: Failure) -> None:
    """Fails a request for which no connection could be opened."""
    pending.channel.on_result(failure.text)
    if isinstance(pending, _Forwarding):
        pending.on_result(_result_of(failure))


def _result_of(response: ForwardResponse | Failure) -> Result:
    """Translates a response. The result is REFUSED only where it is certain that the leader has taken nothing."""
    if isinstance(response, Failure):
        return NotAccepted.UNKNOWN if response.written else NotAccepted.REFUSED
    if response.error_code is ErrorCode.not_leader_or_follower:
        return NotAccepted.REFUSED
    if response.error_code is not ErrorCode.none:
        return NotAccepted.UNKNOWN
    try:
        return read_accepted(response.data)
    except RemoteProtocolError:
        return NotAccepted.UNKNOWN
