"""Stops a voter whose quorum was replaced by `storage recover` or `storage restore`, and announces a recovered quorum
to the voters that it replaced (shell). `raft.log.successors` decides which quorum replaces which.

A voter queries only the addresses of its own voter set. A quorum at any other address may be a test restore of a
backup, so it counts only if it announces itself, which its operator must enable. The announcement is an
EndQuorumEpoch request, and needs a voter's permissions. Kafka controllers reject it as a
request for another cluster.
"""

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import structlog
import trio

from quorate.controller.config import ControllerConfig
from quorate.metadata.errors import FatalError, RequestRejected
from quorate.metadata.ids import quorum_name, uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.cluster import ApiVersionsRequest, ApiVersionsResponse
from quorate.metadata.protocol.own_tags import SOFTWARE_NAME
from quorate.metadata.protocol.raft import EndQuorumEpochRequest
from quorate.network.addresses import Address, parse_server
from quorate.network.background import first_error
from quorate.network.cluster_client import ClusterClient, NoResponse, open_client
from quorate.network.connection import CallFailed
from quorate.raft.core.safeguards import recovery_ids
from quorate.raft.core.safeguards.recovery_ids import Generation
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.successors import FORGET, MetSuccessors
from quorate.server.startup import NodeParts

_INTERVAL_S: Final = 1.0
_API_VERSIONS: Final = ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version="1")

_log = structlog.get_logger("controller")


class Replaced(FatalError):
    """The controller has found the quorum that replaced its own. The message has that quorum's name and address."""


class Succession:
    """Detects a quorum that has replaced this one, and announces this quorum to the one that it replaced."""

    def __init__(
        self, config: ControllerConfig, parts: NodeParts, image: Callable[[], MetadataImage]
    ) -> None:
        """Raises `Replaced` if an earlier run has already met a successor."""
        self._config, self._parts, self._image = config, parts, image
        meta = parts.directory.meta
        self._quorum_name = quorum_name(meta.cluster_id, meta.recovery_id)
        self._successors = MetSuccessors(config.metadata_log_dir, self._quorum_name)
        self._successor_found = trio.Event()
        self.has_asked = False
        """Whether every other voter has responded or timed out once since the start."""
        self._check_not_replaced()

    async def run(self) -> None:
        """Queries the other voters and sends announcements. Raises `Replaced` when it meets a successor."""
        client_id = f"controller-{self._config.node_id}"
        # A client needs a bootstrap server, although each of these calls names its address.
        unused = [Address(listener.host, listener.port) for listener in self._config.listeners]
        async with (
            open_client(unused, client_id=client_id, security=self._parts.client_security) as client,
            trio.open_nursery() as nursery,
        ):
            nursery.start_soon(self._poll_voters, client)
            nursery.start_soon(self._keep_announcing, client)
            await self._successor_found.wait()
            nursery.cancel_scope.cancel()
        self._check_not_replaced()

    def on_announcement(self, request: EndQuorumEpochRequest, host: str) -> None:
        """Handles another quorum's announcement that it has replaced this one.

        The announcement omits the time of the first commit, so that an abandoned attempt which starts late cannot
        stop the quorum that is serving.
        """
        self._compare(Generation(request.cluster_id or "", request.successor_epoch), host)

    def _check_not_replaced(self) -> None:
        if self._successors.by_address:
            address, successor = min(self._successors.by_address.items())
            raise Replaced(f"it has met the successor {successor} at {address}")

    def _compare(self, other: Generation, address: str) -> None:
        node = self._parts.node
        own = Generation(self._quorum_name, node.election.epoch, node.election.log_began_ms)
        # An observer serves nobody, and follows the successor by itself.
        if node.is_voter and recovery_ids.is_successor(other, own, self._parts.cluster_id):
            self._successors.note(address, other.quorum_name)
            self._successor_found.set()

    async def _poll_voters(self, client: ClusterClient) -> None:
        async def ask(address: Address) -> None:
            other = await generation_at(client, address, self._config.request_timeout_ms)
            if other is not None:
                self._compare(other, str(address))

        while True:
            async with trio.open_nursery() as nursery:
                for address in self._other_voters():
                    nursery.start_soon(ask, address)
            self.has_asked = True
            await trio.sleep(_INTERVAL_S)

    def _other_voters(self) -> list[Address]:
        node = self._parts.node
        if not node.is_voter:
            return []
        voters = node.voters.last
        endpoints = [
            voters.endpoint(voter_id, node.config.listener) for voter_id in voters.ids if voter_id != node.id
        ]
        return [Address(endpoint.host, endpoint.port) for endpoint in endpoints if endpoint is not None]

    async def _keep_announcing(self, client: ClusterClient) -> None:
        configured_id, recovery_id = self._config.stop_former_voters, self._parts.directory.meta.recovery_id
        if not configured_id:
            return
        if recovery_id is None or configured_id != uuid_to_text(recovery_id):
            _log.warning("ignores quorate.stop.former.voters: it is not the id of this log's recovery")
            return
        while True:
            image = self._image()
            if image.recovery_state is not None and image.recoveries:
                epoch = image.recoveries[-1].epoch
                request = EndQuorumEpochRequest(cluster_id=self._quorum_name, successor_epoch=epoch)
                async with trio.open_nursery() as nursery:
                    for voter in image.recovery_state.former_addresses:
                        address = parse_server(voter.partition("@")[2])
                        nursery.start_soon(_call, client, address, request, self._config.request_timeout_ms)
            await trio.sleep(_INTERVAL_S)


async def generation_at(client: ClusterClient, address: Address, timeout_ms: int) -> Generation | None:
    """Returns the quorum of the controller at this address, or None if it does not respond."""
    response: ApiVersionsResponse | None = await _call(client, address, _API_VERSIONS, timeout_ms)
    if response is None:
        return None
    return Generation(response.quorum_name, response.quorum_epoch, response.log_began_ms)


async def _call(client: ClusterClient, address: Address, request: object, timeout_ms: int) -> Any:
    try:
        return await client.call_at(address, request, timeout_ms)
    except NoResponse, CallFailed, RequestRejected:
        return None


@contextlib.contextmanager
def explaining_replacement(directory: Path) -> Iterator[None]:
    """Converts `Replaced` into a `StorageRefused` that explains what to do."""
    try:
        yield
    except (Replaced, ExceptionGroup) as error:
        replaced = error.subgroup(Replaced) if isinstance(error, ExceptionGroup) else error
        if replaced is None:
            raise
        raise StorageRefused(
            "This controller stops: a recovery or a restore has replaced its quorum",
            where=directory,
            why=f"{first_error(replaced)}.\nUnder two quorums, brokers would lose acknowledged messages",
            remedy="to join the new quorum, run `quorate storage join` with this configuration, and start again.\n"
            "To keep the old quorum instead, if no broker has followed the new one: stop the new controllers\n"
            f"permanently, and run {FORGET} for each old one (docs/recovery.md)",
        ) from error
