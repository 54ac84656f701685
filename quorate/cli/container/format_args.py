"""Reads STORAGE_FORMAT_ARGS, in which some Compose files for Kafka have options of `kafka-storage.sh format` (pure).
The image of Kafka 4.4.0 ignores it, and formats only static voters.

The options are never run, because a format cannot tell a new cluster from a lost volume. `--standalone` would create
a second cluster, and the directory ids of `--initial-controllers` would let an empty volume vote. Only the ids and
addresses of that list are used, for a bootstrap that asks the peers first.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from quorate.cli.container.variables import rejected
from quorate.raft.log.initial_voters import InitialVoter
from quorate.server.config.settings import SettingProblem, Text

VARIABLE: Final = "STORAGE_FORMAT_ARGS"
_INITIAL_CONTROLLERS: Final = "--initial-controllers"
_BY_HAND: Final = (
    "Remove it, or first run `storage format /etc/quorate/controller.toml` with it on this volume"
)
_NOT_AN_OPTION: Final = "an argument that is no option of `kafka-storage.sh format`"
"""It is not shown, because it may be a part of a password."""
_OPTION_NAME: Final = re.compile(r"--[a-z][a-z-]{0,40}|-[A-Za-z]")


class _Option(NamedTuple):
    name: str
    letter: str
    has_value: bool
    remedy: str = "Remove it"


_OPTIONS: Final = (
    _Option(_INITIAL_CONTROLLERS, "I", True),
    _Option("--add-scram", "S", True, _BY_HAND),
    _Option("--feature", "f", True, _BY_HAND),
    _Option("--cluster-id", "t", True, "Remove it, and set CLUSTER_ID"),
    _Option("--config", "c", True),
    _Option("--ignore-formatted", "g", False, "Remove it: a formatted volume is always kept"),
    _Option("--release-version", "r", True, "Remove it, and set QUORATE_BOOTSTRAP_RELEASE_VERSION"),
    _Option(
        "--standalone",
        "s",
        False,
        "Remove it, and set QUORATE_BOOTSTRAP_VOTERS=ID@HOST:PORT on every controller",
    ),
    _Option(
        "--no-initial-controllers",
        "N",
        False,
        "Remove it, and list the voters as QUORATE_BOOTSTRAP_VOTERS=ID@HOST:PORT, with BOOTSTRAP_QUORUM=false",
    ),
)


class FormatArgs(NamedTuple):
    """What the variable asks for."""

    voters: Text | None
    """The initial controllers, as ID@HOST:PORT."""
    problems: list[SettingProblem]
    """Why a controller must not start on an empty directory."""


def read_format_args(environment: Mapping[str, str]) -> FormatArgs:
    voters, problems = None, list[SettingProblem]()
    for option, value in _options(_arguments(environment.get(VARIABLE, ""))):
        if option.name != _INITIAL_CONTROLLERS:
            problems.append(rejected(VARIABLE, f"This image does not apply {option.name}. {option.remedy}."))
            continue
        try:
            entries = [InitialVoter.parse(entry) for entry in value.rstrip(",").split(",")]
        except ValueError:
            problems.append(rejected(VARIABLE, f"{option.name} needs a list of ID@HOST:PORT:DIRECTORY_ID."))
        else:
            listed = ",".join(f"{voter.id}@{voter.address}" for voter in entries)
            voters = Text(listed, f"environment variable {VARIABLE}")
    return FormatArgs(voters, list(dict.fromkeys(problems)))


def _arguments(text: str) -> list[str]:
    """Splits at blanks, except within a list. It drops quotation marks, and the backslash of a continued line."""
    text = re.sub(r"""["']|\\(?=\r?\n)""", "", text)
    return re.sub(r" ?, (?!-)| ,", ",", " ".join(text.split())).split()


def _options(arguments: list[str]) -> Iterator[tuple[_Option, str]]:
    """Yields each option with its value. It reads Kafka's `--init X`, `--init=X`, `-I X`, `-I=X`, `-IX` and `-gI X`."""
    pending = arguments[::-1]
    while pending:
        argument = pending.pop()
        name, _, value = (
            argument.partition("=") if argument.startswith("--") else (argument[:2], "", argument[2:])
        )
        matches = [
            option
            for option in _OPTIONS
            if name == f"-{option.letter}" or (name.startswith("--") and option.name.startswith(name))
        ]
        if len(matches) != 1:
            yield _Option(name if _OPTION_NAME.fullmatch(name) else _NOT_AN_OPTION, "", False), ""
            continue
        if matches[0].has_value and not value and pending:
            value = pending.pop()
        elif not matches[0].has_value and value:
            pending.append(f"-{value}")
        yield matches[0], value.removeprefix("=")
