"""Shares the methods of a part among workers, and keeps each result, so that a run can be continued."""

import collections
import concurrent.futures
import hashlib
import json
import pathlib
import re
import shutil
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence

import attrs

from tests import ROOT
from tests.e2e.java.artifacts import SUITES_POM
from tests.e2e.kafka_suites.verdicts import PASSES, Expectation, Result
from tests.e2e.kafka_suites.worker import CannotRunError, Worker


def say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def methods_of(worker: Worker, part: Sequence[tuple[str, str]]) -> list[str]:
    """Each as `CLASS.METHOD`."""
    found = []
    for class_name, pattern in part:
        events = worker.ask("list", class_name)
        names = sorted(text for kind, text in events if kind == "method" and re.fullmatch(pattern, text))
        if not names:
            raise CannotRunError(
                f"{class_name}: {dict(events).get('failed', f'no method matches {pattern}')}"
            )
        found += [f"{class_name}.{name}" for name in names]
    return list(dict.fromkeys(found))


def code_digest() -> str:
    """Of all that a result depends on: the controller's source, the shim, and the list of Kafka's jars."""
    patterns = (
        "admin/**/*.py",
        "controller/**/*.py",
        "metadata/**/*.py",
        "tests/e2e/kafka_suites/shim/*.java",
    )
    files = sorted(path for pattern in patterns for path in ROOT.glob(pattern))
    return hashlib.sha256(b"".join(path.read_bytes() for path in [SUITES_POM, *files])).hexdigest()


def _require_same_code(directory: pathlib.Path) -> None:
    mark, digest = directory / "code.sha256", code_digest()
    if mark.exists() and mark.read_text() != digest:
        raise CannotRunError(f"{directory} has results of other code; name a new --directory")
    mark.write_text(digest)


class Runner:
    def __init__(self, directory: pathlib.Path, expected: Mapping[str, Expectation], tries: int) -> None:
        _require_same_code(directory)
        self._file = directory / "results.jsonl"
        self.saved = directory / "metadata"
        """Has a copy of each controller's directory, from the end of its test."""
        self._expected = expected
        self._tries = tries
        self._lock = threading.Lock()
        self._stopping = False
        self.results: dict[str, list[Result]] = collections.defaultdict(list)
        with self._file.open("a+b") as file:
            file.seek(0)
            data = file.read()
            complete = file.truncate(data.rfind(b"\n") + 1)  # a killed run may have left half a line
        for line in data[:complete].splitlines():
            result = Result(**json.loads(line))
            self.results[result.method].append(result)

    def run(self, methods: Sequence[str], workers: Sequence[Worker]) -> None:
        """Runs the methods that have no result yet, or an unexpected one."""
        waiting = iter([method for method in methods if not self._is_done(method)])
        with concurrent.futures.ThreadPoolExecutor(len(workers)) as pool:
            futures = [pool.submit(self._work, worker, waiting) for worker in workers]
            try:
                for future in concurrent.futures.as_completed(futures):
                    future.result()
            finally:
                self._stopping = True
                while concurrent.futures.wait(futures, timeout=0.1).not_done:
                    for worker in workers:
                        worker.kill()

    def _is_done(self, method: str) -> bool:
        expectation = self._expected.get(method, PASSES)
        return any(last.is_final or expectation.is_met(last) for last in self.results[method][-1:])

    def _work(self, worker: Worker, waiting: Iterator[str]) -> None:
        for method in waiting:
            for _ in range(self._tries):
                if not self._stopping and not self._is_done(method):
                    self._try(worker, method)

    def _try(self, worker: Worker, method: str) -> None:
        expectation = self._expected.get(method, PASSES)
        logs = self._file.with_name(f"{method}-{len(self.results[method]) + 1}")
        shutil.rmtree(logs, ignore_errors=True)
        logs.mkdir()
        began = time.monotonic()
        events = worker.ask("run", *method.rsplit(".", 1), str(logs), str(expectation.kind == "wording"))
        if self._stopping:
            return
        for log in logs.glob("*.log"):
            if b"Traceback (most recent call last)" in log.read_bytes():
                events.append(("failed", f"a controller logged a traceback: {log}"))
        result = Result.of(method, events, time.monotonic() - began)
        with self._lock, self._file.open("a") as file:
            file.write(json.dumps(attrs.asdict(result)) + "\n")
            self.results[method].append(result)
        is_met = expectation.is_met(result)
        say(f"{result.outcome:<15}{result.seconds:4.0f} s  {method}{'' if is_met else '  UNEXPECTED'}")
        self._save_metadata(logs)
        if is_met:
            shutil.rmtree(logs)
        if "leak" in dict(events):  # Kafka's harnesses would fail the next tests for these threads
            worker.stop()

    def _save_metadata(self, logs: pathlib.Path) -> None:
        """Keeps the directories of the method's controllers, which the shim has copied."""
        self.saved.mkdir(exist_ok=True)
        for directory in logs.glob("*.metadata"):
            directory.rename(self.saved / f"{logs.name}-{directory.stem}")
