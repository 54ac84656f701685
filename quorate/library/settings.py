"""Validates the timeout arguments of `Coordinator` and `Feed`, converts their `config` argument (a mapping or a
file) to raw settings, and defines the library's logger (shell).
"""

import logging
import os
import pathlib
from collections.abc import Iterable, Mapping
from typing import Final

from quorate.library.errors import InvalidArgument
lazy from quorate.server.config.files import read
lazy from quorate.server.config.settings import RawSettings

type Config = Mapping[str, str | int | bool | os.PathLike[str]] | str | os.PathLike[str]
"""The keys of `--command-config`, or the path of such a file."""

log: Final = logging.getLogger("quorate")


def raw_settings(config: object) -> RawSettings:
    """Converts a `config` mapping or file into raw settings. Raises `InvalidSettings` if the file cannot be read."""
    if isinstance(config, Mapping):
        return RawSettings.of({key: _text(key, value) for key, value in config.items()}, file="config")
    if isinstance(config, str | os.PathLike):
        return read(pathlib.Path(config))
    raise InvalidArgument(f"config must be a mapping or the path of a file, not {type(config).__name__}.")


def _text(key: object, value: object) -> str:
    if not isinstance(key, str):
        raise InvalidArgument(f"config: each key must be a string, not {type(key).__name__}.")
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str | int):
        return str(value)
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    raise InvalidArgument(f"config: the value of {key} must be a string, not {type(value).__name__}.")


def log_warnings(warnings: Iterable[str]) -> None:
    """Reports probable mistakes in the settings."""
    for warning in warnings:
        log.warning("%s", warning)


def check_seconds(name: str, value: object, *, least: float, most: float) -> None:
    """Raises `InvalidArgument` unless the argument `name` is a number in this range."""
    if not isinstance(value, int | float) or not least <= value <= most:
        raise InvalidArgument(
            f"{name} must be a number of seconds from {least:g} to {most:g}, not {value!r}."
        )
