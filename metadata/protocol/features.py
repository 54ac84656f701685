"""The UpdateFeatures request and response, which change the cluster's finalized feature levels."""

import struct
from collections.abc import Mapping
from itertools import islice
from typing import ClassVar, Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.own_tags import own_tag

_ID_AND_VALUE: Final = struct.Struct("!ii")
_MAX_BROKERS: Final = 10_000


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
    brokers_min_isr: bytes = own_tag(10_000, "bytes", default=b"")
    """Each broker's static min.insync.replicas, because a controller cannot see broker configuration files."""

    def response_type(self) -> "type[UpdateFeaturesResponse]":
        return UpdateFeaturesResponse


def pack_min_isr(by_broker: Mapping[int, int]) -> bytes:
    """The value of `UpdateFeaturesRequest.brokers_min_isr`."""
    return b"".join(_ID_AND_VALUE.pack(*pair) for pair in islice(by_broker.items(), _MAX_BROKERS))


def unpack_min_isr(data: bytes) -> dict[int, int]:
    """The values by broker id; none if `pack_min_isr` cannot have written these bytes."""
    count, rest = divmod(len(data), _ID_AND_VALUE.size)
    return {} if rest or count > _MAX_BROKERS else dict(_ID_AND_VALUE.iter_unpack(data))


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
