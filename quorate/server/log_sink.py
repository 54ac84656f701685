"""A text stream for a node's stdout and stderr that never blocks for long and never raises (shell).

A thread writes the lines to the file descriptor. If that is closed, full or not being read, lines are dropped, and
their number is reported once it works again. A caller waits briefly for its line, within a small time budget, so
that the line is normally written before the next action and survives a crash.

This module imports only the standard library, because the command installs it before anything else.
"""

import contextlib
import io
import os
import select
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import ClassVar, Final

LINE_BYTES: Final = 64 * 1024
"""A longer line is truncated."""
QUEUE_BYTES: Final = 2 * 1024 * 1024
"""The queue's size limit. Beyond it the oldest lines are dropped, because the newest may say why the node exits."""
_TRUNCATED: Final = b" [truncated]"
_BATCH_BYTES: Final = 64 * 1024
_WAIT_S: Final = 0.02
_WAIT_SHARE: Final = 0.02
"""The largest share of their time that writers wait."""
_CLOSE_S: Final = 2.0


def _plain_notice(count: int) -> str:
    return f"warning: {count} log lines were dropped, because the output was closed, full or not read"


class LogSink(io.TextIOBase):
    """Writes whole lines to a descriptor, which it does not own. Any thread may write."""

    dropped_in_process: ClassVar[int] = 0
    """The lines that all sinks have dropped."""

    def __init__(self, descriptor: int) -> None:
        self.notice: Callable[[int], str] = _plain_notice
        """Formats the line that reports dropped lines."""
        self.dropped = 0
        """The lines that this sink has dropped."""
        self._descriptor = descriptor
        self._changed = threading.Condition()
        self._unfinished = ""
        self._lines: deque[bytes] = deque()
        self._queued_bytes = 0
        self._unreported = 0
        self._writing = False
        self._torn = False  # whether the last write ended inside a line
        self._closing = False
        self._credit_s, self._credit_at = _WAIT_S, time.monotonic()
        threading.Thread(target=self._run, name="log", daemon=True).start()

    @property
    def encoding(self) -> str:  # type: ignore[override]
        return "utf-8"

    def fileno(self) -> int:
        return self._descriptor

    def isatty(self) -> bool:
        return os.isatty(self._descriptor)

    def writable(self) -> bool:
        return True

    def write(self, text: str) -> int:
        if self._closing:  # without the lock: at exit, Python may have stopped the thread that holds it
            return len(text)
        with self._changed:
            *lines, unfinished = (self._unfinished + text).split("\n")
            self._unfinished = unfinished[:LINE_BYTES]
            if lines:
                keeps_up = self._is_idle()
                for line in lines:
                    self._enqueue(line)
                self._changed.notify_all()
                if keeps_up:
                    self._wait_briefly()
        return len(text)

    def close(self) -> None:
        """Waits up to two seconds for the remaining lines."""
        if self._closing:
            return
        with self._changed:
            if self._unfinished:
                self._enqueue(self._unfinished)
            self._closing = True
            self._changed.notify_all()
            self._changed.wait_for(self._is_idle, _CLOSE_S)
            self._lines.clear()  # the owner may close the descriptor now

    def _is_idle(self) -> bool:
        return not self._lines and not self._writing

    def _enqueue(self, line: str) -> None:
        data = line[:LINE_BYTES].encode(errors="backslashreplace")
        if len(data) >= LINE_BYTES:
            data = data[: LINE_BYTES - len(_TRUNCATED) - 1].decode(errors="ignore").encode() + _TRUNCATED
        self._lines.append(data + b"\n")
        self._queued_bytes += len(data) + 1
        while self._queued_bytes > QUEUE_BYTES:
            self._queued_bytes -= len(self._lines.popleft())
            self._count_dropped(1)

    def _count_dropped(self, lines: int) -> None:
        self._unreported += lines
        self.dropped += lines
        LogSink.dropped_in_process += lines

    def _wait_briefly(self) -> None:
        began = time.monotonic()
        self._credit_s = min(_WAIT_S, self._credit_s + (began - self._credit_at) * _WAIT_SHARE)
        self._credit_at = began
        if self._credit_s > 0:
            self._changed.wait_for(self._is_idle, self._credit_s)
            self._credit_s -= time.monotonic() - began

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._lines or self._closing)
                if not self._lines:
                    return
                batch, dropped_count = self._take_batch(), self._unreported
                self._writing = True
            head = b"\n" if self._torn else b""
            if dropped_count:
                head += self.notice(dropped_count).encode() + b"\n"
            unwritten = self._write_fully(head + batch)
            with self._changed:
                if len(unwritten) <= len(batch):
                    self._unreported -= dropped_count
                self._count_dropped(unwritten[-len(batch) :].count(b"\n"))
                self._writing = False
                self._changed.notify_all()

    def _take_batch(self) -> bytes:
        batch = bytearray()
        while self._lines and len(batch) < _BATCH_BYTES:
            batch += self._lines.popleft()
        self._queued_bytes -= len(batch)
        return bytes(batch)

    def _write_fully(self, data: bytes) -> bytes:
        """Writes the data, and returns the bytes that an error left unwritten."""
        while data:
            try:
                written = os.write(self._descriptor, data)
            except BlockingIOError:  # whoever shares the descriptor may have made it non-blocking
                with contextlib.suppress(OSError):
                    select.select([], [self._descriptor], [])  # poll fails for terminals on macOS
                continue
            except OSError:
                break
            self._torn = not data[:written].endswith(b"\n")
            data = data[written:]
        return data
