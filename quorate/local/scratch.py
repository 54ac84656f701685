"""Creates a local cluster's temporary directory, and removes it afterwards unless an error refers to it (shell)."""

import contextlib
import pathlib
import shutil
import tempfile
from collections.abc import Iterator

from quorate.admin.error_translation import as_explained


@contextlib.contextmanager
def scratch_directory(prefix: str) -> Iterator[pathlib.Path]:
    """Yields a temporary directory, and removes it afterwards unless the block fails with an error that names it."""
    directory = pathlib.Path(tempfile.mkdtemp(prefix=prefix))
    is_named = False
    try:
        yield directory
    except Exception as error:
        is_named = directory.name in as_explained(error).text()
        raise
    finally:
        if not is_named:
            shutil.rmtree(directory, ignore_errors=True)
