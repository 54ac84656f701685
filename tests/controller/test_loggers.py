"""The log levels of a controller (KIP-412): allowed changes, Kafka's error codes, and their effect on the log."""

import io
from collections.abc import Iterator

import pytest
import structlog

from quorate.controller.loggers import alter_log_levels, is_log_level_request
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Permits, Resource, permit_everything
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.server.log_levels import LOG_LEVELS, LogLevels
from quorate.server.logs import LogFormat, configure_process_logs
from tests.controller.cluster_state import permit_only

SET, DELETE, APPEND, SUBTRACT = AlterOperation
Change = tuple[int, str, str | None]


def request(*changes: Change, name: str = "1", validate_only: bool = False) -> IncrementalAlterConfigsRequest:
    configs = tuple(
        IncrementalAlterableConfig(name=logger, config_operation=operation, value=level)
        for operation, logger, level in changes
    )
    resource = IncrementalAlterConfigsResource(
        resource_type=ResourceType.BROKER_LOGGER, resource_name=name, configs=configs
    )
    return IncrementalAlterConfigsRequest(resources=(resource,), validate_only=validate_only)


def alter(
    levels: LogLevels, asked: IncrementalAlterConfigsRequest, permits: Permits = permit_everything
) -> ErrorCode:
    (result,) = alter_log_levels(levels, NodeId(1), asked, permits).responses
    assert (result.error_message is None) == (result.error_code is ErrorCode.none)
    return result.error_code


@pytest.fixture
def levels() -> LogLevels:
    found = LogLevels()
    found.register("raft")
    found.register("tls")
    return found


def test_a_log_level_can_be_set_and_deleted(levels: LogLevels) -> None:
    assert alter(levels, request((SET, "raft", "ERROR"), (SET, "root", "WARN"))) is ErrorCode.none
    assert levels.all() == {"raft": "ERROR", "root": "WARN", "tls": "WARN"}

    assert alter(levels, request((DELETE, "raft", None))) is ErrorCode.none
    assert levels.all() == {"raft": "WARN", "root": "WARN", "tls": "WARN"}


def test_validate_only_changes_no_log_level(levels: LogLevels) -> None:
    assert alter(levels, request((SET, "raft", "ERROR"), validate_only=True)) is ErrorCode.none
    assert levels.all()["raft"] == "INFO"


@pytest.mark.parametrize(
    ("asked", "code"),
    [
        (request((SET, "raft", "DEBUG"), (SET, "raft", "LOUD")), ErrorCode.invalid_config),
        (request((SET, "raft", "DEBUG"), (SET, "raft", None)), ErrorCode.invalid_config),
        (request((SET, "kafka.server", "DEBUG")), ErrorCode.invalid_config),
        (request((DELETE, "kafka.server", None)), ErrorCode.invalid_config),
        (request((DELETE, "root", None)), ErrorCode.invalid_request),
        (request((APPEND, "raft", "DEBUG")), ErrorCode.invalid_request),
        (request((SUBTRACT, "raft", "DEBUG")), ErrorCode.invalid_request),
        (request((9, "raft", "DEBUG")), ErrorCode.invalid_request),
        (request((SET, "raft", "DEBUG"), name="2"), ErrorCode.invalid_request),
        (request((SET, "raft", "DEBUG"), name="one"), ErrorCode.invalid_request),
        (request((SET, "raft", "DEBUG"), name=""), ErrorCode.invalid_request),
    ],
)
def test_a_rejected_request_changes_no_log_level(
    levels: LogLevels, asked: IncrementalAlterConfigsRequest, code: ErrorCode
) -> None:
    assert alter(levels, asked) is code
    assert levels.all() == dict.fromkeys(("raft", "root", "tls"), "INFO")


def test_changing_a_log_level_needs_cluster_action(levels: LogLevels) -> None:
    asked = request((SET, "raft", "DEBUG"))

    others = permit_only((Operation.ALTER_CONFIGS, Resource.CLUSTER, CLUSTER_NAME))
    assert alter(levels, asked, others) is ErrorCode.cluster_authorization_failed
    assert alter(levels, asked, permit_only((Operation.CLUSTER_ACTION, Resource.CLUSTER, CLUSTER_NAME))) is (
        ErrorCode.none
    )


def test_a_request_with_other_resources_is_not_handled_as_a_log_level_change() -> None:
    loggers = request((SET, "raft", "DEBUG")).resources
    topic = IncrementalAlterConfigsResource(resource_type=ResourceType.TOPIC, resource_name="t")

    assert is_log_level_request(IncrementalAlterConfigsRequest(resources=loggers))
    assert not is_log_level_request(IncrementalAlterConfigsRequest(resources=(*loggers, topic)))
    assert not is_log_level_request(IncrementalAlterConfigsRequest())


@pytest.fixture
def written() -> Iterator[io.StringIO]:
    before = structlog.get_config()
    stream = io.StringIO()
    configure_process_logs(LogFormat.JSON, "warning", stream)
    yield stream
    structlog.configure(**before)
    LOG_LEVELS.reset("INFO")


def test_a_new_log_level_takes_effect_at_once(written: io.StringIO) -> None:
    one, other = structlog.get_logger("test-one"), structlog.get_logger("test-other").bind(node=1)

    def lines() -> int:
        written.seek(0)
        written.truncate()
        for log in (one, other):
            log.debug("d")
            log.info("i")
            log.error("e")
        return len(written.getvalue().splitlines())

    assert lines() == 2
    assert alter(LOG_LEVELS, request((SET, "test-one", "DEBUG"))) is ErrorCode.none
    assert lines() == 4
    assert alter(LOG_LEVELS, request((SET, "root", "FATAL"), (DELETE, "test-one", None))) is ErrorCode.none
    assert lines() == 0
