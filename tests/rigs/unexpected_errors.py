"""A node survives its bugs, so a test would not notice them. This fixture fails a test in which one was logged."""

import traceback

import pytest

from quorate.network import supervision


class _Recorder:
    def __init__(self, log):
        self.errors = []
        self._log = log

    def error(self, event, **fields):
        self.errors.append(fields["exc_info"])
        self._log.error(event, **fields)


@pytest.fixture(autouse=True)
def unexpected_errors(monkeypatch):
    """The errors that a node logged and survived. A test that expects some clears the list."""
    recorder = _Recorder(supervision._log)
    monkeypatch.setattr(supervision, "_log", recorder)
    yield recorder.errors
    assert not recorder.errors, "".join(traceback.format_exception(recorder.errors[0]))
