"""The audit log's file: when it cannot be opened, is not read, or is rotated."""

import contextlib
import json
import os
import pathlib

import pytest
import trio

from quorate.controller.audit import file as audit_file
from quorate.controller.audit.file import AuditFile
from quorate.raft.log.errors import StorageRefused
from quorate.server.log_sink import LogSink
from tests.rigs.waiting import until


def test_a_file_that_cannot_be_opened_is_refused_with_its_path(tmp_path: pathlib.Path) -> None:
    with pytest.raises(StorageRefused, match=r"missing/audit\.log"):
        AuditFile(tmp_path / "missing" / "audit.log", 1)


def test_a_pipe_that_is_not_read_costs_lines_which_are_counted_and_reported(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(LogSink, "dropped_in_process", 0)
    path = tmp_path / "pipe"
    os.mkfifo(path)
    with (
        open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader,
        contextlib.closing(AuditFile(path, 1)) as file,
    ):
        for _ in range(100):
            file.trail._write(json.dumps({"padding": "x" * 50_000}) + "\n")
        assert file.dropped > 0
        os.set_blocking(reader.fileno(), True)
        notice = next(document for document in map(json.loads, reader) if "dropped" in document)
        assert 0 < notice["dropped"] <= file.dropped
        reader.close()


async def test_lines_follow_a_rotation(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit_file, "_ROTATION_CHECK_S", 0.01)
    path = tmp_path / "audit.log"
    with contextlib.closing(AuditFile(path, 1)) as file:
        path.rename(tmp_path / "audit.log.1")

        async def reaches_new_file() -> bool:
            file.trail._write("{}\n")
            return path.exists() and path.stat().st_size > 0

        async with trio.open_nursery() as nursery:
            nursery.start_soon(file.follow_rotation)
            await until(reaches_new_file, "no line in the new file")
            nursery.cancel_scope.cancel()
    assert path.stat().st_mode & 0o777 == 0o600
