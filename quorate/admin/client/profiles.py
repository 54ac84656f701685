"""Reads and creates profiles. A profile is a named file of client settings, in the format of --command-config."""

import os
import pathlib
import re
import stat
from collections.abc import Iterator
from typing import Final

import attrs

from quorate.admin.client import profile_files
from quorate.admin.client.saved_settings import KEY_FORM, Examined, for_saving, with_paths
from quorate.admin.errors import Refused, WrongUsage
from quorate.admin.text.config_text import properties_text
from quorate.admin.text.shell import quote
from quorate.cluster.access import ClientSettings
from quorate.cluster.client_settings import client_settings_from, examine, is_public
from quorate.metadata.reporting import Warn
from quorate.network.security import jaas
from quorate.server.config import files, jaas_file
from quorate.server.config.settings import InvalidSettings, RawSettings, SettingProblem

ADDRESS_KEYS: Final = ("bootstrap.servers", "bootstrap.controllers")
_EMBEDDED_SECRET: Final = re.compile(r"(password|secret|jaas\.config|\.key)\s*=|:[^/\s]*@", re.IGNORECASE)


@attrs.frozen
class Profile:
    """A profile's file, with its values not yet validated."""

    path: pathlib.Path
    raw: RawSettings = attrs.field(repr=False)
    relative_keys: tuple[str, ...] = ()
    """The keys with a path that starts at the working directory."""

    def client_settings(self, warn: Warn) -> ClientSettings:
        """Validates the settings. Raises `InvalidSettings`, which lists all errors."""
        warn(self.warnings())
        settings = client_settings_from(self.raw, warn)
        entry = settings.security.sasl.login if settings.security and settings.security.sasl else None
        if entry and entry.section and not self.shown().get(jaas.FILE_KEY):
            source = f"the JAAS file of this shell's KAFKA_OPTS, {jaas_file.jaas_path(None)}"
            warn([f"{self.path}: its credentials come from {source}. Set {jaas.FILE_KEY} in the profile"])
        elif entry and entry.uses_properties:
            warn(
                [
                    f"{self.path}: its JAAS file takes a ${{NAME}} from this shell's KAFKA_OPTS. Write the value out"
                ]
            )
        return settings

    def shown(self) -> dict[str, str | None]:
        """Returns the settings, with None for each value that may be a secret. Placeholders are not resolved."""
        return {key: text.value.strip() if is_public(key) else None for key, text in self.raw.texts.items()}

    def warnings(self) -> Iterator[str]:
        for key in self.relative_keys:
            yield f"{self.path}: {key}: a relative path was found only in the working directory. Make it absolute"
        shown = self.shown()
        if None in shown.values() and self.path.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO):
            yield f"other users have access to the credentials of a profile; run `chmod 600 {quote(self.path)}`"
        if all(map(shown.get, ADDRESS_KEYS)):
            yield f"{self.path}: only bootstrap.servers is used; give the controllers a profile of their own"


def read(name: str) -> Profile:
    """Reads a profile. Its relative paths start at its own directory, so that it works from anywhere.

    Raises:
        WrongUsage: it does not exist. Refused, InvalidSettings: its file cannot be used.
    """
    path, *others = profile_files.existing_files(name)
    if others:
        raise Refused(f"The profile {name} has two files.", where=f"{path}, {others[0]}", remedy="remove one")
    if not path.is_file():
        raise files.unreadable(str(path), "It is neither a regular file nor a link to one.")
    if path.stat().st_mode & stat.S_IWOTH:
        raise Refused(
            f"Every user can change the profile {name}.",
            why="another address in it would receive your commands and credentials",
            remedy=f"check its content, then run `chmod 600 {quote(path)}`",
        )
    raw = files.read(path)
    _reject_misplaced_secrets(raw)
    relative_keys = []

    def absolute(key: str, relative: str) -> str:
        if relative.startswith("${"):
            return relative
        # Release 0.7.0 saved these forms as they were, and looked for them in the working directory.
        is_unconverted = not re.search(rf'("|\$\{{[^:]*:){re.escape(relative)}', raw.texts[key].value)
        is_only_here = os.path.exists(relative) and not os.path.exists(path.parent / relative)
        is_url = raw.texts[key].value.strip().startswith("file:")
        if (is_url or key == "sasl.jaas.config") and is_unconverted and is_only_here:
            relative_keys.append(key)
            return relative
        return os.path.join(path.parent, relative)

    relocated = with_paths(raw, absolute)
    return Profile(path, relocated, tuple(relative_keys))


def create(name: str, raw: RawSettings, warn: Warn, *, replace: bool) -> Profile:
    """Validates settings, and stores them in the form of `for_saving`."""
    saved = for_saving(raw, _examine, is_node=False)
    for key, text in raw.texts.items():
        if key in saved.dropped:
            warn(
                [f"{text.origin}: {key if is_public(key) else 'this line'} is left out: {saved.dropped[key]}"]
            )
    raw = attrs.evolve(
        saved.raw, warnings=tuple(note for note in raw.warnings if note.key not in saved.dropped)
    )
    _reject_misplaced_secrets(raw)
    settings = client_settings_from(raw, warn)
    if settings.servers is None:
        raise WrongUsage("A profile needs an address.", remedy="add --bootstrap HOST:PORT")
    settings.client_security(warn)  # reads the certificates
    warn(saved.warnings)
    content = properties_text({key: text.value for key, text in raw.texts.items()})
    return Profile(profile_files.write(name, content, replace=replace), raw)


def _reject_misplaced_secrets(raw: RawSettings) -> None:
    """Rejects lines that were split or joined by mistake, whose secrets a listing or a warning would show."""
    problems = []
    for key, text in raw.texts.items():
        if not is_public(key) and not KEY_FORM.fullmatch(key):
            why = "It has no client's key. Remove it or, if it continues a value, end the previous line with \\."
            problems.append(SettingProblem(origin=text.origin, key="(this line)", why=why))
        elif is_public(key) and _EMBEDDED_SECRET.search(text.value):
            why = "The value seems to include credentials. Set them separately (docs/security.md#clients)."
            problems.append(SettingProblem(origin=text.origin, key=key, why=why))
    if problems:
        raise InvalidSettings(problems)


def _examine(raw: RawSettings) -> Examined:
    reader, security = examine(raw, [])
    servers = next(filter(None, map(reader.values.get, ADDRESS_KEYS)), ())
    return Examined(reader, servers, security.sasl, {"": security.tls})
