"""Applies the APPEND and SUBTRACT operations of IncrementalAlterConfigs to comma-separated list values (KIP-339)."""

from quorate.metadata.configs.codes import ConfigType
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.configs.keys import key_for
from quorate.metadata.errors import ErrorCode, RequestRejected


def append_to_list(resource_type: int, name: str, current: str | None, additions: str) -> str:
    """Appends the members that the list lacks. An unset list starts as the key's default.

    Raises:
        RequestRejected: INVALID_CONFIG; the key is not a list.
    """
    members = _members(resource_type, name, current, "APPEND")
    present = set(members)
    return ",".join(
        [*members, *(member for member in dict.fromkeys(split_list(additions)) if member not in present)]
    )


def subtract_from_list(resource_type: int, name: str, current: str | None, removals: str) -> str:
    """Removes members from the list. Absent members are ignored.

    Raises:
        RequestRejected: INVALID_CONFIG; the key is not a list.
    """
    members = _members(resource_type, name, current, "SUBTRACT")
    removed = set(split_list(removals))
    return ",".join(member for member in members if member not in removed)


def _members(resource_type: int, name: str, current: str | None, operation: str) -> list[str]:
    key = key_for(resource_type, name)
    if key is None or key.type is not ConfigType.LIST:
        raise RequestRejected(
            ErrorCode.invalid_config,
            f"Can't {operation} to key {name} because its type is not LIST. Use SET with the whole value.",
        )
    text = key.default if current is None else current
    return split_list(text or "")
