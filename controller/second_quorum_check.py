"""Stops a controller that has bootstrapped a second quorum for an existing cluster (shell).

Containers often format at every start, the first controller with --standalone. If that controller loses its volume,
it returns as the only voter of an empty quorum with the cluster's id, and would acknowledge writes that nobody else
sees. So a sole voter queries its other bootstrap servers before it serves, and repeats that while it is alone.

The real quorum may have no leader, and its log does not grow meanwhile. So if the other quorum lists a former
directory of this node, the older log wins. Otherwise a quorum with several voters, a leader and a longer log wins.

This check never stops a quorum that was created by `storage recover` or `storage restore`. A voter that has
no other bootstrap server learns of the other quorum only when that one calls it (`second_quorum_calls`).
"""

import contextlib
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

import trio

from quorate.controller.config import ControllerConfig
from quorate.metadata.errors import FatalError, RequestRejected
from quorate.metadata.ids import Endpoint, NodeId, ReplicaKey, is_quorum_of
from quorate.network.addresses import Address
from quorate.network.background import first_error
from quorate.network.cluster_client import ClusterClient, NoResponse, open_client
from quorate.network.connection import CallFailed
from quorate.network.lookups import addresses_of_all
from quorate.raft.core.election_state import BEGAN_UNKNOWN, ElectionState
from quorate.raft.log.errors import StorageRefused
from quorate.server.bootstrap_check import identify
from quorate.server.reported_quorums import DESCRIBE_QUORUM, ReportedQuorum
from quorate.server.startup import NodeParts

_INTERVAL_S: Final = 1.0
_LOCALHOST: Final = frozenset({"127.0.0.1", "::1"})


class BootstrappedTwice(FatalError):
    """The cluster has another quorum. The text is the evidence."""


class SecondQuorumCheck:
    """Asks the other bootstrap servers whether the cluster has another quorum, while this node is the only voter."""

    def __init__(self, config: ControllerConfig, parts: NodeParts, own: Collection[Endpoint]) -> None:
        self._config, self._parts = config, parts
        self._key = ReplicaKey(NodeId(config.node_id), parts.directory.meta.directory_id)
        self._own = [Address(endpoint.host, endpoint.port) for endpoint in own]
        self._others = [server for server in config.bootstrap_servers if server not in self._own]

    async def run(self) -> None:
        """Repeats the check while it applies. Raises `BootstrappedTwice` if there is another quorum."""
        while self._applies():
            await trio.sleep(_INTERVAL_S)
            await self.check_once()

    async def check_once(self) -> None:
        """Queries each other server once. Raises `BootstrappedTwice`, in an exception group, on a second quorum."""
        if not self._applies():
            return
        client_id = f"controller-{self._key.id}"
        async with (
            open_client(self._others, client_id=client_id, security=self._parts.client_security) as client,
            trio.open_nursery() as nursery,
        ):
            for address in self._others:
                nursery.start_soon(self._ask, client, address)

    def _applies(self) -> bool:
        if self._parts.directory.meta.recovery_id is not None:
            return False  # the operator has chosen this log, and its predecessor must not stop it
        voters = self._parts.node.voters.last
        return bool(self._others) and len(voters) == 1 and voters.contains(self._key)

    async def _ask(self, client: ClusterClient, address: Address) -> None:
        timeout_ms = self._config.request_timeout_ms
        if await is_own_address(address, self._own, timeout_ms // 2):
            return
        try:
            identity, quorum_name = await identify(client, address, timeout_ms)
            response = await client.call_at(address, DESCRIBE_QUORUM, timeout_ms)
        except NoResponse, CallFailed, RequestRejected:
            return  # a server that is down proves nothing
        other = ReportedQuorum.from_response(response)
        if other is None or not is_quorum_of(quorum_name, self._parts.cluster_id):
            return
        if not self._applies():
            return
        # If a process with this node id responds, no directory was lost. `warn_of_other_quorums` reports that case.
        is_peer = identity.replica_id != self._key.id
        if is_peer and has_lost_its_log(self._key, self._parts.node.election, other, identity.log_began_ms):
            raise BootstrappedTwice(
                f"it is the only voter of its log. {address} has an older log with the same cluster id, in which "
                f"controller {self._key.id} votes with another directory: {other}"
            )
        log_end = self._parts.directory.log.summary().end.offset
        if other.supersedes(self._key, log_end):
            raise BootstrappedTwice(
                f"it is the only voter of its log, which ends at offset {log_end}. {address} belongs to a quorum with "
                f"the same cluster id at offset {other.high_watermark}: {other}"
            )


def has_lost_its_log(
    own_key: ReplicaKey, election: ElectionState, other: ReportedQuorum, other_began_ms: int
) -> bool:
    """Tells whether the other quorum has the log that this node had before its directory was formatted again.

    The other log must be older. A younger log is itself the second bootstrap, and a log of the same age is this log
    with outdated voters.
    """
    if election.origin is None:
        return (
            False  # it joined this log, as after `replace-controller`, and a stale peer lists its former disk
        )
    if not other.has_other_directory_of(own_key):
        return False
    if other_began_ms == BEGAN_UNKNOWN:
        # Earlier releases report no age. Such a log counts if it has had a leader and has several voters, unlike a
        # second standalone bootstrap.
        return other.epoch > 0 and len(other.voters) > 1
    return other_began_ms < election.log_began_ms


async def is_own_address(address: Address, own: Collection[Address], timeout_ms: int) -> bool:
    """Whether the address is an alias of one of this node's own. A name that also resolves to other nodes is not."""
    same_port = [local for local in own if local.port == address.port]
    if not same_port:
        return False
    lookups = await addresses_of_all([address, *same_port], timeout_ms)
    hosts = {resolved.host for resolved in lookups[address].results}
    own_hosts = {resolved.host for local in same_port for resolved in lookups[local].results}
    return bool(hosts) and hosts <= own_hosts | _LOCALHOST


@contextlib.contextmanager
def explaining_second_bootstrap(directory: Path) -> Iterator[None]:
    """Converts `BootstrappedTwice` into a `StorageRefused` that explains what to do."""
    try:
        yield
    except ExceptionGroup as error:
        conflicts = error.subgroup(BootstrappedTwice)
        if conflicts is None:
            raise
        raise StorageRefused(
            "This controller stops: its cluster already has another quorum",
            where=directory,
            why=f"{first_error(conflicts)}.\nThis happens when a lost directory is formatted with --standalone again",
            remedy="run `quorate storage set-aside`, format with --no-initial-controllers, and start the controller.\n"
            "Without auto-join, then run `quorate quorum remove-controller` and `add-controller`.\n"
            "If this log is the one to keep, stop the other controllers instead",
        ) from error
