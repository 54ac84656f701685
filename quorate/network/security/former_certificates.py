"""Chooses between a controller's current certificate and those of its former CAs, for each new connection (pure).

A controller cannot know whether the brokers trust a new CA, because a Kafka broker does not reload its truststore, and
its open connections outlive the change. So the controller keeps the last certificate of each former CA, and presents it
to an address that has just rejected the newer one.

Anybody can get a former certificate in this way. That grants nothing, because each context verifies clients with the
current truststore.
"""

import ssl
from collections.abc import Sequence
from typing import Final

import attrs

from quorate.network.certificate_reports import ServerCertificate
from quorate.network.security.tls import Keystore

MAX_FORMER: Final = 3
FALLBACK_MS: Final = 10_000
"""How long an address gets a former certificate. It then gets the current one again, so that a repair shows."""
MAX_REJECTING_HOSTS: Final = 10_000


@attrs.frozen(kw_only=True, eq=False)
class Offer:
    """A certificate with the context that presents it."""

    context: ssl.SSLContext
    keystore: Keystore | None
    certificate: ServerCertificate


class Offers:
    """A listener's certificates, and the addresses that have rejected one. Each reload creates a new instance."""

    def __init__(self, current: Offer, former: Sequence[Offer] = ()) -> None:
        self.current = current
        self.former = tuple(former)
        self._fallbacks: dict[str, tuple[Offer, int]] = {}
        """By address, the former certificate to present, and until when."""

    def choose(self, host: str, now_ms: int) -> Offer:
        offer, until_ms = self._fallbacks.get(host, (self.current, now_ms))
        return offer if now_ms < until_ms else self.current

    def on_rejected(self, host: str, offer: Offer, now_ms: int, now_s: float) -> None:
        """Gives this address the next older certificate that is valid, or the current one after the oldest.

        Clients behind one address may trust different CAs, and each then connects after a few attempts.
        """
        older = self.former if offer is self.current else self.former[self.former.index(offer) + 1 :]
        self._fallbacks.pop(host, None)
        if valid := [offer for offer in older if now_s <= offer.certificate.expires_s]:
            self._fallbacks[host] = (valid[0], now_ms + FALLBACK_MS)
        if len(self._fallbacks) > MAX_REJECTING_HOSTS:
            del self._fallbacks[next(iter(self._fallbacks))]

    def kept_beside(self, renewal: ServerCertificate, now_s: float) -> list[Offer]:
        """Returns the certificates that remain useful after a renewal: the valid ones of other CAs."""
        return [
            offer
            for offer in (self.current, *self.former)
            if offer.certificate.ca != renewal.ca and now_s <= offer.certificate.expires_s
        ][:MAX_FORMER]
