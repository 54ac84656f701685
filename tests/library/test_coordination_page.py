"""The programs of docs/coordination.md, and the README's election, run as printed, except for the server's address."""

import re
import subprocess
import sys

import pytest

from tests import ROOT
from tests.rigs.ports import free_port

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def programs_of(page):
    blocks = re.findall(r"^```python\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)
    return [block for block in blocks if "Coordinator" in block]


_PROGRAMS = programs_of("docs/coordination.md") + programs_of("README.md")
_FIRST_LINES = [
    r"step 0 with token \d+\nstep 1 .*\nstep 2 .*\n",
    r"leading with token \d+\n",
    r"migrating with token \d+\nleading with token \d+\n",
    r"nobody leads\n",
    r"the leader is None\n",
    r"leading with token \d+\n",
]


@pytest.mark.parametrize(
    ("program", "expected"), list(zip(_PROGRAMS, _FIRST_LINES, strict=True)), ids=range(len(_PROGRAMS))
)
def test_a_program_prints_what_it_should(server, path, tmp_path, program, expected):
    (tmp_path / "zoo.cfg").write_text(
        f"dataDir={tmp_path}/data\nclientPortAddress=127.0.0.1\nclientPort={free_port()}\n"
    )
    program = program.replace("127.0.0.1:2181", server.hosts + path)
    with subprocess.Popen(
        [sys.executable, "-Pu", "-c", program], cwd=tmp_path, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            printed = "".join(process.stdout.readline() for _ in range(expected.count(r"\n")))
        finally:
            process.kill()

    assert re.fullmatch(expected, printed)
