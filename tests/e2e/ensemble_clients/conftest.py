import contextlib
import functools
import itertools
import pathlib
import random
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import pytest

from quorate.network.ports import HeldPorts
from tests.e2e.ensemble_clients.members import Members, running
from tests.e2e.ensemble_clients.program import Program


@pytest.fixture
def members(tmp_path: pathlib.Path) -> Iterator[Members]:
    with running(tmp_path) as started:
        yield started


@pytest.fixture
def free_port() -> Iterator[Callable[[], int]]:
    """Reserves a port until the test ends."""
    with HeldPorts() as ports:
        yield functools.partial(ports.reserve, random.Random())


@pytest.fixture
def start(tmp_path: pathlib.Path) -> Iterator[Callable[..., Program]]:
    """Starts a program, by default in a new folder. It is killed when the test ends."""
    homes = (tmp_path / f"program-{number}" for number in itertools.count(1))
    with contextlib.ExitStack() as stack:

        def start_program(
            command: Sequence[object], home: pathlib.Path | None = None, **options: Any
        ) -> Program:
            program = Program(command, home or next(homes), **options)
            stack.callback(program.kill)
            return program

        yield start_program
