"""Helpers for all znode formats: they read and write JSON objects, and check the types of their members."""

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any, Final, NoReturn

INT32_MAX: Final = 2**31 - 1
INT32_MIN: Final = -(2**31)
INT64_MAX: Final = 2**63 - 1
INT64_MIN: Final = -(2**63)

_DECIMAL = re.compile(r"-?[0-9]{1,19}")
_NULL: Final[Mapping[str, Any]] = {}
_OUTLINES: Final[Mapping[type, str]] = {str: '"…"', list: "[…]", dict: "{…}"}


class ZnodeFormatError(Exception):
    """Invalid data in a znode. `code` is the kind of error."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code: Final = code


def decoded(data: bytes | None) -> Mapping[str, Any]:
    """The JSON object in a znode.

    Raises:
        ZnodeFormatError: null or empty data, no UTF-8, no JSON, no object.
    """
    if data is None:
        raise ZnodeFormatError("no-data", "it has no data")
    try:
        value = json.loads(data.decode(), parse_constant=_no_constant)
    except UnicodeDecodeError:
        raise ZnodeFormatError("not-json", "its data is not UTF-8") from None
    except (ValueError, RecursionError) as error:
        raise ZnodeFormatError(
            "not-json", f"its data is not valid JSON ({error})" if data else "its data is empty"
        ) from None
    if not isinstance(value, dict):
        raise ZnodeFormatError("not-json", f"its data is JSON, but not an object: {_outline(value)}")
    if b"\\u" in data and _has_lone_surrogate(value):
        raise ZnodeFormatError("not-json", "a string in its JSON contains a lone surrogate")
    return value


def _has_lone_surrogate(value: Any) -> bool:
    """Whether a string in the value has a lone surrogate. JSON can escape one, but no record or znode can hold it."""
    try:
        json.dumps(value, ensure_ascii=False).encode()
    except UnicodeEncodeError:
        return True
    return False


def encoded(members: Mapping[str, Any]) -> bytes:
    """A JSON object as Jackson writes it: no blanks, UTF-8, members in the order given."""
    return json.dumps(members, separators=(",", ":"), ensure_ascii=False).encode()


def version_of(members: Mapping[str, Any], lowest: int, highest: int) -> int:
    """Returns the member `version`. Raises ZnodeFormatError if it is missing or outside the range."""
    version = integer(members, "version")
    if not lowest <= version <= highest:
        supported = f"{lowest}" if lowest == highest else f"{lowest} to {highest}"
        raise ZnodeFormatError("unknown-version", f"its version is {version}; supported: {supported}")
    return version


def integer(members: Mapping[str, Any], name: str, default: int | None = None) -> int:
    """A member that is a 32-bit number.

    Raises:
        ZnodeFormatError: missing without a default, or something else.
    """
    return _integer(members, name, default, INT32_MIN, INT32_MAX)


def long(members: Mapping[str, Any], name: str) -> int:
    """A member that is a 64-bit number.

    Raises:
        ZnodeFormatError: missing, or something else.
    """
    return _integer(members, name, None, INT64_MIN, INT64_MAX)


def _integer(members: Mapping[str, Any], name: str, default: int | None, low: int, high: int) -> int:
    value = members.get(name, default)
    if type(value) is not int or not low <= value <= high:
        raise_wrong_member(name, members, f"an integer from {low} to {high}")
    return value


def text(members: Mapping[str, Any], name: str) -> str:
    """A member that is a string.

    Raises:
        ZnodeFormatError: missing, or something else.
    """
    value = members.get(name)
    if not isinstance(value, str):
        raise_wrong_member(name, members, "a string")
    return value


def texts(members: Mapping[str, Any], name: str) -> tuple[str, ...]:
    """A member that is a list of strings.

    Raises:
        ZnodeFormatError: missing, or something else.
    """
    value = members.get(name)
    if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
        raise_wrong_member(name, members, "a list of strings")
    return tuple(value)


def objects(members: Mapping[str, Any], name: str) -> Sequence[Mapping[str, Any]]:
    """A member that is a list of objects.

    Raises:
        ZnodeFormatError: missing, or something else.
    """
    value = members.get(name)
    if not isinstance(value, list) or not all(isinstance(item, dict) for item in value):
        raise_wrong_member(name, members, "a list of objects")
    return value


def submap(members: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    """A member that is an object; missing or null: an empty one.

    Raises:
        ZnodeFormatError: something else.
    """
    value = members.get(name)
    if value is None:
        return _NULL
    if not isinstance(value, dict):
        raise_wrong_member(name, members, "an object")
    return value


def brokers(value: Any, where: str) -> tuple[int, ...]:
    """A list of broker ids.

    Raises:
        ZnodeFormatError: something else.
    """
    if not isinstance(value, list) or not all(type(i) is int and INT32_MIN <= i <= INT32_MAX for i in value):
        raise ZnodeFormatError("wrong-type", f"{where} is not a list of broker ids: {_shown(value)}")
    return tuple(value)


def decimal(value: str, where: str, high: int = INT64_MAX) -> int:
    """An integer in text form.

    Raises:
        ZnodeFormatError: something else.
    """
    if not _DECIMAL.fullmatch(value) or not -high - 1 <= int(value) <= high:
        raise ZnodeFormatError("not-a-number", f"{where} is not an integer: {value!r}")
    return int(value)


def raise_wrong_member(name: str, members: Mapping[str, Any], expected: str) -> NoReturn:
    """Raises the ZnodeFormatError for a member that is missing or has the wrong type."""
    if name not in members:
        raise ZnodeFormatError("missing-member", f"it lacks the member {name!r}, which must be {expected}")
    raise ZnodeFormatError("wrong-type", f"its member {name!r} is not {expected}: {_outline(members[name])}")


def _outline(value: object) -> str:
    """Shows a value without the content of a string, a list or an object, which may be a secret."""
    return _OUTLINES.get(type(value)) or _shown(value)


def _shown(value: object) -> str:
    shown = json.dumps(value, ensure_ascii=False, default=str)
    return shown if len(shown) <= 80 else shown[:77] + "..."


def _no_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON number")
