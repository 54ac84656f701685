"""Tells what is at a path, and raises `OSError` if that cannot be known (shell).

The methods of `pathlib.Path` return False after any error, so a directory that may not be read, or one on a failing
disk, would look as if it did not exist.
"""

import errno
import pathlib
import stat
from typing import Final

_NOTHING_THERE: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP)


def exists(path: pathlib.Path) -> bool:
    return _mode(path) is not None


def is_dir(path: pathlib.Path) -> bool:
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: pathlib.Path) -> bool:
    return stat.S_ISREG(_mode(path) or 0)


def _mode(path: pathlib.Path) -> int | None:
    try:
        return path.stat().st_mode
    except ValueError:  # no file has such a name
        return None
    except OSError as error:
        if error.errno in _NOTHING_THERE:
            return None
        raise
