"""Runs nodes on the host, and checks the crashes of one subject."""

import contextlib
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs

from tests.machine import replay
from tests.machine.build import Disks, run
from tests.machine.nodes.clients import Client, NotServingError, at_leader, node_arguments
from tests.machine.replay import Crash, Recording, Report

AT_LEAST: Final = 20
"""The number of disks that each subject needs."""

Judge = Callable[[Crash], list[str]]
"""Returns what is wrong with a crash."""


@attrs.define
class Nodes:
    """Nodes of one quorum. Their configurations and logs go to `scratch`."""

    role: str
    ports: list[int]
    scratch: Path
    processes: dict[int, subprocess.Popen[bytes]] = attrs.field(factory=dict)

    def __enter__(self) -> Nodes:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill(*self.processes)

    def start(self, node_id: int, directory: Path, settings: str = "") -> None:
        arguments = node_arguments(self.role, directory, self.ports, node_id, settings, configs=self.scratch)
        with (self.scratch / f"{node_id}.log").open("w") as log:
            command = [sys.executable, "-m", "quorate", *arguments]
            self.processes[node_id] = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def start_on_copy(self, node_id: int, directory: Path, settings: str = "") -> None:
        copy = self.scratch / f"copy-{node_id}"
        shutil.rmtree(copy, ignore_errors=True)
        run("cp", "-a", directory, copy)  # which keeps the holes of preallocated files
        self.start(node_id, copy, settings)

    def kill(self, *node_ids: int) -> None:
        for process in map(self.processes.pop, node_ids):
            process.kill()
            process.wait()

    def check_running(self) -> None:
        for node_id, process in self.processes.items():
            if process.poll() is not None:
                log = (self.scratch / f"{node_id}.log").read_text()
                raise NotServingError(f"node {node_id} has exited with {process.returncode}: {log[-1500:]}")

    def at_leader[Result](self, action: Callable[[Client], Result]) -> Result:
        ports = [self.ports[node_id - 1] for node_id in self.processes]
        return at_leader(self.role, ports, self.check_running, action)


def phase_of(reports: Sequence[Report]) -> str | None:
    return next((value for kind, value in reversed(reports) if kind == "phase"), None)


def cuts_during(recording: Recording, subject: str, at_most: int) -> list[replay.Cut]:
    """Chooses cuts in the phases of that name."""
    cuts = replay.choose_cuts(
        recording, at_least=AT_LEAST, at_most=at_most, where=lambda reports: phase_of(reports) == subject
    )
    assert len(cuts) >= AT_LEAST, f"the recording has only {len(cuts)} cuts for {subject}"
    return cuts


def problems(disks: Disks, recording: Recording, cuts: Sequence[replay.Cut], judge: Judge) -> Iterator[str]:
    """Yields what is wrong after the cuts. When the caller stops, the folder `recovered` has that crash's files."""
    with contextlib.closing(replay.crashes(disks, recording, cuts)) as crashes:
        for crash in crashes:
            try:
                wrong = judge(crash)
            except NotServingError as error:
                wrong = [f"it does not serve: {error}"]
            yield from (f"{text} ({crash.cut}, after {crash.reports[-3:]})" for text in wrong)
