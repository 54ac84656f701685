"""The response to DescribeClientQuotas (pure; KIP-546)."""

import enum
from collections.abc import Collection
from typing import Final

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.settings import QuotaKey
from quorate.metadata.protocol.quotas import (
    ComponentData,
    DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
    DescribedEntry,
    EntityData,
    ValueData,
)

_TYPES: Final = ("user", "client-id", "ip")


class _Match(enum.IntEnum):
    EXACT = 0
    DEFAULT = 1
    SPECIFIED = 2
    """Any name, including the default."""


def client_quotas_response(
    image: MetadataImage, request: DescribeClientQuotasRequest
) -> DescribeClientQuotasResponse:
    """The entities that match every component; with `strict`, only those without further parts.

    Raises:
        RequestRejected: INVALID_REQUEST, UNSUPPORTED_VERSION (Kafka's code for an entity type that it does not know).
    """
    components = _checked(request.components)
    candidates = quota_candidates(image, request)
    matching = (entity for entity in candidates if _satisfies(entity, components, strict=request.strict))
    entries = tuple(
        DescribedEntry(
            entity=tuple(EntityData(entity_type=kind, entity_name=name) for kind, name in entity),
            values=tuple(ValueData(key=key, value=quotas[key]) for key in sorted(quotas)),
        )
        for entity, quotas in image.quotas.entities(matching)
    )
    return DescribeClientQuotasResponse(entries=entries)


def quota_candidates(image: MetadataImage, request: DescribeClientQuotasRequest) -> Collection[QuotaKey]:
    """Returns the entities that the response visits, without visiting them."""
    named = (part for part in request.components[: len(_TYPES)] if part.match_type != _Match.SPECIFIED)
    return image.quotas.candidates((part.entity_type, part.match) for part in named)


def _checked(components: tuple[ComponentData, ...]) -> dict[str, ComponentData]:
    by_type: dict[str, ComponentData] = {}
    for component in components:
        if not component.entity_type:
            raise RequestRejected(ErrorCode.invalid_request, "Unexpected empty entity type.")
        if component.entity_type in by_type:
            raise RequestRejected(
                ErrorCode.invalid_request,
                f"Entity type {component.entity_type} cannot appear more than once in the filter.",
            )
        if component.entity_type not in _TYPES:
            raise RequestRejected(
                ErrorCode.unsupported_version,
                f"Unsupported entity type {component.entity_type}: quotas are for {', '.join(_TYPES)}.",
            )
        _check_match(component)
        by_type[component.entity_type] = component
    if "ip" in by_type and len(by_type) > 1:
        raise RequestRejected(
            ErrorCode.invalid_request,
            "Invalid entity filter component combination: ip must be the only type.",
        )
    return by_type


def _check_match(component: ComponentData) -> None:
    if component.match_type not in {kind.value for kind in _Match}:
        raise RequestRejected(
            ErrorCode.invalid_request,
            f"Unexpected match type {component.match_type}: 0 exact, 1 default, 2 specified.",
        )
    if (component.match_type == _Match.EXACT) != (component.match is not None):
        verb = "needs" if component.match_type == _Match.EXACT else "takes no"
        raise RequestRejected(
            ErrorCode.invalid_request,
            f"Match type {component.match_type} of {component.entity_type} {verb} name.",
        )


def _satisfies(entity: QuotaKey, components: dict[str, ComponentData], *, strict: bool) -> bool:
    parts = dict(entity)
    if strict and len(parts) != len(components):
        return False
    for kind, component in components.items():
        if kind not in parts:
            return False
        if component.match_type != _Match.SPECIFIED and parts[kind] != component.match:
            return False
    return True
