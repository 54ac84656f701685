"""Tells Kafka brokers from lightweight brokers, which store no topic data."""

from collections.abc import Mapping
from typing import Final

from quorate.admin.client.brokers import BrokerList
from quorate.admin.client.session import Session
from quorate.cluster.node_client import API_VERSIONS
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.network.addresses import Address
from quorate.network.failures import Failure

_PRODUCE: Final = 0


async def read_kinds(
    session: Session, brokers: BrokerList, addresses: Mapping[int, Address]
) -> dict[int, str]:
    """Returns `kafka` or `lightweight` for each broker whose kind is known.

    Kafka nodes do not report a broker's kind, so it then asks those in `addresses` whether they support Produce.
    """
    kinds = {id: broker.kind for id, broker in brokers.by_id.items() if broker.kind}
    unknown = {id: address for id, address in addresses.items() if id not in kinds}
    for id, response in (await session.call_each(unknown, lambda _: API_VERSIONS)).items():
        if not isinstance(response, Failure):
            kinds[id] = "kafka" if stores_messages(response) else "lightweight"
    return kinds


def stores_messages(versions: ApiVersionsResponse) -> bool:
    """Tells whether a Kafka broker has sent this response."""
    return any(api.api_key == _PRODUCE for api in versions.api_keys)


async def read_lightweight(
    session: Session, brokers: BrokerList, addresses: Mapping[int, Address]
) -> set[int]:
    return {
        id for id, kind in (await read_kinds(session, brokers, addresses)).items() if kind == "lightweight"
    }
