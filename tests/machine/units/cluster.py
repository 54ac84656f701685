"""The commands with which one guest stands for the three hosts of docs/deploy.md, and follows docs/upgrading.md."""

from typing import Final

from quorate import __version__
from tests.compatibility.releases import PREVIOUS
from tests.machine.units.pages import Change, Manual
from tests.machine.units.shell import PRELOADED

DEPLOY, UPGRADING, OPERATIONS = "deploy.md", "upgrading.md", "operations.md"
NEW_INSTALLATION: Final = f"/opt/quorate-{__version__}"
INSTANCES: Final = {1: "controller", 2: "controller-2", 3: "controller-3"}

_ADDRESSES: Final = Change("10.0.0.", "127.0.0.", "The hosts are 127.0.0.1 to 127.0.0.3, in one guest.")
_WHEELS: Final = Change(
    "pip install .",
    "pip install --quiet --no-index --no-compile wheels/*.whl",
    "pip installs local wheels. Their bytecode is compiled on the host, and copied in afterwards.",
)
_INSTANCES: Final = (
    "Hosts 2 and 3 are the instances quorate@controller-2 and quorate@controller-3, with their own ETC and DATA, "
    "and with a drop-in that names their configuration in ExecStart."
)


class Deployment:
    """The commands of docs/deploy.md. Those that differ between the hosts are by node id."""

    def __init__(self, manual: Manual) -> None:
        manual.note(
            DEPLOY, f"The wheels and the units are those of {PREVIOUS}, so that the upgrade can follow."
        )
        self.certify = manual.commands(DEPLOY, "declare -p HOSTS", _ADDRESSES)
        self.certify += manual.commands(DEPLOY, "openssl req -x509")
        self.check = manual.commands(DEPLOY, "cat > admin.properties")

        manual.note(DEPLOY, PRELOADED)

        *lines, start = manual.commands(DEPLOY, "cat > $ETC/controller.toml").splitlines()
        assert start.startswith("quorate controller start"), start
        manual.note(DEPLOY, "The controllers begin as services, and the quorum is checked after the third.")
        self.configure = {id: _variables(manual, id) + "\n".join(lines) for id in INSTANCES}
        manual.note(DEPLOY, "The hosts share one installation, and one set of units.")
        self.install = manual.commands(DEPLOY, "systemd-sysusers", _WHEELS)
        enable = "systemctl enable --now quorate@controller"
        self.enable = {id: _drop_in(id) + manual.commands(DEPLOY, enable, *_instance(id)) for id in INSTANCES}

        manual.note(DEPLOY, "Only host 1 has scheduled backups.")
        self.schedule_backups = "".join(
            [
                manual.commands(DEPLOY, "systemd/quorate-backup@*", _ADDRESSES),
                "install -o quorate -m 600 /srv/workstation/admin.{pem,properties} /etc/quorate\n",
                "sed -i s,/srv/workstation,/etc/quorate, /etc/quorate/admin.properties\n",
                manual.commands(DEPLOY, "echo OPTIONS="),
                manual.commands(DEPLOY, "quorate-backup@controller.timer"),
            ]
        )
        manual.note(DEPLOY, "The guest's clock is set 71 minutes ahead, so that the unchanged timer is due.")


class Upgrade:
    """The commands of the rolling upgrade."""

    def __init__(self, manual: Manual) -> None:
        self.install = manual.commands(UPGRADING, "python3.15 -m venv", _WHEELS)
        as_root = Change("sudo ", "", "All commands run as root on the one guest, without sudo and ssh.")
        manual.note(UPGRADING, "Only controller 1 is checked with `storage info --check`.")
        self.check_node = manual.commands(UPGRADING, "systemd-run", as_root)
        servers = "host1:9093,host2:9093,host3:9093"
        addresses = Change(servers, servers.replace("host", "127.0.0."), _ADDRESSES.why)
        self.save_backup = manual.commands(UPGRADING, "quorate profiles create", addresses)
        self.save_backup += _without_first_line(manual.commands(UPGRADING, "before-upgrade.backup"))
        self.switch_units = manual.commands(UPGRADING, "systemctl daemon-reload")

        restart = 'systemctl restart "quorate@${instances[$2]}"'
        nodes = manual.commands(
            OPERATIONS,
            "controllers=(1 2 3)",
            Change('ssh "controller-$2" sudo systemctl restart quorate@controller', restart, as_root.why),
            Change(
                "brokers=(101 102 103)",
                "brokers=()",
                "The cluster has no brokers, which `cluster health` reports.",
            ),
        )
        self.restart = f"instances=(none {' '.join(INSTANCES.values())})\n{_without_first_line(nodes)}"
        self.restart += manual.commands(OPERATIONS, 'restart controller "${controllers[i]}"')
        self.backup = manual.commands(UPGRADING, "journalctl -u quorate-backup@controller")


def _without_first_line(commands: str) -> str:
    """Leaves out the line that the pages replace with a profile in a cluster with TLS."""
    first, _, rest = commands.partition("\n")
    assert first.startswith("export QUORATE_BOOTSTRAP="), commands
    return rest


def _variables(manual: Manual, id: int) -> str:
    own = f"N={id}; ETC=/etc/quorate/{id}; DATA=/var/lib/quorate/{INSTANCES[id]}"
    printed = "N=1; ETC=/etc/quorate; DATA=/var/lib/quorate/controller"
    return manual.commands(DEPLOY, printed, *([] if id == 1 else [Change(printed, own, _INSTANCES)]))


def _instance(id: int) -> list[Change]:
    return [] if id == 1 else [Change("quorate@controller", f"quorate@{INSTANCES[id]}", _INSTANCES)]


def _drop_in(id: int) -> str:
    if id == 1:
        return ""
    start = f"/opt/quorate/bin/quorate controller start /etc/quorate/{id}/controller.toml"
    lines = f"[Service]\nExecStart=\nExecStart={start}"
    return f"systemctl edit --stdin quorate@{INSTANCES[id]} <<END\n{lines}\nEND\n"
