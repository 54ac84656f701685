"""Legal timeouts with which a node cannot work get a warning at its start."""

import pytest

from quorate.broker.config import BrokerConfig
from quorate.controller.config import ControllerConfig
from quorate.server.config.settings import RawSettings
from tests.server.config.minimal import BROKER, CONTROLLER


def warnings_of(values: dict[str, str]) -> dict[str, str]:
    _, warnings = ControllerConfig.from_raw(RawSettings.of(CONTROLLER | values))
    return {one.key: one.why for one in warnings}


@pytest.mark.parametrize(
    "key",
    [
        "controller.quorum.election.timeout.ms",
        "controller.quorum.fetch.timeout.ms",
        "controller.quorum.request.timeout.ms",
        "broker.session.timeout.ms",
        "connections.max.idle.ms",
    ],
)
def test_a_timeout_below_100_ms_gets_a_warning(key: str) -> None:
    assert warnings_of({key: "100"}) == {}
    (why,) = warnings_of({key: "99"}).values()
    assert why.startswith("at 99 ms, ")
    assert why.endswith("; set it to at least 100")


def test_keeping_idle_connections_gets_no_warning() -> None:
    assert warnings_of({"connections.max.idle.ms": "-1"}) == {}


def test_an_idle_interval_below_50_ms_gets_a_warning() -> None:
    key = "metadata.max.idle.interval.ms"
    assert warnings_of({key: "0"}) == warnings_of({key: "50"}) == {}
    assert "faster than followers fetch them" in warnings_of({key: "49"})[key]


def test_a_backoff_as_long_as_the_fetch_timeout_gets_a_warning() -> None:
    key = "controller.quorum.retry.backoff.ms"
    assert warnings_of({key: "1999"}) == {}
    _, (warning,) = BrokerConfig.from_raw(RawSettings.of(BROKER | {key: "2000"}))
    assert warning.key == key
    assert "controller.quorum.fetch.timeout.ms (2000 ms)" in warning.why
