"""Checks that a server's certificate names the host that the client connects to, as Java does (pure; RFC 2818).

OpenSSL's check rejects names that Kafka's clients accept: `kafka-*.example.com`, `*.kafka`, a host with a final dot.
"""

import contextlib
import fnmatch
import ipaddress
import re
import ssl
from collections.abc import Mapping
from typing import Any, Final

from quorate.metadata.network.handshakes import WRONG_HOST

_MAX_NAMES_SHOWN: Final = 5


def verify_host_names(context: ssl.SSLContext) -> None:
    """Every handshake of this client context then fails if the certificate does not name the host."""
    context.sslobject_class, context.sslsocket_class = _VerifyingObject, _VerifyingSocket


class _VerifyingObject(ssl.SSLObject):
    def do_handshake(self) -> None:
        super().do_handshake()
        _verify(self.getpeercert(), self.server_hostname)


class _VerifyingSocket(ssl.SSLSocket):
    def do_handshake(self, block: bool = False) -> None:
        super().do_handshake(block)
        _verify(self.getpeercert(), self.server_hostname)


def _verify(certificate: Mapping[str, Any] | None, host: str | None) -> None:
    if (why := host_mismatch(certificate or {}, host or "")) is not None:
        error = ssl.SSLCertVerificationError(ssl.SSL_ERROR_SSL, why)
        error.reason, error.verify_code, error.verify_message = "CERTIFICATE_VERIFY_FAILED", WRONG_HOST, why
        raise error


def host_mismatch(certificate: Mapping[str, Any], host: str) -> str | None:
    """Why a certificate, in the form of `getpeercert`, is not valid for a host; None: it is.

    An address must be among its IP addresses. A name must match a DNS name, or the common name if there is none.
    """
    alternatives = certificate.get("subjectAltName", ())
    addresses = [value.strip() for kind, value in alternatives if kind == "IP Address"]
    common = [
        value for part in certificate.get("subject", ()) for kind, value in part if kind == "commonName"
    ]
    names = [value for kind, value in alternatives if kind == "DNS"] or common
    if (address := _address(host)) is not None:
        if address in map(_address, addresses):
            return None
    elif any(_matches(host, name) for name in names):
        return None
    known = [*(f"DNS:{name}" for name in names), *(f"IP:{one}" for one in addresses)]
    shown = ", ".join([*known[:_MAX_NAMES_SHOWN], *(["..."] if len(known) > _MAX_NAMES_SHOWN else [])])
    return f"its certificate is not valid for the host {host!r}, but for {shown or 'no host'!r}"


def _address(text: str) -> bytes | None:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return None
    return (getattr(address, "ipv4_mapped", None) or address).packed


def _matches(host: str, name: str) -> bool:
    """A `*` stands for any part of one label. The last label has none."""
    labels, patterns = _labels(host.removesuffix(".")), _labels(name)
    if len(labels) != len(patterns) or "*" in patterns[-1] or not all(labels):
        return False
    return all(
        fnmatch.fnmatchcase(label, re.sub(r"[?[]", r"[\g<0>]", pattern))
        for label, pattern in zip(labels, patterns, strict=True)
    )


def _labels(name: str) -> list[str]:
    with contextlib.suppress(UnicodeError):
        name = name.encode("idna").decode()
    return name.lower().split(".")
