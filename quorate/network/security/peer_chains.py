"""Applies the checks that Java makes of a peer's certificates beyond OpenSSL's verification (pure; RFC 5280).

The rules are those of JDK 25 with its default providers. `tests/e2e/java/security` runs both.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.network.security.der import allows_signing, certificate_fields, dotted, elements, extensions_in
from quorate.network.security.name_constraints import allows_common_name

MAX_PRESENTED: Final = 10
"""Java's `jdk.tls.maxCertificateChainLength`."""
MAX_INTERMEDIATES: Final = 5
"""The most intermediate certificates in a path that Java builds."""

_KEY_USAGE, _ALTERNATIVE_NAMES, _BASIC_CONSTRAINTS = "2.5.29.15", "2.5.29.17", "2.5.29.19"
_MAY_BE_CRITICAL: Final = frozenset(f"2.5.29.{number}" for number in (15, 17, 19, 30, 32, 33, 36, 37, 54))
"""The usages, the alternative names, the constraints and the policies."""
_ELLIPTIC: Final = "1.2.840.10045.2.1"
_KEYS: Final = frozenset({
    "1.2.840.113549.1.1.1", "1.2.840.113549.1.1.10",  # RSA, RSASSA-PSS
    "1.2.840.10045.3.1.7", "1.3.132.0.34", "1.3.132.0.35",  # P-256, P-384, P-521
    "1.3.101.112", "1.3.101.113",  # Ed25519, Ed448
})  # fmt: skip
_SIGNATURES: Final = frozenset({
    *(f"1.2.840.113549.1.1.{number}" for number in (5, 10, 11, 12, 13)),  # RSA
    "1.2.840.10045.4.1", *(f"1.2.840.10045.4.3.{number}" for number in (2, 3, 4)),  # ECDSA
    "1.3.101.112", "1.3.101.113",
})  # fmt: skip
"""The signature algorithms of TLS 1.3. OpenSSL accepts SHA-1 only in a trust anchor."""
_NAME_CONSTRAINTS: Final = "2.5.29.30"


@attrs.frozen(kw_only=True)
class _Fields:
    """The fields of a certificate that the chain checks need."""

    has_issuer: bool
    subject: bytes
    signature: str
    key: str
    """The identifier of its algorithm, or of its curve."""
    extensions: Mapping[str, bytes]
    critical: frozenset[str]

    @classmethod
    def of(cls, certificate: bytes) -> _Fields:
        _serial, algorithm, issuer, _validity, subject, key, *rest = certificate_fields(certificate)
        kind, *parameters = elements(next(elements(key.content)).content)
        extensions = list(extensions_in(rest))
        return cls(
            has_issuer=bool(issuer.content),
            subject=subject.content,
            signature=dotted(next(elements(algorithm.content)).content),
            key=dotted((parameters[0] if dotted(kind.content) == _ELLIPTIC else kind).content),
            extensions={extension.identifier: extension.value for extension in extensions},
            critical=frozenset(extension.identifier for extension in extensions if extension.is_critical),
        )

    @property
    def may_sign(self) -> bool:
        return _KEY_USAGE not in self.extensions or allows_signing(self.extensions[_KEY_USAGE])


def chain_rejection_reason(presented: Sequence[bytes], verified: Sequence[bytes]) -> str | None:
    """Returns why Java would reject a peer that OpenSSL has verified, or None if Java would accept it.

    `presented`: what the peer sent, in DER. `verified`: its own certificate first, the trust anchor last.
    """
    if len(presented) > MAX_PRESENTED or len(verified) > MAX_INTERMEDIATES + 2:
        return f"its chain has more than {MAX_PRESENTED} certificates or {MAX_INTERMEDIATES} intermediates"
    try:
        fields = {der: _Fields.of(der) for der in dict.fromkeys((*presented, *verified))}
        if any(fields[der].signature not in _SIGNATURES for der in presented):
            return "its chain has a signature that TLS 1.3 does not have, such as DSA, MD5 or SHA-224"
        return next(_rejection_reasons(list(fields.values()), [fields[der] for der in verified]), None)
    except ValueError, LookupError, StopIteration:
        return "a certificate of its chain is not in DER"


def _rejection_reasons(certificates: Sequence[_Fields], path: Sequence[_Fields]) -> Iterator[str]:
    for certificate in certificates:
        if not certificate.has_issuer or not (
            certificate.subject or _ALTERNATIVE_NAMES in certificate.critical
        ):
            yield "a certificate of its chain has an empty subject or issuer"
        if certificate.key not in _KEYS:
            yield "a key of its chain is not RSA, P-256, P-384, P-521, Ed25519 or Ed448"
    if not path[0].may_sign:
        yield "its key usage lacks digitalSignature"
    for certificate in path[:-1]:
        for unknown in sorted(certificate.critical - _MAY_BE_CRITICAL):
            yield f"its chain has the critical extension {unknown:.60}, which is not checked"
    for depth, issuer in enumerate(path[:-1]):
        constraints = issuer.extensions.get(_NAME_CONSTRAINTS, b"")
        for certificate in path[:depth] if constraints else ():
            if not allows_common_name(
                constraints, certificate.subject, certificate.extensions.get(_ALTERNATIVE_NAMES)
            ):
                yield "a common name of its chain violates the name constraints of an issuer"
    if len(path) > 1 and path[-1].extensions and _BASIC_CONSTRAINTS not in path[-1].extensions:
        yield "its authority lacks the basic constraint CA:TRUE"
