"""A machine that is fast enough for `quorate dev` is fast enough for the demos."""

import pathlib
import tempfile

import pytest

from quorate.cli import app
from quorate.local import cluster, ensemble
from quorate.local.child_process import ChildProcess
from quorate.metadata.command_errors import TimedOut
from quorate.metadata.explained import ExplainedError


@pytest.mark.parametrize("demo", ["demo", "zookeeper demo", "migrate demo"])
def test_a_demo_waits_for_its_nodes_as_long_as_dev(
    demo: str, tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    waits_s: list[float] = []

    async def start_nothing(process) -> None:
        pass

    async def time_out(poll, *, within_s: float, directory: pathlib.Path) -> None:
        waits_s.append(within_s)
        raise TimedOut("The cluster was not ready.")

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(ChildProcess, "start", start_nothing)
    for module in (cluster, ensemble):
        monkeypatch.setattr(module, "wait_until_ready", time_out)

    for command in ("dev --dir dev", demo):
        with pytest.raises(ExplainedError):
            app.run(command.split())

    dev_s, demo_s = waits_s
    assert demo_s >= dev_s
