"""Shares the methods of a part among workers, and keeps each result, so that a run can be continued."""

import argparse
import collections
import concurrent.futures
import contextlib
import hashlib
import json
import pathlib
import re
import shutil
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence

import attrs

from tests import ROOT
from tests.e2e.junit.verdicts import PASSES, Expectation, Result, summary
from tests.e2e.junit.worker import CannotRunError, Worker


def say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--directory", type=pathlib.Path, help="for results and logs; a run that is there is continued")
    add("--only", type=re.compile, default="", metavar="PATTERN", help="searched in CLASS.METHOD")
    add("--workers", type=int, choices=range(1, 33), default=2, metavar="N", help="JVMs (default 2)")
    add("--tries", type=int, choices=(1, 2, 3), default=1, help="of a method with an unexpected result")


def exit_code(run: Callable[[], bool]) -> int:
    """Returns 0 if the run is good, 1 if it is not, and 2 if it has no verdict."""
    try:
        return 0 if run() else 1
    except (CannotRunError, KeyboardInterrupt) as error:
        sys.stderr.write(f"no verdict: {str(error) or 'interrupted'}\n")
        return 2


def _methods_of(worker: Worker, part: Sequence[tuple[str, str]]) -> list[str]:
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


def code_digest(patterns: Sequence[str]) -> str:
    """Of the files that a result depends on. The patterns begin at the repository's root."""
    files = sorted(path for pattern in patterns for path in ROOT.glob(pattern))
    return hashlib.sha256(b"".join(path.read_bytes() for path in files)).hexdigest()


def _require_same_code(directory: pathlib.Path, digest: str) -> None:
    mark = directory / "code.sha256"
    if mark.exists() and mark.read_text() != digest:
        raise CannotRunError(f"{directory} has results of other code; name a new --directory")
    mark.write_text(digest)


class Runner:
    def __init__(
        self, directory: pathlib.Path, expected: Mapping[str, Expectation], tries: int, code: Sequence[str]
    ) -> None:
        """`code`: patterns for the files that must be unchanged if the directory has results."""
        directory.mkdir(parents=True, exist_ok=True)
        say(f"results and logs: {directory}; continue with --directory {directory.parent}")
        _require_same_code(directory, code_digest(code))
        self._directory = directory
        self._file = directory / "results.jsonl"
        self.saved = directory / "metadata"
        """Has a copy of each node's directory from the end of its test, if the shim makes those."""
        self._expected = expected
        self._tries = tries
        self._lock = threading.Lock()
        self._stopping = False
        self.selected: dict[str, list[Result]] = {}
        """Has the tries of the methods that `run_part` has selected."""
        self.results: dict[str, list[Result]] = collections.defaultdict(list)
        with self._file.open("a+b") as file:
            file.seek(0)
            data = file.read()
            complete = file.truncate(data.rfind(b"\n") + 1)  # a killed run may have left half a line
        for line in data[:complete].splitlines():
            result = Result(**json.loads(line))
            self.results[result.method].append(result)

    def run_part(
        self,
        command: Sequence[str],
        part: Sequence[tuple[str, str]],
        options: argparse.Namespace,
        *,
        is_whole: bool,
    ) -> bool:
        """Runs the selected methods, prints the summary, and returns whether each result is as expected."""
        workers = [Worker(command, self._directory / f"worker-{number}") for number in range(options.workers)]
        try:
            methods = _methods_of(workers[0], part)
            if is_whole and (stale := sorted(self._expected.keys() - methods)):
                raise CannotRunError(f"expectations.toml lists methods that do not run: {', '.join(stale)}")
            methods = list(filter(options.only.search, methods))
            if not methods:
                raise CannotRunError("no method of this part matches --only")
            with contextlib.suppress(KeyboardInterrupt):
                self._run(methods, workers)
        finally:
            for worker in workers:
                worker.stop()
        self.selected = {method: self.results[method] for method in methods}
        text, is_good = summary(self.selected, self._expected)
        say(text)
        if not all(self.selected.values()):
            raise CannotRunError(f"interrupted; continue with --directory {self._directory.parent}")
        return is_good

    def _run(self, methods: Sequence[str], workers: Sequence[Worker]) -> None:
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
                events.append(("failed", f"a node logged a traceback: {log}"))
        result = Result.of(method, events, time.monotonic() - began)
        with self._lock, self._file.open("a") as file:
            file.write(json.dumps(attrs.asdict(result)) + "\n")
            self.results[method].append(result)
        is_met = expectation.is_met(result)
        say(f"{result.outcome:<15}{result.seconds:4.0f} s  {method}{'' if is_met else '  UNEXPECTED'}")
        self._save_metadata(logs)
        if is_met:
            shutil.rmtree(logs)
        if "leak" in dict(events):  # what is left in this JVM would disturb the next tests
            worker.stop()

    def _save_metadata(self, logs: pathlib.Path) -> None:
        """Keeps the directories of the method's nodes, which the shim has copied."""
        self.saved.mkdir(exist_ok=True)
        for directory in logs.glob("*.metadata"):
            directory.rename(self.saved / f"{logs.name}-{directory.stem}")
