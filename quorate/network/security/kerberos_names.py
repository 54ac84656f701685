"""Maps a Kerberos principal to a user, as ZooKeeper's KerberosName or Kafka's KerberosShortNamer does (pure).

A principal is `NAME@REALM` or `NAME/HOST@REALM`. The first rule of `auth_to_local` that applies gives its short name:

    DEFAULT                                     NAME, if REALM is the default realm
    RULE:[2:$1@$0](nn@CORP.COM)s/.*/hdfs/       for two components: write NAME@REALM, match it, and substitute in it

ZooKeeper then appends the host and the realm again, unless the settings remove them. Kafka does not, and its rules may
end with /L or /U for lower or upper case.
"""

import re
from collections.abc import Callable, Iterable
from typing import Final

import attrs

from quorate.network.security.java_patterns import JavaPattern, compile_java
from quorate.network.security.java_replacements import Replacement, parse_replacement

_PRINCIPAL: Final = re.compile(r"(?P<name>[^/@\\]*)(?:/(?P<host>[^/@\\]*))?@(?P<realm>[^/@\\]*)")
"""Matches a principal without backslashes. With an escaped separator, one principal could pass for another."""
_RULE: Final = re.compile(
    r"\s*(?:DEFAULT|RULE:\[(?P<components>\d{1,9}):(?P<template>[^\]]*)](?:\((?P<filter>[^)]*)\))?"
    r"(?:s/(?P<pattern>[^/]*)/(?P<replacement>[^/]*)/(?P<everywhere>g)?)?)",
    re.ASCII,
)
_KAFKA_RULE: Final = re.compile(_RULE.pattern + r"(?(components)/?(?P<case>[LU])?)", re.ASCII)
_CASES: Final[dict[str | None, Callable[[str], str]]] = {None: str, "L": str.lower, "U": str.upper}
_PARAMETER: Final = re.compile(r"\$([0-9]*)")


@attrs.frozen
class _Substitution:
    """The part `s/PATTERN/REPLACEMENT/` of a rule, with an optional `g` for every match."""

    pattern: JavaPattern
    replacement: Replacement
    is_global: bool

    def apply(self, text: str) -> str:
        """Replaces as Java does, which unlike `re.sub` moves on by a character after an empty match."""
        compiled = _as_in_java(self.pattern, text)
        replaced = ""
        copied = 0
        position = 0
        while position <= len(text):
            match = compiled.search(text, position)
            if match is None:
                break
            replaced += text[copied : match.start()]
            for part in self.replacement:
                replaced += part if isinstance(part, str) else match[part] or ""
            copied = match.end()
            position = max(match.end(), match.start() + 1)
            if not self.is_global:
                break
        return replaced + text[copied:]


@attrs.frozen
class _TemplateRule:
    """An `auth_to_local` rule of the form `RULE:[n:template](filter)s/pattern/replacement/`."""

    components: int
    template: str
    """`$0` stands for the realm, `$1` for the name, and `$2` for the host."""
    filter: JavaPattern | None
    substitution: _Substitution | None
    case: str | None

    def short_name(self, components: list[str], realm: str, default_realm: str) -> str | None:
        if len(components) != self.components:
            return None
        parameters = [realm, *components]
        text = _PARAMETER.sub(lambda match: parameters[int(match[1])], self.template)
        if self.filter is not None and not _as_in_java(self.filter, text).fullmatch(text):
            return None
        return _CASES[self.case](text if self.substitution is None else self.substitution.apply(text))


@attrs.frozen
class _DefaultRule:
    def short_name(self, components: list[str], realm: str, default_realm: str) -> str | None:
        return components[0] if realm == default_realm else None


Rules = tuple[_TemplateRule | _DefaultRule, ...]
DEFAULT_RULES: Final[Rules] = (_DefaultRule(),)


@attrs.frozen(kw_only=True)
class NameMapping:
    """The settings and rules that map a Kerberos principal to its ZooKeeper identity."""

    default_realm: str
    rules: Rules = DEFAULT_RULES
    removes_host: bool = False
    removes_realm: bool = False

    def identity(self, principal: str) -> str:
        """Returns the id of the principal's `sasl` identity.

        A principal without a short name keeps its whole name, as with Apache's server and Java's client. So
        `alice@OTHER.COM` never becomes the `alice` of the default realm.

        Raises:
            ValueError: the principal has another form, or a rule may mean something else for it in Java.
        """
        parts = _PRINCIPAL.fullmatch(principal)
        if parts is None:
            raise ValueError(f"the principal {principal!r:.200} is neither NAME@REALM nor NAME/HOST@REALM")
        host = parts["host"]
        components = [parts["name"]] if host is None else [parts["name"], host]
        identity = self._short_name(components, parts["realm"])
        if identity is None:
            return principal
        if host is not None and not self.removes_host:
            identity += f"/{host}"
        if not self.removes_realm:
            identity += f"@{parts['realm']}"
        return identity

    def _short_name(self, components: list[str], realm: str) -> str | None:
        """Returns None if no rule applies, or if the first one that does leaves a separator in the name."""
        for rule in self.rules:
            name = rule.short_name(components, realm, self.default_realm)
            if name is not None:
                return None if "/" in name or "@" in name else name
        return None


@attrs.frozen
class KafkaNames:
    """The rules that map a Kerberos principal to a Kafka user."""

    default_realm: str
    rules: Rules

    def identity(self, principal: str) -> str:
        """Returns the short name. Unlike ZooKeeper, Kafka rejects a principal that has none: that raises ValueError."""
        names = NameMapping(
            default_realm=self.default_realm, rules=self.rules, removes_host=True, removes_realm=True
        )
        name = names.identity(principal)
        if "@" in name:
            raise ValueError(
                f"sasl.kerberos.principal.to.local.rules give {principal!r:.200} no name without / and @; "
                f"the default realm is {self.default_realm or 'not set'}"
            )
        return name


def parse_kafka_rules(texts: Iterable[str]) -> Rules:
    """Parses the list `sasl.kerberos.principal.to.local.rules`. Raises ValueError with the reason."""
    rules: list[_TemplateRule | _DefaultRule] = []
    for text in texts:
        match = _KAFKA_RULE.fullmatch(text)
        if match is None:
            raise ValueError(
                f"{text[:80]!r} is not a rule. Every comma separates two rules. A rule is DEFAULT, or has the form "
                "RULE:[2:$1@$0](FILTER)s/PATTERN/REPLACEMENT/L"
            )
        rules.append(_DefaultRule() if match["components"] is None else _template_rule(match))
    return tuple(rules)


def parse_rules(text: str) -> Rules:
    """Parses the value of `zookeeper.security.auth_to_local`. Blanks between its rules are optional.

    Raises:
        ValueError: with the reason.
    """
    rules: list[_TemplateRule | _DefaultRule] = []
    remaining = text.strip()
    while remaining:
        match = _RULE.match(remaining)
        if match is None:
            raise ValueError(
                f"The text at {remaining[:40]!r} is not a rule. A rule is DEFAULT, or has the form "
                "RULE:[2:$1@$0](FILTER)s/PATTERN/REPLACEMENT/"
            )
        rules.append(_DefaultRule() if match["components"] is None else _template_rule(match))
        remaining = remaining[match.end() :]
    return tuple(rules)


def _template_rule(parts: re.Match[str]) -> _TemplateRule:
    components = int(parts["components"])
    for number in _PARAMETER.findall(parts["template"]):
        if not number or int(number) > components:
            raise ValueError(f"The rule {parts[0].strip()} has ${number}, but only $0 to ${components} exist")
    substitution = None
    if parts["pattern"] is not None:
        pattern = _compile(parts["pattern"])
        replacement = parse_replacement(
            parts["replacement"], pattern, parts["pattern"], is_strict=parts.re is _KAFKA_RULE
        )
        substitution = _Substitution(pattern, replacement, is_global=parts["everywhere"] is not None)
    name_filter = None if parts["filter"] is None else _compile(parts["filter"])
    return _TemplateRule(
        components, parts["template"], name_filter, substitution, parts.groupdict().get("case")
    )


def _compile(pattern: str) -> JavaPattern:
    try:
        return compile_java(pattern)
    except ValueError as error:
        raise ValueError(f"{pattern!r} is not a valid regular expression: {error}") from None


def _as_in_java(pattern: JavaPattern, text: str) -> re.Pattern[str]:
    """Returns the compiled pattern, or raises ValueError: a guess could give a client the identity of another one."""
    if not pattern.agrees_with_java(text):
        raise ValueError(
            f"a rule of auth_to_local may treat the characters of {text!r:.200} differently in Java"
        )
    return pattern.compiled
