"""Reads a ZooKeeper server's additional metrics address from the environment variable QUORATE_METRICS_LISTENER.

The container image's health check uses that port.
"""

from collections.abc import Mapping
from typing import Final

from quorate.network.addresses import Address, is_wildcard, parse_named_bind_address

METRICS_VARIABLE: Final = "QUORATE_METRICS_LISTENER"
_LOOPBACK: Final = "127.0.0.1"


def further_metrics_address(environment: Mapping[str, str], configured: Address | None) -> Address | None:
    """Returns where the variable makes a member listen, besides the address that zoo.cfg has configured.

    If zoo.cfg has one, it decides who reaches the metrics from outside. The variable's port is then only on loopback.

    Raises:
        ValueError: the variable is not HOST:PORT.
    """
    text = environment.get(METRICS_VARIABLE)
    if not text:
        return None
    address = parse_named_bind_address(text)
    if configured is None:
        return address
    covers_loopback = is_wildcard(configured.host) or configured.host in (_LOOPBACK, "localhost")
    if covers_loopback and configured.port == address.port:
        return None
    return Address(_LOOPBACK, address.port)
