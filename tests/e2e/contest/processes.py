"""The five contenders' processes, and the reader of their journal."""

import contextlib
import json
import pathlib
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from tests.e2e.contest import contender
from tests.e2e.contest.history import History, Tenure
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_servers import WITHIN_S


class Contenders:
    def __init__(self, directory: pathlib.Path, hosts: Mapping[str, str], options: Sequence[str]) -> None:
        self.history: Final = History()
        self.processes: Final[dict[str, subprocess.Popen[bytes]]] = {}
        self._directory = directory
        self._hosts = hosts
        self._options = options
        self._journal = directory / "journal.jsonl"
        self._journal.touch()
        self._read_bytes = 0
        self._tenures: dict[tuple[int, int], Tenure] = {}
        self._reached: set[tuple[int, str]] = set()
        """Pids with `connected` or `finished`."""

    def start(self, kind: str) -> None:
        words = [kind, self._hosts[kind], str(self._journal), *self._options]
        with self._log(kind).open("ab") as log:
            command = [sys.executable, "-P", contender.__file__, *words]
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0)
        self.processes[kind] = process
        self.history.kinds[process.pid] = kind

    def kill(self, kind: str) -> None:
        process = self.processes.pop(kind)
        process.kill()
        process.communicate()

    def order(self, order: str, kinds: Sequence[str] = contender.KINDS) -> None:
        for kind in kinds:
            orders = self.processes[kind].stdin
            assert orders is not None
            orders.write(f"{order}\n".encode())

    def wait_for(self, condition: Callable[[], Any], within_s: float) -> Any:
        """Returns the first true result of the condition, or None after that time. Fails if a contender has ended."""
        ends_at = contender.now() + within_s
        result = None

        def is_over() -> bool:
            nonlocal result
            self._read_journal()
            for kind, process in self.processes.items():
                assert process.poll() is None, f"{kind} has ended:\n{self._log(kind).read_text()[-3000:]}"
            result = condition()
            return bool(result) or contender.now() >= ends_at

        wait_until(is_over, within_s=within_s + WITHIN_S)
        return result or None

    def wait_until_all(self, what: str) -> None:
        wanted = {(process.pid, what) for process in self.processes.values()}
        assert self.wait_for(lambda: wanted <= self._reached, WITHIN_S), f"not all contenders have {what}"

    def close(self) -> None:
        """Fails unless each contender ends well, and none has printed a traceback."""
        self.order("close")
        for kind, process in self.processes.items():
            code = process.wait(WITHIN_S)
            said = self._log(kind).read_text()
            assert code == 0, f"{kind} has ended with {code}:\n{said[-3000:]}"
            assert "Traceback" not in said, f"{kind}:\n{said[-3000:]}"
        self._read_journal()

    def _log(self, kind: str) -> pathlib.Path:
        return self._directory / f"{kind}.log"

    def _read_journal(self) -> None:
        with self._journal.open("rb") as journal:
            journal.seek(self._read_bytes)
            for line in journal:
                if line.endswith(b"\n"):
                    self._read_bytes += len(line)
                    self._record(**json.loads(line))
                else:
                    return

    def _record(self, what: str, pid: int, token: int, at: float) -> None:
        match what:
            case "connected" | "finished":
                self._reached.add((pid, what))
            case "took another lock":
                self.history.other_locks += 1
            case "acquired":
                self._tenures[pid, token] = Tenure(pid=pid, token=token, acquired=at)
                self.history.tenures.append(self._tenures[pid, token])
            case "passed":
                self._tenures[pid, token].passed.append(at)
            case "refused":
                self._tenures[pid, token].last_refused = at
            case "stepped":
                self._tenures[pid, token].steps.append(at)
            case "stays":
                self._tenures[pid, token].stays = True
            case "told":
                self._tenures[pid, token].told = at
            case "cancelled":
                self._tenures[pid, token].was_cancelled = True
            case _:
                raise ValueError(f"The journal has an unknown event: {what}")


@contextlib.contextmanager
def contending(
    directory: pathlib.Path, hosts: Mapping[str, str], options: Sequence[str]
) -> Iterator[Contenders]:
    """Yields when all five are connected."""
    contenders = Contenders(directory, hosts, options)
    try:
        for kind in contender.KINDS:
            contenders.start(kind)
        contenders.wait_until_all("connected")
        yield contenders
    finally:
        for kind in list(contenders.processes):
            contenders.kill(kind)
