"""Parses X.509 certificates, and finds the problems that their own fields show: dates, usage and chain (pure).

Signatures and constraints are left to OpenSSL, in `tls_checks`.
"""

import datetime
import enum
import re
import warnings
from collections.abc import Iterator, Sequence
from typing import Final

import attrs
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID

_BLOCK: Final = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----")
_PURPOSES: Final = {
    "serverAuth": ExtendedKeyUsageOID.SERVER_AUTH,
    "clientAuth": ExtendedKeyUsageOID.CLIENT_AUTH,
}
_MAX_PATH: Final = 16
_UNREADABLE: Final = (
    ValueError,
    TypeError,
    x509.InvalidVersion,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)


class FaultKind(enum.Enum):
    """What is wrong with a keystore or a truststore."""

    DATES = enum.auto()
    KEY_USAGE = enum.auto()
    SERVER_USAGE = enum.auto()
    CLIENT_USAGE = enum.auto()
    CHAIN = enum.auto()
    HANDSHAKE = enum.auto()
    HOST = enum.auto()
    TRUST = enum.auto()
    PRINCIPAL = enum.auto()
    PEER = enum.auto()


@attrs.frozen
class Fault:
    """A certificate problem that would make connections fail. Equality compares only `kind` and `cause`."""

    kind: FaultKind
    why: str = attrs.field(eq=False)
    cause: object = None
    """Tells faults of one kind apart: the certificate whose dates are wrong."""
    ends_s: float | None = attrs.field(default=None, eq=False)
    """When a certificate becomes valid, since the Unix epoch."""


@attrs.frozen(kw_only=True)
class Certificate:
    """The fields of a certificate that are checked. Times are seconds since the Unix epoch."""

    pem: str = attrs.field(repr=False)
    subject: str
    issuer: str
    key_id: bytes | None
    issuer_key_id: bytes | None
    not_before_s: float
    not_after_s: float
    may_sign: bool
    purposes: frozenset[str] | None
    """Which of `serverAuth` and `clientAuth` it allows. None: it has no extended key usage, which allows both."""

    def is_valid(self, now_s: float) -> bool:
        return self.not_before_s <= now_s <= self.not_after_s

    def issued(self, other: Certificate) -> bool:
        """Whether `other` names this certificate as its issuer."""
        same_key = None in (self.key_id, other.issuer_key_id) or self.key_id == other.issuer_key_id
        return self.subject == other.issuer and same_key

    def __str__(self) -> str:
        return f"the certificate {self.subject or 'without a subject'}"


def parse_certificates(pem: bytes) -> list[Certificate | None]:
    """The certificates of a store, in order. None stands for one that is malformed; OpenSSL may still accept it."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # some public authorities have negative serial numbers
        return [_parse(block) for block in _BLOCK.findall(pem)]


def _parse(block: bytes) -> Certificate | None:
    try:
        parsed = x509.load_pem_x509_certificate(block)
        key_id = _extension(parsed, x509.SubjectKeyIdentifier)
        issuer_key_id = _extension(parsed, x509.AuthorityKeyIdentifier)
        usage = _extension(parsed, x509.KeyUsage)
        extended = _extension(parsed, x509.ExtendedKeyUsage)
        return Certificate(
            pem=parsed.public_bytes(Encoding.PEM).decode(),
            subject=parsed.subject.rfc4514_string(),
            issuer=parsed.issuer.rfc4514_string(),
            key_id=None if key_id is None else key_id.digest,
            issuer_key_id=None if issuer_key_id is None else issuer_key_id.key_identifier,
            not_before_s=parsed.not_valid_before_utc.timestamp(),
            not_after_s=parsed.not_valid_after_utc.timestamp(),
            may_sign=usage is None or usage.digital_signature,
            purposes=None
            if extended is None
            else frozenset(name for name, oid in _PURPOSES.items() if oid in extended),
        )
    except _UNREADABLE:
        return None


def _extension[Extension: x509.ExtensionType](
    certificate: x509.Certificate, kind: type[Extension]
) -> Extension | None:
    try:
        return certificate.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None


def certification_path(
    chain: Sequence[Certificate], authorities: Sequence[Certificate], now_s: float
) -> list[Certificate]:
    """The first certificate of a keystore and its issuers, as far as the keystore and the truststore have them.

    As in OpenSSL, a valid issuer is preferred, and a trusted one comes first. So an expired certificate that is left
    over in a chain is not on the path.
    """
    path = list(chain[:1])
    while path and len(path) < _MAX_PATH and not path[-1].issued(path[-1]):
        issuers = [
            issuer for issuer in (*authorities, *chain) if issuer.issued(path[-1]) and issuer not in path
        ]
        if not issuers:
            break
        path.append(next((issuer for issuer in issuers if issuer.is_valid(now_s)), issuers[0]))
    return path


def date_faults(certificates: Sequence[Certificate], now_s: float) -> Iterator[Fault]:
    for certificate in certificates:
        if now_s > certificate.not_after_s:
            yield Fault(
                FaultKind.DATES, f"{certificate} expired at {time_text(certificate.not_after_s)}", certificate
            )
        elif now_s < certificate.not_before_s:
            why = f"{certificate} is not valid before {time_text(certificate.not_before_s)}"
            yield Fault(FaultKind.DATES, why, certificate, ends_s=certificate.not_before_s)


def usage_faults(certificate: Certificate, *, as_server: bool, as_client: bool) -> Iterator[Fault]:
    if (as_server or as_client) and not certificate.may_sign:
        yield Fault(FaultKind.KEY_USAGE, f"the key usage of {certificate} lacks digitalSignature")
    if certificate.purposes is None:
        return
    lacks = f"the extended key usage of {certificate} lacks"
    if as_server and "serverAuth" not in certificate.purposes:
        yield Fault(FaultKind.SERVER_USAGE, f"{lacks} serverAuth, and a listener presents it")
    if as_client and "clientAuth" not in certificate.purposes:
        yield Fault(FaultKind.CLIENT_USAGE, f"{lacks} clientAuth, and it is presented to servers")


def time_text(seconds: float) -> str:
    """Formats a Unix time in UTC, such as `2031-05-17T09:30:00Z`."""
    epoch = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
    return f"{epoch + datetime.timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%SZ}"
