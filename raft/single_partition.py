"""Checks that one of Kafka's Raft messages names the only topic and partition that a quorum has (pure)."""

from collections.abc import Sequence
from typing import TypeVar

from quorate.metadata.errors import ErrorCode, RemoteProtocolError, RequestRejected

_Item = TypeVar("_Item")


def only(items: Sequence[_Item]) -> _Item:
    if len(items) != 1:
        raise RequestRejected(
            ErrorCode.invalid_request,
            f"exactly one topic with one partition is served here, {len(items)} were asked for",
        )
    return items[0]


def only_response(items: Sequence[_Item]) -> _Item:
    if len(items) != 1:
        raise RemoteProtocolError(
            f"the request named one topic and partition, but the response has {len(items)}"
        )
    return items[0]


def check_name(name: str, expected: str) -> None:
    if name != expected:
        raise RequestRejected(ErrorCode.invalid_request, f"topic {name!r} is not {expected}")


def check_index(index: int) -> None:
    if index != 0:
        raise RequestRejected(
            ErrorCode.invalid_request, f"the metadata log has partition 0 only, not {index}"
        )
