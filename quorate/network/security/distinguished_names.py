"""The subject of a certificate as text, as Java's X500Principal writes it (pure; RFC 2253).

The most specific part comes first: `CN=alice,OU=Ops,O=Example`. An attribute without a keyword is written as its object
identifier and its encoded value, `2.5.4.17=#0c0431323334`. That depends on the value's ASN.1 type, which neither `ssl`
nor `cryptography` exposes, so the subject is read from the certificate's DER.
"""

import re
from collections.abc import Callable
from typing import Final

from quorate.network.security.der import Element, certificate_fields, dotted, elements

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
_STRINGS: Final = frozenset({0x0C, 0x13, 0x14, 0x16, 0x1B, 0x1E})
"""UTF8String, PrintableString, TeletexString, IA5String, GeneralString and BMPString.

All are read as UTF-8, as in JDK 17. JDK 25 reads the last as UTF-16 and the four before it as Latin-1, but following
it would change the principals of existing clients.
"""
_SPECIAL: Final = re.compile(r'[,=+<>#;"\\]')
_BLANKS: Final = " \r"
_ENCODINGS: Final = {0x1C: "utf-32-be", 0x1E: "utf-16-be"}
"""UniversalString and BMPString."""
_SPECIAL_IN_RFC_4514: Final = re.compile(r'[,+<>;"\\]|\A[# ]| \Z')


def distinguished_name(certificate: bytes) -> str:
    """The subject of a certificate in DER.

    Raises:
        ValueError: the certificate is not in DER.
    """
    _serial, _algorithm, _issuer, _validity, subject, *_ = certificate_fields(certificate)
    return _name(subject, _attribute)


def readable_name(name: Element) -> str:
    """A subject or an issuer for people to read (RFC 4514). Its text does not depend on the values' string types.

    Raises:
        ValueError: the name is not in DER.
    """
    return _name(name, _readable_attribute)


def _name(name: Element, as_text: Callable[[Element], str]) -> str:
    parts = ["+".join(map(as_text, elements(part.content))) for part in elements(name.content)]
    return ",".join(reversed(parts))


def _readable_attribute(attribute: Element) -> str:
    kind, value = elements(attribute.content)
    identifier = dotted(kind.content)
    try:
        text = value.content.decode(_ENCODINGS.get(value.tag, "utf-8"))
    except UnicodeDecodeError:
        text = value.content.decode("latin-1")
    escaped = _SPECIAL_IN_RFC_4514.sub(r"\\\g<0>", text).replace("\0", r"\00")
    return f"{_KEYWORDS.get(identifier, identifier)}={escaped}"


def _attribute(attribute: Element) -> str:
    kind, value = elements(attribute.content)
    identifier = dotted(kind.content)
    keyword = _KEYWORDS.get(identifier)
    if keyword is None or value.tag not in _STRINGS:
        return f"{keyword or identifier}=#{value.encoded.hex()}"
    return f"{keyword}={_escaped(value.content.decode(errors='replace'))}"


def _escaped(value: str) -> str:
    text = _SPECIAL.sub(r"\\\g<0>", value).replace("\0", r"\00")
    begin, end = len(text) - len(text.lstrip(_BLANKS)), len(text.rstrip(_BLANKS))
    return "".join(char if begin <= position < end else f"\\{char}" for position, char in enumerate(text))
