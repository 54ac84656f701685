"""Three controllers of the previous release run as services, through an upgrade, a reboot and a timed backup."""

import re
from collections.abc import Callable
from pathlib import Path
from typing import Final

import pytest

from quorate import __version__
from quorate.cli.terminal.exit_codes import EXIT_CODES
from quorate.metadata.explained import ErrorKind
from tests.compatibility.releases import PREVIOUS
from tests.machine.build import Disks
from tests.machine.guest import Guest, booted
from tests.machine.units import wheels
from tests.machine.units.cluster import DEPLOY, INSTANCES, NEW_INSTALLATION, UPGRADING, Deployment, Upgrade
from tests.machine.units.pages import Manual
from tests.machine.units.shell import ICOUNT, Shell, quoted

pytestmark = pytest.mark.full

_BACKUP: Final = "quorate-backup@controller"
_CONFIRMED: Final = "confirmed by a majority"
_ADMIN: Final = "--command-config admin.properties"


class Operator:
    """Takes the cluster through its life. The later steps return a paragraph of the summary."""

    def __init__(self, guest: Guest, deployment: Deployment, upgrade: Upgrade) -> None:
        self._guest, self._deployment, self._upgrade = guest, deployment, upgrade
        self._workstation = Shell(guest, "/srv/workstation")
        self._clone = Shell(guest, "/srv/previous")

    def deploy(self, release: Path) -> None:
        steps, workstation = self._deployment, self._workstation
        workstation.run(steps.certify)
        for commands in steps.configure.values():
            workstation.run(commands)
        self._install(release, self._clone, steps.install, "/opt/quorate")
        for commands in steps.enable.values():
            self._clone.run(commands)
        workstation.preload("quorum.status", "quorum.move_leader", "cluster.ok_to_stop", "snapshot")
        self._check_quorum()
        workstation.run(f"quorate configs alter --broker-defaults --add-config num.io.threads=5 {_ADMIN}")
        self._clone.run(steps.schedule_backups)
        assert _CONFIRMED in self._clone.journal(_BACKUP)

    def upgrade(self, release: Path) -> str:
        steps, shell = self._upgrade, Shell(self._guest, "/srv/current")
        before = self._releases(PREVIOUS)
        self._install(release, shell, steps.install, NEW_INSTALLATION)
        assert "passes its checks" in shell.run(steps.check_node)
        assert _CONFIRMED in shell.run(f"cp ../workstation/admin.properties .\n{steps.save_backup}")
        shell.run(steps.switch_units)
        restart = shell.run(steps.restart)
        assert restart.count("It is safe to stop") == len(INSTANCES)
        after = self._releases(__version__)
        health = shell.run("quorate cluster health", EXIT_CODES[ErrorKind.UNHEALTHY])
        assert "3 of 3 in sync" in health
        assert "No broker is registered" in health

        # From here on, a unit that still names the old installation fails.
        shell.run("mv /opt/quorate /opt/removed")
        shell.run(steps.backup)
        assert _CONFIRMED in shell.journal(_BACKUP, "--invocation=0")
        return quoted("the upgrade", before, restart, after)

    def reboot(self) -> str:
        shell, boot_id = self._workstation, "cat /proc/sys/kernel/random/boot_id"
        earlier = shell.run(boot_id)
        self._guest.reboot()
        assert shell.run(boot_id) != earlier
        units = " ".join(f"quorate@{name}" for name in INSTANCES.values())
        shell.wait_until(f"[ $(systemctl is-active {units} | grep -cx active) = {len(INSTANCES)} ]")
        shell.preload("quorum.status")
        status = self._check_quorum()
        self._releases(__version__)
        assert re.search(
            r"num.io.threads +5 ", shell.run(f"quorate configs describe --broker-defaults {_ADMIN}")
        )
        for name in INSTANCES.values():
            state = shell.properties(f"quorate@{name}", "User", "NRestarts")
            assert state == {"User": "quorate", "NRestarts": "0"}
        stops = shell.run("journalctl -q -b -1 -u 'quorate@*' _PID=1")
        assert "Failed" not in stops
        starts = shell.run("journalctl -q -b -u 'quorate@*' _PID=1 -g Started")
        return quoted("the reboot", *stops.splitlines()[-6:], starts, status)

    def wait_for_timer(self) -> str:
        shell, backups = self._workstation, "ls /var/lib/quorate-backup/controller/*.backup"
        before = shell.properties(f"{_BACKUP}.timer", "LastTriggerUSec")
        # The timer may also fire by itself, if the test runs at a full hour.
        shell.wait_until(f"[ $(systemctl is-active {_BACKUP}) = inactive ]")
        earlier = shell.run(backups).split()

        shell.run("date -s '+71 minutes'")

        # systemd delays an overdue timer by up to ten minutes from the boot, and chooses again when the clock is set.
        shell.wait_until(f"date -s now > /dev/null; [ $({backups} | wc -l) -gt {len(earlier)} ]")
        shell.wait_until(f"[ $(systemctl is-active {_BACKUP}) != activating ]")
        assert shell.properties(_BACKUP, "Result") == {"Result": "success"}
        assert shell.properties(f"{_BACKUP}.timer", "LastTriggerUSec") != before
        journal = shell.journal(_BACKUP, "--invocation=0")
        assert _CONFIRMED in journal
        return quoted("the timer", shell.run("systemctl list-timers -q 'quorate*'"), journal)

    def _install(self, release: Path, shell: Shell, commands: str, installation: str) -> None:
        self._guest.put(release / "clone", shell.directory)
        shell.run(commands)
        self._guest.put(release / "bytecode", f"{installation}/lib/python3.15/site-packages")

    def _check_quorum(self) -> str:
        status = self._workstation.run(self._deployment.check)
        assert re.findall(r"in sync +(\S+)", status) == [f"127.0.0.{id}:9093" for id in INSTANCES]
        return status

    def _releases(self, expected: str) -> str:
        lines = self._workstation.run(
            "curl -fsS http://127.0.0.{1,2,3}:9464/metrics | grep ^quorate_build_info"
        )
        assert re.findall(r'\bversion="(.*?)"', lines) == [expected] * len(INSTANCES)
        return lines


def test_three_services_are_upgraded_and_survive_a_reboot(
    disks: Disks, tmp_path: Path, summary: Callable[[str], None]
) -> None:
    manual = Manual()
    deployment, upgrade = Deployment(manual), Upgrade(manual)
    summary(quoted("the cluster's deviations from the manual", *manual.deviations(DEPLOY, UPGRADING)))
    previous, current = wheels.previous_release(), wheels.current_release()

    with booted(disks, tmp_path, icount=ICOUNT) as guest:
        operator = Operator(guest, deployment, upgrade)
        operator.deploy(previous)
        summary(operator.upgrade(current))
        summary(operator.reboot())
        summary(operator.wait_for_timer())
