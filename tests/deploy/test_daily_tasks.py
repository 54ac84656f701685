"""The commands of docs/daily-tasks.md run as printed, and print what the page shows.

Only the directory is replaced. To save their starts, the client commands run in this process instead of a shell.
The test stops broker 103 where the page says that it has stopped.
"""

import contextlib
import os
import pathlib
import re
import shlex
import signal
import subprocess
from collections.abc import Iterator
from typing import Final

import pytest

from quorate.cli.terminal.command import credentials_from
from quorate.local.cluster import QUORATE
from tests import ROOT
from tests.e2e.caught_up import until_caught_up
from tests.rigs.commands import call_main, environment
from tests.rigs.waiting import wait_until

_PROMPT: Final = re.compile(r"^    \$ (.*)\n((?:    (?!\$ ).*\n)*)", re.MULTILINE)
_VARYING: Final = re.compile(r"(?<![\w-])[\w-]{22}(?![\w-])|\b10[123]\b")
"""Topic ids, cluster ids, and the brokers of a partition, which are chosen at random."""


def _matches(output: str, shown: str) -> bool:
    """Whether the whole output is as shown, apart from spacing and ids. `…` stands for any text."""
    output, shown = (_VARYING.sub("ID", " ".join(text.split())) for text in (output, shown))
    pattern = ".*".join(re.escape(part.strip()) for part in shown.split("…"))
    return re.fullmatch(pattern, output) is not None


@contextlib.contextmanager
def _running(command: str) -> Iterator[list[str]]:
    """Runs `quorate dev`, and yields the addresses of its controllers, followed by its brokers."""
    argv = [*QUORATE, *shlex.split(command)[1:]]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=environment()) as process:
        try:
            lists = (line.split()[1].split(",") for line in process.stdout if line.startswith("  "))
            brokers, controllers = next(lists), next(lists)
            yield controllers + brokers
        finally:
            process.terminate()


def _run(command: str, monkeypatch: pytest.MonkeyPatch) -> str:
    """Runs one line as a shell would, and returns its warnings followed by its result."""
    match shlex.split(command, comments=True):
        case ["export", assignment]:
            monkeypatch.setenv(*assignment.split("="))
        case ["unset", name]:
            monkeypatch.delenv(name)
        case ["quorate", *args, "|", "grep", pattern]:
            lines = call_main(*args).checked().out.splitlines(keepends=True)
            return "".join(line for line in lines if re.search(pattern, line))
        case ["quorate", *args]:
            ran = call_main(*args).checked()
            return ran.err + ran.out
        case _:
            pytest.fail(f"this test cannot run `{command}`")
    return ""


def _stop_broker(config: pathlib.Path) -> None:
    def process() -> str | None:
        return call_main("storage", "info", config, "--json").checked().json()["process"]

    os.kill(int(process().split()[-1]), signal.SIGTERM)
    wait_until(lambda: process() is None, every_s=0.2)


@pytest.mark.e2e
@pytest.mark.slow
def test_the_daily_tasks_run_as_printed(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    for name in ("QUORATE_BOOTSTRAP", "QUORATE_PROFILE"):
        monkeypatch.delenv(name, raising=False)
    page = (ROOT / "docs/daily-tasks.md").read_text().replace("/tmp/", f"{tmp_path}/").replace("\\\n", "")
    (start, _), *steps = _PROMPT.findall(page)
    assert len(steps) + 1 == page.count("$ ")
    differences = []

    with _running(start) as nodes:
        security = credentials_from(tmp_path / "practice/security/admin.properties")
        for command, shown in steps:
            if "--under-replicated" in command:
                _stop_broker(tmp_path / "practice/broker-103.toml")
                nodes.pop()
            until_caught_up(nodes, security)
            output = _run(command, monkeypatch)
            if "Cluster:" not in shown:
                output = re.sub(r"^Cluster: profile practice, .*\n", "", output)
            if not _matches(output, shown):
                differences.append(f"$ {command}\n{output}")

    assert not differences, "".join(differences)


@pytest.mark.parametrize(
    ("shown", "expected"),
    [
        ("orders  bkZpOG9IIZzmLv5aQ5IizQ: 3 partitions\non 103", True),
        ("orders … 3 partitions …", True),
        ("orders … 4 partitions …", False),
        ("orders … 3 partitions", False),
        ("", False),
    ],
)
def test_output_may_differ_from_the_page_only_in_ids_and_marked_omissions(shown: str, expected: bool) -> None:
    assert _matches("orders -TICz5pHI0_kuv-sipPjfA: 3 partitions on 101\n", shown) is expected
