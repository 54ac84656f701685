"""Declares and samples the metrics of a node's TLS certificates: when they expire, and whether a renewal was
rejected (shell). A node without TLS has none.
"""

from collections.abc import Iterator, Mapping
from typing import Final, Protocol

from quorate.metadata.clock import wall_ms
from quorate.network.security.tls_contexts import TlsContexts
from quorate.server.metrics.families import Sample, gauge

EXPIRY: Final = gauge(
    "certificate_expiration_timestamp_seconds",
    "When the `keystore` or `truststore` in use expires, since the Unix epoch.",
    unit="seconds",
    labels=("listener", "store"),
)
NEAR_EXPIRY: Final = gauge(
    "certificate_near_expiry_timestamp_seconds",
    "When that certificate has 14 days or a quarter of its lifetime left, whichever is shorter.",
    unit="seconds",
    labels=("listener", "store"),
)
RENEWAL_REFUSED: Final = gauge(
    "certificate_renewal_refused",
    "1 while a changed keystore or truststore is rejected and the previous one is in use.",
    labels=("listener",),
)


class HasCertificates(Protocol):
    @property
    def by_listener(self) -> Mapping[str, TlsContexts]: ...


def certificate_samples(certificates: HasCertificates) -> Iterator[Sample]:
    expiring = [
        (certificate, (listener, store))
        for listener, contexts in certificates.by_listener.items()
        for store, certificate in contexts.expiring(wall_ms() / 1000).items()
    ]
    yield from (EXPIRY.of(certificate.not_after_s, *labels) for certificate, labels in expiring)
    yield from (NEAR_EXPIRY.of(certificate.near_expiry_s, *labels) for certificate, labels in expiring)
    for listener, contexts in certificates.by_listener.items():
        yield RENEWAL_REFUSED.of(contexts.has_refused_renewal, listener)
