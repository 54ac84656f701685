"""Reads the SCRAM credentials in the `--add-config-file` of `quorate users`.

kafka-configs reads that file as Java properties, and earlier releases read it literally.
"""

import enum
import pathlib
from collections.abc import Iterable, Mapping
from typing import Final

from quorate.admin.text.scram_text import ScramText, user_credential
from quorate.metadata.command_errors import WrongUsage
from quorate.server.config import files
from quorate.server.config.settings import InvalidSettings, Text

_OPTION: Final = "--add-config-file"


class FileFormat(enum.StrEnum):
    LITERAL = "literal"
    JAVA = "java"


def read_credentials(path: pathlib.Path | None, file_format: FileFormat | None) -> list[ScramText]:
    """Reads the credentials in a file, if one is given.

    Without a format, the file must give the same credentials whether it is read as Java properties or literally.

    Raises:
        InvalidSettings, WrongUsage
    """
    if path is None:
        if file_format is not None:
            raise WrongUsage(f"--file-format needs {_OPTION}.")
        return []
    if file_format is FileFormat.JAVA:
        return _from_properties(files.read_as_kafka(path))
    content = files.read_text(path)
    try:
        in_java = _from_properties(files.parse_as_kafka(content, str(path)))
    except InvalidSettings, WrongUsage:
        in_java = []
    lines = (line.lstrip() for line in content.splitlines())
    try:
        literal = _from_lines(line for line in lines if line and not line.startswith("#"))
    except WrongUsage:
        if not in_java:
            raise
        why = "it uses Java's properties syntax, such as a continued line"
        raise WrongUsage(
            f"Invalid {_OPTION}.", where=str(path), why=why, remedy="use --file-format java"
        ) from None
    # The caller rejects a repeated mechanism.
    if file_format is None and list({text.mechanism: text for text in literal}.values()) != in_java:
        raise WrongUsage(
            f"The passwords in {_OPTION} are ambiguous.",
            where=str(path),
            why="kafka-configs would read other ones: it decodes backslash escapes, and reads Latin-1",
            remedy="add --file-format literal for the text as it is, or --file-format java to read it as Kafka does",
        )
    return literal


def _from_properties(texts: Mapping[str, Text]) -> list[ScramText]:
    return _from_lines(f"{key}={text.value}" for key, text in texts.items())


def _from_lines(lines: Iterable[str]) -> list[ScramText]:
    credentials = [user_credential(_OPTION, line, in_file=True) for line in lines]
    if not credentials:
        raise WrongUsage(
            f"Invalid {_OPTION}.",
            why="it has no credentials",
            remedy="add a line such as SCRAM-SHA-256=password=secret",
        )
    return credentials
