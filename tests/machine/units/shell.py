"""An operator's terminal in the guest, and what systemd says about a unit."""

import shlex
import sys
import time
from pathlib import Path
from typing import Final

from tests.machine.guest import PATIENCE_S, Guest

ICOUNT: Final = "shift=0"
"""The fastest clock rate for a guest, so that three controllers on one CPU keep their default timeouts."""
PRELOADED: Final = (
    "A `quorate` that is typed into a shell is forked from a process that has imported the current source. "
    "What systemd starts is the installed program."
)
_QUORATE: Final = 'quorate() { python3.15 -IS /opt/workstation.py "$@"; }'
_WAIT_S: Final = 900
"""On the guest's clock. It is longer than the backup timer's random delay."""


class Shell:
    """Runs commands in one directory, and keeps the variables that they export. It stops at a failed command."""

    def __init__(self, guest: Guest, directory: str, user: str = "root") -> None:
        self._guest, self.directory, self._user = guest, directory, user
        guest.check(f"install -d -o {user} {directory}; install -o {user} /dev/null {directory}/.variables")

    def run(self, commands: str, exit_code: int = 0) -> str:
        script = f"set -eo pipefail; {_QUORATE}; cd {self.directory}; . ./.variables\n{commands}\n"
        script += f"export -p > {self.directory}/.variables"
        as_user = f"setpriv --reuid={self._user} --regid={self._user} --init-groups --reset-env"
        began = time.monotonic()
        code, output = self._guest.run(f"{as_user} bash -c {shlex.quote(script)}", 3 * PATIENCE_S)
        # pytest shows this after a failure.
        sys.stdout.write(f"$ {commands.strip()}\n{output}[{time.monotonic() - began:.0f} s]\n\n")
        if code != exit_code:
            sys.stdout.write(self._guest.check("journalctl -u 'quorate*' -n 100 --no-pager"))
        assert code == exit_code, f"{commands}\n{output}"
        return output

    def preload(self, *modules: str) -> None:
        """Starts this user's `quorate`, with these modules of quorate.cli.commands. It lasts until a reboot."""
        self._guest.put(Path(__file__).parent, "/opt", ["workstation.py"])
        path = "PYTHONPATH=/opt/tree:/opt/dependencies"
        self.run(f"{path} python3.15 -P /opt/workstation.py --serve {' '.join(modules)}")

    def wait_until(self, condition: str) -> None:
        self.run(f"timeout {_WAIT_S} bash -c {shlex.quote(f'until {condition}; do sleep 1; done')}")

    def properties(self, unit: str, *names: str) -> dict[str, str]:
        lines = self.run(f"systemctl show -p {','.join(names)} {unit}").splitlines()
        return dict(line.split("=", 1) for line in lines)

    def journal(self, unit: str, options: str = "") -> str:
        """Returns the unit's lines of this boot."""
        return self.run(f"journalctl --sync; journalctl -q -b -o cat -u {unit} {options}")


def quoted(title: str, *outputs: str) -> str:
    """Returns a paragraph of the run's summary."""
    lines = [line for output in outputs for line in output.splitlines() if line.strip()]
    return "\n    ".join([f"units: {title}", *lines])
