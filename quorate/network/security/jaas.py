"""Parses JAAS login entries, from Kafka's `sasl.jaas.config` and from the sections of JAAS files
(pure). An entry has a login module, a flag and options:

org.apache.kafka.common.security.plain.PlainLoginModule required username="alice" password="secret";
"""

import contextlib
import itertools
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

import attrs

PLAIN: Final = "org.apache.kafka.common.security.plain.PlainLoginModule"
SCRAM: Final = "org.apache.kafka.common.security.scram.ScramLoginModule"
DIGEST: Final = "org.apache.zookeeper.server.auth.DigestLoginModule"
KERBEROS: Final = "com.sun.security.auth.module.Krb5LoginModule"
MODULES: Final = (PLAIN, SCRAM)
FILE_KEY: Final = "quorate.sasl.jaas.file"
FILE_PREFIX: Final = re.compile(r"\A(?:(?:ANY:)?FILE:|SRVTAB:)", re.IGNORECASE)
"""Matches the optional prefix of the name of a keytab or a ticket cache."""
_FLAGS: Final = frozenset({"required", "requisite", "sufficient", "optional"})
_MAX_TOKENS: Final = 200_000

_TOKEN = re.compile(
    r'''"((?>(?:[^"\\\r\n]++|\\.)*))"''' r"""|'((?>(?:[^'\\\r\n]++|\\.)*))'|([=;])|([^\x00-\x20=;"'/]+)""",
    re.DOTALL,
)
_BLANKS_AND_COMMENTS = re.compile(r"(?>(?:[\x00-\x20]++|/\*.*?(?:\*/|\Z)|/[^\r\n]*)*)", re.DOTALL)
"""Blanks and comments. For Java's StreamTokenizer, a single slash begins a comment too."""
_FILE_TOKEN = re.compile(
    r"""("(?>(?:[^"\\]++|\\.)*)"?|'(?>(?:[^'\\]++|\\.)*)'?)|([{}])|//[^\r\n]*|/\*.*?(?:\*/|\Z)""", re.DOTALL
)
"""A quoted text, a brace, or a comment."""
_INVALID_BYTE = re.compile("[\udc80-\udcff]")
_ESCAPE = re.compile(r"\\(?:([0-3][0-7]{2}|[0-7]{1,2})|(.))", re.DOTALL)
_CONTROLS: Final = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))
_PLACEHOLDER = re.compile(r"\$\{(?:\{.*?(?:\}\}|\Z)|(?P<name>[^}]*+)\}|.*)", re.DOTALL)
"""Only `${name}` is replaced. Java keeps `${{text}}`, and all that follows a brace which is not closed."""
_USED_OPTION = re.compile(
    r"user_.*|username|password|useKeyTab|keyTab|principal|serviceName|clientId|clientSecret|scope|extension_.*|ssl\..*",
    re.DOTALL,
)
"""Matches the options that have an effect. The others may refer to properties that only a JVM has."""

Properties = Callable[[str], str | None]
"""Returns the value of one of Java's system properties, or None if that is not set."""


class UnsetPlaceholder(ValueError):
    """A JAAS file has a `${name}` without a value. Java rejects such a file too."""


class NoSection(ValueError):
    """A JAAS file has no section for this listener or client."""


@attrs.frozen
class LoginEntry:
    """One login module with its options. Its `repr` hides the options: they are passwords."""

    module: str
    options: Mapping[str, str] = attrs.field(repr=False)
    section: str | None = attrs.field(default=None, eq=False)
    """Its section, if it comes from a JAAS file."""
    uses_properties: bool = attrs.field(default=False, eq=False)
    """Whether a value comes from a flag -DNAME=VALUE in the environment."""
    other_user: str | None = attrs.field(default=None, repr=False)
    """The user of another entry in the same section. Kafka pools the credentials of a section, whatever the mechanism.
    """

    def is_on(self, option: str) -> bool:
        return self.options.get(option, "").lower() == "true"

    @property
    def username(self) -> str | None:
        return self.options.get("username")

    @property
    def password(self) -> str | None:
        return self.options.get("password")

    @property
    def by_token(self) -> bool:
        """The name and the password are a delegation token's id and HMAC (KIP-48)."""
        return self.is_on("tokenauth")

    @property
    def keytab(self) -> str | None:
        """The file with the keys for Kerberos. As in Java, it counts only with `useKeyTab=true`."""
        return (self.options.get("keyTab") or None) if self.is_on("useKeyTab") else None

    @property
    def uses_keytab(self) -> bool:
        """Whether Java would read a keytab for this entry: the one that it names, or else the default one."""
        return self.is_on("useKeyTab") and self.principal is not None

    @property
    def principal(self) -> str | None:
        return self.options.get("principal") or None

    @property
    def users(self) -> Mapping[str, str]:
        """The users of PLAIN: user -> password, from the options `user_<name>`."""
        prefix = "user_"
        return {
            name.removeprefix(prefix): password
            for name, password in self.options.items()
            if name.startswith(prefix)
        }


def parse_login_entry(text: str, modules: Sequence[str] | None = MODULES) -> LoginEntry:
    """Parses exactly one entry, of any module if `modules` is None. Errors never quote the text, which has passwords.

    Raises:
        ValueError: with the reason.
    """
    tokens = _tokens(text)
    if len(tokens) < 3 or tokens[-1] != (";", True):
        raise ValueError(
            'A login entry has the form MODULE required option="value" ...; and ends with a semicolon; outside '
            "quotation marks, a / begins a comment"
        )
    (module, _), (flag, _), *rest = tokens[:-1]
    if (";", True) in rest:
        raise ValueError("The value has more than one login entry; exactly one is allowed")
    if flag.lower() not in _FLAGS:
        raise ValueError("The word after the module must be required, requisite, sufficient or optional")
    if modules is not None and module not in modules:
        raise ValueError(f"The login module {module} is not supported; use {' or '.join(modules)}")
    return LoginEntry(module, _options(rest))


def server_entry(text: str, name: str, properties: Properties) -> LoginEntry | None:
    """Returns the login entry of a ZooKeeper server, from the section `name` of a JAAS file. An empty file has none.

    Raises:
        ValueError: with the reason.
    """
    if not _file_tokens(text):
        return None
    entry = section_entry(text, name, properties)
    if entry is None:
        raise ValueError(f'It has no section {name} {{ MODULE required user_NAME="PASSWORD"; }};')
    if entry.module != KERBEROS and not entry.users:
        raise ValueError(f'The section {name} has no user; add user_NAME="PASSWORD"')
    return entry


def section_entry(text: str, name: str, properties: Properties) -> LoginEntry | None:
    """Returns the login entry in the section `name` of a JAAS file, or None if the file has no such section.

    Java replaces `${name}` in the values of a file. Kafka does not do so in `sasl.jaas.config`.

    Raises:
        ValueError: with the reason.
    """
    section = _section(text, name)
    if section is None:
        return None
    if len(section) < 3 or section[-1] != (";", True) or section.count((";", True)) > 1:
        raise ValueError(f"The section {name} must have one login entry, which ends with a semicolon")
    (module, _), (flag, _), *rest = section[:-1]
    if module not in (DIGEST, PLAIN, KERBEROS) or flag.lower() not in _FLAGS:
        raise ValueError(f"The section {name} must begin with {DIGEST} required, or with {KERBEROS} required")
    return _file_entry(name, module, rest, properties)


def kafka_entry(text: str, names: Sequence[str], module: str, properties: Properties) -> LoginEntry:
    """Returns a module's entry in the first of these sections that exists. Kafka's have one for each mechanism.

    Raises:
        ValueError: with the reason.
    """
    name = next((name for name in names if has_section(text, name)), None)
    if name is None:
        raise NoSection(f"It has no section {' or '.join(names)}")
    section = _section(text, name)
    if not section or section[-1] != (";", True):
        raise ValueError(f"The section {name} must end with a semicolon and a closing brace")
    entries = [list(tokens) for _, tokens in itertools.groupby(section, lambda token: token == (";", True))]
    own = [entry for entry in entries if entry[0][0] == module]
    if len(own) != 1 or len(own[0]) < 2 or own[0][1][0].lower() not in _FLAGS:
        raise ValueError(f"The section {name} must have one entry that begins with {module} required")
    chosen = _file_entry(name, module, own[0][2:], properties)
    for tokens in entries if module in MODULES else ():
        with contextlib.suppress(ValueError):
            other = _file_entry(name, tokens[0][0], tokens[2:], properties)
            if other.module in MODULES and other.username not in (None, chosen.username):
                return attrs.evolve(
                    chosen, other_user="a delegation token" if other.by_token else other.username
                )
    return chosen


def quoted(value: str) -> str:
    """Returns an option's value as it is written in an entry."""
    return '"' + re.sub(r'["\\\r\n]', lambda match: f"\\{ord(match[0]):03o}", value) + '"'


def with_values(text: str, change: Callable[[str, str], str]) -> str:
    """Replaces each option's value by `change(name, value)`. Placeholders and malformed text stay as they are."""
    masked = re.sub(r"""\$\{[^${}"']*\}""", lambda match: "x" * len(match[0]), text)
    with contextlib.suppress(ValueError):
        matches = list(_matches(masked))
        for name, sign, value in reversed(list(zip(matches, matches[1:], matches[2:], strict=False))):
            old = _token_text(value, text)
            if sign[3] == "=" and not value[3] and (new := change(_token_text(name, text), old)) != old:
                text = text[: value.start()] + quoted(new) + text[value.end() :]
    return text


def _section(text: str, name: str) -> list[tuple[str, bool]] | None:
    tokens = _file_tokens(text)
    begin = _section_begin(tokens, name)
    if begin is None or ("}", False) not in tokens[begin:]:
        return None
    return tokens[begin + 2 : tokens.index(("}", False), begin)]


def _file_entry(name: str, module: str, rest: list[tuple[str, bool]], properties: Properties) -> LoginEntry:
    options, written = {}, _options(rest)
    for option, value in written.items():
        try:
            options[option] = _expanded(value, properties, f"In the section {name}, the option {option:.100}")
        except UnsetPlaceholder:
            if _USED_OPTION.fullmatch(option):
                raise
            if option == "ticketCache":  # Without it, the default cache would be used.
                options[option] = value
    uses_properties = any(
        match["name"] not in (None, "/", "user.home", "user.name")
        for option in options
        for match in _PLACEHOLDER.finditer(written[option])
    )
    return LoginEntry(module, options, name, uses_properties)


def _expanded(value: str, properties: Properties, where: str) -> str:
    """Replaces each `${name}`. Errors omit the name, since the value may be a password that only looks like one."""

    def replacement(match: re.Match[str]) -> str:
        name = match["name"]
        if name is None:
            return match[0]
        substitute = "/" if name == "/" else properties(name)
        if substitute is None:
            raise UnsetPlaceholder(f"{where} has a ${{NAME}} whose system property is not set")
        return substitute

    expanded = _PLACEHOLDER.sub(replacement, value)
    if value and not expanded:
        raise UnsetPlaceholder(f"{where} has a ${{NAME}} whose system property is empty")
    return expanded


def has_section(text: str, name: str) -> bool:
    """Tells whether a JAAS file has this section, whatever is in it. It raises ValueError for invalid syntax."""
    return _section_begin(_file_tokens(text), name) is not None


def _section_begin(tokens: list[tuple[str, bool]], name: str) -> int | None:
    texts = [text for text, _is_sign in tokens]
    return next((index for index in range(len(texts)) if texts[index : index + 2] == [name, "{"]), None)


def _file_tokens(text: str) -> list[tuple[str, bool]]:
    tokens = _tokens(_FILE_TOKEN.sub(lambda match: match[1] or f" {match[2] or ''} ", text))
    if any(_INVALID_BYTE.search(token) for token, _is_sign in tokens):
        raise ValueError("A byte outside its comments is not valid UTF-8. Save the file as UTF-8")
    return tokens


def _options(rest: list[tuple[str, bool]]) -> dict[str, str]:
    options: dict[str, str] = {}
    if len(rest) % 3:
        raise ValueError('An option must have the form name="value"')
    for index in range(0, len(rest), 3):
        (name, is_sign), equals, (value, value_is_sign) = rest[index : index + 3]
        if is_sign or equals != ("=", True) or value_is_sign:
            raise ValueError('An option must have the form name="value"')
        if name in options:
            raise ValueError(f"The option {name} is given twice")
        options[name] = value
    return options


def _tokens(text: str) -> list[tuple[str, bool]]:
    """Splits JAAS text into tokens. Each has its text, and whether it is an unquoted `=` or `;`."""
    matches = itertools.islice(_matches(text), _MAX_TOKENS + 1)
    tokens = [(_token_text(match, text), match[3] is not None) for match in matches]
    if len(tokens) > _MAX_TOKENS:
        raise ValueError(f"It has more than {_MAX_TOKENS:,} words and signs")
    return tokens


def _token_text(match: re.Match[str], text: str) -> str:
    written = text[match.start() : match.end()]
    return written if match[3] or match[4] else _ESCAPE.sub(_unescaped, written[1:-1])


def _matches(text: str) -> Iterator[re.Match[str]]:
    position = 0
    while (position := _after_blanks(text, position)) < len(text):
        match = _TOKEN.match(text, position)
        if match is None:
            raise ValueError("A quotation mark is not closed in its line")
        yield match
        position = match.end()


def _after_blanks(text: str, position: int) -> int:
    blanks = _BLANKS_AND_COMMENTS.match(text, position)
    return position if blanks is None else blanks.end()


def _unescaped(escape: re.Match[str]) -> str:
    octal, other = escape.groups()
    return chr(int(octal, 8)) if octal else _CONTROLS.get(other, other)
