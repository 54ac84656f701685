"""What a fuzz target is: parsers, each with its own errors and its valid inputs."""

import importlib
import random
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

import attrs

NAMES: Final = (
    "wire",
    "cbor_rows",
    "runs",
    "snapshot_blocks",
    "log_files",
    "kafka_log",
    "kafka_batches",
    "kafka_snapshots",
    "jute",
    "zookeeper_files",
    "properties",
)
"""Each is a module of `tests.fuzz.targets` with a `TARGET`."""

SEPARATOR: Final = b"\xfe<>\xfe"
"""Divides an input into frames or batches. Their lengths and checksums are computed, not guessed."""


@attrs.frozen
class Parser:
    read: Callable[[bytes, Path], object]
    """Takes an input and an empty directory."""
    errors: tuple[type[Exception], ...]
    """Its documented errors. Every other exception is a fault."""
    seeds: Callable[[], Iterable[bytes]]
    """Inputs that it accepts."""

    @property
    def name(self) -> str:
        return self.read.__name__

    def accepts(self, data: bytes, directory: Path) -> bool:
        """False: one of its own errors. The directory is empty again afterwards."""
        try:
            self.read(data, directory)
        except self.errors as error:
            str(error).encode(errors="backslashreplace")
            return False
        finally:
            for path in directory.iterdir():
                path.unlink()
        return True


@attrs.frozen
class Target:
    """The first byte of a fuzzer's input selects the parser."""

    parsers: tuple[Parser, ...]
    sources: tuple[str, ...]
    """The paths whose coverage guides the fuzzer, as prefixes."""
    mutate: Callable[[bytes, random.Random], bytes | None] | None = None
    """Changes a fuzzer's input and keeps its structure. None: it has no such structure."""

    def parser(self, name: str) -> Parser:
        return {parser.name: parser for parser in self.parsers}[name]


def load(name: str) -> Target:
    return importlib.import_module(f"tests.fuzz.targets.{name}").TARGET


def outcome(read: Callable[[], object], *errors: type[Exception]) -> object:
    """The result, or the class of the error. A fast path and the general codec must agree on it."""
    try:
        return read()
    except errors as error:
        return type(error)
