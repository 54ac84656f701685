"""Requests and responses that describe and alter configs.

Names and meaning are those of Kafka's message definitions (KIP-133, KIP-226, KIP-339). The numbers for
resource types, operations, sources and types are Kafka's; `configs.codes` names them.
"""

from typing import ClassVar

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.values import value_class


@value_class(kw_only=True)
class IncrementalAlterableConfig:
    name: str
    config_operation: int
    value: str | None = attrs.field(default=None, repr=False)


@value_class(kw_only=True)
class IncrementalAlterConfigsResource:
    resource_type: int
    resource_name: str
    configs: tuple[IncrementalAlterableConfig, ...] = ()


@value_class(kw_only=True)
class IncrementalAlterConfigsRequest:
    api_key: ClassVar[int] = 44

    resources: tuple[IncrementalAlterConfigsResource, ...] = ()
    validate_only: bool = False

    def response_type(self) -> type[IncrementalAlterConfigsResponse]:
        return IncrementalAlterConfigsResponse


@value_class
class AlterConfigsResourceResponse:
    error_code: ErrorCode = attrs.field(default=ErrorCode.none, kw_only=True)
    error_message: str | None = attrs.field(default=None, kw_only=True)
    resource_type: int
    resource_name: str


@value_class
class IncrementalAlterConfigsResponse:
    api_key: ClassVar[int] = 44

    throttle_time_ms: int = attrs.field(default=0, kw_only=True)
    responses: tuple[AlterConfigsResourceResponse, ...] = ()


@attrs.frozen(kw_only=True)
class AlterableConfig:
    name: str
    value: str | None = attrs.field(default=None, repr=False)


@attrs.frozen(kw_only=True)
class AlterConfigsResource:
    resource_type: int
    resource_name: str
    configs: tuple[AlterableConfig, ...] = ()


@attrs.frozen(kw_only=True)
class AlterConfigsRequest:
    api_key: ClassVar[int] = 33

    resources: tuple[AlterConfigsResource, ...] = ()
    validate_only: bool = False


@attrs.frozen(kw_only=True)
class AlterConfigsResponse:
    api_key: ClassVar[int] = 33

    throttle_time_ms: int = 0
    responses: tuple[AlterConfigsResourceResponse, ...] = ()


@attrs.frozen(kw_only=True)
class DescribeConfigsResource:
    resource_type: int
    resource_name: str
    configuration_keys: tuple[str, ...] | None = None


@attrs.frozen(kw_only=True)
class DescribeConfigsRequest:
    api_key: ClassVar[int] = 32

    resources: tuple[DescribeConfigsResource, ...] = ()
    include_synonyms: bool = False
    include_documentation: bool = False

    def response_type(self) -> type[DescribeConfigsResponse]:
        return DescribeConfigsResponse


@attrs.frozen(kw_only=True)
class DescribeConfigsSynonym:
    name: str
    value: str | None = None
    source: int


@attrs.frozen(kw_only=True)
class DescribeConfigsResourceResult:
    name: str
    value: str | None = None
    read_only: bool
    config_source: int = -1
    is_sensitive: bool
    synonyms: tuple[DescribeConfigsSynonym, ...] = ()
    config_type: int = 0
    documentation: str | None = None


@attrs.frozen(kw_only=True)
class DescribeConfigsResult:
    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    resource_type: int
    resource_name: str
    configs: tuple[DescribeConfigsResourceResult, ...] = ()


@attrs.frozen(kw_only=True)
class DescribeConfigsResponse:
    api_key: ClassVar[int] = 32

    throttle_time_ms: int = 0
    results: tuple[DescribeConfigsResult, ...] = ()


@attrs.frozen(kw_only=True)
class ListConfigResourcesRequest:
    """Lists the resources that can have configs (KIP-714, KIP-1142)."""

    api_key: ClassVar[int] = 74

    resource_types: tuple[int, ...] = (16,)
    """The types to list, or empty for all. Version 0 lacks this field, and lists client metrics."""

    def response_type(self) -> type[ListConfigResourcesResponse]:
        return ListConfigResourcesResponse


@attrs.frozen(kw_only=True)
class ConfigResource:
    resource_name: str
    resource_type: int = 16


@attrs.frozen(kw_only=True)
class ListConfigResourcesResponse:
    api_key: ClassVar[int] = 74

    throttle_time_ms: int = 0
    error_code: ErrorCode = ErrorCode.none
    config_resources: tuple[ConfigResource, ...] = ()
