"""A write is acknowledged before every node has it. A test that reads at another node waits here first."""

from collections.abc import Iterable

import trio

from quorate.cluster.node_client import RequestOptions, connected_node
from quorate.network.addresses import Address
from quorate.network.connection import ClientSecurity
from tests.e2e.conftest import WITHIN_S


def until_caught_up(addresses: Iterable[str], security: ClientSecurity | None = None) -> None:
    """Returns when each node's image is as new as the newest one was at the call."""
    options = RequestOptions(timeout_ms=int(WITHIN_S * 1000), security=security)

    async def offset_at(address: str) -> int:
        host, _, port = address.rpartition(":")
        async with connected_node(Address(host, int(port)), options) as connection:
            return connection.peer.finalized_features_epoch

    async def wait() -> None:
        with trio.fail_after(WITHIN_S):
            offsets = {address: await offset_at(address) for address in addresses}
            newest = max(offsets.values())
            for address in offsets:
                while offsets[address] < newest:
                    offsets[address] = await offset_at(address)

    trio.run(wait)
