"""Operators set log levels by the names of loggers."""

import functools
import io
import json
import re
import runpy
from typing import Final

import pytest
import structlog

from quorate.controller.loggers import alter_log_levels
from quorate.library import settings
from quorate.metadata.acls.permissions import permit_everything
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.server.log_levels import LOG_LEVELS
from quorate.server.logs import LogFormat, configure_process_logs
from tests import PACKAGES, ROOT
from tests.house_rules import Repository

_DECLARATION: Final = re.compile(r'structlog\.get_logger\((?:"([\w.]+)"|__name__)\)')


@functools.cache
def declared_names() -> frozenset[str]:
    modules = Repository(ROOT, PACKAGES, tracked=()).source
    return frozenset(
        name or module.import_name for module in modules for name in _DECLARATION.findall(module.text)
    )


@pytest.fixture
def written():
    before = structlog.get_config()
    stream = io.StringIO()
    configure_process_logs(LogFormat.JSON, "info", stream)
    yield stream
    structlog.configure(**before)
    LOG_LEVELS.reset("INFO")


def set_level(name: str, level: str) -> ErrorCode:
    """Does what `kafka-configs --entity-type broker-loggers --alter` asks for."""
    change = IncrementalAlterableConfig(name=name, config_operation=AlterOperation.SET, value=level)
    resource = IncrementalAlterConfigsResource(
        resource_type=ResourceType.BROKER_LOGGER, resource_name="1", configs=(change,)
    )
    request = IncrementalAlterConfigsRequest(resources=(resource,))
    return alter_log_levels(LOG_LEVELS, NodeId(1), request, permit_everything).responses[0].error_code


def test_name_sets_the_level_of_its_logger(written, monkeypatch):
    name = "network"
    # A logger keeps the stream of its first line, which an earlier test may have written.
    monkeypatch.setattr("quorate.controller.loggers._log", structlog.get_logger("controller"))
    log = structlog.get_logger(name)

    log.debug("before")
    assert set_level(name, "DEBUG") is ErrorCode.none
    log.debug("after")

    change, line = map(json.loads, written.getvalue().splitlines())
    assert LOG_LEVELS.all()[name] == "DEBUG"
    assert (change["logger"], change["new_level"]) == (name, "DEBUG")
    assert line["event"] == "after"


def test_every_logger_is_listed_before_its_first_line():
    unused = runpy.run_path(str(ROOT / "quorate/server/log_levels.py"))["LOG_LEVELS"]

    assert unused.all().keys() == {"root", *declared_names()}, "update LOGGERS in log_levels.py"


def test_the_library_logs_under_the_name_of_the_package():
    assert settings.log.name == "quorate"
