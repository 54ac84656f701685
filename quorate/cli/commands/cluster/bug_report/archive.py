"""Builds the report's ZIP file in memory, and writes it whole or not at all."""

import io
import json
import os
import pathlib
import tempfile
import zipfile
from typing import Any, Final

from quorate.disks.metadata_logs.backup_file import check_is_new
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles, replace_file

MAX_BYTES: Final = 128_000_000
"""The limit for all parts together, before compression."""
INDEX: Final = "report.json"


class Archive:
    """A ZIP file of JSON documents."""

    def __init__(self) -> None:
        self._buffer = io.BytesIO()
        self._zip = zipfile.ZipFile(self._buffer, "w", zipfile.ZIP_DEFLATED)
        self._room = MAX_BYTES

    def add(self, name: str, document: dict[str, Any]) -> bool:
        """Adds a document if it fits, and returns whether it did."""
        text = _text(document)
        if len(text) > self._room:
            return False
        self._room -= len(text)
        self._zip.writestr(name, text)
        return True

    def finish(self, index: dict[str, Any]) -> bytes:
        self._zip.writestr(INDEX, _text(index))
        self._zip.close()
        return self._buffer.getvalue()


def _text(document: dict[str, Any]) -> str:
    return json.dumps(document, indent=2) + "\n"


def check_can_create(path: pathlib.Path) -> None:
    """Raises `Refused` for a file that exists or cannot be created, so that nobody waits for a report in vain."""
    check_is_new(path)
    try:
        tempfile.TemporaryFile(dir=path.parent).close()
    except OSError as error:
        raise _cannot_write(path, error) from error


def create(path: pathlib.Path, content: bytes) -> None:
    """Creates the file atomically. Raises `Refused` if that fails, or if the file has appeared meanwhile."""
    try:
        with tempfile.TemporaryDirectory(dir=path.parent, prefix=".quorate-report-") as folder:
            whole = pathlib.Path(folder, "report")
            replace_file(RealFiles(), whole, content)
            try:
                os.link(whole, path)  # unlike a rename, it never replaces a file
            except FileExistsError:
                raise
            except OSError:  # some file systems have no hard links
                check_is_new(path)
                whole.rename(path)
    except OSError as error:
        raise _cannot_write(path, error) from error


def _cannot_write(path: pathlib.Path, error: OSError) -> Refused:
    return Refused(
        "Cannot write the report.",
        where=str(path),
        why=error.strerror,
        remedy="name a new file in a directory that you may write to, and that has room",
    )
