"""Configures a node's application logging with structlog: levels by logger, and text or JSON lines, to stderr by
default.

An entry has a limit in bytes, and formatting it never raises. `log_sink` does the same for writing it.
Both formats escape control characters, because entries hold names that any client can choose.
"""

import contextlib
import dataclasses
import enum
import logging
import sys
import textwrap
from collections.abc import Callable
from typing import Any, Final, TextIO

import structlog

from quorate.metadata.printable import printable, printable_lines
from quorate.metadata.system import for_journal
from quorate.server.config.node import NodeConfig
from quorate.server.log_levels import LOG_LEVELS, ROOT
from quorate.server.log_sink import LINE_BYTES, LogSink

_LEVELS: Final = {"debug": "DEBUG", "info": "INFO", "warning": "WARN", "error": "ERROR"}
_NUMERIC_LEVELS: Final = {
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warning": logging.WARNING,
    "error": logging.ERROR,
    "critical": logging.CRITICAL,
}
"""The numeric level of each logging method."""
_ENTRY_BYTES: Final = LINE_BYTES // 2
"""The size limit of a log entry. It is below the sink's limit, which could truncate a JSON object anywhere."""
_DROPPED: Final = "log lines were dropped, because the output was closed, full or not read"


class LogFormat(enum.StrEnum):
    """The choices of quorate.log.format."""

    CONSOLE = "console"
    JSON = "json"


def configure_logs(config: NodeConfig, stream: TextIO | None = None) -> None:
    """Configures the whole process. With several nodes in one process, the last one's format and level apply."""
    configure_process_logs(LogFormat(config.log_format), config.log_level, stream)


def configure_process_logs(form: LogFormat, level: str = "info", stream: TextIO | None = None) -> None:
    """Configures logging for the process from a format and a level, without a node configuration."""
    stream = stream or sys.stderr
    LOG_LEVELS.reset(_LEVELS[level])
    stamp = structlog.processors.TimeStamper(fmt="iso", utc=True)
    render: Any = structlog.processors.JSONRenderer()
    if form is not LogFormat.JSON:
        render = _console_renderer(colors=stream is not None and stream.isatty())
    if isinstance(stream, LogSink):
        stream.notice = lambda count: render(
            None, "warning", stamp(None, "warning", {"event": _DROPPED, "lines": count, "level": "warning"})
        )
    processors: list[Any] = [
        _filter_by_level,
        structlog.contextvars.merge_contextvars,
        structlog.processors.add_log_level,
        stamp,
        structlog.processors.format_exc_info,
        _bounded(render),
        lambda _logger, method, text: for_journal(text, method, stream),
    ]
    structlog.configure(
        processors=processors,
        wrapper_class=structlog.make_filtering_bound_logger(logging.DEBUG),
        logger_factory=lambda *names: _NamedLogger(stream, *names[:1]),
        cache_logger_on_first_use=True,
    )


class _NamedLogger(structlog.WriteLogger):
    """A logger with a name, by which its level is set."""

    def __init__(self, file: TextIO | None, name: str = ROOT) -> None:
        super().__init__(file)
        self.name = name
        LOG_LEVELS.register(name)


def _filter_by_level(logger: _NamedLogger, method: str, event: Any) -> Any:
    if not LOG_LEVELS.is_enabled(logger.name, _NUMERIC_LEVELS[method]):
        raise structlog.DropEvent
    return event


def _bounded(render: Callable[[Any, str, Any], str]) -> Callable[[Any, str, Any], str]:
    """Shortens the longest values of an entry until it fits."""

    def within_limit(logger: Any, method: str, event: dict[str, Any]) -> str:
        with contextlib.suppress(Exception):  # a value that cannot be rendered is replaced below
            text = render(logger, method, dict(event))
            if _fits(text):
                return text
        characters = _ENTRY_BYTES // 2
        while True:
            text = render(
                logger, method, {key: _shortened(value, characters) for key, value in event.items()}
            )
            characters //= 2
            if _fits(text) or not characters:
                return text

    return within_limit


def _fits(text: str) -> bool:
    return len(text.encode(errors="backslashreplace")) <= _ENTRY_BYTES


def _shortened(value: object, characters: int) -> object:
    """Shortens a long value in the middle. Both ends are kept, because a traceback has its error at the end."""
    if value is None or isinstance(value, int | float):
        return value
    try:
        text = value if isinstance(value, str) else repr(value)
    except Exception:  # noqa: BLE001  a log line must not end the node
        return f"<{type(value).__name__}>"
    if len(text) <= characters:
        return text
    half = characters // 2
    return f"{text[:half]} [{len(text) - 2 * half} characters omitted] {text[len(text) - half :]}"


def _console_renderer(*, colors: bool) -> Callable[[Any, str, Any], str]:
    """Returns the renderer of the text format. An entry is one line, and its traceback is indented below it."""
    # A plain traceback: rich's shows local variables, which may be secret.
    renderer = structlog.dev.ConsoleRenderer(colors=colors, exception_formatter=structlog.dev.plain_traceback)
    renderer.columns = [_escaping(column) for column in renderer.columns]

    def render(logger: Any, method: str, event: Any) -> str:
        for key in ("exception", "stack"):
            if event.get(key) is not None:  # an exception's message must not pass for an entry
                event[key] = textwrap.indent(printable_lines(str(event[key])), "  ")
        return renderer(logger, method, event)

    return render


def _escaping(column: structlog.dev.Column) -> structlog.dev.Column:
    """Returns a column that escapes its values. The whole line cannot be escaped, because it may have colors."""
    formatter = column.formatter
    if not isinstance(formatter, structlog.dev.KeyValueColumnFormatter):  # the level
        return column
    escaping = dataclasses.replace(formatter, value_repr=lambda value: printable(formatter.value_repr(value)))
    return structlog.dev.Column(column.key, escaping)
