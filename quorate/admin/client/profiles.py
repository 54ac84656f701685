"""Reads and creates profiles. A profile is a named file of client settings, in the format of --command-config."""

import pathlib
import re
import stat
from collections.abc import Iterator
from typing import Final

import attrs

from quorate.admin.client import profile_files
from quorate.admin.errors import Refused, WrongUsage
from quorate.admin.text.config_text import properties_text
from quorate.admin.text.shell import quote
from quorate.library.cluster.access import ClientSettings
from quorate.library.cluster.client_settings import client_settings_from, is_public
from quorate.library.reporting import Warn
from quorate.server.config import files
from quorate.server.config.settings import InvalidSettings, RawSettings, SettingProblem

ADDRESS_KEYS: Final = ("bootstrap.servers", "bootstrap.controllers")
_KEY: Final = re.compile(r"[a-z]+(\.[\w-]+)+")
_EMBEDDED_SECRET: Final = re.compile(r"(password|secret|jaas\.config|\.key)\s*=|:[^/\s]*@", re.IGNORECASE)
_PATH_KEY: Final = re.compile(r"ssl\.\w+\.location|quorate\.sasl\.jaas\.file|.*\.param\.allowed\.paths")
# Each of these matches the text before a relative path.
_IN_PATH: Final = re.compile(r"^\s*(?=[\w.])(?!\w+:)")
_IN_JAAS_OPTION: Final = re.compile(r'\b(?:keyTab|ticketCache|ssl\.\w+\.location)\s*=\s*"(?=[\w.])(?!\w+:)')
_IN_PLACEHOLDER: Final = re.compile(r"\$\{[^}:]*:(?=[\w.][^}:]*:)")


@attrs.frozen
class Profile:
    """A profile's file, with its values not yet validated."""

    path: pathlib.Path
    raw: RawSettings = attrs.field(repr=False)

    def client_settings(self, warn: Warn) -> ClientSettings:
        """Validates the settings. Raises `InvalidSettings`, which lists all errors."""
        warn(self.warnings())
        return client_settings_from(self.raw, warn)

    def shown(self) -> dict[str, str | None]:
        """Returns the settings, with None for each value that may be a secret. Placeholders are not resolved."""
        return {key: text.value.strip() if is_public(key) else None for key, text in self.raw.texts.items()}

    def warnings(self) -> Iterator[str]:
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
    return Profile(path, _with_absolute_paths(raw, path.parent))


def create(name: str, raw: RawSettings, warn: Warn, *, replace: bool) -> Profile:
    """Validates settings, and stores them. Relative paths start at the working directory, and become absolute."""
    _reject_misplaced_secrets(raw)
    raw = _with_absolute_paths(raw, pathlib.Path.cwd())
    settings = client_settings_from(raw, warn)
    if settings.servers is None:
        raise WrongUsage("A profile needs an address.", remedy="add --bootstrap HOST:PORT")
    settings.client_security(warn)  # reads the certificates
    content = properties_text({key: text.value for key, text in raw.texts.items()})
    return Profile(profile_files.write(name, content, replace=replace), raw)


def _reject_misplaced_secrets(raw: RawSettings) -> None:
    """Rejects lines that were split or joined by mistake, whose secrets a listing or a warning would show."""
    problems = []
    for key, text in raw.texts.items():
        if not is_public(key) and not _KEY.fullmatch(key):
            why = "It does not start with a client's key. If it continues a value, end the previous line with \\."
            problems.append(SettingProblem(origin=text.origin, key="(this line)", why=why))
        elif is_public(key) and _EMBEDDED_SECRET.search(text.value):
            why = "The value seems to include credentials. Set them separately (docs/security.md#clients)."
            problems.append(SettingProblem(origin=text.origin, key=key, why=why))
    if problems:
        raise InvalidSettings(problems)


def _with_absolute_paths(raw: RawSettings, base: pathlib.Path) -> RawSettings:
    texts = {}
    for key, text in raw.texts.items():
        patterns = [_IN_PLACEHOLDER] if "config.providers" in raw.texts else []
        if _PATH_KEY.fullmatch(key):
            patterns.append(_IN_PATH)
        elif key == "sasl.jaas.config":
            patterns.append(_IN_JAAS_OPTION)
        value = text.value
        for pattern in patterns:
            value = pattern.sub(lambda match: f"{match[0]}{base}/", value)
        texts[key] = attrs.evolve(text, value=value)
    return attrs.evolve(raw, texts=texts)
