"""The UpdateFeatures request and response, which change the cluster's finalized feature levels."""

from typing import ClassVar

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.own_tags import own_tag


@attrs.frozen(kw_only=True)
class FeatureUpdateKey:
    feature: str
    max_version_level: int
    upgrade_type: int = 1


@attrs.frozen(kw_only=True)
class UpdateFeaturesRequest:
    api_key: ClassVar[int] = 57

    timeout_ms: int = 60000
    feature_updates: tuple[FeatureUpdateKey, ...] = ()
    validate_only: bool = False

    def response_type(self) -> type[UpdateFeaturesResponse]:
        return UpdateFeaturesResponse


@attrs.frozen(kw_only=True)
class UpdatableFeatureResult:
    feature: str
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None


@attrs.frozen(kw_only=True)
class UpdateFeaturesResponse:
    api_key: ClassVar[int] = 57

    throttle_time_ms: int = 0
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    results: tuple[UpdatableFeatureResult, ...] = ()
    min_isr_compared: bool = own_tag(10_000, "bool", default=False)
    """The update enables eligible leader replicas, and `warning` says if that lowers min.insync.replicas."""
    warning: str = own_tag(10_001, "string", default="")
