"""Caches, in the test process, what a real command computes once and the tests would compute thousands of times."""

import contextlib
import functools
import hashlib
from collections.abc import Iterator
from unittest import mock


@contextlib.contextmanager
def caching() -> Iterator[None]:
    """Keeps the parser of each command, and derived keys, which are slow on purpose."""
    from quorate.cli import app  # conftest.py must first choose frozen values
    from quorate.cli.terminal.lazy import Entry

    with (
        mock.patch.object(app, "root", functools.cache(app.root)),
        mock.patch.object(Entry, "load", functools.cache(Entry.load)),
        mock.patch.object(hashlib, "pbkdf2_hmac", functools.lru_cache(4096)(hashlib.pbkdf2_hmac)),
    ):
        yield
