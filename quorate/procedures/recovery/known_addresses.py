"""Asks the Kafka brokers which controller addresses they know, for `quorum check-recovery` (shell).

A broker that has lost the active controller tries only its configured addresses. If none of them responds, the broker
is fenced, although the quorum has a leader.
"""

from collections import defaultdict
from collections.abc import Collection, Sequence
from typing import Final

from quorate.admin.client.configs import node_configs_request
from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.client.session import call_nodes
from quorate.cluster.node_client import RequestOptions
from quorate.controller.wording import listed
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.network.addresses import Address
from quorate.network.connection import Failure
from quorate.procedures.recovery.broker_files import QUORUM_KEYS, configured_addresses, unknown_addresses

_MAX_CONCURRENT_BROKERS: Final = 100


async def address_warnings(view: QuorumView, image: MetadataImage, options: RequestOptions) -> list[str]:
    """Warns of brokers that lack a new voter's address. One that does not respond is assumed to have the old ones."""
    voters = [voter.address for voter in view.voters if voter.address is not None]
    brokers = [broker for _, broker in sorted(image.cluster.brokers.items()) if not broker.is_lightweight]
    # The copy of a cluster has the original's registrations, so only brokers that follow this quorum are asked.
    following = {replica.id for replica in view.replicas}
    configured = await _read_configured_addresses(
        [broker for broker in brokers if broker.id in following], options
    )
    former_voters = () if image.recovery_state is None else image.recovery_state.former_addresses
    former = [voter.partition("@")[2] for voter in former_voters]
    affected: defaultdict[str, list[int]] = defaultdict(list)
    for broker in brokers:
        if unknown := unknown_addresses(voters, configured.get(broker.id, former)):
            verb = "lacks" if broker.id in configured else "could not be read, and may lack"
            affected[f"{verb} the controller address {', '.join(unknown)}"].append(broker.id)
    return [_warning(broker_ids, finding, voters) for finding, broker_ids in affected.items()]


def _warning(broker_ids: Sequence[int], finding: str, voters: Collection[str]) -> str:
    return (
        f"The configuration of broker {listed(broker_ids)} {finding}. Unless a configured name resolves to it, a "
        "controller failure can isolate these brokers. When the recovery is finished, set "
        f"controller.quorum.bootstrap.servers={','.join(voters)} and do a rolling restart."
    )


async def _read_configured_addresses(
    brokers: Sequence[BrokerRegistration], options: RequestOptions
) -> dict[int, list[str]]:
    """Returns the configured addresses of the brokers that answer on any listener."""
    configured = {}
    for first in range(0, len(brokers), _MAX_CONCURRENT_BROKERS):
        requests = {
            (broker.id, listener.name): (
                Address(listener.host, listener.port),
                node_configs_request(broker.id, *QUORUM_KEYS),
            )
            for broker in brokers[first : first + _MAX_CONCURRENT_BROKERS]
            for listener in broker.listeners
        }
        for (broker_id, _), response in (await call_nodes(requests, options)).items():
            if isinstance(response, Failure):
                continue
            values = {config.name: config.value for result in response.results for config in result.configs}
            if addresses := configured_addresses(values):
                configured[broker_id] = addresses
    return configured
