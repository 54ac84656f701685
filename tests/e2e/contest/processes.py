"""The contenders' processes, and the reader of their journal."""

import contextlib
import json
import pathlib
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from tests import ROOT
from tests.e2e.contest import contender
from tests.e2e.contest.history import CLOSE_TIMEOUT_S, End, History, Tenure
from tests.e2e.contest.program import works_in_daemon
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_servers import WITHIN_S

_SIGNALS: Final = {"SIGTERM": signal.SIGTERM, "Ctrl-C": signal.SIGINT}
_EXITS_WITHIN_S: Final = 3 * CLOSE_TIMEOUT_S
_GAINS_SHARDS_WITHIN_S: Final = 300.0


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
        """Pids with `connected`, `finished` or a report on the shards."""
        self.built_for: Final[dict[str, str]] = {}
        """How the program of each kind will end."""
        self.close_timeouts: Final[dict[str, float]] = {}
        """The `close_timeout` of the next program of each kind, if it is not the usual one."""
        self._stalls: list[tuple[int, float, float]] = []
        self._judged_log_bytes: dict[str, int] = {}
        self._ending: str | None = None

    def start(self, kind: str, how: str) -> None:
        words = [kind, self._hosts[kind], str(self._journal), "--end", how, *self._options]
        words += ["--close-timeout", str(self.close_timeouts.get(kind, CLOSE_TIMEOUT_S))]
        with self._log(kind).open("ab") as log:
            command = [sys.executable, "-m", "tests.e2e.contest.program", *words]
            process = subprocess.Popen(
                command, cwd=ROOT, stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0
            )
        self.built_for[kind] = how
        self.processes[kind] = process
        self.history.kinds[process.pid] = kind

    def kill(self, kind: str) -> None:
        process = self.processes.pop(kind)
        process.kill()
        process.communicate()

    def order(self, order: str, kinds: Sequence[str] | None = None) -> None:
        for kind in self.processes if kinds is None else kinds:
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
                if kind != self._ending:
                    assert process.poll() is None, f"{kind} has ended:\n{self._log(kind).read_text()[-3000:]}"
            result = condition()
            return bool(result) or contender.now() >= ends_at

        wait_until(is_over, within_s=within_s + WITHIN_S)
        return result or None

    def wait_until_all(self, what: str) -> None:
        wanted = {(process.pid, what) for process in self.processes.values()}
        assert self.wait_for(lambda: wanted <= self._reached, WITHIN_S), f"not all contenders have {what}"

    def gets_all_shards(self) -> bool:
        """Waits until the heavy contender holds all its locks at once. While it gains some, it is only slow."""
        pid = self.processes[contender.HEAVY].pid
        reports = {(pid, "has more shards"), (pid, "has all shards")}
        self._reached -= reports
        self.order("count", [contender.HEAVY])
        while self.wait_for(lambda: reports & self._reached, _GAINS_SHARDS_WITHIN_S):
            if (pid, "has all shards") in self._reached:
                return True
            self._reached -= reports
        self._log_stacks(contender.HEAVY)
        return False

    def end(self, kind: str, meanwhile: Callable[[], None] = lambda: None) -> End:
        """Ends the program in the way for which it was built, waits for its exit, and adds that to the history."""
        process = self.processes[kind]
        how = self.built_for[kind]

        def has_exited() -> bool:
            meanwhile()
            return process.poll() is not None

        self._ending = kind
        began = contender.now()
        if how in _SIGNALS:
            process.send_signal(_SIGNALS[how])
        else:
            self.order("end", [kind])
        if not self.wait_for(has_exited, _EXITS_WITHIN_S):
            self._log_stacks(kind)
        end = End(how=how, pid=process.pid, began=began, exited=contender.now(), code=process.poll())
        end.close_timeout_s = self.close_timeouts.get(kind, CLOSE_TIMEOUT_S)
        end.has_daemon_holder = works_in_daemon(kind, how)
        self.kill(kind)
        self._ending = None
        self._read_journal()
        end.traceback = self._take_traceback(kind)
        self.history.ends.append(end)
        return end

    def longest_stall_s(self, pid: int, since: float) -> float:
        lengths = [ended - began for whose, began, ended in self._stalls if whose == pid and ended > since]
        return max(lengths, default=0.0)

    def _log_stacks(self, kind: str) -> None:
        self.processes[kind].send_signal(signal.SIGUSR1)
        self.wait_for(lambda: False, 1)

    def _take_traceback(self, kind: str) -> str:
        said = self._log(kind).read_bytes()
        _, heading, rest = said[self._judged_log_bytes.get(kind, 0) :].partition(b"Traceback")
        self._judged_log_bytes[kind] = len(said)
        return (heading + rest)[:3000].decode(errors="replace")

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

    def _record(
        self, what: str, pid: int, token: int, at: float, since: float = 0.0, shard: str = ""
    ) -> None:
        match what:
            case "connected" | "finished" | "has more shards" | "has all shards":
                self._reached.add((pid, what))
            case "took another lock":
                self.history.other_locks += 1
            case "acquired":
                self._tenures[pid, token] = Tenure(pid=pid, token=token, acquired=at)
                tenures = self.history.shards.setdefault(shard, []) if shard else self.history.tenures
                tenures.append(self._tenures[pid, token])
            case "works":
                self._tenures[pid, token].running_steps += 1
            case "worked":
                self._tenures[pid, token].running_steps -= 1
                self._tenures[pid, token].work.append((since, at))
            case "progressed":
                self._tenures[pid, token].work.append((since, at))
            case "stalled":
                self._stalls.append((pid, since, at))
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
    """Kills at the end whoever still runs."""
    contenders = Contenders(directory, hosts, options)
    try:
        yield contenders
    finally:
        for kind in list(contenders.processes):
            contenders.kill(kind)
