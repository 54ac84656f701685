"""Reduces certificates to the digests and dates of `network.certificate_reports` (pure).

A match of digests does not prove that a handshake would succeed, because no signature is checked. But a truststore that
has none of a chain's anchors rejects that chain.
"""

import functools
import hashlib
import math
from collections.abc import Collection, Sequence
from typing import Final

from quorate.network.certificate_reports import ClientCertificate, ServerCertificate
from quorate.network.security.certificates import Certificate, parse_certificates
from quorate.network.security.peer_verification import Issuers
from quorate.network.security.store_formats import Block


def anchors_of(chain: Collection[Certificate]) -> frozenset[str]:
    """Returns the digests of these certificates, and of the names of the issuers that are not among them."""
    orphans = [cert for cert in chain if not any(other.issued(cert) for other in chain)]
    return frozenset([*map(_digest_of, chain), *(_digest(cert.issuer) for cert in orphans)])


def trusted_by(truststore: Collection[Certificate]) -> frozenset[str]:
    """Returns the anchors that a truststore accepts."""
    return frozenset(anchor for cert in truststore for anchor in (_digest_of(cert), _digest(cert.subject)))


def server_certificate(path: Sequence[Certificate], truststore: Collection[Certificate]) -> ServerCertificate:
    """Describes the first certificate of a certification path.

    Its CA is the first one that its own truststore has, or else the last issuer that the path names. So a new
    intermediate CA under a trusted root is no change of the CA.
    """
    if not path:  # OpenSSL may accept a certificate that cannot be parsed
        return ServerCertificate("", math.inf, math.inf)
    trusted = [index for index, cert in enumerate(path) if cert in truststore]
    path = path[: trusted[0] + 1] if trusted else path
    last = path[-1]
    is_anchor = bool(trusted) or last.issued(last)
    ca = _digest_of(last) if is_anchor else _digest(last.issuer, last.issuer_key_id or b"")
    # The other side has its own copy of the anchor, which may have been renewed.
    return ServerCertificate(ca, *_expiry((path[:-1] if is_anchor else path) or path))


def client_certificate(leaf: bytes, issuers: Issuers) -> ClientCertificate | None:
    """Describes a client's verified certificate, given in DER. Returns None if its chain cannot be parsed."""
    parsed = [_parse(leaf), *map(_parse_issuer, issuers.verified)]
    chain = [cert for cert in parsed if cert is not None]
    if len(chain) < len(parsed):
        return None
    # A root cannot verify a client that does not send its intermediate CA.
    anchors = anchors_of(chain) if issuers.is_last_sent else frozenset(map(_digest_of, chain))
    digest = _digest_of(chain[0])
    return ClientCertificate(digest, anchors - {digest}, *_expiry(chain[:-1] or chain))


def _expiry(chain: Sequence[Certificate]) -> tuple[float, float]:
    return min(cert.near_expiry_s for cert in chain), min(cert.not_after_s for cert in chain)


def _parse(der: bytes) -> Certificate | None:
    return parse_certificates(Block("CERTIFICATE", der).pem)[0]


_parse_issuer: Final = functools.lru_cache(maxsize=64)(_parse)


def _digest_of(certificate: Certificate) -> str:
    return _digest(certificate.subject, certificate.public_key)


def _digest(name: str, key: bytes = b"") -> str:
    """OpenSSL and Java compare names without regard to case."""
    return hashlib.sha256(name.lower().encode(errors="replace") + key).hexdigest()[:12]
