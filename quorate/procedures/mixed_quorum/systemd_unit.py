"""Fits the shipped systemd units to a controller that replaces a Kafka controller.

Such a controller keeps Kafka's user, keys and volume, so the units need overrides. No override is offered for a path
that their sandbox hides, because that would also expose the rest of a home directory or of /tmp.
"""

import grp
import os
import pwd
import re
import socket
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import attrs

from quorate.admin.text.wording import printable
from quorate.controller.config import JMX_RULES_KEY, ControllerConfig
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity
from quorate.metadata.ownership import Owner
from quorate.network.security.jaas import FILE_KEY, FILE_PREFIX
from quorate.server.config import providers
from quorate.server.config.files import read
from quorate.server.config.settings import RawSettings, Text

UNIT_FILE: Final = Path("/etc/quorate/controller.toml")
UNIT_DIRECTORY: Final = Path("/var/lib/quorate/controller")
"""The only directory in which the shipped systemd unit, which reads `UNIT_FILE`, can write."""
HIDDEN: Final = ("/home", "/root", "/run/user", "/tmp", "/var/tmp")
"""The directories that ProtectHome and PrivateTmp hide from the units."""
SYSTEMD_MARK: Final = Path("/run/systemd/system")
"""It exists only on a host that systemd has booted, as sd_booted(3) documents. A container lacks it."""
_UNIT_USER: Final = "quorate"
_AUDIT_LOG: Final = "quorate.audit.log.file"
_STORE_KEYS: Final = ("ssl.keystore.location", "ssl.truststore.location")


def unit_advice(file: Path, directory: Path, owner: Owner | None = None) -> Iterator[str]:
    """Yields the overrides that the shipped units need for this configuration, and the paths that they cannot see.

    `directory` is the controller's metadata.log.dir, and `owner` its user.
    """
    raw = read(file)
    hidden = _hidden_paths(file, directory, raw)
    user = _user_lines(owner)
    node, backup = list(user), list(user)
    if file.absolute() != UNIT_FILE and not _is_hidden(file):
        argument = _quoted(file.absolute()).replace("$", "$$")
        node += ["ExecStart=", f"ExecStart=/opt/quorate/bin/quorate controller start {argument}"]
    if folders := " ".join(map(_quoted, _written_folders(directory, raw))):
        node += [f"ReadWritePaths={folders}", "[Unit]", f"RequiresMountsFor={folders}"]
    if directory != UNIT_DIRECTORY and not _is_hidden(directory):
        backup.append(f"Environment={_quoted(f'DATA_DIRECTORY={directory}')}")
    for unit, lines in (("quorate@controller", node), ("quorate-backup@controller", backup)):
        if lines:
            yield f"For the shipped systemd unit, add these lines with `systemctl edit {unit}`:"
            yield from (f"  {printable(line)}" for line in ("[Service]", *lines))
    if hidden:
        yield "The shipped systemd unit cannot run this controller, because its sandbox hides:"
        yield from (f"  {printable(str(path))}" for path in hidden)
        yield "To use that unit, move these paths and repeat this command, before you stop the Kafka controller."


def unit_findings(file: Path, directory: Path) -> Iterator[Incompatibility]:
    """Refuses hidden paths in the unit's own configuration file.

    Any other file may be meant for the foreground, where those paths work. So may the same file in a container.
    """
    if file.absolute() != UNIT_FILE or not os.path.isdir(SYSTEMD_MARK):
        return
    if hidden := _hidden_paths(file, directory, read(file)):
        yield Incompatibility(
            "hidden-path",
            VoterSeverity.REFUSED,
            f"The unit quorate@controller could not open {', '.join(map(str, hidden))}.",
            why=f"its sandbox hides {', '.join(HIDDEN)}",
            remedy=f"use other paths in {file}, and repeat the check. If that unit will not run the controller, "
            "give the file another name. The cluster was not asked yet",
        )


def _hidden_paths(file: Path, directory: Path, raw: RawSettings) -> list[Path]:
    paths = (file, directory, *map(Path, _named_files(raw)))
    return list(dict.fromkeys(path.absolute() for path in paths if _is_hidden(path)))


def _is_hidden(path: Path) -> bool:
    """Tells whether the way to a path leads through a hidden directory, before or after a symbolic link."""
    steps = [Path(os.path.realpath(step)) for step in (path, *path.absolute().parents)]
    return any(step.is_relative_to(os.path.realpath(root)) for step in steps for root in HIDDEN)


def _named_files(raw: RawSettings) -> Iterator[str]:
    """Yields the files that the controller opens because its configuration names them."""
    values = _values(raw)
    for key, text in raw.texts.items():
        yield from providers.paths_in(raw, text.value)
        if values.get(key) and key.endswith((*_STORE_KEYS, FILE_KEY, JMX_RULES_KEY, _AUDIT_LOG)):
            yield values[key]
    texts = {key: Text(value, raw.file) for key, value in values.items()}
    reader, _ = ControllerConfig.examine(attrs.evolve(raw, texts=texts), socket.gethostname())
    for entry in reader.login_entries.values():
        if entry.keytab:
            yield FILE_PREFIX.sub("", entry.keytab)


def _values(raw: RawSettings) -> dict[str, str]:
    """Returns the settings as the controller reads them, without those that a config provider cannot supply here."""
    values = {
        key: providers.available_value(raw, key, text.value, os.environ) for key, text in raw.texts.items()
    }
    return {key: value.strip() for key, value in values.items() if value is not None}


def _written_folders(directory: Path, raw: RawSettings) -> list[Path]:
    """Returns the folders in which the controller writes, and which the unit would make read-only."""
    folders = [directory]
    if audit_log := _values(raw).get(_AUDIT_LOG):
        folder = Path(audit_log).absolute().parent
        if not any(folder.is_relative_to(writable) for writable in (directory, "/dev")):
            folders.append(folder)
    return [folder for folder in folders if not (folder.is_relative_to(UNIT_DIRECTORY) or _is_hidden(folder))]


def _user_lines(owner: Owner | None) -> list[str]:
    if owner is None or (user := _name(pwd.getpwuid, owner.uid)) == _UNIT_USER:
        return []
    return [f"User={user}", f"Group={_name(grp.getgrgid, owner.gid)}"]


def _name(look_up: Callable[[int], Sequence[object]], id: int) -> str:
    try:
        return str(look_up(id)[0])
    except KeyError:
        return str(id)


def _quoted(value: Path | str) -> str:
    """Returns one word of a unit's setting, as systemd.syntax(7) reads it."""
    text = re.sub(r'["\\]', r"\\\g<0>", str(value)).replace("%", "%%")
    return f'"{text}"' if re.search(r"[\s'\\]", text) else text
