"""One write over Kafka's protocol, and the search for the node that accepts it."""

from collections.abc import Sequence
from typing import Final

import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.network.addresses import Address
from quorate.network.connection import CallFailed, ConnectFailed, connect

WITHIN_S: Final = 90.0
"""How long a cluster may take to start, or to elect a leader."""
_BROKER: Final = 4
_KEY: Final = "log.retention.ms"
_VALUE: Final = "1000000000"


def _write() -> IncrementalAlterConfigsRequest:
    """Returns a request that sets one cluster-wide config."""
    change = IncrementalAlterableConfig(name=_KEY, config_operation=0, value=_VALUE)
    resource = IncrementalAlterConfigsResource(resource_type=_BROKER, resource_name="", configs=(change,))
    return IncrementalAlterConfigsRequest(resources=(resource,), validate_only=False)


async def find_writer(addresses: Sequence[Address], *, within_s: float) -> Address:
    """Returns the address that accepts a write now.

    Raises:
        trio.TooSlowError: none does in time.
    """
    with trio.fail_after(within_s):
        while True:
            for address in addresses:
                if await _accepts_write(address):
                    return address
            await trio.sleep(0.005)


async def _accepts_write(address: Address) -> bool:
    try:
        connection = await connect(address, timeout_ms=500)
    except ConnectFailed:
        return False
    async with trio.open_nursery() as nursery:
        nursery.start_soon(connection.run)
        try:
            return acknowledged(await connection.call(_write(), 2_000))
        except CallFailed:
            return False
        finally:
            connection.close()


def acknowledged(response: object) -> bool:
    return response.responses[0].error_code is ErrorCode.none  # type: ignore[attr-defined]


class LoadFailed(Exception):
    """A request failed, or a measurement is invalid. The message says why."""
