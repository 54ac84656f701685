"""A host that has the previous release and its systemd units, and on which a test types docs/upgrading.md.

No systemd runs: `Host.command` reads from the units what it would start. An installation is a script that runs a
release's source, so the page's pip is not run either.
"""

import pathlib
import re
import shlex
import string
import sys
from collections.abc import Mapping, Sequence
from typing import Final

from quorate import __version__
from quorate.local.server_process import STOP_AT_EOF
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK
from tests import ROOT
from tests.compatibility.releases import COMMITS, PREVIOUS, check_out, command_of, extract
from tests.e2e.scraping import ask
from tests.rigs.commands import quorate

_PAGE: Final = ROOT / "docs/upgrading.md"
_INSTALLATIONS: Final = {PREVIOUS: "/opt/quorate", __version__: f"/opt/quorate-{__version__}"}
_CONFIRMED: Final = "confirmed by a majority"


def printed(command: str) -> str:
    """Returns the page's block of commands that has a line that begins with this text."""
    blocks = re.findall(r"(?:^ {7}.*\n)+", _PAGE.read_text(), re.MULTILINE)
    (block,) = [block for block in blocks if f"\n       {command}" in f"\n{block}"]
    return block


def install(release: str, directory: pathlib.Path) -> None:
    """Writes bin/quorate."""
    if release == PREVIOUS:
        source = check_out(release, directory / "source")
        # A node reports the release of the first distribution on its path.
        (source / "quorate.dist-info").mkdir()
        (source / "quorate.dist-info/METADATA").write_text(f"Name: quorate\nVersion: {release}\n")
        command = command_of(source)
    else:
        command = [sys.executable, "-P", "-m", "quorate"]
    program = directory / "bin/quorate"
    program.parent.mkdir(parents=True)
    program.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    program.chmod(0o755)


def running_release(metrics_port: int) -> str:
    """Returns the release in a node's `quorate_build_info`."""
    _, _, metrics = ask(Address(LOOPBACK, metrics_port), path="/metrics")
    (release,) = re.findall(r'^quorate_build_info.*\bversion="(.*?)"', metrics, re.MULTILINE)
    return release


class Host:
    """`root` stands for `/`. All nodes of the role share its units."""

    def __init__(self, root: pathlib.Path, role: str) -> None:
        self._root, self._role = root, role
        self._units = self._path("/etc/systemd/system")
        self._backups = self._path(f"/var/lib/quorate-backup/{role}")
        self._bootstrap = ""
        self._client_config: pathlib.Path | None = None
        for release, directory in _INSTALLATIONS.items():
            install(release, self._path(directory))
        extract(f"{COMMITS[PREVIOUS]}:configs/deploy/systemd", self._units)
        for unit in filter(pathlib.Path.is_file, self._units.rglob("*")):
            unit.write_text(self._local(unit.read_text()))

    def launcher(self, release: str) -> list[str]:
        return [self._local(f"{_INSTALLATIONS[release]}/bin/quorate")]

    def command(self, unit: str) -> tuple[list[str], dict[str, str]]:
        """Returns the ExecStart and the variables of the unit's instance, with its drop-ins."""
        files = [self._units / f"{unit}@.service", *self._units.glob(f"{unit}@{self._role}.service.d/*")]
        text = "".join(file.read_text() for file in files).replace("%i", self._role)
        assignments = " ".join(re.findall(r"^Environment=(.*)", text, re.MULTILINE)).split()
        for name in re.findall(r"^EnvironmentFile=-(.*)", text, re.MULTILINE):
            assignments += pathlib.Path(name).read_text().splitlines()
        variables = dict(assignment.split("=", 1) for assignment in assignments)
        line = re.findall(r"^ExecStart=(.*)", text, re.MULTILINE)[-1]
        return string.Template(line).substitute(variables).split(), variables

    def node_command(self, config: pathlib.Path) -> list[str]:
        """Returns the unit's command for the node with this configuration."""
        (*command, _), variables = self.command("quorate")
        return ["env", *map("=".join, variables.items()), *command, str(config), STOP_AT_EOF]

    def schedule_backups(
        self, bootstrap: str, data: pathlib.Path, client_config: pathlib.Path | None = None
    ) -> None:
        """Sets them up as docs/deploy.md does. `data` is the directory of the node on this host."""
        self._bootstrap, self._client_config = bootstrap, client_config
        for directory in (self._backups, self._path("/etc/quorate"), self._path("/var/lib/quorate")):
            directory.mkdir(parents=True)
        self._path(f"/var/lib/quorate/{self._role}").symlink_to(data)
        options = f"--command-config={client_config}" if client_config else ""
        variables = self._path(f"/etc/quorate/backup-{self._role}.env")
        variables.write_text(f"QUORATE_BOOTSTRAP={bootstrap}\nOPTIONS={options}\n")

    def run_scheduled_backup(self, release: str) -> None:
        """Runs the timer's unit, which must use this release, and keep the earlier backups."""
        (program, *args), variables = self.command("quorate-backup")
        assert [program] == self.launcher(release)
        earlier = set(self._backups.glob("*.backup"))
        assert _CONFIRMED in quorate(*args, launcher=[program], env=variables).checked().out
        assert earlier < set(self._backups.glob("*.backup"))

    def check_backups(self, count: int) -> None:
        """Both releases read the same state from each backup, whichever has written it."""
        backups = list(self._root.rglob("*.backup"))
        assert len(backups) == count
        for backup in backups:
            verify = ("snapshot", "verify", backup, "--output=json")
            old, new = (
                quorate(*verify, launcher=self.launcher(release)).checked().json()
                for release in _INSTALLATIONS
            )
            assert old["image_digest"] == new["image_digest"]

    def prepare(self, release: str, configs: Sequence[pathlib.Path]) -> None:
        """Follows the page up to the rolling restart: the upgrade to this release, or the rollback to it."""
        for config in configs:
            names = {"controller-1.toml": str(config)}
            if release == __version__:
                assert "passes its checks" in self._type(printed("quorate storage info"), names)
            elif self._role != "zookeeper":
                assert "Remove" not in self._type(printed("quorate storage downgrade"), names)
        self._check_and_save_backup()
        self._type(printed("grep -r "), {_INSTALLATIONS[__version__]: _INSTALLATIONS[release]})
        assert self.command("quorate")[0][:1] == self.launcher(release)

    def _check_and_save_backup(self) -> None:
        target, _, commands = printed("quorate quorum status").partition("\n")
        if self._client_config:
            target = printed("quorate profiles create")
        if any(self._root.glob("*.backup")):
            target = target.strip().splitlines()[-1]  # the profile exists
        names = {
            "host1:9093,host2:9093,host3:9093": self._bootstrap,
            "admin.properties": str(self._client_config),
            "before-upgrade": f"before-{len(list(self._root.glob('*.backup')))}",
        }
        assert _CONFIRMED in self._type(f"{target}\n{commands}", names)

    def _type(self, commands: str, names: Mapping[str, str]) -> str:
        """Runs commands of the page, with the test's names in place of the page's, and returns their output."""
        path = re.search(r"export PATH=.*", printed("export PATH="))[0]
        for name, replacement in names.items():
            commands = commands.replace(name, replacement)
        script = self._local(f"systemctl() {{ :; }}\n{path}\n{commands}")
        ran = quorate(script, launcher=["bash", "-eo", "pipefail", "-c"], cwd=self._root)
        return ran.noted_in(self._root).checked().output

    def _local(self, text: str) -> str:
        return re.sub(
            r"(?<![\w/])/(opt|etc|var/lib)/(?=quorate|systemd)", lambda path: f"{self._root}{path[0]}", text
        )

    def _path(self, path: str) -> pathlib.Path:
        return pathlib.Path(self._local(path))
