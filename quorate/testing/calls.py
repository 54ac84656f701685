"""Provides the helpers that `quorate.testing` clusters and ZooKeeper ensembles share: `ClusterError`, blocking
calls into their background thread, an empty data directory, and the conversion of settings to strings.
"""

import contextlib
import os
import pathlib
from collections.abc import Awaitable, Callable, Iterator, Mapping

import trio

from quorate.local.scratch import scratch_directory
from quorate.metadata.explained import ExplainedError
from quorate.metadata.path_checks import exists, is_file
from quorate.testing.isolation import call


class ClusterError(Exception):
    """The cluster could not do what the test asked for; the text says why."""


@contextlib.contextmanager
def as_cluster_error() -> Iterator[None]:
    try:
        yield
    except ExplainedError as error:
        raise ClusterError(error.text()) from None


def call_cluster[T](
    token: trio.lowlevel.TrioToken, function: Callable[..., Awaitable[T]], *arguments: object
) -> T:
    with as_cluster_error():
        try:
            return call(token, function, *arguments)
        except trio.RunFinishedError:
            raise ClusterError("The cluster has shut down: use it inside its `with` block.") from None


@contextlib.contextmanager
def unused_directory(directory: str | os.PathLike[str] | None) -> Iterator[pathlib.Path]:
    """Yields the given directory, which must be new or empty and is kept, or else a temporary one."""
    with contextlib.ExitStack() as stack:
        path = pathlib.Path(directory or stack.enter_context(scratch_directory("quorate-")))
        if exists(path) and (is_file(path) or any(path.iterdir())):
            raise ValueError(f"{path} is in use: `directory` must be new or empty.")
        yield path


def config_texts(config: Mapping[str, object]) -> dict[str, str]:
    return {
        key: str(value).lower() if isinstance(value, bool) else str(value) for key, value in config.items()
    }
