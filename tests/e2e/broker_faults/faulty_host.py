"""Builds faulty_host.c, and makes the disks of a process that has loaded it hang or fail."""

import contextlib
import os
import pathlib
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager
from typing import Final

_SOURCE: Final = pathlib.Path(__file__).with_name("faulty_host.c")
_HEALTHY, _HANGS, _FAILS = b"-", b"h", b"f"


def build_library(directory: pathlib.Path) -> pathlib.Path:
    library = directory / "faulty_host.so"
    subprocess.run(["gcc", "-std=c23", "-shared", "-fPIC", "-O1", "-o", library, _SOURCE, "-ldl"], check=True)
    return library


class FaultyHost:
    """The host of one broker. Its disks stay as they are when the process restarts."""

    def __init__(self, library: pathlib.Path, home: pathlib.Path, mark: int) -> None:
        """A `mark` other than 0 needs a network namespace of its own."""
        self._state = home / "disks"
        self._state.write_bytes(_HEALTHY + b"\0")
        variables = {"DISKS": self._state, "MARK": mark}
        settings = (f"FAULTY_HOST_{name}={value}" for name, value in variables.items())
        self.launcher = ("env", f"LD_PRELOAD={library}", *settings)
        """The arguments that start a command on this host."""

    def hanging(self, prefix: pathlib.Path) -> AbstractContextManager[None]:
        """No write to a path with this prefix returns before the end of the block."""
        return self._with_state(_HANGS, prefix)

    def failing(self, prefix: pathlib.Path) -> AbstractContextManager[None]:
        """Each write to a path with this prefix fails with EIO, within the block."""
        return self._with_state(_FAILS, prefix)

    @contextlib.contextmanager
    def _with_state(self, state: bytes, prefix: pathlib.Path) -> Iterator[None]:
        with self._state.open("r+b", buffering=0) as file:
            os.pwrite(file.fileno(), bytes(prefix.resolve()) + b"\0", 1)
            os.pwrite(file.fileno(), state, 0)
            try:
                yield
            finally:
                os.pwrite(file.fileno(), _HEALTHY, 0)
