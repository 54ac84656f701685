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


class Raw:
    def __repr__(self):
        return "a\x1b[2J\nb"


@pytest.mark.parametrize("form", LogFormat)
@pytest.mark.parametrize(
    "name", ["a\x1b[2Jb", "a \x1b[2Jb", "a\x9b\x7fb", "a\u202eb", "a\nb", ["a\x1b"], Raw()]
)
def test_a_name_in_a_log_entry_is_escaped_once(logged, form, name):
    text = logged(form, topic=name)

    assert text.removesuffix("\n").isprintable()
    assert "topic" in text
    assert "\\\\" not in text or form is LogFormat.JSON


def test_an_event_and_a_traceback_cannot_forge_an_entry(logged):
    logged(LogFormat.CONSOLE)
    configure_process_logs(LogFormat.CONSOLE, stream=(stream := io.StringIO()))

    structlog.get_logger("test").error("no a\x1b[2J\nb", exc_info=ValueError("a\x1b[2J\n2027 [info] forged"))

    entry, *traceback = stream.getvalue().splitlines()
    assert entry.endswith("no a\\u001b[2J\\nb")
    assert traceback == ["  ValueError: a\\u001b[2J", "  2027 [info] forged"]
