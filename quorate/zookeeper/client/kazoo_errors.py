"""Converts kazoo's exceptions and error results to `ZooKeeperError`."""

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any, Final

from kazoo.exceptions import (
    ConnectionClosedError,
    NoNodeError,
    RolledBackError,
    RuntimeInconsistency,
    ZookeeperError,
)
from kazoo.handlers.threading import KazooTimeoutError

from quorate.zookeeper.znodes import ErrorCode, MultiFailed, Op, ReadFailed, ZooKeeperError

_UNKNOWN_SESSION: Final = -12


@contextlib.contextmanager
def as_read_errors() -> Iterator[None]:
    """Marks a lost response as that of a read, so that nobody is told of a write that may have succeeded."""
    try:
        yield
    except ZooKeeperError as error:
        if error.outcome_unknown:
            raise ReadFailed(error.code, error.path) from None
        raise


def raise_first_error(ops: Sequence[Op], results: list[Any]) -> list[Any]:
    """Returns a multi's results, or raises the first error that kazoo has put among them.

    Raises:
        MultiFailed
    """
    for index, result in enumerate(results):
        if isinstance(result, Exception) and not isinstance(result, RolledBackError | RuntimeInconsistency):
            raise MultiFailed(_code(result), ops[index].path, index)
    if any(isinstance(result, Exception) for result in results):
        raise MultiFailed(ErrorCode.RUNTIME_INCONSISTENCY, ops[0].path, 0)
    return results


@contextlib.contextmanager
def translate_errors(path: str) -> Any:
    """Converts kazoo's exceptions in the block to a ZooKeeperError for `path`."""
    try:
        yield
    except KazooTimeoutError:
        raise ZooKeeperError(ErrorCode.OPERATION_TIMEOUT, path) from None
    except (ZookeeperError, NoNodeError) as e:
        raise ZooKeeperError(_code(e), path) from None
    except RuntimeError:  # a response to another request has come, and the connection is dropped
        raise ZooKeeperError(ErrorCode.CONNECTION_LOSS, path) from None
    except ValueError:  # kazoo's validation of paths
        raise ZooKeeperError(ErrorCode.BAD_ARGUMENTS, path) from None


def _code(error: Exception) -> ErrorCode:
    code = getattr(error, "code", 0)
    if isinstance(error, ConnectionClosedError) or code == _UNKNOWN_SESSION:
        return ErrorCode.SESSION_EXPIRED
    return known_code(code)


def known_code(code: int) -> ErrorCode:
    try:
        return ErrorCode(code)
    except ValueError:
        return ErrorCode.RUNTIME_INCONSISTENCY
