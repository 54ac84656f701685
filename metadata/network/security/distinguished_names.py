"""The subject of a certificate as text, exactly as Java's X500Principal writes it (pure; RFC 2253).

The most specific part comes first: `CN=alice,OU=Ops,O=Example`. An attribute without a keyword is written as its object
identifier and its encoded value, `2.5.4.17=#0c0431323334`. That depends on the value's ASN.1 type, which neither `ssl`
nor `cryptography` exposes, so the subject is read from the certificate's DER.
"""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

_KEYWORDS: Final = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
_ENCODINGS: Final = {
    0x0C: "utf-8",  # UTF8String
    0x13: "latin-1",  # PrintableString
    0x14: "latin-1",  # TeletexString
    0x16: "latin-1",  # IA5String
    0x1B: "latin-1",  # GeneralString
    0x1E: "utf-16-be",  # BMPString
}
_VERSION_TAG: Final = 0xA0
_SPECIAL: Final = re.compile(r'[,=+<>#;"\\]')
_BLANKS: Final = " \r"


class _Element(NamedTuple):
    """One value in DER."""

    tag: int
    content: bytes
    encoded: bytes


def distinguished_name(certificate: bytes) -> str:
    """The subject of a certificate in DER.

    Raises:
        ValueError: the certificate is not in DER.
    """
    (whole,) = _elements(certificate)
    signed, *_ = _elements(whole.content)
    fields = (one for one in _elements(signed.content) if one.tag != _VERSION_TAG)
    _serial, _algorithm, _issuer, _validity, subject, *_ = fields
    parts = ["+".join(map(_attribute, _elements(part.content))) for part in _elements(subject.content)]
    return ",".join(reversed(parts))


def _attribute(attribute: _Element) -> str:
    kind, value = _elements(attribute.content)
    identifier = _dotted(kind.content)
    keyword, encoding = _KEYWORDS.get(identifier), _ENCODINGS.get(value.tag)
    if keyword is None or encoding is None:
        return f"{keyword or identifier}=#{value.encoded.hex()}"
    return f"{keyword}={_escaped(value.content.decode(encoding, 'replace'))}"


def _escaped(value: str) -> str:
    text = _SPECIAL.sub(r"\\\g<0>", value).replace("\0", r"\00")
    begin, end = len(text) - len(text.lstrip(_BLANKS)), len(text.rstrip(_BLANKS))
    return "".join(char if begin <= at < end else f"\\{char}" for at, char in enumerate(text))


def _dotted(identifier: bytes) -> str:
    """X.690, section 8.19: numbers in base 128, of which the first holds two."""
    numbers, number = [], 0
    for byte in identifier:
        number = number << 7 | byte & 0x7F
        if byte < 0x80:
            numbers.append(number)
            number = 0
    both, *rest = numbers
    first = min(both // 40, 2)
    return ".".join(map(str, (first, both - 40 * first, *rest)))


def _elements(data: bytes) -> Iterator[_Element]:
    at = 0
    while at < len(data):
        tag, length = data[at : at + 2]
        begin = at + 2
        if length == 0x80:
            raise ValueError("an element has an indefinite length")
        if length > 0x80:
            begin += length - 0x80
            length = int.from_bytes(data[at + 2 : begin])
        end = begin + length
        if end > len(data):
            raise ValueError("an element is cut off")
        yield _Element(tag, data[begin:end], data[at:end])
        at = end
