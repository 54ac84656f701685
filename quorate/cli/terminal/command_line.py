"""Keeps the command line that is running, and builds suggested commands from it.

- `corrected` returns the user's own command with one correction.
- `related` returns another command for the same cluster, such as a next step.
- `with_target` does the same for each `quorate …` between backticks in a message. Errors, warnings and `announce` pass
  through it, so their authors, including the servers, need not know the user's options. Results on stdout do not,
  because they may hold user data.

All of them keep the connection options and --dry-run, quote for the shell, and show no secret.
The exception is the advice for an unknown command: a change to the cluster has a placeholder for its address.
"""

import contextlib
import contextvars
import itertools
import os
import re
import shlex
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

import attrs

from quorate.admin.text.shell import has_secret_config, quote, secret_placeholder
from quorate.cli.terminal.target import Target, choose_target
from quorate.cli.terminal.tokens import (
    COMMON,
    OPTION_SYNONYMS,
    Token,
    option_arities,
    options_by_name,
    tokenize,
)

_SERVERS: Final = ("--profile", "--zookeeper")
"""The options that mark a command as a client of a cluster, or of a ZooKeeper ensemble."""
_FILE_SOURCES: Final[tuple[str, ...]] = ("--directory", "--dump")
"""The options with which a command reads files instead of servers."""
_SIDE_SETTINGS: Final = ("--broker-command-config", "--controller-command-config")
_STANDARD_NAMES: Final = {
    **{alias: name for alias, name in OPTION_SYNONYMS.items() if alias != "-p"},  # may be meant as a password
    "--bootstrap-server": "--bootstrap",
    "--bootstrap-controller": "--bootstrap",
    "--validate-only": "--dry-run",
}
_SECRET_OPTIONS: Final = ("--password", "--hmac", "--add-scram", "--delegation-token")
_PLACEHOLDERS: Final = {"--profile": "PROFILE", "--bootstrap": "HOST:PORT", "--zookeeper": "HOST:PORT"}
_READING_COMMANDS: Final = re.compile(
    r"(profiles|image|log|snapshot) .*|console|.* (list|describe|status|health|id|watch|wait|verify|generate|plan"
    r"|inspect|ls|get|dump|check|check-controller|check-recovery|report)"
)
"""The commands that only read, unless they have one of `_CHANGING_OPTIONS`. All others count as changing."""
_CHANGING_OPTIONS: Final = ("--elect", "--remove-throttles")
_SUGGESTION: Final = re.compile(r"(?<=`)quorate [a-z][^`\n]*(?=`)")


@attrs.frozen
class Line:
    """A command line. `command` is a group if the line does not name one of its commands."""

    path: tuple[str, ...]
    command: Any
    tokens: tuple[Token, ...]

    def accepts(self, name: str) -> bool:
        return name in options_by_name(self.command)

    def name_of(self, token: Token) -> str:
        """Returns the same name for all spellings of an option."""
        option = options_by_name(self.command).get(token.name)
        if option is None:
            return _STANDARD_NAMES.get(token.name, token.name)
        return "--dry-run" if "--dry-run" in option.opts else str(option.opts[0])

    def given(self) -> dict[str, tuple[str, ...]]:
        """Returns the last value of each option; that of a flag is empty."""
        return {self.name_of(token): token.value for token in self.tokens}

    def servers(self, kind: str) -> dict[str, str | None]:
        """Returns the options that name servers, including those from variables, which may be set for one command."""
        given = {name: "".join(value) for name, value in self.given().items()}
        if kind == "--zookeeper":
            return {kind: given.get(kind, os.environ.get("QUORATE_ZOOKEEPER"))}
        typed = Target(given.get("--bootstrap"), given.get("--profile"))
        target = choose_target(typed) or Target()
        return {"--bootstrap": target.bootstrap, "--profile": target.profile}

    def settings_option(self, servers: str) -> str:
        """Returns the option that has the client settings for these servers."""
        is_separate = servers == "--zookeeper" and self.path[:1] != ("zookeeper",)
        return "--zookeeper-config" if is_separate else "--command-config"


@attrs.define
class _Running:
    """The top-level parser, and the command line as far as it has been read."""

    root: Any = None
    line: Line | None = None
    commands: dict[tuple[str, ...], Any] = attrs.Factory(dict)
    """The commands that were loaded for suggestions, by their paths. One output may suggest thousands."""


_RUNNING: Final[contextvars.ContextVar[_Running]] = contextvars.ContextVar("command_line")


@contextlib.contextmanager
def recording() -> Iterator[None]:
    """Keeps what the parser passes to `record` until the end of the block."""
    token = _RUNNING.set(_Running())
    try:
        yield
    finally:
        _RUNNING.reset(token)


def record(root: Any, path: Sequence[str], command: Any, args: Sequence[str]) -> None:
    """Notes the command or group that the parser has reached, and the arguments after it."""
    running = _RUNNING.get(_Running())
    running.root, running.line = root, line_of(path, command, args)


def is_destructive() -> bool:
    """Tells whether the running command has --dry-run, as all destructive ones do. `topics create` is the exception."""
    line = _RUNNING.get(_Running()).line
    return line is not None and line.accepts("--dry-run") and line.path != ("topics", "create")


def has_secret() -> bool:
    """Tells whether a value on the running command line may be a secret."""
    line = _RUNNING.get(_Running()).line
    return line is not None and any(secret_marks(line.command, line.tokens))


def corrected(*added: object, without: Collection[str] = ()) -> str:
    """Returns the running command with the arguments `added` in place of the options `without`."""
    line = _RUNNING.get().line
    assert line is not None
    removed = [at for at, token in enumerate(line.tokens) if line.name_of(token) in without]
    kept = [token.argv for at, token in enumerate(line.tokens) if at not in removed]
    kept.insert(removed[0] if removed else len(kept) - ("--" in line.given()), tuple(map(str, added)))
    return related(*line.path, *itertools.chain(*kept))


def related(*args: object) -> str:
    """Returns `quorate ARGS…` with the running command's connection options and --dry-run, as far as it takes them."""
    line = _parse([str(arg) for arg in args])
    numbers = itertools.count(1)
    parts = [
        " ".join(filter(None, (token.name, secret_placeholder(next(numbers)))))
        if is_secret
        else " ".join(map(quote, token.argv))
        for token, is_secret in zip(line.tokens, secret_marks(line.command, line.tokens), strict=True)
    ]
    at = len(parts) - ("--" in line.given())
    return " ".join(["quorate", *line.path, *parts[:at], *map(quote, _inherited(line)), *parts[at:]])


def with_target(message: str) -> str:
    """Adds the running command's connection options and --dry-run to each `quorate …` in a message."""
    return _SUGGESTION.sub(lambda match: _completed(match[0]), message)


def secret_marks(command: Any, tokens: Sequence[Token]) -> Iterator[bool]:
    """Tells for each token whether its value may be a secret.

    That includes the value of a misspelt option, and the rest of a secret that the shell has split at its spaces.
    """
    options = options_by_name(command)
    follows_secret = False
    for token in tokens:
        value, option = "".join(token.value), options.get(token.name)
        if token.name == "--" or token.name in (*COMMON, *_STANDARD_NAMES, "--dry-run", "--json"):
            follows_secret = False
        elif not token.name:
            follows_secret |= "=" in value and "/" not in value.partition("=")[0] and has_secret_config(value)
        elif option is None:
            follows_secret = command is not None or token.name in _SECRET_OPTIONS
        else:
            form = option.metavar or ""
            pairs = value if "=" in value else re.sub(r"[:\s]|$", "=", value, count=1)  # a mistyped pair
            follows_secret = option.opts[0] in _SECRET_OPTIONS or form.startswith("MECHANISM=")
            follows_secret |= form.startswith(("KEY=", "QUOTA=")) and has_secret_config(pairs)
        yield follows_secret and bool(value)


def line_of(path: Sequence[str], command: Any, args: Sequence[str]) -> Line:
    arities = dict.fromkeys((*COMMON, *OPTION_SYNONYMS, *_SERVERS), True) | option_arities(command)
    return Line(tuple(path), command, tuple(tokenize(args, arities)))


def _parse(args: Sequence[str]) -> Line:
    running = _RUNNING.get(_Running())
    command, depth = running.root, 0
    while depth < len(args) and args[depth] in getattr(command, "commands", ()):
        path = tuple(args[: depth + 1])
        if path not in running.commands:
            running.commands[path] = command.load(args[depth], command.commands[args[depth]])
        command, depth = running.commands[path], depth + 1
    return line_of(args[:depth], command, args[depth:])


def _completed(text: str) -> str:
    """Adds the inherited options to a command, and leaves the rest as it is, including placeholders."""
    try:
        line = _parse(shlex.split(text)[1:])
    except ValueError:  # the backtick is inside quotation marks
        return text
    inherited = "".join(f" {quote(arg)}" for arg in _inherited(line))
    arities = option_arities(line.command)
    if any(token.name == "--" or (arities.get(token.name) and not token.value) for token in line.tokens):
        command = " ".join(("quorate", *line.path))
        return text.replace(command, command + inherited, 1)
    return text + inherited


def _is_guessed_change(suggested: Line) -> bool:
    """Tells whether the running command is unknown, and the suggested one may change a cluster."""
    running = _RUNNING.get(_Running()).line
    if running is None or not hasattr(running.command, "commands"):
        return False
    if suggested.accepts("--dry-run") and "--dry-run" in running.given():
        return False
    is_reading = _READING_COMMANDS.fullmatch(" ".join(suggested.path))
    return not is_reading or any(name in suggested.given() for name in _CHANGING_OPTIONS)


def _with_placeholder(option: Sequence[str]) -> Sequence[str]:
    """Replaces the value of an option that names a cluster by a placeholder, which the user must fill in.

    The option is not simply dropped, because the suggested command could then change the default cluster.
    """
    name = option[0]
    return (name, _PLACEHOLDERS[name]) if name in _PLACEHOLDERS else option


def _inherited(suggested: Line) -> list[str]:
    """Returns the running command's connection options and --dry-run that a suggested command takes, but lacks."""
    running = _RUNNING.get(_Running()).line
    if running is None or "--help" in suggested.given():
        return []
    given, present = running.given(), suggested.given()
    values: dict[str, tuple[str, ...] | None] = {}
    for servers in _SERVERS:
        is_shared = suggested.accepts(servers) and (
            running.accepts(servers) or hasattr(running.command, "commands")
        )
        if not is_shared or not present.keys().isdisjoint(_FILE_SOURCES):
            continue
        files = {name: given[name] for name in _FILE_SOURCES if name in given and suggested.accepts(name)}
        values |= files
        for name, text in running.servers(servers).items():
            values[name] = (text,) if text and not files else given.get(name)
        values[suggested.settings_option(servers)] = given.get(running.settings_option(servers))
        values |= {name: given.get(name) for name in _SIDE_SETTINGS}
    options: list[Sequence[str]] = [(name, *value) for name, value in values.items() if value]
    if _is_guessed_change(suggested):
        options = [_with_placeholder(option) for option in options]
    if "--dry-run" in given:
        options.append(("--dry-run",))
    missing = (option for option in options if suggested.accepts(option[0]) and option[0] not in present)
    return list(itertools.chain(*missing))
