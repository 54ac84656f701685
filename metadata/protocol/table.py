"""Lists the supported Kafka APIs, and encodes and decodes their request and response frames. Also enforces each
API's limit on list elements, and finds error codes and throttle times in responses.

The table has each API's versions and required permission. It omits the old versions that KIP-896 dropped. A node
advertises only the APIs that its service declares.

Headers are handled here, because their version depends on whether the message version is flexible. An ApiVersions
response always has header v0, so that a client can read it before it has negotiated versions (KIP-511).

Message classes are imported on first use, because a command needs only a dozen of the two hundred.
"""

import importlib
import struct
import typing
from collections.abc import Callable, Iterable, Mapping
from enum import Enum, auto
from functools import cache, cached_property, lru_cache
from typing import Any, Final

import attrs

from quorate.metadata.errors import ErrorCode, RemoteProtocolError, RequestRejected
from quorate.metadata.protocol import cluster, sizes
from quorate.metadata.protocol.api_names import api_name
from quorate.metadata.protocol.convert import message_plan, without_own_tags
from quorate.metadata.protocol.reading import (
    Read,
    Skimmed,
    message_reader,
    read_message,
    read_whole,
    skip_tags,
)
from quorate.metadata.protocol.writing import (
    Encoded,
    Write,
    message_writer,
    plan_writer,
    truncated_string,
    write_message,
    write_whole,
)
from quorate.metadata.values import value_class

API_VERSIONS: Final = cluster.ApiVersionsRequest.api_key


class Access(Enum):
    """The permission on the cluster that a request needs. Permissions on resources are checked later."""

    NOTHING = auto()
    PER_RESOURCE = auto()
    """The handler authorizes each topic or config in the request."""
    CLUSTER_ACTION = auto()
    """The permission for requests that only other nodes send."""
    DESCRIBE = auto()
    ALTER = auto()
    DESCRIBE_CONFIGS = auto()
    ALTER_CONFIGS = auto()


@attrs.frozen(kw_only=True)
class Api:
    """An API and its supported versions, both ends included."""

    key: int
    name: str
    family: str
    """The module that has its classes."""
    first: int
    last: int
    access: Access
    access_at_controllers: Access
    """The permission that controllers require. It differs only for DescribeCluster, which needs ALTER, as in Kafka."""
    forwardable: bool
    """Whether a broker may wrap it in an Envelope for the controller (KIP-590)."""
    reads: bool
    """Whether the request changes nothing, and so can be retried safely."""

    @cached_property
    def request(self) -> type:
        return self._class("Request")

    @cached_property
    def response(self) -> type:
        return self._class("Response")

    def _class(self, ending: str) -> type:
        message_class: type = getattr(
            importlib.import_module(f"quorate.metadata.protocol.{self.family}"), self.name + ending
        )
        return message_class

    def versions(self) -> cluster.ApiVersion:
        return cluster.ApiVersion(api_key=self.key, min_version=self.first, max_version=self.last)


def _row(
    key: int,
    family: str,
    name: str,
    first: int,
    last: int,
    access: Access,
    *,
    at_controllers: Access | None = None,
    forwardable: bool = False,
    reads: bool = False,
) -> Api:
    return Api(
        key=key,
        name=name,
        family=family,
        first=first,
        last=last,
        access=access,
        access_at_controllers=at_controllers or access,
        forwardable=forwardable,
        reads=reads,
    )


_ROWS: Final = (
    _row(1, "raft", "Fetch", 13, 18, Access.CLUSTER_ACTION, reads=True),
    _row(2, "offsets", "ListOffsets", 6, 7, Access.PER_RESOURCE, reads=True),
    _row(3, "cluster", "Metadata", 0, 13, Access.PER_RESOURCE, reads=True),
    _row(10, "coordinators", "FindCoordinator", 0, 6, Access.PER_RESOURCE, reads=True),
    _row(16, "groups", "ListGroups", 0, 5, Access.NOTHING, reads=True),
    _row(17, "sasl", "SaslHandshake", 0, 1, Access.NOTHING),
    _row(18, "cluster", "ApiVersions", 0, 5, Access.NOTHING, reads=True),
    _row(19, "topics", "CreateTopics", 2, 7, Access.PER_RESOURCE, forwardable=True),
    _row(20, "topics", "DeleteTopics", 1, 6, Access.PER_RESOURCE, forwardable=True),
    _row(22, "coordinators", "InitProducerId", 0, 5, Access.PER_RESOURCE, forwardable=True),
    _row(29, "acls", "DescribeAcls", 1, 3, Access.DESCRIBE, reads=True),
    _row(30, "acls", "CreateAcls", 1, 3, Access.ALTER, forwardable=True),
    _row(31, "acls", "DeleteAcls", 1, 3, Access.ALTER, forwardable=True),
    _row(32, "configs", "DescribeConfigs", 1, 4, Access.PER_RESOURCE, reads=True),
    _row(33, "configs", "AlterConfigs", 0, 2, Access.PER_RESOURCE, forwardable=True),
    _row(35, "log_dirs", "DescribeLogDirs", 1, 5, Access.DESCRIBE, reads=True),
    _row(36, "sasl", "SaslAuthenticate", 0, 2, Access.NOTHING),
    _row(37, "topics", "CreatePartitions", 0, 3, Access.PER_RESOURCE, forwardable=True),
    _row(38, "tokens", "CreateDelegationToken", 1, 3, Access.PER_RESOURCE, forwardable=True),
    _row(39, "tokens", "RenewDelegationToken", 1, 2, Access.NOTHING, forwardable=True),
    _row(40, "tokens", "ExpireDelegationToken", 1, 2, Access.NOTHING, forwardable=True),
    _row(41, "tokens", "DescribeDelegationToken", 1, 3, Access.PER_RESOURCE, reads=True),
    _row(43, "topics", "ElectLeaders", 0, 2, Access.ALTER, forwardable=True),
    _row(44, "configs", "IncrementalAlterConfigs", 0, 1, Access.PER_RESOURCE, forwardable=True),
    _row(45, "topics", "AlterPartitionReassignments", 0, 1, Access.ALTER, forwardable=True),
    _row(46, "topics", "ListPartitionReassignments", 0, 0, Access.DESCRIBE, forwardable=True, reads=True),
    _row(48, "quotas", "DescribeClientQuotas", 0, 1, Access.DESCRIBE_CONFIGS, reads=True),
    _row(49, "quotas", "AlterClientQuotas", 0, 1, Access.ALTER_CONFIGS, forwardable=True),
    _row(50, "credentials", "DescribeUserScramCredentials", 0, 0, Access.DESCRIBE, reads=True),
    _row(51, "credentials", "AlterUserScramCredentials", 0, 0, Access.ALTER, forwardable=True),
    _row(52, "raft", "Vote", 0, 2, Access.CLUSTER_ACTION),
    _row(53, "raft", "BeginQuorumEpoch", 0, 1, Access.CLUSTER_ACTION),
    _row(54, "raft", "EndQuorumEpoch", 0, 1, Access.CLUSTER_ACTION),
    _row(55, "raft", "DescribeQuorum", 0, 2, Access.DESCRIBE, forwardable=True, reads=True),
    _row(56, "brokers", "AlterPartition", 2, 3, Access.CLUSTER_ACTION),
    _row(57, "features", "UpdateFeatures", 0, 2, Access.ALTER, forwardable=True),
    _row(58, "envelope", "Envelope", 0, 0, Access.CLUSTER_ACTION),
    _row(59, "raft", "FetchSnapshot", 0, 1, Access.CLUSTER_ACTION, reads=True),
    _row(
        60,
        "cluster",
        "DescribeCluster",
        0,
        2,
        Access.PER_RESOURCE,
        at_controllers=Access.ALTER,
        reads=True,
    ),
    _row(62, "brokers", "BrokerRegistration", 0, 4, Access.CLUSTER_ACTION),
    _row(63, "brokers", "BrokerHeartbeat", 0, 2, Access.CLUSTER_ACTION),
    _row(64, "brokers", "UnregisterBroker", 0, 0, Access.ALTER, forwardable=True),
    _row(66, "coordinators", "ListTransactions", 0, 2, Access.NOTHING, reads=True),
    _row(67, "brokers", "AllocateProducerIds", 0, 0, Access.CLUSTER_ACTION),
    _row(70, "brokers", "ControllerRegistration", 0, 0, Access.CLUSTER_ACTION),
    _row(73, "brokers", "AssignReplicasToDirs", 0, 0, Access.CLUSTER_ACTION),
    _row(74, "configs", "ListConfigResources", 0, 1, Access.DESCRIBE_CONFIGS, reads=True),
    _row(75, "topics", "DescribeTopicPartitions", 0, 0, Access.PER_RESOURCE, reads=True),
    _row(80, "raft", "AddRaftVoter", 0, 1, Access.ALTER, forwardable=True),
    _row(81, "raft", "RemoveRaftVoter", 0, 0, Access.ALTER, forwardable=True),
    _row(82, "raft", "UpdateRaftVoter", 0, 0, Access.CLUSTER_ACTION),
    _row(94, "brokers", "UnregisterController", 0, 0, Access.ALTER, forwardable=True),
    _row(20000, "migration", "SteerMigration", 0, 0, Access.ALTER, forwardable=True),
    _row(20001, "ensemble", "Forward", 0, 0, Access.CLUSTER_ACTION),
    _row(20002, "ensemble", "DescribeMember", 0, 0, Access.CLUSTER_ACTION, reads=True),
    _row(20003, "bootstrap", "DescribeBootstrap", 0, 0, Access.CLUSTER_ACTION, reads=True),
    _row(20004, "leader_move", "MoveLeader", 0, 0, Access.ALTER),
)

APIS: Final[Mapping[int, Api]] = {row.key: row for row in _ROWS}
"""The supported APIs by key."""


@attrs.frozen(kw_only=True)
class RequestHeader:
    """The request header. The client chooses `client_id` freely, so it proves nothing about the client."""

    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None


@value_class
class RequestFrame:
    """A decoded request: header and body."""

    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None
    body: Any
    raft_message: Any = attrs.field(default=None, eq=False, kw_only=True)
    """The body as a Raft message, if the decoder has already created it."""
    elements: int = attrs.field(default=0, eq=False)
    """The number of list elements and tagged fields in the request, as `sizes` counts them."""


class UnsupportedRequest(RemoteProtocolError):
    """An unsupported API or version. Only the header was decoded."""

    def __init__(self, header: RequestHeader) -> None:
        api = APIS.get(header.api_key)
        api_description = (
            api_name(header.api_key) if api is None else f"{api.name} version {header.api_version}"
        )
        super().__init__(
            f"{api_description} is not supported; ApiVersions lists the supported APIs and versions"
        )
        self.header = header


_HEADER: Final = struct.Struct(">hhih")
_SIZE_AND_ID: Final = struct.Struct(">ii")


def decode_header(frame: bytes) -> tuple[RequestHeader, int]:
    """The request header, and the position of its tagged fields or body.

    Raises:
        RemoteProtocolError: the frame is too short.
    """
    key, version, correlation_id, client_id, end = _read_header(frame)
    return RequestHeader(
        api_key=key, api_version=version, correlation_id=correlation_id, client_id=client_id
    ), end


def _read_header(frame: bytes) -> tuple[int, int, int, str | None, int]:
    try:
        key, version, correlation_id, size = _HEADER.unpack_from(frame)
    except struct.error:
        frame_description = "an empty frame" if not frame else f"a frame of {len(frame)} bytes"
        raise RemoteProtocolError(
            f"{frame_description} is too short for a request: the header alone has {_HEADER.size} bytes"
        ) from None
    end = _HEADER.size + size if size > 0 else _HEADER.size
    client_id = None if size < 0 else frame[_HEADER.size : end].decode("utf-8", "replace")
    if end > len(frame):
        raise RemoteProtocolError(f"a client id of {size} bytes does not fit in a frame of {len(frame)}")
    return key, version, correlation_id, client_id, end


def prepare_codecs(*api_keys: int) -> None:
    """Builds the codecs of the newest versions now. Otherwise the first message of each API waits for that."""
    for api in map(APIS.__getitem__, api_keys):
        for kind, is_request in ((api.request, True), (api.response, False)):
            message_reader(kind, api.last, is_request)
            message_writer(kind, api.last, is_request)


def decode_request(frame: bytes | memoryview, max_elements: int | None = None) -> RequestFrame:
    """Decodes a request frame that has no length prefix. `max_elements` replaces the usual limit with a lower one.

    Raises:
        UnsupportedRequest: an API or a version that is not in the table.
        RemoteProtocolError: the bytes are not such a request, or too many elements.
    """
    data = frame if type(frame) is bytes else bytes(frame)
    key, version, correlation_id, client_id, position = _read_header(data)
    reader = _request_reader(key, version)
    if reader is None:
        raise UnsupportedRequest(decode_header(data)[0])
    request_class, is_flexible, read = reader
    elements = sizes.ElementCount(max_elements or sizes.max_elements(len(data)))
    if is_flexible:
        position = skip_tags(data, position, elements)
    body = read_whole(read, request_class, version, data, position, elements, lenient=True)
    return RequestFrame(key, version, correlation_id, client_id, body, elements.count)


@lru_cache(maxsize=1024)  # more than the table's versions; a client may send any two numbers
def _request_reader(key: int, version: int) -> tuple[type, bool, Read] | None:
    """The request's class, whether the version is flexible, and its reader; None if it is not supported."""
    api = APIS.get(key)
    if api is None or not api.first <= version <= api.last:
        return None
    is_flexible = _is_flexible(api.request, version, is_request=True)
    return api.request, is_flexible, message_reader(api.request, version, True)


_UNSPLITTABLE: Final = frozenset({"AlterPartition", "AssignReplicasToDirs"})
"""APIs exempt from the small element limit: a broker cannot split them, and would retry a rejected request forever."""
_RAFT_FAMILY: Final = "raft"


def check_elements(api_key: int, elements: int) -> None:
    """Checks a decoded request against the limit of its API, which bounds the work of its handler.

    Raises:
        RequestRejected: POLICY_VIOLATION for a write, as for too many records; otherwise INVALID_REQUEST.
    """
    if elements <= sizes.MAX_ELEMENTS_OF_SMALL_API:
        return
    api = APIS[api_key]
    if api.family == _RAFT_FAMILY or api.access is Access.CLUSTER_ACTION:
        if api.name not in _UNSPLITTABLE:
            raise RequestRejected(
                ErrorCode.invalid_request,
                f"{api.name} has {elements} list elements; the limit is {sizes.MAX_ELEMENTS_OF_SMALL_API}.",
            )
    elif not api.reads and elements > sizes.MAX_ELEMENTS_OF_WRITE:
        raise RequestRejected(
            ErrorCode.policy_violation,
            f"Unable to perform excessively large batch operation: it has {elements} list elements, one request may "
            f"have {sizes.MAX_ELEMENTS_OF_WRITE}. Nothing was changed. Split the request.",
        )


def timeout_of(request: Any) -> int | None:
    """The timeout that a request asks for, in ms. None: the server chooses.

    Clients send 0 or less for "do not wait", which means that Kafka in ZooKeeper mode responds early, never that it
    drops the write. So such a write is executed like one without a timeout, and the response has its outcome.
    """
    timeout_ms: int = getattr(request, "timeout_ms", 0)
    return timeout_ms if timeout_ms > 0 else None


def encode_request(value: Any, version: int, correlation_id: int, client_id: str | None) -> bytes:
    """Encodes a request as a frame, including its length prefix.

    A client id that is too long is truncated. A received one can be, because invalid bytes grow when they are replaced.

    Raises:
        UnencodableValue: this version cannot express it; a newer one might.
    """
    out = bytearray(_SIZE.size)
    name = None if client_id is None else truncated_string(client_id.encode())
    out += _HEADER.pack(value.api_key, version, correlation_id, -1 if name is None else len(name))
    out += name or b""
    value_class: type = type(value)
    if _is_flexible(value_class, version, is_request=True):
        out.append(0)
    write_message(out, version, value, is_request=True)
    _SIZE.pack_into(out, 0, len(out) - _SIZE.size)
    return bytes(out)


def encode_response(
    api_key: int,
    version: int,
    correlation_id: int,
    value: Any,
    max_bytes: int = sizes.MAX_RESPONSE_BYTES,
    own_tags: bool = True,
) -> bytes:
    """Encodes a response as a frame, including its length prefix. `own_tags` includes Quorate's own tagged fields.

    Raises:
        UnencodableValue: a value of the wrong shape. A field that the version lacks is left out.
        TooLongToWrite: its lists have more than `max_bytes`.
    """
    if api_key == API_VERSIONS:
        value = _readable_by(version, value)
    value_class: type = type(value)
    header_bytes, write = _response_writer(api_key, version, value_class, own_tags)
    out = bytearray(header_bytes)
    write_whole(write, out, version, value, max_bytes)
    _SIZE_AND_ID.pack_into(out, 0, len(out) - _SIZE.size, correlation_id)
    return bytes(out)


@cache
def _response_writer(api_key: int, version: int, value_class: type, own_tags: bool) -> tuple[int, Write]:
    """The size of the length and the header, whose tagged fields are one zero byte; and the writer of the body."""
    has_tags = api_key != API_VERSIONS and _is_flexible(APIS[api_key].response, version, is_request=False)
    plan = message_plan(value_class, version, is_request=False)
    return _SIZE_AND_ID.size + has_tags, plan_writer(plan if own_tags else without_own_tags(plan))


@cache
def response_has_own_tags(api_key: int, version: int) -> bool:
    """Whether this version of the response can have Quorate's own tagged fields."""
    plan = message_plan(APIS[api_key].response, version, is_request=False)
    return without_own_tags(plan) is not plan


_SIZE: Final = struct.Struct(">i")


def correlation_id_of(frame: bytes) -> int:
    """The correlation id of a response.

    Raises:
        RemoteProtocolError: too short for a response.
    """
    if len(frame) < _SIZE.size:
        raise RemoteProtocolError(f"a frame of {len(frame)} bytes is too short for a response")
    (correlation_id,) = _SIZE.unpack_from(frame)
    return int(correlation_id)


THROTTLED: Final = frozenset(
    key for key, api in APIS.items() if api.name in ("CreateTopics", "DeleteTopics", "CreatePartitions")
)
"""The APIs whose responses can throttle the client (KIP-599)."""


def throttle_ms_of(api_key: int, version: int, frame: bytes) -> int:
    """The throttle time, which is the first field of a `THROTTLED` response. The frame includes its length."""
    position = _SIZE_AND_ID.size
    if _is_flexible(APIS[api_key].response, version, is_request=False):
        position = skip_tags(frame, position)
    (throttle_ms,) = _SIZE.unpack_from(frame, position)
    return int(throttle_ms)


def decode_response(api_key: int, version: int, frame: bytes) -> Any:
    """Decodes a response frame that has no length prefix. For its correlation id, see `correlation_id_of`.

    Raises:
        RemoteProtocolError: the bytes are not such a response.
    """
    correlation_id_of(frame)
    response = APIS[api_key].response
    position = _SIZE.size
    if api_key != API_VERSIONS and _is_flexible(response, version, is_request=False):
        position = skip_tags(frame, position)
    return read_message(response, version, frame, position, is_request=False)


@cache
def _is_flexible(value_class: type, version: int, *, is_request: bool) -> bool:
    return message_plan(value_class, version, is_request=is_request).flexible


def _readable_by(version: int, response: cluster.ApiVersionsResponse) -> cluster.ApiVersionsResponse:
    """Omits supported features with a minimum of 0 before v4, because v3 clients fail on them (KIP-584)."""
    if version > 3 or all(feature.min_version > 0 for feature in response.supported_features):
        return response
    shown = tuple(feature for feature in response.supported_features if feature.min_version > 0)
    return attrs.evolve(response, supported_features=shown)


def offered(keys: Iterable[int]) -> tuple[cluster.ApiVersion, ...]:
    """What ApiVersions advertises for a service that serves these APIs, in the order of the keys."""
    return tuple(APIS[key].versions() for key in sorted(keys))


def unsupported_api_versions() -> cluster.ApiVersionsResponse:
    """The response to an unsupported version of ApiVersions. It is written as v0, which every client reads."""
    return cluster.ApiVersionsResponse(
        error_code=ErrorCode.unsupported_version, api_keys=(APIS[API_VERSIONS].versions(),)
    )


def has_error(value: Any, code: ErrorCode) -> bool:
    """Whether a response carries this code, at the top or in any item.

    It skips an `Encoded` list, which only the sender has, and whose errors are those of topics and partitions.
    """
    value_class: type = type(value)
    return _error_finder(value_class)(value, code)


_LEADER_API_KEYS: Final = frozenset(
    key for key, api in APIS.items() if api.name in ("DescribeQuorum", "AddRaftVoter", "RemoveRaftVoter")
)


def reports_not_controller(api_key: int, response: Any) -> bool:
    """Whether a response says that another node is the active controller. Raft's APIs use another error code."""
    return has_error(response, ErrorCode.not_controller) or (
        api_key in _LEADER_API_KEYS and has_error(response, ErrorCode.not_leader_or_follower)
    )


@cache
def _error_finder(value_class: type) -> Callable[[Any, ErrorCode], bool]:
    codes: list[str] = []
    parts: list[tuple[str, Callable[[Any, ErrorCode], bool]]] = []
    for name, annotation in typing.get_type_hints(value_class).items():
        if annotation is ErrorCode:
            codes.append(name)
        elif typing.get_origin(annotation) is not typing.ClassVar:
            nested = [part for part in (annotation, *_parts(annotation)) if attrs.has(part)]
            parts.extend((name, _error_finder(part)) for part in nested)

    def find(value: Any, code: ErrorCode) -> bool:
        if any(getattr(value, name) is code for name in codes):
            return True
        for name, find_in in parts:
            items = getattr(value, name)
            if items is None or type(items) is Encoded:
                continue
            if isinstance(items, Skimmed):
                items = items.unusual
            if any(find_in(item, code) for item in (items if type(items) is tuple else (items,))):
                return True
        return False

    return find


def _parts(annotation: Any) -> list[Any]:
    """The types that an annotation is made of, all the way down."""
    return [deep for part in typing.get_args(annotation) for deep in (part, *_parts(part))]
