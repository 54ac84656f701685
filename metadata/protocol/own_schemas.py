"""Defines the wire schemas that kio, the library of Kafka message schemas, lacks: those of some Kafka 4.4 messages,
and of Quorate's own APIs. They are written in kio's format.

Quorate's API keys lie far above Kafka's, and are advertised only where they work. Clients skip unknown keys.
"""

import dataclasses
import uuid
from typing import ClassVar

from kio.schema.errors import ErrorCode
from kio.schema.request_header.v2.header import RequestHeader
from kio.schema.response_header.v1.header import ResponseHeader
from kio.static.constants import EntityType
from kio.static.primitive import i16, i32, i32Timedelta, i64


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class ApiVersionsRequest:
    __type__: ClassVar = EntityType.request
    __version__: ClassVar[i16] = i16(5)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(18)
    __header_schema__: ClassVar[type[RequestHeader]] = RequestHeader
    client_software_name: str = dataclasses.field(metadata={"kafka_type": "string"})
    client_software_version: str = dataclasses.field(metadata={"kafka_type": "string"})
    cluster_id: str | None = dataclasses.field(metadata={"kafka_type": "string"})
    node_id: i32 = dataclasses.field(metadata={"kafka_type": "int32"})


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class UnregisterControllerRequest:
    __type__: ClassVar = EntityType.request
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(94)
    __header_schema__: ClassVar[type[RequestHeader]] = RequestHeader
    controller_id: i32 = dataclasses.field(metadata={"kafka_type": "int32"})


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class UnregisterControllerResponse:
    __type__: ClassVar = EntityType.response
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(94)
    __header_schema__: ClassVar[type[ResponseHeader]] = ResponseHeader
    throttle_time: i32Timedelta = dataclasses.field(metadata={"kafka_type": "timedelta_i32"})
    error_code: ErrorCode = dataclasses.field(metadata={"kafka_type": "error_code"})
    error_message: str | None = dataclasses.field(metadata={"kafka_type": "string"})


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class SteerMigrationRequest:
    __type__: ClassVar = EntityType.request
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(20_000)
    __header_schema__: ClassVar[type[RequestHeader]] = RequestHeader
    step: str = dataclasses.field(metadata={"kafka_type": "string"})
    attempt: uuid.UUID | None = dataclasses.field(metadata={"kafka_type": "uuid"})
    forced: bool = dataclasses.field(metadata={"kafka_type": "bool"})
    validate_only: bool = dataclasses.field(metadata={"kafka_type": "bool"})
    accepted: str = dataclasses.field(metadata={"kafka_type": "string", "tag": 0}, default="")


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class SteerMigrationResponse:
    __type__: ClassVar = EntityType.response
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(20_000)
    __header_schema__: ClassVar[type[ResponseHeader]] = ResponseHeader
    error_code: ErrorCode = dataclasses.field(metadata={"kafka_type": "error_code"})
    error_message: str | None = dataclasses.field(metadata={"kafka_type": "string"})
    offset: i64 = dataclasses.field(metadata={"kafka_type": "int64"})
    status: str = dataclasses.field(metadata={"kafka_type": "string"})


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class ForwardRequest:
    __type__: ClassVar = EntityType.request
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(20_001)
    __header_schema__: ClassVar[type[RequestHeader]] = RequestHeader
    cluster_id: str = dataclasses.field(metadata={"kafka_type": "string"})
    epoch: i32 = dataclasses.field(metadata={"kafka_type": "int32"})
    data: bytes = dataclasses.field(metadata={"kafka_type": "bytes"})


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class ForwardResponse:
    __type__: ClassVar = EntityType.response
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(20_001)
    __header_schema__: ClassVar[type[ResponseHeader]] = ResponseHeader
    error_code: ErrorCode = dataclasses.field(metadata={"kafka_type": "error_code"})
    error_message: str | None = dataclasses.field(metadata={"kafka_type": "string"})
    data: bytes = dataclasses.field(metadata={"kafka_type": "bytes"})


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class DescribeMemberRequest:
    __type__: ClassVar = EntityType.request
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(20_002)
    __header_schema__: ClassVar[type[RequestHeader]] = RequestHeader
    member_id: i32 = dataclasses.field(metadata={"kafka_type": "int32"})


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class DescribeMemberResponse:
    __type__: ClassVar = EntityType.response
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(20_002)
    __header_schema__: ClassVar[type[ResponseHeader]] = ResponseHeader
    error_code: ErrorCode = dataclasses.field(metadata={"kafka_type": "error_code"})
    error_message: str | None = dataclasses.field(metadata={"kafka_type": "string"})
    member_id: i32 = dataclasses.field(metadata={"kafka_type": "int32"})
    cluster_id: str = dataclasses.field(metadata={"kafka_type": "string"})
    servers: str = dataclasses.field(metadata={"kafka_type": "string"})
    oldest_format: i16 = dataclasses.field(metadata={"kafka_type": "int16", "tag": 0}, default=i16(1))
    newest_format: i16 = dataclasses.field(metadata={"kafka_type": "int16", "tag": 1}, default=i16(1))
    successor_id: str = dataclasses.field(metadata={"kafka_type": "string", "tag": 2}, default="")
    stands_down: bool = dataclasses.field(metadata={"kafka_type": "bool", "tag": 3}, default=False)
    awaits_sender: bool = dataclasses.field(metadata={"kafka_type": "bool", "tag": 4}, default=False)


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class DescribeBootstrapRequest:
    __type__: ClassVar = EntityType.request
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(20_003)
    __header_schema__: ClassVar[type[RequestHeader]] = RequestHeader
    node_id: i32 = dataclasses.field(metadata={"kafka_type": "int32"})
    is_confirming: bool = dataclasses.field(metadata={"kafka_type": "bool"})


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class DescribeBootstrapResponse:
    __type__: ClassVar = EntityType.response
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(20_003)
    __header_schema__: ClassVar[type[ResponseHeader]] = ResponseHeader
    error_code: ErrorCode = dataclasses.field(metadata={"kafka_type": "error_code"})
    error_message: str | None = dataclasses.field(metadata={"kafka_type": "string"})
    state: i16 = dataclasses.field(metadata={"kafka_type": "int16"})
    node_id: i32 = dataclasses.field(metadata={"kafka_type": "int32"})
    directory_id: uuid.UUID | None = dataclasses.field(metadata={"kafka_type": "uuid"})
    quorum_name: str = dataclasses.field(metadata={"kafka_type": "string"})
    listed_voters: str = dataclasses.field(metadata={"kafka_type": "string"})
    initial_voters: str = dataclasses.field(metadata={"kafka_type": "string"})
    reason: str = dataclasses.field(metadata={"kafka_type": "string"})


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class MoveLeaderRequest:
    __type__: ClassVar = EntityType.request
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(20_004)
    __header_schema__: ClassVar[type[RequestHeader]] = RequestHeader
    cluster_id: str | None = dataclasses.field(metadata={"kafka_type": "string"})
    leader_epoch: i32 = dataclasses.field(metadata={"kafka_type": "int32"})
    target_id: i32 = dataclasses.field(metadata={"kafka_type": "int32"})
    validate_only: bool = dataclasses.field(metadata={"kafka_type": "bool"})
    expires_ms: i64 = dataclasses.field(metadata={"kafka_type": "int64"})


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class MoveLeaderResponse:
    __type__: ClassVar = EntityType.response
    __version__: ClassVar[i16] = i16(0)
    __flexible__: ClassVar[bool] = True
    __api_key__: ClassVar[i16] = i16(20_004)
    __header_schema__: ClassVar[type[ResponseHeader]] = ResponseHeader
    error_code: ErrorCode = dataclasses.field(metadata={"kafka_type": "error_code"})
    error_message: str | None = dataclasses.field(metadata={"kafka_type": "string"})
    time_ms: i64 = dataclasses.field(metadata={"kafka_type": "int64"})
