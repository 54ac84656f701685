"""Decides whether a write changes an item, and says so in the same words for ACLs, configs and quotas (pure).

The answer is the item's `changed` member in JSON. It compares the write with a value that was read just before it.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from quorate.metadata.configs.codes import AlterOperation
from quorate.metadata.configs.keys import key_for
from quorate.metadata.configs.lists import append_to_list, subtract_from_list
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.configs import IncrementalAlterableConfig
from quorate.metadata.protocol.quotas import OpData

type Changed = bool | None
"""Whether a write changes an item. None: the earlier value could not be read."""

type StoredConfigs = Mapping[str, str | None]
"""The configs that are set on a resource itself. None is a value that the node hides, such as a secret."""

_MAY_HAVE_BEEN_WRITTEN: Final = (ErrorCode.request_timed_out, ErrorCode.unknown_server_error)


def change_text(changed: Changed, *, dry_run: bool = False) -> str:
    if changed is None:
        return "could not read the earlier value"
    if not changed:
        return "unchanged"
    return "would change" if dry_run else "changed"


def alteration_text(what: str, changed: Changed, *, dry_run: bool) -> str:
    """Returns the sentence about an accepted write of `what`, such as "the configs of topic orders"."""
    verb = "Nothing to alter in" if changed is False else "Could alter" if dry_run else "Altered"
    return f"{verb} {what} ({change_text(changed, dry_run=dry_run)})."


def after_write(changed: Changed, code: ErrorCode) -> Changed:
    """Corrects the answer by the item's error code: a rejected write has changed nothing."""
    if code is ErrorCode.none:
        return changed
    return None if code in _MAY_HAVE_BEEN_WRITTEN and changed is not False else False


def quotas_change(earlier: Mapping[str, float] | None, ops: Iterable[OpData]) -> Changed:
    if earlier is None:
        return None
    return any(earlier.get(op.key) != (None if op.remove else op.value) for op in ops)


def configs_change(
    resource_type: int, earlier: StoredConfigs | None, writes: Iterable[IncrementalAlterableConfig]
) -> Changed:
    """Tells whether any of the writes changes a resource. Overriding an inherited value is a change, even if equal."""
    if earlier is None:
        return None
    answers = {_config_changes(resource_type, earlier, write) for write in writes}
    if True in answers:
        return True
    return None if None in answers else False


def _config_changes(resource_type: int, earlier: StoredConfigs, write: IncrementalAlterableConfig) -> Changed:
    if write.config_operation == AlterOperation.DELETE:
        return write.name in earlier
    if write.name not in earlier:
        return True
    old, new = earlier[write.name], write.value or ""
    if old is None:
        return None
    if write.config_operation != AlterOperation.SET:
        edit = append_to_list if write.config_operation == AlterOperation.APPEND else subtract_from_list
        try:
            new = edit(resource_type, write.name, old, new)
        except RequestRejected:  # not a list in the releases that are known here
            return None
    key = key_for(resource_type, write.name)
    spelling = str.strip if key is None else key.canonical  # nodes describe `0.50` as `0.5`
    return spelling(old) != spelling(new)
