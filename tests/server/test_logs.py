"""An entry of the log has a limit, and formatting it never raises."""

import io
import json

import pytest
import structlog

from quorate.server.logs import LogFormat, configure_process_logs


class Unprintable:
    def __repr__(self):
        raise RuntimeError("no text")


@pytest.fixture
def logged():
    before = structlog.get_config()

    def log(form, **fields):
        stream = io.StringIO()
        configure_process_logs(form, stream=stream)
        structlog.get_logger("test").warning("it happened", **fields)
        return stream.getvalue()

    yield log
    structlog.configure(**before)


@pytest.mark.parametrize("form", LogFormat)
@pytest.mark.parametrize(
    "value", ["x" * 10**6, "🙂" * 10**5, list(range(10**5))], ids=["ascii", "wide", "list"]
)
def test_long_values_in_a_log_entry_are_shortened(logged, form, value):
    text = logged(form, why=value, node=7)

    assert 4 * 1024 < len(text.encode()) <= 32 * 1024 + 1
    assert "characters omitted" in text
    if form is LogFormat.JSON:
        assert (json.loads(text)["event"], json.loads(text)["node"]) == ("it happened", 7)


@pytest.mark.parametrize("form", LogFormat)
def test_log_values_that_cannot_be_rendered_are_replaced(logged, form):
    text = logged(form, odd=Unprintable(), keys={(1, 2): 3})

    assert "<Unprintable>" in text
    assert "(1, 2)" in text
