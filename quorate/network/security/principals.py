"""Maps a client certificate's subject to a principal, by `ssl.principal.mapping.rules` (pure; KIP-371).

Subjects and rules are interpreted as in Kafka. If release 0.1.0 derived a different principal from the same
certificate, the result carries that spelling too (`acls/spellings.py`).
"""

import re
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Final

import attrs

from quorate.metadata.acls.spellings import RespelledPrincipal
from quorate.network.security.distinguished_names import distinguished_name
from quorate.network.security.former_spelling import Subject, former_name, former_rewriting
from quorate.network.security.java_patterns import JavaPattern, compile_java
from quorate.network.security.java_replacements import Replacement, parse_replacement

type _Rewriting = Callable[[str], str | None]
"""Gives the user for a name; None: the rule does not match."""


@attrs.frozen
class ClientName:
    """The subject of a client's certificate."""

    text: str
    """The subject as Java formats it."""
    former: str
    """The subject as release 0.1.0 formatted it."""

    @classmethod
    def of(cls, certificate: bytes, subject: Subject) -> ClientName:
        """Builds both spellings of a subject, from the binary and the parsed result of `getpeercert`.

        Raises:
            ValueError: the certificate is not in DER.
        """
        return cls(distinguished_name(certificate), former_name(subject))


@attrs.frozen
class _Rule:
    """One principal mapping rule, as Java and as release 0.1.0 interpret it.

    The default field values give the rule DEFAULT.
    """

    text: str = "DEFAULT"
    in_java: _Rewriting = attrs.field(default=str, eq=False, repr=False)
    formerly: _Rewriting = attrs.field(default=str, eq=False, repr=False)
    case: Callable[[str], str] = attrs.field(default=str, eq=False, repr=False)


@attrs.frozen
class PrincipalRules:
    """The rules in order; the first matching rule determines the principal."""

    rules: tuple[_Rule, ...] = (_Rule(),)

    def principal(self, name: ClientName) -> str | None:
        """Returns the client's principal, `User:...`. None means that no rule matches, so authentication fails."""
        principal = self.kafka_principal(name)
        former = _first_principal((rule, rule.formerly(name.former)) for rule in self.rules)
        if principal is None or former is None or former == principal:
            return principal
        return RespelledPrincipal(principal, former)

    def kafka_principal(self, name: ClientName) -> str | None:
        """Returns the principal that Kafka would derive, or None if no rule matches or Java's result is unknown."""
        try:
            return _first_principal((rule, rule.in_java(name.text)) for rule in self.rules)
        except _UnknownJavaResult:
            return None


class _UnknownJavaResult(Exception):
    """Raised if Java's result for a name is unknown. A later rule must not then map the name to another user."""


def _first_principal(results: Iterable[tuple[_Rule, str | None]]) -> str | None:
    return next((f"User:{rule.case(user)}" for rule, user in results if user is not None), None)


_RULE = re.compile(r"\s*(DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))?\s*(?:,|$)", re.ASCII)
_CASES: Final[Mapping[str, Callable[[str], str]]] = {"": str, "L": str.lower, "U": str.upper}


def parse_rules(text: str) -> PrincipalRules:
    """Parses `RULE:pattern/replacement/[LU],...,DEFAULT`, where `$1` is the first group. Empty rules are skipped.

    Without any rule no name has a principal, as in Kafka.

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
            rules.append(_Rule() if match[1] == "DEFAULT" else _rule(match))
        position = match.end()
    return PrincipalRules(tuple(rules))


def _rule(parts: re.Match[str]) -> _Rule:
    """Compiles a rule in both dialects. One that is valid only in Java is used for both spellings."""
    text, pattern, replacement, case = parts.groups()
    in_java = _in_java(pattern, replacement)
    formerly = former_rewriting(pattern, replacement) or partial(_rewrite_if_known, in_java)
    return _Rule(text, in_java, formerly, _CASES[case])


def _in_java(pattern: str, replacement: str) -> _Rewriting:
    try:
        java = compile_java(pattern)
    except ValueError as error:
        raise ValueError(f"{pattern!r} is not a valid regular expression: {error}") from None
    return partial(_replace_all, java, parse_replacement(replacement, java, pattern))


def _rewrite_if_known(rewriting: _Rewriting, name: str) -> str | None:
    try:
        return rewriting(name)
    except _UnknownJavaResult:
        return None


def _replace_all(java: JavaPattern, replacement: Replacement, name: str) -> str | None:
    """Java's `replaceAll`, if the whole name matches. Unlike `re.sub`, it moves on after an empty match."""
    if not java.agrees_with_java(name):
        raise _UnknownJavaResult
    if java.compiled.fullmatch(name) is None:
        return None
    replaced, copied, position = "", 0, 0
    while position <= len(name) and (match := java.compiled.search(name, position)):
        if not match[0] and name[match.end() : match.end() + 1] > "\uffff":
            raise _UnknownJavaResult  # Java goes on between the two halves of that character
        replaced += name[copied : match.start()]
        replaced += "".join(part if isinstance(part, str) else match[part] or "" for part in replacement)
        copied, position = match.end(), max(match.end(), match.start() + 1)
    return replaced + name[copied:]
