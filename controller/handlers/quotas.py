"""AlterClientQuotas (KIP-546, KIP-612): quotas of users, client ids, both together, and addresses.

A value that is NaN, infinite, negative, zero or too large is INVALID_REQUEST for its entity alone.
"""

import math
from collections import Counter
from collections.abc import Mapping
from typing import Final

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult, reject
from quorate.metadata.configs.java_values import is_address
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.settings import QuotaKey
from quorate.metadata.protocol.quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasResponse,
    AlteredEntry,
    AlteredEntryResult,
    EntityData,
    OpData,
)
from quorate.metadata.records import AnyDataRecord, ClientQuotaRecord, QuotaEntity

USER: Final = "user"
CLIENT_ID: Final = "client-id"
IP: Final = "ip"
_COMBINATIONS: Final = ({USER}, {CLIENT_ID}, {USER, CLIENT_ID}, {IP})
_WHOLE: Final = True
_FRACTION: Final = False
_CLIENT_QUOTAS: Final[Mapping[str, bool]] = {
    "producer_byte_rate": _WHOLE,
    "consumer_byte_rate": _WHOLE,
    "request_percentage": _FRACTION,
    "controller_mutation_rate": _FRACTION,
}
_IP_QUOTAS: Final[Mapping[str, bool]] = {"connection_creation_rate": _WHOLE}
_MAX_VALUES: Final = {
    "producer_byte_rate": 2**63,
    "consumer_byte_rate": 2**63,
    "connection_creation_rate": 2**31 - 1,
}
"""The ranges of the types that Kafka brokers use for quotas: a long (rounded up to the next double) or an int."""


def alter_client_quotas(
    context: Context, request: AlterClientQuotasRequest
) -> ControllerResult[AlterClientQuotasResponse]:
    """Changes the quotas of each valid entity; duplicate entities are all rejected."""
    counts = Counter(_key(entry.entity) for entry in request.entries)
    records: list[AnyDataRecord] = []
    results = []
    for entry in request.entries:
        try:
            if counts[_key(entry.entity)] > 1:
                reject(
                    ErrorCode.invalid_request,
                    f"The entity {_describe_entity(entry.entity)} is named twice in this request.",
                )
            added = _changes(context, entry)
        except RequestRejected as rejection:
            results.append(
                AlteredEntryResult(
                    error_code=rejection.code, error_message=rejection.message, entity=entry.entity
                )
            )
            continue
        context.check_record_limit(records, len(added), "this change of quotas")
        records += added
        results.append(AlteredEntryResult(entity=entry.entity))
    return ControllerResult(
        () if request.validate_only else records, AlterClientQuotasResponse(entries=tuple(results))
    )


def _key(entity: tuple[EntityData, ...]) -> QuotaKey:
    return tuple(sorted({(part.entity_type, part.entity_name) for part in entity}, key=repr))


def _changes(context: Context, entry: AlteredEntry) -> list[AnyDataRecord]:
    allowed = _check_entity(entry.entity)
    entity = tuple(
        QuotaEntity(entity_type=part.entity_type, entity_name=part.entity_name) for part in entry.entity
    )
    current = context.image.quotas.of(
        tuple(sorted((part.entity_type, part.entity_name) for part in entry.entity))
    )
    address = entry.entity[0].entity_name if allowed is _IP_QUOTAS else None
    # A stored quota can be removed whatever its address is: an earlier release or Kafka accepted it.
    if address is not None and not (current and all(op.remove for op in entry.ops)):
        _check_address(address)
    seen: set[str] = set()
    records: list[AnyDataRecord] = []
    for op in entry.ops:
        if op.key in seen:
            reject(
                ErrorCode.invalid_request,
                f"The quota {op.key} is changed twice for {_describe_entity(entry.entity)}.",
            )
        seen.add(op.key)
        if not op.remove:
            _check_value(op, allowed, entry.entity)
        if current.get(op.key) != (None if op.remove else op.value):
            records.append(
                ClientQuotaRecord(
                    entity=entity, key=op.key, value=0.0 if op.remove else op.value, remove=op.remove
                )
            )
    return records


def _check_entity(entity: tuple[EntityData, ...]) -> Mapping[str, bool]:
    """Validates an entity. Returns the quotas that it may have, and whether each must be a whole number.

    Raises:
        RequestRejected: INVALID_REQUEST.
    """
    types = [part.entity_type for part in entity]
    if len(set(types)) < len(types) or set(types) not in _COMBINATIONS:
        reject(
            ErrorCode.invalid_request,
            f"Invalid entity {_describe_entity(entity)}: quotas are for a user, a client-id, "
            "a user with a client-id, or an ip.",
        )
    for part in entity:
        if part.entity_name == "":
            reject(
                ErrorCode.invalid_request,
                f"Empty {part.entity_type}: omit the name to set the default quota.",
            )
    return _IP_QUOTAS if types == [IP] else _CLIENT_QUOTAS


def _check_address(text: str) -> None:
    """Accepts IP addresses only. Kafka's controller also resolves host names, which pure code cannot."""
    if not is_address(text):
        advice = (
            "Omit the zone after %: a broker may lack it." if "%" in text else "Host names are not resolved."
        )
        reject(ErrorCode.invalid_request, f"{text!r} is not a valid IP address. {advice}")


def _check_value(op: OpData, allowed: Mapping[str, bool], entity: tuple[EntityData, ...]) -> None:
    is_integer = allowed.get(op.key)
    if is_integer is None:
        reject(
            ErrorCode.invalid_request,
            f"Invalid configuration key {op.key} for {_describe_entity(entity)}: "
            f"the valid keys are {', '.join(allowed)}.",
        )
    if not math.isfinite(op.value) or op.value <= 0:
        reject(ErrorCode.invalid_request, f"Quota {op.key} must be greater than 0, and is {op.value}.")
    if is_integer and op.value != math.floor(op.value):
        reject(ErrorCode.invalid_request, f"Quota {op.key} must be a whole number, and is {op.value}.")
    if op.value > _MAX_VALUES.get(op.key, math.inf):
        reject(
            ErrorCode.invalid_request,
            f"Quota {op.key} must be at most {_MAX_VALUES[op.key]}, and is {op.value}.",
        )


def _describe_entity(entity: tuple[EntityData, ...]) -> str:
    parts = (
        f"{part.entity_type} {'default' if part.entity_name is None else repr(part.entity_name)}"
        for part in entity
    )
    return ", ".join(parts) or "(nothing)"
