"""Authenticates a connection to the quorum port before its first request: TLS if any, then SASL (shell).

ZooKeeper servers reach each other on that port. A peer may skip SASL unless `quorum.auth.serverRequireSasl` is true.
"""

from collections.abc import Set
from functools import partial
from typing import Final

import trio

from quorate.ensemble.peer_logins.settings import ENABLE, LEARNER_REQUIRES, PeerSaslSettings
from quorate.ensemble.settings import LISTENER
from quorate.metadata.clock import wall_ms
from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.sasl import SaslHandshakeRequest
from quorate.network.accepting import RateLimitedWarnings
from quorate.network.authentication import AuthenticatedStream, Security
from quorate.network.call import Service
from quorate.network.listener import host_of
from quorate.network.security.credentials import CredentialStore
from quorate.network.security.listener_security import ListenerSecurity, NotAuthenticated
from quorate.network.security.settings import ListenerSettings, SaslServerSettings

NO_USERS: Final = CredentialStore(image=lambda: MetadataImage.EMPTY, wall_ms=wall_ms)
"""An empty credential store. A member has none of the users of a controller's configuration and metadata."""
_LENGTH_BYTES: Final = 4
_HANDSHAKE_KEY: Final = SaslHandshakeRequest.api_key.to_bytes(2, "big")
_HEAD_BYTES: Final = _LENGTH_BYTES + len(_HANDSHAKE_KEY)
"""A request begins with its length and its API key."""
_MAX_TOKEN_BYTES: Final = 128 * 1024
"""The largest tickets are those of Active Directory, with 64 KiB."""
_NO_SASL_ADVICE: Final = (
    f"Give a member {ENABLE}=true and {LEARNER_REQUIRES}=true, "
    "and a command its credentials in --command-config"
)


class QuorumPortSecurity:
    """The `Security` of a member with SASL."""

    def __init__(self, transport: Security, settings: PeerSaslSettings, hosts: Set[str]) -> None:
        """`transport` is TLS or plaintext. `hosts` are those of the server lines, in lower case."""
        self._transport = transport
        self._sasl_settings = settings
        self._warnings = RateLimitedWarnings(LISTENER)
        sasl = SaslServerSettings(mechanisms=(), max_token_bytes=_MAX_TOKEN_BYTES)
        self._sasl = ListenerSecurity(
            ListenerSettings(name=LISTENER, sasl=sasl),
            NO_USERS,
            wall_ms=wall_ms,
            extra_mechanisms={settings.admission.mechanism: partial(settings.admission.begin, hosts)},
        )

    async def authenticate(
        self, stream: trio.abc.Stream, buffer: FrameBuffer, service: Service
    ) -> AuthenticatedStream:
        """Implements `authentication.Security`.

        Failed authentication closes the connection, even if it is optional.
        """
        client = host_of(stream)
        secured = await self._transport.authenticate(stream, buffer, service)
        if not self._sasl_settings.is_required:
            head = await _read_head(secured.stream)
            buffer.feed(head)
            if not head.endswith(_HANDSHAKE_KEY):
                return secured
        try:
            authenticated = await self._sasl.authenticate(secured.stream, buffer, service)
        except NotAuthenticated as error:
            self._warnings.warn(
                "a peer has not authenticated", client=client, why=f"{error}. {_NO_SASL_ADVICE}"
            )
        except RemoteProtocolError as error:
            why = f"{error}. {self._sasl_settings.admission.advice}"
            self._warnings.warn("a peer failed to authenticate", client=client, why=why)
        else:
            # Without renewals, the port stops advertising SASL. A peer that still sees it knows that it must
            # authenticate.
            return AuthenticatedStream(authenticated.stream, authenticated.principal)
        # A member tries again many times a second. The listener would log most attempts, and it is silent about this.
        raise trio.BrokenResourceError("the peer was refused")


async def _read_head(stream: trio.abc.Stream) -> bytes:
    head = b""
    while len(head) < _HEAD_BYTES:
        data = await stream.receive_some(_HEAD_BYTES - len(head))
        if not data:
            raise trio.BrokenResourceError("the peer disconnected before its first request")
        head += data
    return head
