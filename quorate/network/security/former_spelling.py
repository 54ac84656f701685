"""Derives a principal from a certificate as release 0.1.0 did (pure).

That release differed from Java in some attribute names, in escaping, and in the regex syntax of mapping rules. DENY
ACLs with the old spelling still match, so the results of this module must not change.
"""

import re
import warnings
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

Subject = Sequence[Sequence[tuple[str, str]]]
"""A distinguished name from Python's ssl module: the most general part first."""

_SHORT_NAMES: Final = {
    "commonName": "CN",
    "countryName": "C",
    "organizationName": "O",
    "organizationalUnitName": "OU",
    "localityName": "L",
    "stateOrProvinceName": "ST",
    "streetAddress": "STREET",
    "domainComponent": "DC",
    "userId": "UID",
}
"""The attribute types with a name in RFC 2253."""

_OIDS_AND_TAGS: Final = {
    "emailAddress": ("1.2.840.113549.1.9.1", 0x16),
    "serialNumber": ("2.5.4.5", 0x13),
    "surname": ("2.5.4.4", 0x0C),
    "givenName": ("2.5.4.42", 0x0C),
    "title": ("2.5.4.12", 0x0C),
    "initials": ("2.5.4.43", 0x0C),
    "generationQualifier": ("2.5.4.44", 0x0C),
    "dnQualifier": ("2.5.4.46", 0x13),
    "pseudonym": ("2.5.4.65", 0x0C),
}
"""Object id, and the ASN.1 type that usually encodes such a value."""

_SPECIAL = re.compile(r'([,+"\\<>;])')


def former_name(subject: Subject) -> str:
    """The subject of a certificate as text."""
    return ",".join("+".join(_attribute(kind, value) for kind, value in part) for part in reversed(subject))


def _attribute(kind: str, value: str) -> str:
    short = _SHORT_NAMES.get(kind)
    if short is not None:
        return f"{short}={_escaped(value)}"
    if kind in _OIDS_AND_TAGS:
        number, tag = _OIDS_AND_TAGS[kind]
        data = value.encode()
        return f"{number}=#{(bytes([tag]) + _der_length(len(data)) + data).hex()}"
    return f"{kind}={_escaped(value)}"


def _der_length(length: int) -> bytes:
    if length < 0x80:
        return bytes([length])
    digits = length.to_bytes((length.bit_length() + 7) // 8, "big")
    return bytes([0x80 | len(digits)]) + digits


def _escaped(value: str) -> str:
    text = _SPECIAL.sub(r"\\\1", value)
    if text.startswith(("#", " ")):
        text = "\\" + text
    if len(text) > 1 and text.endswith(" "):
        text = text[:-1] + "\\ "
    return text


def former_rewriting(pattern: str, replacement: str) -> Callable[[str], str | None] | None:
    """Compiles a mapping rule with Python's `re`, or returns None if that fails.

    The returned function rewrites a name, and returns None for a name that does not match.
    """
    template = re.sub(r"\\(.)|\$(\d)", _python_replacement, replacement, flags=re.DOTALL)
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # of Java's nested classes
            compiled = re.compile(pattern)
        compiled.sub(template, "")
    except re.error, OverflowError, RecursionError:
        return None
    return partial(_rewritten, compiled, template)


def _rewritten(pattern: re.Pattern[str], template: str, name: str) -> str | None:
    return pattern.sub(template, name) if pattern.fullmatch(name) else None


def _python_replacement(match: re.Match[str]) -> str:
    """A part of Java's replacement text: `\\x` is x itself, `$1` a group."""
    literal, group = match.groups()
    return f"\\g<{group}>" if literal is None else literal.replace("\\", r"\\")
