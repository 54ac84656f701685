"""`benchmarks health` runs the command of each side."""

import shlex

import pytest

from benchmarks.__main__ import BENCHMARKS, parse
from benchmarks.options import THIS_TREE


@pytest.mark.full
async def test_each_side_runs_its_own_command(tmp_path):
    calls, other = tmp_path / "calls", tmp_path / "other"
    other.write_text(
        f'#!/bin/sh\necho "$1 $2" >> {shlex.quote(str(calls))}\nexec {shlex.join(THIS_TREE)} "$@"\n'
    )
    other.chmod(0o700)
    arguments = parse(
        ["health", "--partitions=100", "--without-console", "--sides", "quorate", f"old={other}"]
    )

    results = await BENCHMARKS["health"].run(tmp_path, arguments)

    assert calls.read_text().splitlines() == ["cluster health", "topics list"]
    lines = BENCHMARKS["health"].text(results).splitlines()
    assert lines[0] == "| command | unit | quorate | old | quorate / old |"
    assert lines[5].startswith("| `topics list` | peak MB | ")
