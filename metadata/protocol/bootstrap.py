"""Defines the DescribeBootstrap request and response, with which a controller that has no log yet queries the state
of its peers while a quorum is bootstrapped.

Kafka has no such API; its schema is in `own_schemas`.
"""

import uuid
from typing import ClassVar

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.own_tags import own_tag


@attrs.frozen(kw_only=True)
class DescribeBootstrapRequest:
    """The wire form of `raft.bootstrap.machine.Query`."""

    api_key: ClassVar[int] = 20_003

    node_id: int = -1
    is_confirming: bool = False


@attrs.frozen(kw_only=True)
class DescribeBootstrapResponse:
    """The wire form of `raft.bootstrap.reports.Report`. The entries of both lists are separated by commas."""

    api_key: ClassVar[int] = 20_003

    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    state: int = 0
    node_id: int = -1
    directory_id: uuid.UUID = ZERO_UUID
    quorum_name: str = ""
    listed_voters: str = ""
    initial_voters: str = ""
    reason: str = ""
    metadata_version: int = own_tag(10_000, "int16", default=0)
    is_static_voter: bool = own_tag(10_001, "bool", default=False)
