"""Repeats a client's FindCoordinator at a Kafka broker, which then creates the missing internal topic (shell).

Only a Kafka broker knows its settings for that topic, such as `transaction.state.log.replication.factor`. It creates
the topic after any authorized lookup, whatever `auto.create.topics.enable` says. The client does not wait for the
repetition and never sees its response: it retries, and then finds the topic.

Safety rule: the repetition uses the client's listener, and presents no certificate and no password. It is a request
that the client could send itself, so nobody gains this broker's rights. A listener that requires authentication
therefore gets no repetition.
"""

import math
from collections.abc import Mapping
from typing import Final

import attrs
import structlog
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.coordinators import FindCoordinatorRequest
from quorate.network.addresses import Address
from quorate.network.background import background_tasks
from quorate.network.connection import CallFailed, ConnectFailed, connect
from quorate.network.security.client_authentication import ClientAuthenticator
from quorate.network.security.settings import ClientSettings, ListenerSettings
from quorate.network.security.tls import TlsConfigError
from quorate.network.supervision import surviving
from quorate.server.queries.coordinators import Redirect

TIMEOUT_MS: Final = 5_000
"""The limit for connecting, and again for the response."""
PAUSE_S: Final = 1.0
"""The time after a lookup in which no other one starts for the same listener and topic."""
_ACCEPTED: Final = frozenset({ErrorCode.none, ErrorCode.coordinator_not_available})
"""Kafka responds with COORDINATOR_NOT_AVAILABLE while it creates the topic."""

_log = structlog.get_logger("broker")


class CoordinatorLookups:
    """Runs at most one lookup for each listener and internal topic, and ignores the others: their clients retry."""

    def __init__(self, listeners: Mapping[str, ListenerSettings], client_id: str) -> None:
        self._listeners = listeners
        self._client_id = client_id
        self._token = trio.lowlevel.current_trio_token()
        self._submitted, self._waiting = trio.open_memory_channel[tuple[str, Redirect]](math.inf)
        self._busy: set[tuple[str, str]] = set()
        self._failing: set[tuple[str, str]] = set()
        """The listeners and topics whose last lookup has failed. Only the first failure in a row is logged."""

    def repeat(self, listener: str, redirect: Redirect) -> None:
        """Starts the lookup in the background. Any thread may call it."""
        self._token.run_sync_soon(self._submit, listener, redirect)

    def _submit(self, listener: str, redirect: Redirect) -> None:
        if (listener, redirect.topic) not in self._busy:
            self._busy.add((listener, redirect.topic))
            self._submitted.send_nowait((listener, redirect))

    async def run(self) -> None:
        """Runs the submitted lookups, until cancelled."""
        async with trio.open_nursery() as nursery:
            async for listener, redirect in self._waiting:
                nursery.start_soon(self._run_lookup, listener, redirect)

    async def _run_lookup(self, listener: str, redirect: Redirect) -> None:
        slot = listener, redirect.topic
        with surviving("repeating a coordinator lookup"):
            problem = await self._look_up(self._listeners.get(listener), redirect)
            if problem is None:
                self._failing.discard(slot)
            elif slot not in self._failing:
                self._failing.add(slot)
                _log.warning(
                    "cannot ask a Kafka broker to create an internal topic",
                    topic=redirect.topic,
                    listener=listener,
                    why=problem,
                    remedy="if the client times out, run it once while the lightweight brokers are stopped",
                )
        await trio.sleep(PAUSE_S)
        self._busy.remove(slot)

    async def _look_up(self, listener: ListenerSettings | None, redirect: Redirect) -> str | None:
        """Sends the lookup. Returns why it has failed, or None."""
        if listener is not None and _requires_authentication(listener):
            return "the listener requires authentication, and a lightweight broker does not lend its identity"
        address = Address(redirect.host, redirect.port)
        request = FindCoordinatorRequest(key_type=redirect.key_type, coordinator_keys=(redirect.key,))
        try:
            security = await _anonymous_security(listener)
            connection = await connect(
                address, timeout_ms=TIMEOUT_MS, client_id=self._client_id, security=security
            )
            async with background_tasks() as nursery:
                nursery.start_soon(connection.run)
                response = await connection.call(request, TIMEOUT_MS)
        except (TlsConfigError, ConnectFailed, CallFailed) as error:
            return str(error)
        for coordinator in response.coordinators:
            if coordinator.error_code not in _ACCEPTED:
                return f"{address} responded to User:ANONYMOUS with {coordinator.error_code.name.upper()}"
        return None


def _requires_authentication(listener: ListenerSettings) -> bool:
    return listener.sasl is not None or (listener.tls is not None and listener.tls.client_auth == "required")


async def _anonymous_security(listener: ListenerSettings | None) -> ClientAuthenticator | None:
    """Returns TLS with the listener's current truststore and without its key, or None for PLAINTEXT."""
    if listener is None or listener.tls is None:
        return None
    settings = ClientSettings(protocol=listener.protocol, tls=attrs.evolve(listener.tls, identity=None))
    return await trio.to_thread.run_sync(ClientAuthenticator, settings, abandon_on_cancel=True)
