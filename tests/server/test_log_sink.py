"""The output of a node, on real pipes and files that work, fail or are not read."""

import os
import re
import threading

import pytest

from quorate.server import log_sink
from quorate.server.log_sink import LINE_BYTES, QUEUE_BYTES, LogSink


@pytest.fixture(autouse=True)
def fresh_count(monkeypatch):
    monkeypatch.setattr(LogSink, "dropped_in_process", 0)
    monkeypatch.setattr(log_sink, "_CLOSE_S", 60)


def drained(sink):
    with sink._changed:
        assert sink._changed.wait_for(sink._is_idle, 60)


def written(tmp_path, *texts):
    with (tmp_path / "log").open("wb") as file, LogSink(file.fileno()) as sink:
        for text in texts:
            sink.write(text)
    return (tmp_path / "log").read_bytes()


def test_close_writes_all_lines_in_order(tmp_path):
    lines = [f"line {number}\n" for number in range(2000)]

    assert written(tmp_path, *lines, "last ", "words").decode() == "".join(lines) + "last words\n"
    assert LogSink.dropped_in_process == 0


def test_long_line_is_truncated_between_characters(tmp_path):
    first, second = written(tmp_path, "€" * LINE_BYTES + "\nnext\n").splitlines(keepends=True)

    assert LINE_BYTES - 4 <= len(first) <= LINE_BYTES
    assert first.decode().endswith("€ [truncated]\n")
    assert second == b"next\n"


def test_lone_surrogates_are_escaped(tmp_path):
    assert written(tmp_path, "a\udc80b\n") == b"a\\udc80b\n"


@pytest.mark.parametrize("blocking", [True, False])
def test_unread_pipe_loses_the_oldest_lines_and_reports_their_number(blocking):
    reading, writing = os.pipe()
    os.set_blocking(writing, blocking)
    count = 2 * QUEUE_BYTES // 1000
    sink = LogSink(writing)
    for number in range(count):
        sink.write(f"{number:0999}\n")

    threading.Thread(target=lambda: (sink.close(), os.close(writing))).start()
    with open(reading) as pipe:
        lines = pipe.read().splitlines()

    numbers = [int(line) for line in lines if line.isdigit()]
    reported = sum(int(found) for found in re.findall(r"warning: (\d+) log lines", "\n".join(lines)))
    assert numbers == sorted(numbers)
    assert numbers[-1] == count - 1
    assert reported == LogSink.dropped_in_process == count - len(numbers) > count // 3


def test_a_full_disk_drops_lines_until_there_is_space(tmp_path):
    with open("/dev/full", "wb") as output, (tmp_path / "log").open("wb") as with_room:
        sink = LogSink(output.fileno())
        for _ in range(3):
            sink.write("lost\n")
            drained(sink)
        os.dup2(with_room.fileno(), output.fileno())
        sink.write("kept\n")
        drained(sink)
        sink.write("kept too\n")
        sink.close()

    assert (tmp_path / "log").read_text().splitlines() == [
        "warning: 3 log lines were dropped, because the output was closed, full or not read",
        "kept",
        "kept too",
    ]
    assert LogSink.dropped_in_process == 3


def test_close_returns_although_the_pipe_is_not_read(monkeypatch):
    monkeypatch.setattr(log_sink, "_CLOSE_S", 0.01)
    reading, writing = os.pipe()
    sink = LogSink(writing)
    sink.write(("x" * 999 + "\n") * 500)

    sink.close()

    assert not sink._is_idle()
    os.close(reading)
    drained(sink)
    os.close(writing)
