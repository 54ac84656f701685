"""Reads `.properties` and TOML configuration files into unvalidated text values by key, and escapes values for
`.properties` files (shell).

A file named *.toml is TOML, with nested tables joined by dots; every other one is read like java.util.Properties.
Files are UTF-8, unless a byte order mark says otherwise. Invalid bytes are allowed in comments only. Each `Text` has
its line and, from a `.properties` file, its value without a trailing comment or quotation marks (`Text.bare`).
"""

import pathlib
import re
import tomllib
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

import attrs
import webencodings

from quorate.metadata.configs.java_values import BLANKS
from quorate.server.config.settings import (
    INVISIBLE,
    OWN_PREFIX,
    InvalidSettings,
    RawSettings,
    SettingProblem,
    Text,
    bare_value,
)

MAX_FILE_BYTES: Final = 4 * 1024 * 1024
_MAX_KEYS: Final = 1_000
"""The limit for a file of settings, in which each unknown key is compared with all known ones."""
_INVALID_BYTE = re.compile("[\udc80-\udcff]")
_LINE_END = re.compile(r"\r\n|\r|\n")
_CREDENTIAL_KEY = re.compile(
    r"(password|secret|secret\.key|jaas\.config|super\.?users?|superDigest|\.rules)$", re.IGNORECASE
)
_READS_LATIN_1: Final = (
    "it has characters outside ASCII, which Quorate reads as UTF-8 and Java as Latin-1, so the same line gives Kafka "
    "or ZooKeeper another value. In a shared file, write the value that is in use with \\uXXXX escapes"
)
_KEEPS_LINE_BREAK: Final = (
    "a file of DirectoryConfigProvider ends with a line break, which Quorate drops and Kafka keeps in the value. "
    "Remove the line break"
)
_SUBSTITUTES: Final[dict[pathlib.Path, RawSettings]] = {}


class FileLimits(NamedTuple):
    """The largest file that is read. They keep a parser within a few seconds, whatever file a user names."""

    size: int
    lines: int


_SETTINGS_LIMITS: Final = FileLimits(MAX_FILE_BYTES, 100_000)
PLAN_LIMITS: Final = FileLimits(16 * 1024 * 1024, 4_000_000)


class NotText(InvalidSettings):
    """A file is binary, or cannot be decoded."""


def substitute(path: pathlib.Path, settings: RawSettings) -> None:
    """Makes this process read `settings` in place of a file. The container image passes its variables this way."""
    _SUBSTITUTES[path] = settings


def read(path: pathlib.Path) -> RawSettings:
    """Reads all keys of a file.

    Raises:
        InvalidSettings: the file cannot be read or parsed.
    """
    parse = _parse_toml if path.suffix.lower() == ".toml" else parse_properties
    return _SUBSTITUTES.get(path) or parse(_content(path), str(path))


def read_properties(path: pathlib.Path) -> Mapping[str, Text]:
    """Reads a file in the `.properties` format, whatever its name.

    Raises:
        InvalidSettings: it cannot be read.
    """
    return read_java_properties(path).texts


def read_secrets(path: pathlib.Path) -> Mapping[str, Text]:
    """Reads a config provider's `.properties` file, which may have a key on every line."""
    return parse_properties(_content(path), str(path), _SETTINGS_LIMITS.lines).texts


def read_java_properties(path: pathlib.Path) -> RawSettings:
    """Reads a `.properties` file as raw settings, with a warning for each repeated key."""
    return _SUBSTITUTES.get(path) or parse_properties(_content(path), str(path))


def read_as_kafka(path: pathlib.Path) -> Mapping[str, Text]:
    """Reads a `.properties` file as Kafka does, decoding it as Latin-1."""
    return parse_as_kafka(_content(path), str(path))


def parse_as_kafka(content: str, file: str) -> Mapping[str, Text]:
    """Parses the content of a UTF-8 file as Kafka does, which decodes its bytes as Latin-1."""
    texts = parse_properties(content.encode("utf-8", "surrogateescape").decode("latin-1"), file).texts
    return {key: attrs.evolve(text, in_java=None) for key, text in texts.items()}


def java_value(written: str) -> str | None:
    """Returns what Java reads for a value, as written in a UTF-8 `.properties` file, or None if it reads the same."""
    return None if written.isascii() else unescaped(written.encode(errors="replace").decode("latin-1"))


def credential_warnings(texts: Mapping[str, Text]) -> Iterator[SettingProblem]:
    """Yields a warning for each password or principal that Java reads differently. It never shows the value."""
    for key, text in texts.items():
        is_credential = _CREDENTIAL_KEY.search(key) and not key.startswith(OWN_PREFIX)
        if (
            is_credential
            and text.in_java is not None
            and text.in_java.strip(BLANKS) != text.value.strip(BLANKS)
        ):
            why = _KEEPS_LINE_BREAK if text.in_java.count("\n") > text.value.count("\n") else _READS_LATIN_1
            yield SettingProblem(origin=text.origin, key=key, why=why, is_warning=True)


def read_statements(path: pathlib.Path) -> list[tuple[str | None, str]]:
    """Returns each logical line of a valid `.properties` file with its key, which is None for a comment or blank
    line.
    """
    content, statements = _content(path), list[tuple[str | None, str]]()
    for match in _LOGICAL_LINE.finditer(content if content.endswith(("\n", "\r")) else content + "\n"):
        line = _CONTINUATION.sub("\n", match[1])
        pair = None if not line.strip("\n") or line[0] in "#!" else _KEY.fullmatch(line)
        if match[0]:
            statements.append((None if pair is None else unescaped(pair[1].replace("\n", "")), match[0]))
    return statements


def read_text(path: pathlib.Path, *, strict: bool = True, limits: FileLimits = _SETTINGS_LIMITS) -> str:
    """Reads a text file of any format.

    A format with comments needs `strict=False`. Invalid bytes then become lone surrogates, as in `os.environ`.

    Raises:
        InvalidSettings: it cannot be read, or has invalid bytes.
    """
    content = _content(path, limits)
    invalid_byte = _INVALID_BYTE.search(content)
    if strict and invalid_byte is not None:
        line = len(_LINE_END.findall(content, 0, invalid_byte.start())) + 1
        raise InvalidSettings([SettingProblem(origin=f"{path}:{line}", key="(this line)", why=_NOT_UTF8)])
    return content


def unreadable(file: str, why: str) -> InvalidSettings:
    return InvalidSettings([SettingProblem(origin=file, key="(the whole file)", why=why)])


def _too_large(file: str, why: str) -> InvalidSettings:
    return unreadable(file, f"{why}. Check that the path is right.")


_RETYPE: Final = "Retype the line: text that is copied from a web page often has such characters"
_NOT_UTF8: Final = "It contains a byte that is not valid UTF-8. Save the file as UTF-8."
_KEEP_PASSWORD: Final = (
    " If Java reads it too, write the character as a \\uXXXX escape, or its value changes there."
)


def _content(path: pathlib.Path, limits: FileLimits = _SETTINGS_LIMITS) -> str:
    """Reads and decodes a file. Bytes that are not valid UTF-8 become lone surrogates."""
    try:
        with path.open("rb") as file:
            data = file.read(limits.size + 1)
    except OSError as error:
        raise unreadable(str(path), f"It cannot be read: {error.strerror}.") from error
    if len(data) > limits.size:
        raise _too_large(str(path), f"It is larger than {limits.size} bytes")
    if max(map(data.count, b"\r\n")) > limits.lines:
        raise _too_large(str(path), f"It has more than {limits.lines:,} lines")
    why = "It is not text, or it is UTF-16 that is damaged or has no byte order mark. Save it as UTF-8."
    not_text = NotText([SettingProblem(origin=str(path), key="(the whole file)", why=why)])
    try:
        text, _encoding = webencodings.decode(data, "utf-8", "surrogateescape")
    except UnicodeDecodeError:
        raise not_text from None
    if "\0" in text:
        raise not_text
    return text


def _check_encoding(texts: Mapping[str, Text]) -> None:
    problems = [
        SettingProblem(
            origin=text.origin,
            key=_INVALID_BYTE.sub("?", key),
            why=_NOT_UTF8 + _KEEP_PASSWORD if _CREDENTIAL_KEY.search(key) else _NOT_UTF8,
        )
        for key, text in texts.items()
        if _INVALID_BYTE.search(key + text.value)
    ]
    if problems:
        raise InvalidSettings(problems)


# --- TOML

_TOML_ADVICE: Final = (
    'Text needs straight quotation marks, as in process.roles = "controller", and so does a key that starts with '
    "another key. A copied line may have invisible characters. Name a file in Kafka's format *.properties."
)
_MAY_END_VALUE = re.compile(r"[\]}]|\"{3}|'{3}")
_MAX_TOML_CHARACTERS: Final = 500_000
_MAX_TOML_KEY: Final = 1_000
_DEEP_KEY = re.compile(r"""(?:\.[ \t]*+(?:[\w-]++|"(?>(?:[^"\\\n]|\\.)*)"|'[^'\n]*+')[ \t]*+){32}""")
"""A key with more than 32 parts. tomllib's time and memory grow with the square of that number."""


def _parse_toml(content: str, file: str) -> RawSettings:
    if len(content) > _MAX_TOML_CHARACTERS:
        raise _too_large(file, f"It has more than {_MAX_TOML_CHARACTERS:,} characters")
    if _DEEP_KEY.search(content):
        raise unreadable(file, "Its tables are nested too deeply: a key has more than 32 parts.")
    try:
        return _toml_settings(content, file)
    except RecursionError:
        raise unreadable(file, "Its lists or tables are nested too deeply.") from None
    except ValueError as error:  # Python's limit on the digits of an integer
        raise unreadable(file, "A number in it has too many digits.") from error


def _toml_settings(content: str, file: str) -> RawSettings:
    try:
        tables = tomllib.loads(_LINE_END.sub("\n", content))
    except tomllib.TOMLDecodeError as error:
        raise unreadable(file, f"It is not TOML: {error}. {_TOML_ADVICE}") from error
    for count, (key, _) in enumerate(_flattened(tables), 1):
        if count > _MAX_KEYS or len(key) > _MAX_TOML_KEY:
            why = f"It has more than {_MAX_KEYS:,} keys, or one of more than {_MAX_TOML_KEY:,} characters"
            raise _too_large(file, why)
    lines = _toml_lines(content)
    texts: dict[str, Text] = {}
    problems = []
    for key, value in _flattened(tables):
        text, origin = _toml_text(value), f"{file}:{lines[key]}" if key in lines else file
        if text is None:
            why = "The value must be a string, a number, true, false, or a list of these."
            problems.append(SettingProblem(origin=origin, key=key, why=why))
        elif key in texts:
            problems.append(SettingProblem(origin=origin, key=key, why="It is given twice."))
        else:
            texts[key] = Text(text, origin)
    if problems:
        raise InvalidSettings(problems)
    _check_encoding(texts)
    return RawSettings(file=file, texts=texts)


def _toml_lines(content: str) -> Mapping[str, int]:
    """The line number of each key. tomllib does not report it, so the statements are parsed one at a time.

    A long list is parsed many times, so it stops at a limit, and the remaining keys have no number.
    """
    lines: dict[str, int] = {}
    table, statement, first, room = "", "", 0, _MAX_TOML_CHARACTERS
    for number, line in enumerate(_LINE_END.split(content), 1):
        if not statement:
            if line.lstrip()[:1] in ("", "#"):
                continue
            first = number
        statement += line + "\n"
        if number > first and not _MAY_END_VALUE.search(line):
            continue
        room -= len(table) + len(statement)
        if room < 0:
            break
        try:
            tables = tomllib.loads(table + statement)
        except tomllib.TOMLDecodeError:
            continue  # the statement continues on the next line
        lines.update(dict.fromkeys((key for key, _ in _flattened(tables)), first))
        if statement.lstrip().startswith("["):
            table = statement
        statement = ""
    return lines


def _flattened(tables: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    for name, value in tables.items():
        if isinstance(value, dict):
            yield from _flattened(value, f"{prefix}{name}.")
        else:
            yield prefix + name, value


def _toml_text(value: Any) -> str | None:
    match value:
        case bool():
            return "true" if value else "false"
        case str():
            return value
        case int() | float():
            return str(value)
        case list():
            members = [_toml_text(member) for member in value if not isinstance(member, list | dict)]
            texts = [text for text in members if text is not None]
            return ",".join(texts) if len(texts) == len(value) else None
        case _:
            return None


# --- .properties

_LOGICAL_LINE = re.compile(r"[ \t\f]*([#!][^\r\n]*|(?>(?:[^\\\r\n]++|\\(?:\r\n|[\s\S]))*))(?:\r\n|\r|\n|$)")
_KEY = re.compile(r"((?>(?:[^\\:= \t\f]++|\\.)*))[ \t\f\n]*[:=]?[ \t\f\n]*(.*)", re.DOTALL)
_CONTINUATION = re.compile(r"\\(?:\r\n|\r|\n)[ \t\f]*")
_SPACE_AFTER_BACKSLASH = re.compile(r"[^\\\s](?>(?:\\\\)*)\\[ \t]++$")
_SURROGATE_PAIR = r"u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}"
_ESCAPE = re.compile(rf"\\({_SURROGATE_PAIR}|u[0-9a-fA-F]{{4}}|.)", re.DOTALL)
_NEEDS_ESCAPE = re.compile(r"[^ -~]|\\")
_ESCAPED = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}


def parse_properties(content: str, file: str, max_keys: int = _MAX_KEYS) -> RawSettings:
    """Parses text as java.util.Properties does, with comments, three separators, continued lines and escapes."""
    texts: dict[str, Text] = {}
    warnings: list[SettingProblem] = []
    problems: list[SettingProblem] = []
    number = 1
    # The line break at the end keeps a last line that ends with a backslash, as in Java.
    for match in _LOGICAL_LINE.finditer(content + "\n"):
        origin = f"{file}:{number}"
        number += len(_LINE_END.findall(match[0]))
        # Where a line was continued a line break is left: `bare_value` needs it.
        line = _CONTINUATION.sub("\n", match[1])
        pair = _KEY.fullmatch(line)
        if not line.strip("\n") or line[0] in "#!" or pair is None:
            continue
        if len(texts) + len(problems) >= max_keys and pair[1] not in texts:
            raise _too_large(file, f"It has more than {max_keys:,} keys")
        try:
            key, value = (unescaped(part.replace("\n", "")) for part in pair.groups())
            bare = bare_value(pair[2])
            text = Text(
                value,
                origin,
                None if bare is None else unescaped(bare),
                in_java=java_value(pair[2].replace("\n", "")),
            )
            if INVISIBLE.search(pair[1]):
                raise ValueError(f"The key contains an invisible character. {_RETYPE}")
        except ValueError as error:
            problems.append(SettingProblem(origin=origin, key=pair[1], why=f"{error}."))
            continue
        if _SPACE_AFTER_BACKSLASH.search(pair[2]):
            why = "A backslash continues a value only if its line ends with it. Remove the spaces after it."
            problems.append(SettingProblem(origin=origin, key=key, why=why))
        if key in texts:
            why = "it is given twice; the last value is used, as in Kafka"
            warnings.append(SettingProblem(origin=origin, key=key, why=why, is_warning=True))
        texts[key] = text
    if problems:
        raise InvalidSettings(problems)
    _check_encoding(texts)
    return RawSettings(file=file, texts=texts, warnings=tuple(warnings))


def escaped(value: str) -> str:
    """Escapes a value for a `.properties` file that Java reads, so that it contains only printable ASCII."""
    return _NEEDS_ESCAPE.sub(
        lambda match: "\\u" + match[0].encode("utf-16-be").hex(" ", 2).replace(" ", "\\u"), value
    )


def unescaped(text: str) -> str:
    """Replaces the escapes of a `.properties` file.

    Raises:
        ValueError: an escape is malformed.
    """

    def plain(match: re.Match[str]) -> str:
        code = match[1]
        if code == "u":
            raise ValueError(
                "\\u must be followed by four hexadecimal digits; a backslash itself is written \\\\"
            )
        if len(code) == 1:
            return _ESCAPED.get(code, code)
        try:
            return bytes.fromhex(code[1:].replace("\\u", "")).decode("utf-16-be")
        except UnicodeDecodeError:
            raise ValueError("A \\u escape is half of a surrogate pair; add the other half") from None

    return _ESCAPE.sub(plain, text)
