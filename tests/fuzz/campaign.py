"""Runs inputs through a target, counts them, and keeps the shortest input of each fault."""

import resource
import signal
import traceback
from pathlib import Path
from typing import Final, NoReturn

from tests import ROOT
from tests.fuzz.findings import Finding
from tests.fuzz.target import Parser, Target

MAX_CPU_S: Final = 3.0
MAX_GROWTH_KIB: Final = 128 * 1024


class TooCostly(BaseException):
    """A small input took too much time or memory. No `except Exception` of a parser may catch it."""


class Campaign:
    def __init__(self, name: str, target: Target, directory: Path, max_cpu_s: float = MAX_CPU_S) -> None:
        self.inputs = 0
        self.accepted = 0
        self.valid: dict[tuple[int, int], bytes] = {}
        """The newest accepted input of each parser and length. Most of libFuzzer's corpus is rejected early."""
        self.faults: dict[str, tuple[Finding, str]] = {}
        """Title -> the finding and its traceback."""
        self._name = name
        self._target = target
        self._directory = directory
        self._max_cpu_s = max_cpu_s

    def run(self, data: bytes) -> None:
        if not data:
            return
        parser = self._target.parsers[data[0] % len(self._target.parsers)]
        self.inputs += 1
        try:
            if self._within_bounds(parser, data[1:]):
                self.accepted += 1
                self.valid[id(parser), len(data)] = data
        except (Exception, TooCostly) as error:  # noqa: BLE001
            finding = Finding(self._name, parser.name, _fault(error), data[1:])
            known = self.faults.get(finding.title)
            if known is None or len(finding.data) < len(known[0].data):
                self.faults[finding.title] = finding, "".join(traceback.format_exception(error, limit=-8))

    def _within_bounds(self, parser: Parser, data: bytes) -> bool:
        before = _peak_kib()
        handler = signal.signal(signal.SIGPROF, _out_of_time)
        signal.setitimer(signal.ITIMER_PROF, self._max_cpu_s)
        try:
            accepted = parser.accepts(data, self._directory)
        finally:
            signal.setitimer(signal.ITIMER_PROF, 0)
            signal.signal(signal.SIGPROF, handler)
        if _peak_kib() - before > MAX_GROWTH_KIB:
            raise TooCostly(f"{len(data)} bytes took {_peak_kib() - before} KiB")
        return accepted


def _peak_kib() -> int:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


def _out_of_time(*_: object) -> NoReturn:
    raise TooCostly("it takes too much CPU time")


def _fault(error: BaseException) -> str:
    """The exception, and the innermost function of this repository that it passed."""
    frames = traceback.extract_tb(error.__traceback__)
    ours = [
        frame
        for frame in frames
        if frame.filename.startswith(str(ROOT))
        and "site-packages" not in frame.filename
        and frame.name not in ("check", "_out_of_time")
    ]
    return f"{type(error).__name__} in {Path(ours[-1].filename).stem}.{ours[-1].name}"
