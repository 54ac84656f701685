"""The cases, each prepared and rehearsed on the host."""

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.metadata import system
from quorate.raft.log import segments
from tests.machine.commands import jobs, kafka_cases, migration_cases, quorate_cases
from tests.machine.commands.cases import Case

_CASES = (
    quorate_cases.Format,
    quorate_cases.RestoreController,
    quorate_cases.RestoreMember,
    quorate_cases.RecoverController,
    quorate_cases.RecoverControllerElsewhere,
    quorate_cases.RecoverMember,
    quorate_cases.SetAsideController,
    kafka_cases.SetAsideKafkaBroker,
    kafka_cases.TakeOver,
    kafka_cases.TakeOverAgain,
    kafka_cases.HandBack,
    kafka_cases.HandBackElsewhere,
    kafka_cases.ImportKraft,
    migration_cases.Convert,
    migration_cases.Prepare,
)


@pytest.fixture(params=_CASES, ids=lambda kind: kind.__name__)
def kind(request: pytest.FixtureRequest) -> type[Case]:
    return request.param


@pytest.fixture
def old_files(tmp_path: Path) -> Path:
    """The folder in which `case` keeps its old state."""
    return tmp_path / "old-files"


@pytest.fixture
def case(kind: type[Case], old_files: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Case]:
    """Its root is below /tmp, where the guest can create the same path."""
    monkeypatch.setattr(segments, "LogConfig", lambda: jobs.SMALL_LOG)
    monkeypatch.setattr(system, "fsync", lambda _: None)  # the host keeps its power
    with contextlib.ExitStack() as stack:
        stack.callback(os.umask, os.umask(jobs.UMASK))
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")), "disk")
        root.mkdir()
        prepared = kind(root)
        stack.enter_context(prepared.resources)
        prepared.rehearse(old_files)
        yield prepared
