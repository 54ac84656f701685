"""Principals of clients with a certificate: `ssl.principal.mapping.rules` on its subject (pure; KIP-371).

Subjects and rules mean what they mean in Kafka. Where release 0.1.0 made another principal of the same certificate,
the result carries that spelling too (`acls/spellings.py`).
"""

import re
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Final, TypeAlias

import attrs

from quorate.metadata.acls.spellings import FORMER_SPELLING_KEY, RespelledPrincipal
from quorate.metadata.network.security.distinguished_names import distinguished_name
from quorate.metadata.network.security.former_spelling import Subject, former_name, former_rewriting
from quorate.metadata.network.security.java_patterns import compile_java

_Rewriting: TypeAlias = Callable[[str], str | None]
"""Gives the user for a name; None: the rule does not match."""


@attrs.frozen
class ClientName:
    """The subject of a client's certificate."""

    text: str
    """As Java writes it."""
    former: str
    """As release 0.1.0 wrote it."""

    @classmethod
    def of(cls, certificate: bytes, subject: Subject) -> "ClientName":
        """From both forms that `getpeercert` gives.

        Raises:
            ValueError: the certificate is not in DER.
        """
        return cls(distinguished_name(certificate), former_name(subject))


@attrs.frozen
class _Rule:
    """By default, the rule DEFAULT."""

    text: str = "DEFAULT"
    in_java: _Rewriting = attrs.field(default=str, eq=False, repr=False)
    formerly: _Rewriting = attrs.field(default=str, eq=False, repr=False)
    case: Callable[[str], str] = attrs.field(default=str, eq=False, repr=False)


@attrs.frozen
class PrincipalRules:
    """The rules in order; the first matching rule determines the principal."""

    rules: tuple[_Rule, ...] = (_Rule(),)
    former_grants: bool = False
    """Whether the former spelling counts where Kafka gives no principal, or another one."""

    def principal(self, name: ClientName) -> str | None:
        """`User:...`; None: no rule matches, so the client has no principal and authentication fails."""
        principal, former = self.in_kafka(name), self.formerly(name)
        if principal is None:
            return former if self.former_grants else None
        if former is None or former == principal:
            return principal
        return RespelledPrincipal(principal, former, self.former_grants)

    def formerly(self, name: ClientName) -> str | None:
        """The principal that release 0.1.0 gave."""
        return _first((rule, rule.formerly(name.former)) for rule in self.rules)

    def in_kafka(self, name: ClientName) -> str | None:
        """The principal without regard to the former spelling."""
        return _first((rule, rule.in_java(name.text)) for rule in self.rules)


def _first(results: Iterable[tuple[_Rule, str | None]]) -> str | None:
    return next((f"User:{rule.case(user)}" for rule, user in results if user is not None), None)


_RULE = re.compile(r"\s*(DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))?\s*(?:,|$)", re.DOTALL)
_CASES: Final[Mapping[str, Callable[[str], str]]] = {"": str, "L": str.lower, "U": str.upper}
_REFERENCE: Final = re.compile(r"\\(.)|\$([0-9]{1,9})|\$\{(\w+)\}", re.DOTALL)


def parse_rules(text: str, *, former_grants: bool = False) -> PrincipalRules:
    """`RULE:pattern/replacement/[LU],...,DEFAULT`, where `$1` is the pattern's first group. Empty rules are skipped.

    Raises:
        ValueError: with the reason.
    """
    rules: list[_Rule] = []
    position, end = 0, len(text.rstrip())
    while position < end:
        match = _RULE.match(text, position)
        if match is None:
            raise ValueError(
                f"The text at {text[position : position + 40]!r} is not a rule; a rule is DEFAULT or "
                "RULE:pattern/replacement/ followed by an optional L or U for lower or upper case"
            )
        if match[1] is not None:
            rules.append(_Rule() if match[1] == "DEFAULT" else _rule(match, former_grants))
        position = match.end()
    return PrincipalRules(tuple(rules) or (_Rule(),), former_grants)


def _rule(parts: re.Match[str], former_grants: bool) -> _Rule:
    """A pattern that is valid in only one dialect is used for both spellings."""
    text, pattern, replacement, case = parts.groups()
    formerly = former_rewriting(pattern, replacement)
    try:
        compiled = compile_java(pattern)
    except ValueError as error:
        if formerly is None:
            raise ValueError(f"{pattern!r} is not a valid regular expression: {error}") from None
        if not former_grants:
            raise ValueError(
                f"{pattern!r} is a regular expression only as release 0.1.0 read it: {error}. Write it as in Java, "
                f"or set {FORMER_SPELLING_KEY} until then"
            ) from None
        return _Rule(text, formerly, formerly, _CASES[case])
    for reference in _REFERENCE.finditer(replacement):
        _, number, name = reference.groups()
        if (name and name not in compiled.groupindex) or (
            number and number[0] != "0" and not compiled.groups
        ):
            raise ValueError(f"The replacement uses {reference[0]}, and {pattern!r} has no such group")
    in_java = partial(_replace_all, compiled, replacement)
    return _Rule(text, in_java, formerly or in_java, _CASES[case])


def _replace_all(pattern: re.Pattern[str], replacement: str, name: str) -> str | None:
    """Java's `replaceAll`, if the whole name matches. Unlike `re.sub`, it moves on after an empty match."""
    if pattern.fullmatch(name) is None:
        return None
    result, copied, at = "", 0, 0
    while at <= len(name) and (match := pattern.search(name, at)):
        result += name[copied : match.start()] + _REFERENCE.sub(partial(_referred, match), replacement)
        copied, at = match.end(), max(match.end(), match.start() + 1)
    return result + name[copied:]


def _referred(match: re.Match[str], reference: re.Match[str]) -> str:
    """`$12` is the longest number that is a group. Kafka leaves a reference to no group as text."""
    literal, digits, name = reference.groups()
    if digits is None:
        return literal or match[name] or ""
    for length in range(len(digits), 0, -1):
        if int(digits[:length]) <= match.re.groups:
            return f"{match[int(digits[:length])] or ''}{digits[length:]}"
    return reference[0]
