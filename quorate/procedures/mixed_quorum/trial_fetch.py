"""Fetches the metadata log with a controller's credentials, without starting that controller.

It sends only what that controller sends: ApiVersions, Fetch and FetchSnapshot. A client's search for the leader needs
more rights than a standby has, so the administrator's session does that.
"""

import contextlib
import functools

import attrs

from quorate.admin.client.live_image import replayed
from quorate.admin.client.quorum_view import describe_quorum
from quorate.admin.client.session import Session, call_nodes
from quorate.cluster.live_log import LiveLog
from quorate.cluster.log_leader import Leader, LeaderMoved
from quorate.cluster.node_client import API_VERSIONS
from quorate.cluster.refusals import LeaderAddressUnknown
from quorate.metadata.ids import LOG_START, Epoch
from quorate.metadata.image.image import MetadataImage
from quorate.network.addresses import Address
from quorate.network.connection import Failure


async def fetched_image(admin: Session, own: Session, listener: str) -> MetadataImage:
    """Returns the committed metadata. `own` has the controller's bootstrap servers and credentials."""
    await try_fetch(admin, own, listener)
    return await replayed(LiveLog(own, find=functools.partial(_leader, admin, own, listener)))


async def try_fetch(admin: Session, own: Session, listener: str) -> None:
    """Sends one fetch to each bootstrap server that responds.

    Raises:
        RequestRejected: INCONSISTENT_CLUSTER_ID, if a bootstrap server belongs to another cluster.
        ExplainedError: no bootstrap server responds, or the leader does not serve the log.
    """
    await own.client.call_any(API_VERSIONS, own.timeout_ms)
    leader = await _leader(admin, own, listener)
    requests = {server: (server, API_VERSIONS) for server in own.servers}
    for server, versions in (await call_nodes(requests, own.request_options)).items():
        if isinstance(versions, Failure):
            continue
        candidate = attrs.evolve(leader, address=server, is_kafka=versions.is_from_kafka_controller)
        with contextlib.suppress(LeaderMoved):  # a follower first checks the credentials and cluster id
            await candidate.fetch(LOG_START, max_bytes=1)


async def _leader(admin: Session, own: Session, listener: str) -> Leader:
    response, partition = await describe_quorum(admin, admin.timeout_ms)
    listeners = [
        endpoint
        for node in response.nodes
        if node.node_id == partition.leader_id
        for endpoint in node.listeners
    ]
    if not listeners:
        raise LeaderAddressUnknown(partition.leader_id)
    used = next((endpoint for endpoint in listeners if endpoint.name == listener), listeners[0])
    address = Address(used.host, used.port)
    versions = await own.client.call_at(address, API_VERSIONS, own.timeout_ms)
    return Leader(
        session=own,
        address=address,
        epoch=Epoch(partition.leader_epoch),
        cluster_id=await admin.cluster_id() or "",
        is_kafka=versions.is_from_kafka_controller,
        high_watermark=partition.high_watermark,
        voters=(),
    )
