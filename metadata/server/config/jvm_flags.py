"""The system properties that ZooKeeper's zkServer.sh would give its server (shell).

They come from two variables, which two scripts beside zoo.cfg may set. The scripts are never run: only their plain
assignments are read, and whatever else may set a property gets a warning. No warning shows a value.
"""

import os
import pathlib
import re
from collections.abc import Iterator, Mapping
from typing import Final

from quorate.metadata.server.config import files
from quorate.metadata.server.config.settings import InvalidSettings, SettingsWarning, Text

_VARIABLES: Final = ("SERVER_JVMFLAGS", "JVMFLAGS")
"""The later one wins."""
_SCRIPTS: Final = ("zookeeper-env.sh", "java.env")
_MAX_CHARACTERS: Final = 256 * 1024
"""Of a script, and of all that it assigns."""
_PROPERTY: Final = re.compile(r"-D(zookeeper\.|jute\.maxbuffer|java\.security\.auth\.login\.config)")
_QUOTED: Final = r"""'[^']*'|"(?:\\.|[^"\\])*"|\\."""
_TOKEN: Final = re.compile(
    rf"""(?P<end>[;\n])|\s|\\\n|#[^\n]*|(?P<word>(?:{_QUOTED}|[^\s;'"\\])+)|(?P<unclosed>.+)""", re.DOTALL
)
_ASSIGNMENT: Final = re.compile(r"([A-Za-z_]\w*)(\+?)=(.*)", re.DOTALL)
_PART: Final = re.compile(rf"""{_QUOTED}|[^'"\\]+""", re.DOTALL)
_EXPANDED: Final = re.compile(r"""\\([\n"\\$`])|\$(\w+)|\$\{(\w+)(?::?-([^{}$]*))?\}""")
_DEPTH: Final = {
    **dict.fromkeys(("if", "case", "for", "while", "until", "{"), 1),
    **dict.fromkeys(("fi", "esac", "done", "}"), -1),
}
_NOT_READ: Final = "it is ignored: {}. Put its security settings and jute.maxbuffer into zoo.cfg"


def read_jvm_flags(directory: pathlib.Path | None) -> tuple[dict[str, Text], list[SettingsWarning]]:
    """The properties that concern ZooKeeper. `directory`: that of zoo.cfg, if there is one."""
    variables = {name: Text(os.environ.get(name, ""), name) for name in (*os.environ, *_VARIABLES)}
    warnings: list[SettingsWarning] = []
    if directory is not None:
        variables["ZOOCFGDIR"] = Text(str(directory.absolute()), "ZOOCFGDIR")
        for path in [directory / name for name in _SCRIPTS if os.path.lexists(directory / name)]:
            warnings += _read_script(path, variables)
    properties = {}
    for text in [variables[name] for name in _VARIABLES]:
        for flag in text.value.split():
            if found := _PROPERTY.search(flag):
                key, _, value = flag[found.start() + 2 :].partition("=")
                if found.start() or re.search(r"\$[({]|^\$\w|`", value):
                    why = _NOT_READ.format("only a shell can work out this flag")
                    warnings.append(SettingsWarning(origin=text.origin, key=key[:200], why=why))
                else:
                    properties[key] = Text(value, text.origin)
            elif flag.startswith(("$(", "`")):
                why = _NOT_READ.format("a command is not run for its flags")
                warnings.append(SettingsWarning(origin=text.origin, key="(a command)", why=why))
    return properties, warnings


def _read_script(path: pathlib.Path, variables: dict[str, Text]) -> Iterator[SettingsWarning]:
    """Assigns to `variables`."""
    depth, room = 0, _MAX_CHARACTERS
    try:
        script = files.read_text(path).replace("\r\n", "\n").replace("\r", "\n")
        if len(script) > _MAX_CHARACTERS:
            raise ValueError(f"it has more than {_MAX_CHARACTERS:,} characters")
        for line, words in _statements(script):
            origin, first = f"{path}:{line}", words[words[0] in ("then", "do", "else") and len(words) > 1]
            depth = max(0, depth + _DEPTH.get(first, int(words[-1].endswith("{") or "{" in words)))
            is_export = words[0] in ("export", "readonly", "declare")
            rest = [one for one in words[is_export:] if not (is_export and re.fullmatch(r"-x|\w+", one))]
            assignments = [*filter(None, map(_ASSIGNMENT.fullmatch, rest))]
            if not depth and len(assignments) == len(rest):
                for name, appends, word in (one.groups() for one in assignments):
                    value = _value(f"${{{name}}}{word}" if appends else word, variables, room)
                    variables[name], room = Text(value, origin), room - len(value)
            elif words[0] in (".", "source") or any(
                "JVMFLAGS" in one or _PROPERTY.search(one) for one in words
            ):
                why = _NOT_READ.format("only plain assignments outside of conditions are read")
                yield SettingsWarning(origin=origin, key="(this line)", why=why)
    except (InvalidSettings, ValueError) as error:
        why = error.problems[0].why if isinstance(error, InvalidSettings) else str(error)
        why = _NOT_READ.format(why[0].lower() + why[1:].removesuffix("."))
        yield SettingsWarning(origin=str(path), key="(the rest of the file)", why=why)


def _statements(script: str) -> Iterator[tuple[int, list[str]]]:
    """The words of each, with its line. Raises ValueError."""
    line, first_line, words = 1, 1, list[str]()
    for token in _TOKEN.finditer(script + "\n"):
        if token["unclosed"]:
            raise ValueError(f"a quotation mark in line {line} is not closed")
        if token["word"]:
            first_line = first_line if words else line
            words.append(token["word"])
        elif token["end"] and words:
            yield first_line, words
            words = []
        line += token[0].count("\n")


def _value(word: str, variables: Mapping[str, Text], room: int) -> str:
    """An unknown variable stays, as `${NAME}`: zkEnv.sh may set it. Raises ValueError."""

    def expand(match: re.Match[str]) -> str:
        nonlocal room
        if match[1]:
            return match[1].strip("\n")
        known = variables.get(name := match[2] or match[3])
        value = (known and known.value) or match[4] or ("" if known or match[4] == "" else f"${{{name}}}")
        if (room := room - len(value)) < 0:
            raise ValueError(f"its variables have more than {_MAX_CHARACTERS:,} characters")
        return value

    def unquoted(part: str) -> str:
        if part[0] in "'\\":
            return part[1:-1] if part[0] == "'" else part[1:].strip("\n")
        return _EXPANDED.sub(expand, part[1:-1] if part[0] == '"' else part)

    return "".join(map(unquoted, _PART.findall(word)))
