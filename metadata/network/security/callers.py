"""Checks that a member of an ensemble calls from a host that its certificate names, as ZooKeeper does (shell)."""

import socket
from collections.abc import Mapping
from typing import Any, Final

import trio

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.network.security.host_names import caller_mismatch

_LOOKUP_S: Final = 5.0


async def check_caller(
    stream: trio.abc.Stream, certificate: Mapping[str, Any], *, reverse_dns: bool = True
) -> None:
    """The name of the caller's address is looked up only if the certificate lacks that address.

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
    name = await _name_of(address) if reverse_dns else None
    if (why := caller_mismatch(certificate, address, name)) is not None:
        raise RemoteProtocolError(
            f"TLS failed: a peer calls from {address}, and {why}. Add that address to the certificate, or set "
            "ssl.quorum.clientHostnameVerification=false"
        )


async def _name_of(address: str) -> str | None:
    """As in Java, a name counts only if it resolves to the address: its owner chooses the reverse entry."""
    with trio.move_on_after(_LOOKUP_S):
        try:
            name, _ = await trio.socket.getnameinfo((address, 0), socket.NI_NAMEREQD)
            found = await trio.socket.getaddrinfo(name, 0, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError):
            return None
        if any(one[4][0] == address for one in found):
            return name
    return None
