"""Starts `quorate` commands for the JVM as forks, so that a test does not pay for Python's imports.

Reads a request a line, with tabs between the words, and responds with a line:

    run LOG WORD...      the process id
    poll PID             the exit code, or `running`
    signal PID NUMBER    `sent`
"""

import subprocess
import sys

from tests.rigs.fork_server import forking


def _respond(children: dict[str, subprocess.Popen[bytes]], verb: str, subject: str, *words: str) -> object:
    if verb == "run":
        with open(subject, "ab") as log:
            command = [sys.executable, "-m", "quorate", *words]
            child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        children[str(child.pid)] = child
        return child.pid
    if verb == "poll":
        code = children[subject].poll()
        return "running" if code is None else code
    children[subject].send_signal(int(words[0]))
    return "sent"


def main() -> None:
    children: dict[str, subprocess.Popen[bytes]] = {}
    with forking(even_at_full_size=True):
        try:
            for line in sys.stdin:
                response = _respond(children, *line.rstrip("\n").split("\t"))
                sys.stdout.write(f"{response}\n")
                sys.stdout.flush()
        finally:
            for child in children.values():
                child.kill()


if __name__ == "__main__":
    main()
