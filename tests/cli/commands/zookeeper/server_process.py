"""A ZooKeeper server that the command starts as a process, and the JSON of the commands that ask it."""

import contextlib
import json
import pathlib
import signal
import subprocess
from collections.abc import Iterator
from typing import Any

from quorate.local.cluster import QUORATE
from tests.rigs.commands import environment, quorate


@contextlib.contextmanager
def server(directory: pathlib.Path, *options: str, listen: str = "127.0.0.1:0") -> Iterator[dict[str, Any]]:
    """What it printed when it was ready; it must end well."""
    words = [
        "zookeeper",
        "start",
        "--directory",
        str(directory),
        "--listen",
        listen,
        "--output",
        "json",
    ]
    with subprocess.Popen(
        [*QUORATE, *words, *options],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=environment(),
    ) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        line = process.stdout.readline()
        assert line, process.stderr.read()
        try:
            yield json.loads(line) | {"process": process}
        except BaseException:
            process.kill()
            raise
        if process.poll() is None:
            process.send_signal(signal.SIGTERM)
            assert process.wait(timeout=30) == 0, process.stderr.read()


def json_of(address: str, *words: str, code: int = 0) -> Any:
    """The document."""
    ran = quorate("zookeeper", *words, "--zookeeper", address, "--output", "json")
    assert ran.code == code, ran
    return json.loads(ran.out)
