"""Writes and reads the checksummed files that operators copy between hosts in a migration or recovery, such as a
broker's replica inventory. Each is one JSON object:

    {"quorate_inventory": 1, "sha256": …, "content": {…}}

The SHA-256 covers the content, so a file that was damaged or edited is refused. No file has a password. Ids are in
Kafka's text form. Equal values give equal bytes.
"""

import hashlib
import json
import pathlib
from collections.abc import Hashable
from typing import Any, Final, cast

from quorate.disks.kafka_disks.typed_json import Mismatch, MissingMember, decoder, plain
from quorate.metadata.bounded_json import check_readable, read_json
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles, replace_file
from quorate.metadata.path_checks import is_file

FINISH_WITH_OLD_RELEASE: Final = "finish or revert this migration with Quorate 0.8.0"
"""The remedy for a migration that a release before 0.4.0 began. Its files lack values that later steps need."""

_VERSION: Final = 1


def content_digest(value: object) -> str:
    """Returns the SHA-256 that the value's file would contain. A manifest's digest identifies a conversion."""
    return hashlib.sha256(_canonical(value)).hexdigest()


def _canonical(value: Any) -> bytes:
    return json.dumps(value, default=plain, sort_keys=True, separators=(",", ":")).encode()


def write_checked(path: pathlib.Path, noun: str, value: object) -> None:
    """Writes a value with its checksum, replacing the file atomically. `noun` names the kind of file."""
    content = _canonical(value)
    head = f'{{"quorate_{noun}": {_VERSION}, "sha256": "{hashlib.sha256(content).hexdigest()}", "content":\n'
    data = head.encode() + content + b"}\n"
    check_readable(path, data, f"reduce the number of partitions that the {noun} covers")
    replace_file(RealFiles(), path.absolute(), data)


def has_file_header(path: pathlib.Path, noun: str) -> bool:
    """Tells whether the path is a file that begins like one of this kind."""
    if not is_file(path):
        return False
    beginning = f'{{"quorate_{noun}"'.encode()
    with path.open("rb") as file:
        return file.read(len(beginning)) == beginning


def read_checked[T](path: pathlib.Path, noun: str, kind: type[T], command: str) -> T:
    """Reads a file, and raises `Refused` unless it is intact and of this kind. `command` writes such files."""
    try:
        decoded: T = decoder(cast(Hashable, kind))(_content(read_json(path), noun))
    except OSError as error:
        raise invalid_file(path, noun, command, error.strerror or str(error)) from None
    except MissingMember as error:  # the checksum is right, so it was written that way
        raise Refused(
            f"An earlier release of Quorate wrote this {noun}.",
            where=str(path),
            why=f"content{error.json_path}: {error.why}",
            remedy=FINISH_WITH_OLD_RELEASE,
        ) from None
    except Mismatch as error:
        location = f"content{error.json_path}: " if error.json_path else ""
        raise invalid_file(path, noun, command, location + error.why) from None
    except (ValueError, RecursionError) as error:
        raise invalid_file(path, noun, command, f"it is not JSON, or it is truncated ({error})") from None
    return decoded


def _content(document: Any, noun: str) -> Any:
    """Verifies a file's kind, format version and checksum, and returns its content."""
    head = f"quorate_{noun}"
    if type(document) is not dict or head not in document:
        raise Mismatch(f'it is another kind of file: it has no member "{head}"')
    if type(document[head]) is not int or document[head] != _VERSION:
        raise Mismatch(f"it has format {document[head]!r:.20}, and this release reads {_VERSION}")
    if document.keys() != {head, "sha256", "content"}:
        raise Mismatch(f"its members are not {head}, sha256 and content")
    if hashlib.sha256(_canonical(document["content"])).hexdigest() != document["sha256"]:
        raise Mismatch("its SHA-256 does not match: it was damaged or edited")
    return document["content"]


def invalid_file(path: pathlib.Path, noun: str, command: str, why: str) -> Refused:
    return Refused(
        f"The {noun} cannot be read.",
        where=str(path),
        why=why,
        remedy=f"copy the file that `quorate {command}` wrote; use one release on all hosts",
    )
