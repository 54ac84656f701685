"""A minimal ASN.1 DER reader that splits a certificate into its fields and formats object identifiers (pure).

It judges no field that its caller does not read. `cryptography` rejects whole certificates that Java and OpenSSL
accept, such as the EC certificates of Java 11's keytool. A TLS handshake also need not import an X.509 library.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

_VERSION_TAG: Final = 0xA0
_EXTENSIONS_TAG: Final = 0xA3
_DIGITAL_SIGNATURE: Final = 0x80
_MAX_IDENTIFIER_BYTES: Final = 4096
"""Java's limit. The time to decode a number grows with the square of its length."""


class Element(NamedTuple):
    """One value in DER."""

    tag: int
    content: bytes
    encoded: bytes


class Extension(NamedTuple):
    """An extension of a certificate, with its value in DER."""

    identifier: str
    is_critical: bool
    value: bytes


def certificate_fields(certificate: bytes) -> list[Element]:
    """The signed fields, from the serial number on.

    Raises:
        ValueError: the certificate is not in DER.
    """
    (whole,) = elements(certificate)
    signed, *_ = elements(whole.content)
    return [field for field in elements(signed.content) if field.tag != _VERSION_TAG]


def extensions_in(fields: Sequence[Element]) -> Iterator[Extension]:
    """Yields the extensions among the fields of a certificate. Raises ValueError if their list is malformed."""
    for field in fields:
        for sequence in elements(field.content) if field.tag == _EXTENSIONS_TAG else ():
            for extension in elements(sequence.content):
                identifier, *flags, value = elements(extension.content)
                yield Extension(
                    dotted(identifier.content), any(any(flag.content) for flag in flags), value.content
                )


def allows_signing(key_usage: bytes) -> bool:
    """Whether the value of a key usage extension has digitalSignature. Raises ValueError if it is malformed."""
    (bits,) = elements(key_usage)
    return bool(int.from_bytes(bits.content[1:2]) & _DIGITAL_SIGNATURE)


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
