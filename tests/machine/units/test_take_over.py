"""The shipped units run a controller that has replaced a Kafka controller, as Kafka's user and on Kafka's volume."""

from collections.abc import Callable
from pathlib import Path
from typing import Final

import pytest

from quorate.cli.terminal.exit_codes import EXIT_CODES
from quorate.metadata.explained import ErrorKind
from tests import ROOT
from tests.machine.build import Disks
from tests.machine.guest import booted
from tests.machine.units.pages import Manual
from tests.machine.units.shell import ICOUNT, Shell, quoted
from tests.machine.units.take_over import DIRECTORY, KAFKA_HOST, RECORDING, TakeOver

pytestmark = pytest.mark.full

_NODE: Final = "quorate@controller"
_BACKUP: Final = "quorate-backup@controller"


def _take_over(steps: TakeOver, root: Shell, kafka: Shell) -> tuple[str, str]:
    """Returns the output of the check, and a paragraph of the summary."""
    root.run(steps.install)
    kafka.preload("quorum.check", "quorum.status", "storage.swap")
    hidden = f"{kafka.directory}/quorate"
    refusal = kafka.run(f"{steps.check} --metadata-log-dir {hidden}", EXIT_CODES[ErrorKind.UNHEALTHY])
    assert f"could not open {hidden}" in refusal
    kafka.run("rm /etc/quorate/controller.toml")
    check = kafka.run(f"{steps.check} --metadata-log-dir {DIRECTORY}", EXIT_CODES[ErrorKind.NO_ANSWER])
    root.run(steps.install_again)  # an operator may install the unit this late
    root.run(steps.add_overrides(_NODE, check))
    moved = kafka.run(steps.take_over)
    root.run(steps.enable)
    healthy = kafka.run(steps.watch)
    process = root.run(f"ps -ww -o user=,args= -p $(systemctl show -P MainPID {_NODE})")
    assert process.split()[0] == "kafka"
    overrides = check[check.index("For the shipped") :].partition("\n\n")[0]
    return check, quoted("the take-over", refusal.partition("\n\n")[2], overrides, moved, healthy, process)


def _back_up(steps: TakeOver, root: Shell, check: str) -> str:
    root.run(steps.install_backups + steps.add_overrides(_BACKUP, check) + steps.first_backup)
    confirmed = root.journal(_BACKUP, "--invocation=0")
    assert "confirmed by a majority" in confirmed
    assert "unset environment variable" not in confirmed

    root.run(f"systemctl stop {_BACKUP}.timer {_NODE}")
    assert root.properties(_NODE, "Result") == {"Result": "success"}
    assert "was resumed" not in root.journal(_NODE)
    root.run(f"echo OPTIONS=--timeout=1 >> /etc/quorate/backup-controller.env; systemctl start {_BACKUP}")
    assert f"reads {DIRECTORY}, because no leader responds" in root.journal(_BACKUP, "-p warning")
    fallback = root.journal(_BACKUP, "--invocation=0")
    assert "NOT CONFIRMED" in fallback
    assert root.run("stat -c %U /var/lib/quorate-backup/controller/*.backup | uniq").split() == ["kafka"]
    return quoted("backups after the take-over, with and without the controller", confirmed, fallback)


def _start_without_the_configuration(root: Shell) -> str:
    root.run(f"chown root: /etc/quorate/controller.toml; systemctl start {_NODE}", exit_code=1)
    state = root.properties(_NODE, "ActiveState", "ExecMainStatus", "NRestarts")
    assert state == {"ActiveState": "failed", "ExecMainStatus": "78", "NRestarts": "0"}
    errors = root.journal(_NODE, "-p err")
    assert "Permission denied" in errors
    return quoted("an unreadable configuration, in `journalctl -p err`", errors, str(state))


def test_the_units_run_as_kafkas_user_after_a_take_over(
    disks: Disks, tmp_path: Path, summary: Callable[[str], None]
) -> None:
    manual = Manual()
    steps = TakeOver(manual)
    summary(quoted("the take-over's deviations from the manual", *manual.deviations()))

    with booted(disks, tmp_path, icount=ICOUNT) as guest:
        guest.put(ROOT / "tests/artefacts/kafka" / RECORDING, "/srv/kafka")
        guest.put(ROOT, "/srv/clone", ["configs/deploy/systemd"])
        root = Shell(guest, "/srv/clone")
        root.run(KAFKA_HOST)
        home = root.run("echo ~kafka").strip()
        check, paragraph = _take_over(steps, root, Shell(guest, home, "kafka"))
        summary(paragraph)
        summary(_back_up(steps, root, check))
        summary(_start_without_the_configuration(root))
