"""Reads and creates profiles. A profile is a named file of client settings, in the format of --command-config.

Keys that begin with `brokers.` or `controllers.` are the settings of that side. Each of these parts stands alone, like
the file of an option.
"""

import os
import pathlib
import re
import stat
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.admin.client import profile_files
from quorate.admin.client.saved_settings import (
    KEY_FORM,
    Examined,
    for_saving,
    relative_credentials,
    with_paths,
)
from quorate.admin.text.config_text import properties_text
from quorate.admin.text.shell import quote
from quorate.cluster.access import ClientSettings
from quorate.cluster.client_settings import client_settings_from, examine, is_public
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.path_checks import is_file
from quorate.metadata.reporting import Warn
from quorate.network.security import jaas
from quorate.network.security.login_entries import JAAS_KEY
from quorate.network.sides import Side
from quorate.server.config import files, jaas_file
from quorate.server.config.settings import InvalidSettings, RawSettings, SettingProblem, Text

ADDRESS_KEYS: Final = ("bootstrap.servers", "bootstrap.controllers")
_NOT_BY_SIDE: Final = (*ADDRESS_KEYS, "client.id", "default.api.timeout.ms")
_EMBEDDED_SECRET: Final = re.compile(r"(password|secret|jaas\.config|\.key)\s*=|:[^/\s]*@", re.IGNORECASE)


@attrs.frozen
class Profile:
    """A profile's file, with its values not yet validated."""

    path: pathlib.Path
    raw: RawSettings = attrs.field(repr=False)
    by_side: Mapping[Side, RawSettings] = attrs.field(repr=False)

    def client_settings(self, warn: Warn) -> ClientSettings:
        """Validates the settings. Raises `InvalidSettings`, which lists all errors."""
        warn(self.warnings())
        by_side = {side: _client_settings(raw, warn) for side, raw in self.by_side.items()}
        return attrs.evolve(_client_settings(self.raw, warn), by_side=by_side)

    def shown(self) -> dict[str, str | None]:
        """Returns the settings, with None for each value that may be a secret. Placeholders are not resolved."""
        return {
            prefix + key: text.value.strip() if is_public(key) else None
            for prefix, key, text in _prefixed(self.raw, self.by_side)
        }

    def warnings(self) -> Iterator[str]:
        shown = self.shown()
        if None in shown.values() and self.path.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO):
            yield f"other users have access to the credentials of a profile; run `chmod 600 {quote(self.path)}`"
        if all(map(shown.get, ADDRESS_KEYS)):
            yield f"{self.path}: only bootstrap.servers is used; the controllers are discovered from there"


def read(name: str) -> Profile:
    """Reads a profile. Its relative paths start at its own directory, so that it works from anywhere.

    Raises:
        WrongUsage: it does not exist. Refused, InvalidSettings: its file cannot be used.
    """
    path, *others = profile_files.existing_files(name)
    if others:
        raise Refused(f"The profile {name} has two files.", where=f"{path}, {others[0]}", remedy="remove one")
    if not is_file(path):
        raise files.unreadable(str(path), "It is neither a regular file nor a link to one.")
    if path.stat().st_mode & stat.S_IWOTH:
        raise Refused(
            f"Every user can change the profile {name}.",
            why="another address in it would receive your commands and credentials",
            remedy=f"check its content, then run `chmod 600 {quote(path)}`",
        )
    raw, by_side = _split(files.read(path))
    for part in (raw, *by_side.values()):
        _reject_misplaced_secrets(part)

    def absolute(_key: str, relative: str) -> str:
        return relative if relative.startswith("${") else os.path.join(path.parent, relative)

    by_side = {side: with_paths(part, absolute) for side, part in by_side.items()}
    return Profile(path, with_paths(raw, absolute), by_side)


def create(
    name: str, raw: RawSettings, side_files: Mapping[Side, RawSettings], warn: Warn, *, replace: bool
) -> Profile:
    """Validates client settings, and stores them as a profile. A side's keys in `raw` override those of its file."""
    raw, by_side = _split(raw)
    for side, file in side_files.items():
        overrides = by_side[side].texts if side in by_side else {}
        by_side[side] = attrs.evolve(file, texts={**file.texts, **overrides})
    raw, settings = _prepared(raw, warn)
    if settings.servers is None:
        raise WrongUsage("A profile needs an address.", remedy="add --bootstrap HOST:PORT")
    for side, part in by_side.items():
        part, _ = _prepared(part, warn)
        texts = {key: text for key, text in part.texts.items() if key not in _NOT_BY_SIDE}
        # Without any key, the side would get the settings of the bootstrap servers.
        by_side[side] = attrs.evolve(part, texts={"security.protocol": Text("PLAINTEXT", part.file), **texts})
    content = properties_text({prefix + key: text.value for prefix, key, text in _prefixed(raw, by_side)})
    return Profile(profile_files.write(name, content, replace=replace), raw, by_side)


def _split(raw: RawSettings) -> tuple[RawSettings, dict[Side, RawSettings]]:
    """Returns the settings without a side's prefix, and those of each side that has any."""
    by_side = {}
    for side in Side:
        prefix = f"{side}."
        texts = {key.removeprefix(prefix): text for key, text in raw.texts.items() if key.startswith(prefix)}
        if texts:
            by_side[side] = RawSettings(file=raw.file, texts=texts, key_prefix=prefix)
            rest = {key: text for key, text in raw.texts.items() if not key.startswith(prefix)}
            raw = attrs.evolve(raw, texts=rest, warnings=(*raw.warnings, *_not_by_side(by_side[side])))
    return raw, by_side


def _not_by_side(part: RawSettings) -> Iterator[SettingProblem]:
    """Yields a warning for each of a side's keys that can be set only for the whole profile."""
    for key, text in part.texts.items():
        if key in _NOT_BY_SIDE:
            why = f"it has no effect: a profile has only one {key}, without a prefix"
            if key in ADDRESS_KEYS:
                why += ". The other nodes are discovered from there"
            yield SettingProblem(origin=text.origin, key=part.key_prefix + key, why=why, is_warning=True)


def _prefixed(raw: RawSettings, by_side: Mapping[Side, RawSettings]) -> Iterator[tuple[str, str, Text]]:
    """Yields each setting's prefix in the profile's file, its key and its value."""
    for prefix, part in (("", raw), *((f"{side}.", part) for side, part in by_side.items())):
        for key, text in part.texts.items():
            yield prefix, key, text


def _prepared(raw: RawSettings, warn: Warn) -> tuple[RawSettings, ClientSettings]:
    """Validates one part of a new profile, and returns it in the form that `for_saving` gives it."""
    saved = for_saving(raw, _examine, is_node=False)
    for key, text in raw.texts.items():
        if key in saved.dropped:
            shown = raw.key_prefix + key if is_public(key) else "this line"
            warn([f"{text.origin}: {shown} is left out: {saved.dropped[key]}"])
    raw = attrs.evolve(
        saved.raw, warnings=tuple(note for note in raw.warnings if note.key not in saved.dropped)
    )
    _reject_misplaced_secrets(raw)
    if flags := [problem for problem in saved.problems if problem.key.startswith("-D")]:
        raise InvalidSettings(flags)
    settings = _client_settings(raw, warn)
    settings.client_security(warn)  # reads the certificates
    warn(saved.warnings)
    return raw, settings


def _client_settings(raw: RawSettings, warn: Warn) -> ClientSettings:
    """Validates a profile's settings. It ignores the shell's JVM flags and rejects relative paths to credentials,
    because the current shell may be set up for another cluster.
    """
    try:
        settings = client_settings_from(raw, warn, reads_jvm_flags=False)
    except InvalidSettings as error:
        if any(problem.key.startswith("sasl.") for problem in error.problems) and jaas_file.jvm_properties(
            os.environ
        ):
            why = f"a profile never reads it. Set {JAAS_KEY} or {jaas.FILE_KEY}, and write each ${{NAME}} out"
            note = SettingProblem(origin="environment", key="KAFKA_OPTS", why=why, is_warning=True)
            raise InvalidSettings(error.problems, [note]) from None
        raise
    sasl = settings.security.sasl if settings.security else None
    if sasl and sasl.login.section and (options := relative_credentials(sasl.login)):
        why = f"In that file, {options[0]} is a relative path. Make it absolute."
        raise InvalidSettings(
            [SettingProblem(origin=raw.file, key=jaas.FILE_KEY, key_prefix=raw.key_prefix, why=why)]
        )
    return settings


def _reject_misplaced_secrets(raw: RawSettings) -> None:
    """Rejects lines that were split or joined by mistake, whose secrets a listing or a warning would show."""
    problems = []
    for key, text in raw.texts.items():
        if not is_public(key) and not KEY_FORM.fullmatch(key):
            why = "It has no client's key. Remove it or, if it continues a value, end the previous line with \\."
            problems.append(SettingProblem(origin=text.origin, key="(this line)", why=why))
        elif is_public(key) and _EMBEDDED_SECRET.search(text.value):
            why = "The value seems to include credentials. Set them separately (docs/security.md#clients)."
            problems.append(SettingProblem(origin=text.origin, key=key, key_prefix=raw.key_prefix, why=why))
    if problems:
        raise InvalidSettings(problems)


def _examine(raw: RawSettings) -> Examined:
    reader, security = examine(raw, [], os.environ)
    servers = next(filter(None, map(reader.values.get, ADDRESS_KEYS)), ())
    return Examined(reader, servers, security.sasl, {"": security.tls})
