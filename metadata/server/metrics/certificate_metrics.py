"""The metrics of a node's certificates (shell). A node without TLS has none."""

from collections.abc import Iterator
from typing import Final

from quorate.metadata.clock import wall_ms
from quorate.metadata.server.metrics.families import Sample, gauge
from quorate.metadata.server.node_certificates import NodeCertificates

EXPIRY: Final = gauge(
    "certificate_expiration_timestamp_seconds",
    "When the `keystore` or `truststore` in use expires, since the Unix epoch.",
    unit="seconds",
    labels=("listener", "store"),
)
RENEWAL_REFUSED: Final = gauge(
    "certificate_renewal_refused",
    "1 while a changed keystore or truststore is rejected and the previous one is in use.",
    labels=("listener",),
)


def certificate_samples(certificates: NodeCertificates) -> Iterator[Sample]:
    for listener, store, certificate in certificates.expiring(wall_ms() / 1000):
        yield EXPIRY.of(certificate.not_after_s, listener, store)
    for listener, contexts in certificates.by_listener.items():
        yield RENEWAL_REFUSED.of(contexts.has_refused_renewal, listener)
