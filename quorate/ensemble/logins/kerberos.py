"""Authenticates a ZooKeeper client with Kerberos (SASL GSSAPI). The ticket is checked outside the event loop.

That check reads the keytab, and locks and writes the replay cache. On the event loop, a stalled disk or another
process with that lock would stop every session of the member. The later messages of the exchange need no file.
"""

from typing import Final

from quorate.ensemble.settings import KerberosSettings
from quorate.network.security.kerberos.sasl import GssapiServer, KerberosError

_MAX_TICKET_BYTES: Final = 64 * 1024
"""The size limit of a ticket. It equals that of Active Directory, which issues the largest tickets."""


class KerberosExchange:
    """One Kerberos exchange, as a `SaslExchange`. While it `needs_ticket`, each `respond` must follow a `check`."""

    def __init__(self, settings: KerberosSettings) -> None:
        self.user: str | None = None
        self.is_being_checked = False
        """Whether a `check` is pending. The caller that schedules the check sets it."""
        self._context = settings.new_context()
        self._gssapi = GssapiServer(self._context, settings.names)
        self._outcome: bytes | KerberosError | None = None
        """The result of the last check, until `respond` takes it."""

    @property
    def needs_ticket(self) -> bool:
        return self._context.client_principal is None

    def check(self, token: bytes) -> None:
        """Checks a ticket, and ends `is_being_checked`. It may wait for a disk, so another thread calls it."""
        if len(token) > _MAX_TICKET_BYTES:
            self._outcome = KerberosError(f"the ticket has more than {_MAX_TICKET_BYTES} bytes")
        else:
            try:
                self._outcome = self._gssapi.respond(token)
            except KerberosError as error:
                self._outcome = KerberosError(str(error))  # Its traceback would make a reference cycle.
        self.is_being_checked = False

    def respond(self, token: bytes) -> bytes | None:
        """Returns the next token, or raises KerberosError. It never touches a file."""
        if self.is_being_checked or (self.needs_ticket and self._outcome is None):
            raise KerberosError("the connection has ended before its ticket was checked")
        outcome = self._outcome
        self._outcome = None
        if isinstance(outcome, KerberosError):
            raise KerberosError(str(outcome))
        if outcome is not None:
            return outcome
        reply = self._gssapi.respond(token)
        self.user = self._gssapi.user
        return reply
