"""A minimal ASN.1 DER reader that splits a certificate into its fields and formats object identifiers, so that a
TLS handshake need not import an X.509 library (pure).
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

_VERSION_TAG: Final = 0xA0
_MAX_IDENTIFIER_BYTES: Final = 4096
"""Java's limit. The time to decode a number grows with the square of its length."""


class Element(NamedTuple):
    """One value in DER."""

    tag: int
    content: bytes
    encoded: bytes


def certificate_fields(certificate: bytes) -> list[Element]:
    """The signed fields, from the serial number on.

    Raises:
        ValueError: the certificate is not in DER.
    """
    (whole,) = elements(certificate)
    signed, *_ = elements(whole.content)
    return [field for field in elements(signed.content) if field.tag != _VERSION_TAG]


def dotted(identifier: bytes) -> str:
    """Formats an object identifier with dots. It has base-128 numbers, the first of which holds two (X.690, 8.19)."""
    if len(identifier) > _MAX_IDENTIFIER_BYTES:
        raise ValueError(f"an object identifier has more than {_MAX_IDENTIFIER_BYTES} bytes")
    numbers, number = [], 0
    for byte in identifier:
        number = number << 7 | byte & 0x7F
        if byte < 0x80:
            numbers.append(number)
            number = 0
    both, *rest = numbers
    first = min(both // 40, 2)
    return ".".join(map(str, (first, both - 40 * first, *rest)))


def elements(data: bytes) -> Iterator[Element]:
    """Yields the consecutive DER elements in `data`. Raises ValueError if one is malformed."""
    position = 0
    while position < len(data):
        tag, length = data[position : position + 2]
        begin = position + 2
        if length == 0x80:
            raise ValueError("an element has an indefinite length")
        if length > 0x80:
            begin += length - 0x80
            length = int.from_bytes(data[position + 2 : begin])
        end = begin + length
        if end > len(data):
            raise ValueError("an element is truncated")
        yield Element(tag, data[begin:end], data[position:end])
        position = end
