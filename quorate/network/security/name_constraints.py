"""Applies an issuer's name constraints to a common name, as Java does (pure; RFC 5280, section 4.2.1.10).

Java takes the common name for a DNS name or an address unless the certificate has an alternative name of that kind.
OpenSSL does so only for the peer's own certificate and a name with a dot, so it lets `CN=admin` pass.
"""

import ipaddress
import re
from typing import Final

from quorate.network.security.der import dotted, elements

_COMMON_NAME: Final = "2.5.4.3"
_PERMITTED, _EXCLUDED, _DNS, _ADDRESS = 0xA0, 0xA1, 0x82, 0x87
_HOST: Final = re.compile(rb"[a-z0-9][a-z0-9-]*+(?:\.[a-z0-9][a-z0-9-]*+)*")


def allows_common_name(constraints: bytes, subject: bytes, alternatives: bytes | None) -> bool:
    """Whether an issuer's name constraints allow a certificate's common name.

    `constraints` and `alternatives` are the values of those extensions, and `subject` is the content of that field.

    Raises:
        ValueError: one is not in DER.
    """
    kinds = {
        alternative.tag for names in elements(alternatives or b"") for alternative in elements(names.content)
    }
    subtrees = [
        (listed.tag, base.tag, base.content)
        for whole in elements(constraints)
        for listed in elements(whole.content)
        for subtree in elements(listed.content)
        for base in list(elements(subtree.content))[:1]
    ]
    for kind, name in filter(None, map(_as_alternative, _common_names(subject))):
        matches = [(tag, _contains(kind, base, name)) for tag, of_kind, base in subtrees if of_kind == kind]
        is_outside = (_PERMITTED, False) in matches and (_PERMITTED, True) not in matches
        if kind not in kinds and (is_outside or (_EXCLUDED, True) in matches):
            return False
    return True


def _common_names(subject: bytes) -> list[bytes]:
    """Returns the common names in the most specific part of the subject that has any."""
    for part in reversed(list(elements(subject))):
        pairs = (list(elements(attribute.content)) for attribute in elements(part.content))
        if names := [value for kind, value in pairs if dotted(kind.content) == _COMMON_NAME]:
            return [name.content.replace(b"\0", b"").lower() for name in names]  # a BMPString has zeros
    return []


def _as_alternative(name: bytes) -> tuple[int, bytes] | None:
    try:
        return _ADDRESS, ipaddress.ip_address(name.decode()).packed
    except ValueError:
        return (_DNS, name) if _HOST.fullmatch(name) else None


def _contains(kind: int, base: bytes, name: bytes) -> bool:
    if kind == _DNS:
        return not base or (b"." + name).endswith(b"." + base.lower().removeprefix(b"."))
    network, mask = int.from_bytes(base[: len(name)]), int.from_bytes(base[len(name) :])
    return len(base) == 2 * len(name) and int.from_bytes(name) & mask == network & mask
