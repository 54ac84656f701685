"""The commands with which the guest replaces a Kafka controller by the shipped unit, as in docs/mixed-quorum.md."""

import re
from typing import Final

from tests.deploy.terminal import steps_of
from tests.machine.units.cluster import DEPLOY
from tests.machine.units.pages import Change, Manual
from tests.machine.units.shell import PRELOADED

TRIAL: Final = "mixed-quorum.md"
RECORDING: Final = "migrated-4.4.0"
ADDRESS: Final = "127.0.0.1:9093"
DIRECTORY: Final = "/data/quorate"
KAFKA_HOST: Final = f"""\
useradd --system --user-group kafka
mkfs.ext4 -q /dev/vdb; mkdir /data /etc/kafka; mount /dev/vdb /data
mv /srv/kafka /data/kafka; chown -R kafka: /data; chmod -R u+w /data
cat > /etc/kafka/controller.properties <<END
process.roles=controller
node.id=3000
log.dirs=/data/kafka
listeners=CONTROLLER://{ADDRESS}
controller.listener.names=CONTROLLER
controller.quorum.voters=3000@{ADDRESS}
END
"""
"""Makes the guest the host of a stopped Kafka controller, whose log is on a volume of its own."""

_NO_KAFKA: Final = (
    f"No Kafka runs. Its directory is the recording {RECORDING} of a single voter, so step 1 is left out, "
    "the check of step 2 ends without an answer from the cluster, and the take-over has --offline."
)


class TakeOver:
    """The commands of the trial, with the changes of its section on the unit."""

    def __init__(self, manual: Manual) -> None:
        self._manual = manual
        install = manual.commands(DEPLOY, "systemd-sysusers")
        (pip,) = [line for line in install.splitlines() if "pip install" in line]
        linked = Change(
            pip, "ln -s /opt/tree /opt/quorate", "/opt/quorate is a link to the source; pip is not run."
        )
        self.install = manual.changed(DEPLOY, install, linked)
        self.install_again = install.replace(pip, "")
        self.install += manual.commands(TRIAL, "install -d -o kafka")

        manual.note(TRIAL, PRELOADED)
        self.check = self._step("quorate quorum check-controller", "--timeout 1")
        self.take_over = self._step("quorate storage take-over", "--offline")
        self.watch = self._step("quorate quorum watch", f"--bootstrap {ADDRESS}")
        self.enable = manual.commands(TRIAL, "systemctl enable --now quorate@controller")

        servers = Change("10.0.0.1:9093,10.0.0.2:9093,10.0.0.3:9093", ADDRESS, "The quorum has one voter.")
        self.install_backups = manual.commands(DEPLOY, "systemd/quorate-backup@*", servers)
        self.first_backup = manual.commands(DEPLOY, "quorate-backup@controller.timer")
        self._edits = {
            unit: manual.commands(TRIAL, f"systemctl edit {unit}", _from_stdin(unit))
            for unit in ("quorate@controller", "quorate-backup@controller")
        }

    def add_overrides(self, unit: str, output: str) -> str:
        """Returns the command that adds the lines which the check has printed for this unit."""
        (lines,) = re.findall(rf"`systemctl edit {unit}`:\n((?:  .*\n)+)", output)
        return f"{self._edits[unit]}{lines}END\n"

    def _step(self, beginning: str, options: str) -> str:
        steps = steps_of(TRIAL, "Take over the controller")
        (command,) = [step.command for step in steps if step.command.startswith(beginning)]
        self._manual.note(TRIAL, _NO_KAFKA)
        command = re.sub(r"\\\s+--kafka-config \S+ ?", "", command)
        return f"{command.replace('quorate.properties', '/etc/quorate/controller.toml')} {options}"


def _from_stdin(unit: str) -> Change:
    return Change(
        unit,
        f"--stdin {unit} <<'END'",
        "`systemctl edit` reads the overrides from stdin, not from an editor.",
    )
