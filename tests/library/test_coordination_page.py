"""The programs of docs/coordination.md run as printed, except for the server's address."""

import asyncio
import contextlib
import http.client
import os
import re
import signal
import subprocess
import sys

import pytest

from tests import ROOT
from tests.library.rig import queue_has
from tests.rigs.ports import free_port
from tests.rigs.waiting import wait_until
from tests.testing.kazoo_client import WITHIN_S

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def programs_of(page):
    blocks = re.findall(r"^```python\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)
    return [block for block in blocks if "Coordinator" in block]


_ALL = programs_of("docs/coordination.md")
_SERVICES = {block.split()[1]: block for block in _ALL if block.startswith("# ")}
_PROGRAMS = [block for block in _ALL if block not in _SERVICES.values()]
_FIRST_LINES = [
    r"step 0 with token \d+\nstep 1 .*\nstep 2 .*\n",
    r"leading with token \d+\n",
    r"migrating with token \d+\nleading with token \d+\n",
    r"nobody leads\n",
    r"the leader is None\n",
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


@pytest.fixture
def serving(server, path, tmp_path):
    """Runs a module until it has printed a token, and for the block. SIGTERM must then end it without an error."""
    for name, program in _SERVICES.items():
        (tmp_path / name).write_text(program.replace("127.0.0.1:2181", server.hosts + path))
    output = tmp_path / "output"

    @contextlib.contextmanager
    def serve(command):
        with output.open("w") as file:
            process = subprocess.Popen(
                [sys.executable, "-um", *command.split()],
                cwd=tmp_path,
                env=os.environ | {"HOME": str(tmp_path)},
                stdout=file,
                stderr=file,
                start_new_session=True,
            )
        try:
            wait_until(lambda: "with token" in output.read_text(), output.read_text)
            yield process
            process.terminate()
            process.wait(WITHIN_S)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        assert "Traceback" not in output.read_text()

    return serve


def answer_at(port):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=WITHIN_S)
    with contextlib.closing(connection), contextlib.suppress(ConnectionRefusedError):
        connection.request("GET", "/")
        return connection.getresponse().read().decode()
    return ""


@pytest.mark.parametrize(
    ("command", "workers"),
    [("gunicorn -w 2 web:app -b 127.0.0.1:", 2), ("uvicorn api:app --port ", 1)],
)
def test_a_web_service_leads_and_has_released_when_it_has_ended(serving, client, path, command, workers):
    port, election = free_port(), f"{path}/jobs/leader"
    with serving(f"{command}{port}"):
        queue_has(client, election, workers)
        assert len(set(client.Lock(election).contenders())) == workers, "each worker has its own name"
        wait_until(lambda: "connected, leads: " in answer_at(port), "no worker is healthy")
        assert workers > 1 or "leads: True" in answer_at(port)

    assert client.get_children(election) == []


def test_the_fastapi_service_starts_twice(server, client, path):
    module = {}
    exec(_SERVICES["api.py"].replace("127.0.0.1:2181", server.hosts + path), module)
    app = module["app"]

    async def serve():
        async with app.router.lifespan_context(app):
            await asyncio.to_thread(wait_until, lambda: "leads: True" in module["health"](), "the leader")

    for _ in range(2):
        asyncio.run(serve())
        assert client.get_children(f"{path}/jobs/leader") == []


_SENDER = """
from celery import signals
import tasks
signals.worker_ready.connect(lambda **_: tasks.report.delay(), weak=False)
"""


def test_a_task_of_celery_takes_its_lock_in_a_forked_worker(serving, client, path, tmp_path):
    (tmp_path / "sender.py").write_text(_SENDER)
    with serving("celery -A tasks -b memory:// worker -c 1 --include sender"):
        assert client.exists(f"{path}/locks/report")

    assert client.get_children(f"{path}/locks/report") == []
