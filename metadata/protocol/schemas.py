"""Loads the wire schema of one Kafka message version from the kio library or, if kio lacks it, from `own_schemas`."""

import importlib
from collections.abc import Mapping
from typing import Any, Final

_OWN_REQUESTS: Final[Mapping[tuple[int, int], str]] = {
    (18, 5): "ApiVersionsRequest",
    (94, 0): "UnregisterControllerRequest",
    (20_000, 0): "SteerMigrationRequest",
    (20_001, 0): "ForwardRequest",
    (20_002, 0): "DescribeMemberRequest",
    (20_003, 0): "DescribeBootstrapRequest",
    (20_004, 0): "MoveLeaderRequest",
}
_OWN_RESPONSES: Final[Mapping[tuple[int, int], str]] = {
    (94, 0): "UnregisterControllerResponse",
    (20_000, 0): "SteerMigrationResponse",
    (20_001, 0): "ForwardResponse",
    (20_002, 0): "DescribeMemberResponse",
    (20_003, 0): "DescribeBootstrapResponse",
    (20_004, 0): "MoveLeaderResponse",
}
_SAME_RESPONSE: Final[Mapping[tuple[int, int], tuple[int, int]]] = {(18, 5): (18, 4)}
"""Versions whose response has the layout of an older version."""


def load_request_schema(key: int, version: int) -> Any:
    """The class of a request.

    Raises:
        kio.index.UnknownEntity: there is no such version.
    """
    class_name = _OWN_REQUESTS.get((key, version))
    return _own_class(class_name) if class_name else _kio_index().load_request_schema(key, version)


def load_response_schema(key: int, version: int) -> Any:
    """The class of a response.

    Raises:
        kio.index.UnknownEntity: there is no such version.
    """
    key, version = _SAME_RESPONSE.get((key, version), (key, version))
    class_name = _OWN_RESPONSES.get((key, version))
    return _own_class(class_name) if class_name else _kio_index().load_response_schema(key, version)


def _kio_index() -> Any:
    import kio.index  # slow, and neither help nor most completions send a request

    return kio.index


def _own_class(name: str) -> Any:
    return getattr(importlib.import_module("quorate.metadata.protocol.own_schemas"), name)
