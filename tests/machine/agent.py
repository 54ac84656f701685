"""Runs in the guest, and calls functions for the host. It is part of the guest's root, and imports nothing of ours.

Each message is one line of JSON on the second serial port. The host sends a module, a function and its arguments.
The agent answers with a pair: `result` and the returned value, or `error` and a traceback. Other pairs are events.
"""

import importlib
import json
import os
import subprocess
import tempfile
import time
import traceback
import tty

PORT = "/dev/ttyS1"
OUTPUT_BYTES = 256 << 10
"""Only the end of a longer output is sent, because the port is slow."""


def send(kind: str, value: object = None) -> None:
    """Sends one message. The kernel does not mix the writes of several processes to a terminal."""
    with open(PORT, "wb", buffering=0, opener=_open_port) as port:
        port.write(f"\n{json.dumps([kind, value])}\n".encode())


def _open_port(path: str, _: int) -> int:
    return os.open(path, os.O_RDWR | os.O_NOCTTY)


def shell(command: str) -> tuple[int, str]:
    """Returns the exit code and the output. That goes to a file, because a daemon would hold a pipe open."""
    with tempfile.TemporaryFile(dir="/run") as output:
        streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
        code = subprocess.call(["/bin/bash", "-c", command], **streams)
        output.seek(max(0, output.tell() - OUTPUT_BYTES))
        return code, output.read().decode(errors="replace")


def set_clock(seconds: float) -> None:
    time.clock_settime(time.CLOCK_REALTIME, seconds)


def serve() -> None:
    with open(PORT, "rb", opener=_open_port) as port:
        tty.setraw(port)
        send("ready")
        for line in port:
            try:
                module, function, arguments = json.loads(line)
                send("result", getattr(importlib.import_module(module), function)(*arguments))
            except Exception:  # noqa: BLE001 - the host raises it
                send("error", traceback.format_exc())


if __name__ == "__main__":
    serve()
