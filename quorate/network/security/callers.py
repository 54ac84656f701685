"""Verifies the host name of an incoming TLS connection from another server of the ZooKeeper ensemble: as in
ZooKeeper, its certificate must name the address that it connects from, or that address's reverse DNS name (shell).
"""

from collections.abc import Mapping
from typing import Any, Final

import trio

from quorate.metadata.errors import RemoteProtocolError
from quorate.network.lookups import name_of
from quorate.network.security.host_names import caller_mismatch

_LOOKUP_MS: Final = 5_000


async def check_caller(
    stream: trio.abc.Stream, certificate: Mapping[str, Any], *, reverse_dns: bool = True
) -> None:
    """Checks that the certificate has the peer's address or, failing that, its reverse DNS name.

    Raises:
        RemoteProtocolError: the certificate has neither.
    """
    try:
        address: str = stream.socket.getpeername()[0] if isinstance(stream, trio.SocketStream) else ""
    except OSError as error:
        raise trio.BrokenResourceError("the caller has disconnected") from error
    address = address.removeprefix("::ffff:") if "." in address else address
    if caller_mismatch(certificate, address, None) is None:
        await trio.lowlevel.checkpoint()
        return
    lookup = await name_of(address, _LOOKUP_MS) if reverse_dns else None
    name = lookup.results[0] if lookup is not None and lookup.results else None
    if (why := caller_mismatch(certificate, address, name)) is not None:
        if lookup is not None and lookup.problem is not None:
            why += f" (reverse lookup of the address: {lookup.problem})"
        raise RemoteProtocolError(
            f"TLS failed: a peer connects from {address}, and {why}. Add that address to the certificate, or set "
            "ssl.quorum.clientHostnameVerification=false"
        )
