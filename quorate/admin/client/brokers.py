"""Lists the registered brokers of a running cluster, and keeps the admin client from forwarding controller requests
through given brokers, such as those being demoted.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.metadata.protocol.cluster import DescribeClusterBroker, DescribeClusterRequest
from quorate.network.addresses import Address
from quorate.network.cluster_client import CONTROLLERS

ALL_BROKERS: Final = DescribeClusterRequest(include_fenced_brokers=True)
UNFENCED_BROKERS: Final = DescribeClusterRequest()
LIST_CONTROLLERS: Final = DescribeClusterRequest(endpoint_type=CONTROLLERS)


@attrs.frozen(kw_only=True)
class BrokerList:
    """The registered brokers, in the order of their ids."""

    by_id: Mapping[int, DescribeClusterBroker]
    has_fenced: bool
    """Whether fenced brokers are listed. Kafka 3.9 leaves them out."""
    is_complete: bool = False
    """Whether every registered broker is listed, as at a controller. A broker omits those without its listener."""
    listeners: Mapping[int, Sequence[Address]] = attrs.Factory(dict)
    """All addresses of each broker that only the metadata log lists. The client's settings may fit only one."""

    def addresses(self, id: int) -> Sequence[Address]:
        return self.listeners.get(id) or [Address(self.by_id[id].host, self.by_id[id].port)]

    @property
    def running(self) -> dict[int, Address]:
        return {
            id: Address(broker.host, broker.port) for id, broker in self.by_id.items() if not broker.is_fenced
        }

    @property
    def running_with_data(self) -> dict[int, Address]:
        """The running brokers, except those that are known to be lightweight."""
        return {id: address for id, address in self.running.items() if self.by_id[id].kind != "lightweight"}


async def read_brokers(session: Session) -> BrokerList:
    """Returns the registered brokers, without a controller that lists itself as a broker.

    Controllers are recognized by id and address, because a broker may have the id of a present or past controller.
    """
    response, has_fenced = await session.brokers()
    check_response("Could not list the brokers.", response.error_code, response.error_message)
    controllers = await session.read(LIST_CONTROLLERS)
    # The list is empty if a broker responded, because brokers reject this request.
    controller_keys = {
        (controller.broker_id, controller.host, controller.port) for controller in controllers.brokers
    }
    by_id = {
        broker.broker_id: broker
        for broker in response.brokers
        if (broker.broker_id, broker.host, broker.port) not in controller_keys
    }
    return BrokerList(
        by_id=dict(sorted(by_id.items())),
        has_fenced=has_fenced,
        is_complete=has_fenced and bool(controller_keys),
    )


async def avoid_brokers(session: Session, brokers: BrokerList, avoided: Collection[int]) -> None:
    """Routes the controller's requests around slow brokers, preferably through a bootstrap server.

    A Kafka broker names a random broker as the controller, which then forwards writes and answers Metadata itself.
    """
    view = await session.client.describe(session.timeout_ms)
    if view.controller is None or view.controller.address not in brokers.running.values():
        return
    others = [node for node in view.nodes if node.id not in avoided]
    if others:
        session.client.forward_through(max(others, key=lambda node: node.address in session.servers))
