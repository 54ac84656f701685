"""Keeps `storage restore` from using the address of a voter whose quorum still runs.

Voters stop when a restored quorum responds at the address of one of them (`controller.succession`). So restoring a
backup on a voter that has lost its disk would stop the healthy majority. A restore at any other address, such as the
test of a backup, stops nobody and only gets a warning.

The `--initial-controllers` of one restore may be restored and started one after the other. But a voter that has
already taken part must not repeat that restore: it would keep its directory id, and vote without the records that it
has acknowledged. If the other voters are stopped, `raft.core.safeguards.participants` detects that when they start.
"""

import contextlib
from collections.abc import Collection, Iterable, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.client.live_image import committed_image
from quorate.admin.client.quorum_view import describe_quorum, voters_known
from quorate.admin.client.session import open_session
from quorate.cluster.node_client import ACCEPTED_CONNECTION, RequestOptions, call_node
from quorate.controller.config import ControllerConfig
from quorate.controller.second_quorum_check import is_own_address
from quorate.ensemble.agreement import Answers, responses, servers_of
from quorate.ensemble.config.member_config import MemberConfig
from quorate.metadata.command_errors import Refused
from quorate.metadata.explained import ExplainedError
from quorate.metadata.ids import is_quorum_of, quorum_name
from quorate.metadata.records import Voter
from quorate.metadata.reporting import Reporter
from quorate.network.addresses import Address
from quorate.network.connection import ClientSecurity, Failure
from quorate.network.security.tls import TlsConfigError
from quorate.procedures.recovery.new_quorum import Restoration
from quorate.procedures.recovery.old_voters import voters_of
from quorate.procedures.recovery.recover import static_voter_addresses
from quorate.procedures.recovery.sources import RecoverySource
from quorate.raft.log.identity import MetaProperties
from quorate.server.bootstrap_check import API_VERSIONS, DESCRIBE_CLUSTER
from quorate.server.node_certificates import NodeCertificates
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from quorate.zookeeper.lineage import are_related

_TIMEOUT_MS: Final = 2_000
_LEADER_TIMEOUT_MS: Final = 10_000
_REPLACE_REMEDY: Final = (
    "format it with --no-initial-controllers, start it, and run `quorate quorum replace-controller`"
)
_TWO_QUORUMS_WARNING: Final = (
    "Stop it before you start this controller: otherwise there are two quorums. If it has a majority, replace the "
    "lost voter instead (docs/recovery.md): at a voter's address, this controller STOPS the other Quorate voters"
)


@attrs.frozen
class _Server:
    """A process that has accepted a connection."""

    address: Address
    quorum_name: str | None = None
    """The name of the server's quorum, or None if the server could not be identified."""
    may_vote: bool = True
    voters: Sequence[Address] = ()
    """The voters that the server reports. Kafka followers report none."""
    epoch: int = -1

    def __str__(self) -> str:
        if self.quorum_name is None:
            return f"{self.address} accepts connections: a quorum of this cluster may be running"
        return f"{self.address} responds: a quorum of this cluster is running"


@attrs.define
class LiveVoterCheck:
    """Looks for running controllers before a backup is restored."""

    backup: RecoverySource
    node: ControllerConfig
    ignores_live_voters: bool
    reporter: Reporter
    warnings: list[str] = attrs.Factory(list)

    def run(self, restoration: Restoration) -> None:
        """Checks the quorum that is about to be created, and fills `warnings`.

        Raises:
            Refused: one of its voters has the address of a voter of a running quorum, or it already runs and
                this voter may have taken part in it.
        """
        affected = trio.run(self._affected_servers, restoration.meta, _addresses(restoration.voters.voters))
        if self.ignores_live_voters:
            return
        if affected:
            raise _live_voters_error(map(str, affected), _REPLACE_REMEDY)
        if (why := trio.run(self._why_not_first_start, restoration)) is not None:
            raise Refused(
                "The quorum of this restore is already running. Nothing was changed.",
                why=f"{why}.\nA voter that is restored twice forgets writes that it has acknowledged",
                remedy=f"if this controller has lost its disk, start the other voters, then\n{_REPLACE_REMEDY}.\n"
                "If it has never run since the restore, add --ignore-live-voters",
            )

    async def _why_not_first_start(self, restoration: Restoration) -> str | None:
        """Returns why this voter may have taken part in the restored quorum, or None."""
        meta, options = restoration.meta, self._options()
        others = _addresses(voter for voter in restoration.voters.voters if voter.voter_id != meta.node_id)
        name = quorum_name(meta.cluster_id, meta.recovery_id)
        servers = await _probe([*self.node.bootstrap_servers, *others], options)
        started = [server for server in servers if server.quorum_name == name]
        if all(0 <= server.epoch <= restoration.snapshot_id.epoch for server in started):
            return None  # there has been no election
        try:
            async with open_session(
                [server.address for server in started],
                reporter=self.reporter,
                timeout_ms=_LEADER_TIMEOUT_MS,
                security=self._security(),
            ) as session:
                image = await committed_image(session)
                _, quorum = await describe_quorum(session, _LEADER_TIMEOUT_MS)
        except ExplainedError as error:
            return f"No leader confirms that controller {meta.node_id} is new to it: {error.what.rstrip('.')}"
        # A leader knows only the fetches of its own epoch. Each start of a controller changes its registration.
        before, now = (state.cluster.controllers.get(meta.node_id) for state in (restoration.image, image))
        is_awaited = any(
            voter.replica_directory_id == meta.directory_id and voter.last_fetch_timestamp < 0
            for voter in quorum.current_voters
        )
        return None if is_awaited and now == before else f"Controller {meta.node_id} has taken part in it"

    async def _affected_servers(self, meta: MetaProperties, new: Sequence[Address]) -> list[_Server]:
        former = _addresses(voters_of([self.backup]).voters.values())
        if self.backup.info is not None:
            former += static_voter_addresses(self.backup.info, self.backup.image()).values()
        listed = self.node.bootstrap_servers
        was_voter = await _overlap(former, new)
        affected = []
        for server in await _probe([*listed, *(former if was_voter else ())], self._options()):
            if not self._may_be_of_old_quorum(server, meta):
                continue
            if server.quorum_name is None or is_quorum_of(server.quorum_name, meta.cluster_id):
                self.warnings.append(f"{server}. {_TWO_QUORUMS_WARNING}")
            if server.voters:
                is_displaced = await _overlap(server.voters, new)
            else:
                is_displaced = was_voter or (server.quorum_name is not None and await _overlap(listed, new))
            if is_displaced and server.may_vote:
                affected.append(server)
        return affected

    def _may_be_of_old_quorum(self, server: _Server, meta: MetaProperties) -> bool:
        if server.quorum_name is None:
            return True
        if server.quorum_name == quorum_name(meta.cluster_id, meta.recovery_id):
            return False  # see `_why_not_first_start`
        source = self.backup.info
        cluster_ids = [meta.cluster_id] if source is None else [meta.cluster_id, source.meta.cluster_id]
        return any(is_quorum_of(server.quorum_name, cluster_id) for cluster_id in cluster_ids)

    def _options(self) -> RequestOptions:
        return RequestOptions(timeout_ms=_TIMEOUT_MS, security=self._security())

    def _security(self) -> ClientSecurity | None:
        with contextlib.suppress(TlsConfigError):  # the key stores may not be installed yet
            return NodeCertificates(self.node).client_security()
        return None


async def check_live_members(config: MemberConfig, cluster_id: str, answers: Answers) -> None:
    """Raises `Refused` if running members of the backup's ensemble list this member's address."""
    reasons = []
    for peer, response in responses(answers).items():
        if not are_related(response.cluster_id, cluster_id):
            continue
        own_address, servers = config.address(config.member_id), servers_of(response)
        if config.has_wildcard_host:
            is_listed = config.member_id in servers and servers[config.member_id].port == own_address.port
        else:
            is_listed = await _overlap(
                [Address(server.host, server.port) for server in servers.values()], [own_address]
            )
        if is_listed:
            reasons.append(f"member {peer} at {config.address(peer)} responds")
    if reasons:
        raise _live_voters_error(reasons, "start it with an empty dataDir")


def _live_voters_error(reasons: Iterable[str], how_to_replace: str) -> Refused:
    return Refused(
        "This restore would take over a voter's address while other voters are running. Nothing was changed.",
        why="\n".join(
            [*reasons, "A restored node stops the old voters, which loses all changes since the backup"]
        ),
        remedy="if a majority of the voters has its data, this node needs no backup:\n"
        f"{how_to_replace}.\n"
        "To go back to the backup, stop all voters first, or add --ignore-live-voters",
    )


def _addresses(voters: Iterable[Voter]) -> list[Address]:
    return [Address(endpoint.host, endpoint.port) for voter in voters for endpoint in voter.endpoints[:1]]


async def _overlap(addresses: Iterable[Address], new: Collection[Address]) -> bool:
    """Tells whether one of the addresses is among the new ones, also under another host name."""
    for address in addresses:
        if address in new or await is_own_address(address, new, _TIMEOUT_MS):
            return True
    return False


async def _probe(addresses: Sequence[Address], options: RequestOptions) -> list[_Server]:
    servers: dict[Address, _Server | None] = dict.fromkeys(addresses)

    async def probe_one(address: Address) -> None:
        servers[address] = await _identify(address, options)

    async with trio.open_nursery() as nursery:
        for address in list(servers):
            nursery.start_soon(probe_one, address)
    return [server for server in servers.values() if server is not None]


async def _identify(address: Address, options: RequestOptions) -> _Server | None:
    identity = await call_node(address, API_VERSIONS, options)
    if isinstance(identity, Failure):
        return _Server(address) if identity.kind in ACCEPTED_CONNECTION else None
    name = identity.quorum_name
    if not name:
        cluster = await call_node(address, DESCRIBE_CLUSTER, options)
        name = None if isinstance(cluster, Failure) else cluster.cluster_id
    quorum = await call_node(address, DESCRIBE_QUORUM, options)
    voters = [] if isinstance(quorum, Failure) else voters_known([quorum])
    if voters and identity.replica_id >= 0:
        may_vote = any(voter.id == identity.replica_id for voter, _ in voters)
    else:
        may_vote = identity.quorum_epoch != 0  # otherwise it is newly formatted, and waits for a quorum
    addresses = [voter_address for _, voter_address in voters]
    return _Server(address, name or None, may_vote, addresses, identity.quorum_epoch)
