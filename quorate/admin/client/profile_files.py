"""Finds and writes the files of profiles: NAME.properties or NAME.toml in the user's configuration directory."""

import difflib
import os
import pathlib
import re
from typing import Final

from quorate.admin.text.wording import first_names
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.files import FilesWithAccess, replace_file
from quorate.metadata.ownership import PRIVATE

CREATE_HINT: Final = "`quorate profiles create NAME --bootstrap HOST:PORT`"
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_SUFFIXES: Final = (".properties", ".toml")


def directory() -> pathlib.Path:
    """Returns the directory of the profiles. As XDG specifies, a relative XDG_CONFIG_HOME is ignored."""
    for base in (os.environ.get("XDG_CONFIG_HOME", ""), os.path.expanduser("~/.config")):
        if os.path.isabs(base):
            return pathlib.Path(base, "quorate", "profiles")
    raise Refused(
        "There is no directory for profiles.", remedy="set HOME or XDG_CONFIG_HOME to an absolute path"
    )


def names() -> list[str]:
    return sorted({path.stem for path in _all_files()})


def files_of(name: str) -> list[pathlib.Path]:
    """Returns a profile's files, of which there should be one. Raises `WrongUsage` for an invalid name."""
    if not _NAME.fullmatch(name):
        raise WrongUsage(
            "Invalid profile name.",
            why="a name has up to 64 ASCII letters, digits, dots, hyphens and underscores, and starts with a "
            "letter or digit",
            remedy="`quorate profiles list` shows the names; for the path of a file, use --command-config",
        )
    return [path for path in _all_files() if path.stem == name]


def existing_files(name: str) -> list[pathlib.Path]:
    """Returns a profile's files. Raises `WrongUsage` if it has none."""
    if paths := files_of(name):
        return paths
    known = {other.lower(): other for other in names()}
    similar = difflib.get_close_matches(name.lower(), known, n=1)
    raise WrongUsage(
        f"There is no profile named {name}.",
        where=str(directory()),
        why=f"the profiles are {first_names(names())}" if known else None,
        remedy=f"did you mean {known[similar[0]]}?" if similar else f"create it with {CREATE_HINT}",
    )


class _NewFiles(FilesWithAccess):
    """Fails if another command has created the profile meanwhile."""

    def rename(self, source: pathlib.Path, target: pathlib.Path) -> None:
        os.link(source, target)
        source.unlink()


def write(name: str, text: str, *, replace: bool) -> pathlib.Path:
    """Writes a profile atomically. At no time can another user read it.

    Raises:
        Refused: it exists, and `replace` is not set.
    """
    existing, path = files_of(name), directory() / f"{name}.properties"
    if existing and not replace:
        raise Refused(
            f"The profile {name} already exists.",
            where=str(existing[0]),
            remedy="edit the file, or add --replace to discard its settings",
        )
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    files = FilesWithAccess(PRIVATE) if replace else _NewFiles(PRIVATE)
    suffix = f".{os.getpid()}.tmp"
    try:
        replace_file(files, path, text.encode(), suffix=suffix)
    finally:
        path.with_name(path.name + suffix).unlink(missing_ok=True)
    for other_format in set(existing) - {path}:
        other_format.unlink()
    return path


def _all_files() -> list[pathlib.Path]:
    try:
        paths = sorted(directory().iterdir())
    except FileNotFoundError:
        return []
    except OSError as error:
        raise Refused(
            "The profiles cannot be read.",
            where=str(directory()),
            why=error.strerror,
            remedy="check that this is a directory, and that you own it",
        ) from error
    return [path for path in paths if path.suffix in _SUFFIXES and _NAME.fullmatch(path.stem)]
