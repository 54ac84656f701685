"""Reads the `-D` system properties that zkServer.sh would pass to ZooKeeper, and warns of ignored JVM flags (shell).

They come from the variables of that script and of the JVM itself, which two scripts beside zoo.cfg or in $ZOOCFGDIR
may set. The scripts are never run: only their plain assignments are read, and whatever else may set a property gets a
warning.

Other launchers have other variables, such as KAFKA_OPTS. Those may be meant for another program, so they are not used.
But they are searched, and each ZooKeeper or security property that is not in effect gets a warning.
`ignored_security` decides which of them stop the start. CLIENT_JVMFLAGS and SUDO_COMMAND are not searched.
No warning shows a value.
"""

import contextlib
import itertools
import os
import pathlib
import pwd
import re
from collections.abc import Iterator, Mapping
from typing import Final

from quorate.ensemble.config.ignored_security import Requested
from quorate.server.config import files
from quorate.server.config.settings import InvalidSettings, SettingProblem, Text

_VARIABLES: Final = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "SERVER_JVMFLAGS", "JVMFLAGS", "_JAVA_OPTIONS")
"""The variables that hold JVM flags. A later one overrides an earlier one."""
_SPLIT_BY_SHELL: Final = ("SERVER_JVMFLAGS", "JVMFLAGS")
"""The variables whose quotation marks reach the server. The JVM splits the others itself, and removes the quotes."""
_JVM_QUOTED: Final = re.compile(r"""'[^']*'|"[^"]*\"""")
_JVM_FLAG: Final = re.compile(rf"(?:{_JVM_QUOTED.pattern}|\S)+")
_SCRIPTS: Final = ("zookeeper-env.sh", "java.env")
_DEBIAN_SCRIPT: Final = "environment"
"""A script that only the Debian package's launchers read. It is searched for warnings, but not applied."""
_MAX_CHARACTERS: Final = 256 * 1024
"""The size limit of a script, and of all the values that it assigns."""
_OPTION_FILES: Final = ("jvm.options", "jvm.config")
"""Some launchers pass the lines of such a file as flags. zkServer.sh does not, so they are searched but not used."""
_SERVER_PROPERTY_PREFIXES: Final = (
    r"zookeeper\.|jute\.maxbuffer|java\.security\.auth\.login\.config|znode\.container\.|readonlymode\.enabled"
    r"|(?:leader|follower)\.nodelay|fsync\.warningthresholdms|quorum\.auth\."
)
"""The prefixes of the system properties that Apache ZooKeeper reads."""
_PROPERTY: Final = re.compile(rf"-D({_SERVER_PROPERTY_PREFIXES})")
_NEEDS_SHELL: Final = re.compile(r"\$[({]|^\$\w|`")
_REPORTED_PROPERTY: Final = re.compile(
    rf"-D(?P<key>(?:{_SERVER_PROPERTY_PREFIXES}|java\.security\.(?:krb5|properties|manager|policy)|sun\.security\.jgss\."
    r"|javax\.net\.ssl\.|jdk\.tls\.|com\.sun\.net\.ssl\.|org\.apache\.kafka\.)[\w.-]*)=?(?P<value>\S*)"
)
"""Besides ZooKeeper's properties, it matches those that restrict Java's code, its TLS and Kafka's plugins."""
_FLAGS_VARIABLE_NAME: Final = re.compile(r"JVM_?FLAGS|(JAVA|JVM|KAFKA|ZOO|ZK)\w*_OPT|EXTRA_ARGS")
"""Matches a part of the name of a variable with JVM flags. In a ZooKeeper launcher's variable, it is the start."""
_FILE_OF_FLAGS: Final = re.compile(r"""(?:^|\s)["']?(?:@|-XX:(?:VMOptionsFile|Flags)=)(\S+)""")
_OUTPUT_OF_COMMAND: Final = re.compile(r"""(^|\s)["']?(\$\(|`)""")
_SOURCING_COMMANDS: Final = frozenset({".", "source", "eval"})
_QUOTED: Final = r"""'[^']*'|"(?:\\.|[^"\\])*"|\\."""
_TOKEN: Final = re.compile(
    rf"""(?P<end>[;\n])|\s|\\\n|#[^\n]*|(?P<word>(?:{_QUOTED}|[^\s;'"\\])+)|(?P<unclosed>.+)""", re.DOTALL
)
_ASSIGNMENT: Final = re.compile(r"([A-Za-z_]\w*)(\+?)=(.*)", re.DOTALL)
_PART: Final = re.compile(rf"""{_QUOTED}|[^'"\\]+""", re.DOTALL)
_EXPANDED: Final = re.compile(r"""\\([\n"\\$`])|\$(\w+)|\$\{(\w+)(?::?-([^{}$]*))?\}""")
_BEFORE_COMMAND: Final = ("", "&&", "||", "then", "else", "do", "{")
_DEPTH: Final = {
    **dict.fromkeys(("if", "case", "for", "while", "until", "{"), 1),
    **dict.fromkeys(("fi", "esac", "done", "}"), -1),
}
_NOT_FOR_SERVERS: Final = ("CLIENT_JVMFLAGS", "SUDO_COMMAND")
"""Variables that are not searched. SUDO_COMMAND repeats the command line, whose -D options are used."""
_MOVE_SETTING_HINT: Final = "If it is meant for this server, move the setting into zoo.cfg"
_NOT_READ: Final = "it is ignored: {}. Put its security settings and jute.maxbuffer into zoo.cfg"


def is_server_property(name: str) -> bool:
    return re.match(_SERVER_PROPERTY_PREFIXES, name) is not None


def built_in_properties() -> dict[str, str]:
    """Returns the standard Java system properties that also make sense without a JVM, such as `user.home`."""
    properties = {"file.separator": os.sep, "path.separator": os.pathsep}
    with contextlib.suppress(OSError):
        properties["user.dir"] = os.getcwd()
    with contextlib.suppress(KeyError):  # A container's user may have no name.
        user = pwd.getpwuid(os.getuid())
        properties.update({"user.name": user.pw_name, "user.home": user.pw_dir})
    return properties


def read_jvm_flags(
    directory: pathlib.Path | None,
) -> tuple[dict[str, Text], list[SettingProblem], list[Requested]]:
    """Returns the properties that the flags set, the warnings, and all flags that a launcher could pass to a server.

    `directory` is that of zoo.cfg, if there is one.
    """
    variables = {name: Text(os.environ.get(name, ""), name) for name in (*os.environ, *_VARIABLES)}
    warnings: list[SettingProblem] = []
    requests: list[Requested] = []
    folders = _script_folders(directory)
    for folder in folders:
        variables["ZOOCFGDIR"] = Text(str(folder.absolute()), "ZOOCFGDIR")
        for path in [folder / name for name in _SCRIPTS if os.path.lexists(folder / name)]:
            warnings += _read_script(path, variables, requests)
    properties: dict[str, Text] = {}
    for name in _VARIABLES:
        warnings += _read_flags(name, variables[name], properties)
    unused = list(_unused_flag_warnings(variables, properties, _MOVE_SETTING_HINT))
    requests += _requested_in_variables(variables)
    for folder in folders:
        if os.path.isfile(folder / _DEBIAN_SCRIPT):
            warnings += _read_script(folder / _DEBIAN_SCRIPT, variables, requests)
            unused += _unused_flag_warnings(variables, properties, _MOVE_SETTING_HINT)
            requests += _requested_in_variables(variables)
        for name in _OPTION_FILES:
            unused += _search_options(folder / name, properties)
            requests += _requested_in_file(str(folder / name), is_own=True)
    explained = {warning.key for warning in warnings}
    warnings += [warning for warning in dict.fromkeys(unused) if warning.key not in explained]
    return properties, warnings, requests


def is_other_launchers_variable(name: str) -> bool:
    """Tells whether a launcher other than zkServer.sh may pass this variable to ZooKeeper."""
    return name not in _VARIABLES and _FLAGS_VARIABLE_NAME.match(name) is not None


def _requested_in_variables(variables: Mapping[str, Text]) -> Iterator[Requested]:
    for name, text in variables.items():
        if name in _VARIABLES or is_other_launchers_variable(name):
            # A variable whose origin is not its own name was set by a script beside zoo.cfg.
            is_own = name == "SERVER_JVMFLAGS" or text.origin != name
            yield from _requested(text, is_own=is_own, reaches_server=name in _VARIABLES)
            for path in _FILE_OF_FLAGS.findall(text.value):
                yield from _requested_in_file(path.strip("\"'"), is_own=is_own)


def _requested_in_file(path: str, *, is_own: bool) -> Iterator[Requested]:
    """Yields the settings that a file of JVM flags mentions, or a script that is not evaluated."""
    with contextlib.suppress(InvalidSettings):
        lines = files.read_text(pathlib.Path(path), strict=False).splitlines() if os.path.isfile(path) else []
        for number, line in enumerate(lines, 1):
            if not line.lstrip().startswith("#") and "CLIENT_JVMFLAGS=" not in line:
                yield from _requested(Text(line, f"{path}:{number}"), is_own=is_own)


def _requested(text: Text, *, is_own: bool, reaches_server: bool = False) -> Iterator[Requested]:
    values = {flag["key"]: flag["value"].strip("\"';") for flag in _REPORTED_PROPERTY.finditer(text.value)}
    for name, value in values.items():
        if is_server_property(name):
            key = name.removeprefix("zookeeper.")
            yield Requested(text.origin, name, key, value, is_own, reaches_server or is_own)


def _requested_in_statement(
    tokens: list[str], origin: str, variables: Mapping[str, Text]
) -> Iterator[Requested]:
    """Yields the settings that a shell statement mentions, and those of any script that it sources."""
    for before, token in itertools.pairwise(["", *tokens]):
        if not token.startswith(_NOT_FOR_SERVERS):
            value = _expand_shell_value(token, variables, _MAX_CHARACTERS)
            yield from _requested(Text(value, origin), is_own=True)
            if before in _SOURCING_COMMANDS:
                yield from _requested_in_file(value, is_own=False)


def unused_jvm_flags(environment: Mapping[str, str], remedy: str) -> list[SettingProblem]:
    """Returns the warnings about JVM flags in the environment, for a node that applies none of them."""
    variables = {name: Text(value, name) for name, value in environment.items()}
    return list(_unused_flag_warnings(variables, {}, remedy))


def _search_options(path: pathlib.Path, used: Mapping[str, Text]) -> Iterator[SettingProblem]:
    """Warns of each property in a file of flags that is not in effect."""
    if not os.path.isfile(path):
        return
    try:
        lines = files.read_text(path, strict=False).splitlines()
    except InvalidSettings as error:
        why = f"it is ignored. {error.problems[0].why} {_MOVE_SETTING_HINT}"
        yield SettingProblem(origin=str(path), key="(the whole file)", why=why, is_warning=True)
        return
    for number, line in enumerate(lines, 1):
        if not line.lstrip().startswith("#"):
            yield from _unused_flag_warnings(
                {path.name: Text(line, f"{path}:{number}")}, used, _MOVE_SETTING_HINT
            )


def _script_folders(directory: pathlib.Path | None) -> list[pathlib.Path]:
    """Returns the folders whose scripts are read. $ZOOCFGDIR wins, because zkServer.sh reads that one."""
    folders = [] if directory is None else [directory]
    config_dir = os.environ.get("ZOOCFGDIR")
    if config_dir and os.path.realpath(config_dir) not in map(os.path.realpath, folders):
        folders.append(pathlib.Path(config_dir))
    return folders


def _split(name: str, value: str) -> list[str]:
    if name in _SPLIT_BY_SHELL:
        return value.split()
    return [_JVM_QUOTED.sub(lambda quoted: quoted[0][1:-1], flag) for flag in _JVM_FLAG.findall(value)]


def _read_flags(name: str, text: Text, properties: dict[str, Text]) -> Iterator[SettingProblem]:
    """Adds the -D flags of one variable to `properties`. Warns of server properties that it cannot evaluate."""
    for flag in _split(name, text.value):
        if match := _PROPERTY.search(flag):
            key, _, value = flag[match.start() + 2 :].partition("=")
            if match.start() or _NEEDS_SHELL.search(value):
                why = _NOT_READ.format(_why_unknown(value))
                yield SettingProblem(origin=text.origin, key=key[:200], why=why, is_warning=True)
            else:
                properties[key] = Text(value, text.origin)
        elif flag.startswith("-D"):  # The JAAS file may refer to it.
            key, _, value = flag.removeprefix("-D").partition("=")
            if _NEEDS_SHELL.search(value):
                properties.pop(key, None)
            else:
                properties[key] = Text(value, text.origin)


def _why_unknown(value: str) -> str:
    """Explains why a flag cannot be evaluated. Names only a leading variable: a later `$` may be in a password."""
    if variable := re.match(r"\$\{([A-Z_]{1,64})\}", value):
        return f"the variable {variable[1]} is not set"
    return "only a shell can work out this flag"


def _unused_flag_warnings(
    variables: Mapping[str, Text], used: Mapping[str, Text], remedy: str
) -> Iterator[SettingProblem]:
    """Yields a warning for each ZooKeeper or security property in the variables that is not in effect."""
    for name, text in variables.items():
        if name in _NOT_FOR_SERVERS:
            continue
        for flag in _REPORTED_PROPERTY.finditer(text.value):
            key = flag["key"]
            is_read = key in used and is_server_property(key)
            if is_read and (name in _VARIABLES or used[key].value == flag["value"]):
                continue
            if _PROPERTY.match(flag[0]):
                why = f"it is ignored: this flag in {name} is not read. {remedy}"
            else:
                why = (
                    "it is ignored: only a JVM has this property. See docs/security.md for the settings here"
                )
            yield SettingProblem(origin=text.origin, key=key[:200], why=why, is_warning=True)
        if _FLAGS_VARIABLE_NAME.search(name) and _FILE_OF_FLAGS.search(text.value):
            why = f"it is ignored: the file that {name} names is not read. {remedy}"
            yield SettingProblem(origin=text.origin, key="(a file of flags)", why=why, is_warning=True)
        if _FLAGS_VARIABLE_NAME.search(name) and _OUTPUT_OF_COMMAND.search(text.value):
            why = f"it is ignored: the command in {name} is not run for its flags. {remedy}"
            yield SettingProblem(origin=text.origin, key="(a command)", why=why, is_warning=True)


def _read_script(
    path: pathlib.Path, variables: dict[str, Text], requests: list[Requested]
) -> Iterator[SettingProblem]:
    """Applies a script's plain assignments to `variables`.

    Any other statement that may set a flag gets a warning, and the settings that it mentions are added to `requests`.
    """
    depth, room = 0, _MAX_CHARACTERS
    try:
        script = files.read_text(path, strict=False).replace("\r\n", "\n").replace("\r", "\n")
        if len(script) > _MAX_CHARACTERS:
            raise ValueError(f"it has more than {_MAX_CHARACTERS:,} characters")
        for line, tokens in _statements(script):
            origin, first = f"{path}:{line}", tokens[tokens[0] in ("then", "do", "else") and len(tokens) > 1]
            depth = max(0, depth + _DEPTH.get(first, int(tokens[-1].endswith("{") or "{" in tokens)))
            is_export = tokens[0] in ("export", "readonly", "declare")
            rest = [
                token for token in tokens[is_export:] if not (is_export and re.fullmatch(r"-x|\w+", token))
            ]
            assignments = [*filter(None, map(_ASSIGNMENT.fullmatch, rest))]
            if not depth and len(assignments) == len(rest):
                for name, appends, raw_value in (assignment.groups() for assignment in assignments):
                    value = _expand_shell_value(
                        f"${{{name}}}{raw_value}" if appends else raw_value, variables, room
                    )
                    variables[name], room = Text(value, origin), room - len(value)
            elif _may_set_flags(tokens):
                requests.extend(_requested_in_statement(tokens, origin, variables))
                why = _NOT_READ.format("only plain assignments outside of conditions are read")
                yield SettingProblem(origin=origin, key="(this line)", why=why, is_warning=True)
    except files.NotText:
        raise  # it may have security settings, and cannot be searched for them
    except (InvalidSettings, ValueError) as error:
        requests.extend(_requested_in_file(str(path), is_own=True))
        why = error.problems[0].why if isinstance(error, InvalidSettings) else str(error)
        why = _NOT_READ.format(why[0].lower() + why[1:].removesuffix("."))
        yield SettingProblem(origin=str(path), key="(the rest of the file)", why=why, is_warning=True)


def _may_set_flags(tokens: list[str]) -> bool:
    commands = [token for before, token in itertools.pairwise(["", *tokens]) if before in _BEFORE_COMMAND]
    if not _SOURCING_COMMANDS.isdisjoint(commands):
        return True
    if "export" in commands and any(map(_OUTPUT_OF_COMMAND.match, tokens)):
        return True
    return any(_FLAGS_VARIABLE_NAME.search(token) or _REPORTED_PROPERTY.search(token) for token in tokens)


def _statements(script: str) -> Iterator[tuple[int, list[str]]]:
    """Yields the line number and the tokens of each statement. Raises ValueError for an unclosed quote."""
    line, first_line, tokens = 1, 1, list[str]()
    for token in _TOKEN.finditer(script + "\n"):
        if token["unclosed"]:
            raise ValueError(f"a quotation mark in line {line} is not closed")
        if token["word"]:
            first_line = first_line if tokens else line
            tokens.append(token["word"])
        elif token["end"] and tokens:
            yield first_line, tokens
            tokens = []
        line += token[0].count("\n")


def _expand_shell_value(raw_value: str, variables: Mapping[str, Text], room: int) -> str:
    """Unquotes a shell value and expands its variables. Raises ValueError if they exceed `room` characters.

    An unknown variable stays as `${NAME}`, because zkEnv.sh may set it.
    """

    def expand(match: re.Match[str]) -> str:
        nonlocal room
        if match[1]:
            return match[1].strip("\n")
        text = variables.get(name := match[2] or match[3])
        value = (text and text.value) or match[4] or ("" if text or match[4] == "" else f"${{{name}}}")
        if (room := room - len(value)) < 0:
            raise ValueError(f"its variables have more than {_MAX_CHARACTERS:,} characters")
        return value

    def unquoted(part: str) -> str:
        if part[0] in "'\\":
            return part[1:-1] if part[0] == "'" else part[1:].strip("\n")
        return _EXPANDED.sub(expand, part[1:-1] if part[0] == '"' else part)

    return "".join(map(unquoted, _PART.findall(raw_value)))
