"""Reads and parses the keys of a zoo.cfg, and collects their problems and warnings (shell).

A bad value does not raise an error. It is noted as a problem, and the caller gets its default and goes on. So the
operator sees all problems at once. The reader also marks each key that is read as used. No list of the known keys is
needed: a key that nobody has read by the end has no effect, and `report_unused_keys` reports it.

Apache ZooKeeper turns the keys that it does not know into system properties with the prefix `zookeeper.`. So both are
one set of keys here, with or without the prefix. The properties in the JVM's flags are keys too. Where a key is given
in several places, the command line overrides zoo.cfg, and zoo.cfg overrides the flags, as in Apache ZooKeeper.
"""

import os
import pathlib
import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

import attrs

from quorate.ensemble.config import unused_keys
from quorate.ensemble.config.ignored_security import REQUIRE_SASL, ignored_security, is_default
from quorate.ensemble.config.image_variables import requested_by_images, unused_image_variables
from quorate.ensemble.config.jvm_flags import built_in_properties, is_server_property, read_jvm_flags
from quorate.ensemble.config.values import MAX_INT, parse_number, parse_switch
from quorate.network.security.file_names import parse_path
from quorate.server.config import files
from quorate.server.config.settings import InvalidSettings, SettingProblem, Text, closest_key

_HARMLESS_FLAGS: Final = ("znode.container.checkIntervalMs", "readonlymode.enabled")
"""The JVM flags whose invalid values fall back to the default, as in Java."""
_SECRET: Final = re.compile(r"passw(or)?d$|superDigest|secret", re.IGNORECASE)
"""The value of a key that matches is never shown."""
_MAX_SHOWN: Final = 200
"""A message shows at most this many characters of a key or a value."""


class NumberKey(NamedTuple):
    """A key that sets a field with a default of its own to a number in a range."""

    field: str
    lowest: int
    highest: int = 2**62


class KeyReader:
    """The keys of one member, from its zoo.cfg, the command line and the JVM's flags."""

    def __init__(self, path: pathlib.Path, overrides: Mapping[str, str]) -> None:
        self.problems: Final[dict[str, SettingProblem]] = {}
        """The first problem of each key. Any problem stops the start."""
        self.warnings: Final[list[SettingProblem]] = []
        self.texts: Final[dict[str, Text]] = {}
        """The value of each key with its origin, by the key without the prefix `zookeeper.`."""
        self._file = str(path)
        self._used_keys: set[str] = set()
        self._from_flags: set[str] = set()
        """The keys whose value comes from the JVM's flags."""
        self._rejected_flags: set[str] = set()
        self._requests = list(requested_by_images(os.environ))
        self._properties = built_in_properties()
        """Java's system properties by their whole names, also those that are no keys."""
        self.add(self.read_file(path))
        self.add({key: Text(value, "-D") for key, value in overrides.items()})
        self._add_flags(path.parent)
        self.warnings.extend(unused_image_variables(os.environ))

    # ---- where keys come from ------------------------------------------------------------------------

    def read_file(self, path: pathlib.Path) -> Mapping[str, Text]:
        """Returns the keys of a file without adding them, and notes those that it has twice."""
        properties = files.read_java_properties(path)
        for repeated in properties.warnings:
            if repeated.key.startswith("server."):
                why = "It is given twice. Each member needs an id of its own."
                self.problems[repeated.key] = SettingProblem(
                    origin=repeated.origin, key=repeated.key, why=why
                )
            else:
                self.warnings.append(attrs.evolve(repeated, why="it is given twice; the last value is used"))
        self.warnings.extend(files.credential_warnings(properties.texts))
        return properties.texts

    def add(self, texts: Mapping[str, Text]) -> None:
        """Adds keys, which override those that were added before."""
        for key, text in texts.items():
            if f"zookeeper.{key}" in texts:
                self._warn_at(
                    text, key, "it is given with and without the prefix zookeeper.; the last value is used"
                )
        self.texts.update(_without_prefix(texts))

    def _add_flags(self, directory: pathlib.Path) -> None:
        """Adds the properties in the JVM's flags, except those that are given already."""
        properties, warnings, requests = read_jvm_flags(directory)
        self._requests += requests
        self.warnings.extend(warnings)
        self._properties.update({name: flag.value for name, flag in properties.items()})
        server_properties = {name: flag for name, flag in properties.items() if is_server_property(name)}
        for key, flag in _without_prefix(server_properties).items():
            configured = self.texts.get(key)
            if unused_keys.ZOO_CFG_ONLY_KEYS.fullmatch(key):
                self._warn_at(flag, key, "it is ignored: Apache's server reads it only from zoo.cfg too")
            elif configured is None:
                self.texts[key] = flag
                self._from_flags.add(key)
            elif configured.value.strip() != flag.value:
                self._warn_at(flag, key, f"it is ignored: {configured.origin} has another value")

    # ---- reading keys --------------------------------------------------------------------------------

    def is_given(self, key: str) -> bool:
        """Tells whether the key has a non-empty value, without marking the key as used."""
        return key in self.texts and bool(self.texts[key].value.strip())

    def matching(self, pattern: str) -> list[str]:
        """Returns the keys that match a pattern, without marking them as used."""
        return [key for key in self.texts if re.fullmatch(pattern, key)]

    def read[Value](
        self,
        key: str,
        parse: Callable[[str], Value],
        default: Any,
        on_error: Callable[[str, str], None] | None = None,
    ) -> Value | Any:
        """Marks a key as used, and returns its parsed value, or `default` if it is missing, empty or invalid.

        An invalid value is reported to `on_error`, which is `problem` by default.
        """
        self._used_keys.add(key)
        if not self.is_given(key):
            return default
        text = self.texts[key]
        try:
            # `bare` is set if the value seems to have a comment or quotation marks. A password may really have them.
            if text.bare is not None and not key.endswith("password"):
                raise ValueError(
                    "Comments, quotation marks and invisible characters are part of a value, as in ZooKeeper. "
                    "Remove them; a comment needs a line of its own"
                )
            return parse(text.value.strip())
        except ValueError as error:
            report = on_error or (self.refuse if key in _HARMLESS_FLAGS else self.problem)
            report(key, f"{error}.")
            return default

    def read_text(self, key: str) -> str:
        """Marks a key as used, and returns its unchecked value, which is empty if the key is missing."""
        self._used_keys.add(key)
        return self.texts[key].value.strip() if key in self.texts else ""

    def read_property(self, name: str) -> str | None:
        """Returns the system property for a `${name}` in the JAAS file. A key that supplies it is marked as used."""
        if name in self._properties and not is_server_property(name):
            return self._properties[name]
        key = name.removeprefix("zookeeper.")
        return self.read_text(key) if key in self.texts else self._properties.get(name)

    def read_number(self, key: str, default: int, lowest: int, highest: int = MAX_INT) -> int:
        return int(self.read(key, partial(parse_number, lowest=lowest, highest=highest), default))

    def read_switch(self, key: str, default: bool = False) -> bool:
        return bool(self.read(key, parse_switch, default))

    def read_fields(self, table: Mapping[str, NumberKey]) -> dict[str, Any]:
        """Reads all keys of a table. Returns the values of those that are set, by field name."""
        values = {}
        for key, number_key in table.items():
            lowest = number_key.lowest
            value = self.read_number(key, default=lowest, lowest=lowest, highest=number_key.highest)
            if self.is_given(key):
                values[number_key.field] = value
        return values

    # ---- reporting -----------------------------------------------------------------------------------

    def problem(self, key: str, why: str, *, hide: bool = False) -> None:
        """Notes a reason not to start, unless the key has one already. With `hide`, its value is not shown."""
        text = self.texts.get(key)
        if text is None:
            value = None
        elif hide or _SECRET.search(key):
            value = "[hidden]"
        else:
            value = text.value[:_MAX_SHOWN]
        origin = self._file if text is None else text.origin
        self.problems.setdefault(
            key, SettingProblem(origin=origin, key=key[:_MAX_SHOWN], value=value, why=why)
        )

    def refuse(self, key: str, why: str, *, hide: bool = False) -> None:
        """Notes a problem for a key that asks for something that is not offered.

        A flag only gets a warning, because other Java programs may share the variable that it comes from. If the flag
        is about security, `report_ignored_security` may still stop the start.
        """
        if key in self._from_flags:
            self._rejected_flags.add(key)
            self.warn(key, f"it is ignored. {why.removesuffix('.')}")
        else:
            self.problem(key, why, hide=hide)

    def ignore(self, key: str, why: str) -> None:
        """Warns that a key has no effect, and marks it as used so that it is not reported twice."""
        self._used_keys.add(key)
        self.warn(key, f"it is ignored: {why}")

    def warn(self, key: str, why: str) -> None:
        self._warn_at(self.texts[key], key, why)

    def _warn_at(self, text: Text, key: str, why: str) -> None:
        self.warnings.append(
            SettingProblem(origin=text.origin, key=key[:_MAX_SHOWN], why=why, is_warning=True)
        )

    def report_unused_keys(self) -> None:
        """Ignores or rejects each unused key. Call it after all other keys have been read."""
        for key, why in unused_keys.REFUSED_IF_ON.items():
            if self.read_switch(key):
                self.refuse(key, why)
        for key, why in unused_keys.IGNORED_IF_ON.items():
            if self.read_switch(key):
                self.ignore(key, why)
        for key, only_value in unused_keys.FIXED_VALUES.items():
            if self.read(key, str, only_value).lower() != only_value.lower():
                self.refuse(key, f"Only {only_value} is offered.")
        known_keys = sorted(self._used_keys)
        unread_keys = [key for key in self.texts if key not in self._used_keys]
        for key in unread_keys:
            self._report_unused_key(key, known_keys)

    def report_ignored_security(self, *, requires_sasl: bool) -> None:
        """Notes a problem for each security setting outside zoo.cfg that is for this member, and not in effect."""
        # A key in zoo.cfg overrides an ignored flag. Another flag does not if it only leaves the protection turned off.
        left_off = {key for key in self._from_flags if is_default(key, self.texts[key].value)}
        keys = filter(self.is_given, self.texts.keys() - self._rejected_flags - left_off)
        in_effect = {key: self.texts[key].value.strip() for key in keys}
        if requires_sasl:
            in_effect |= dict.fromkeys(REQUIRE_SASL, "true")
        for problem in ignored_security(self._requests, in_effect, "Put it into zoo.cfg, or remove it"):
            self.problems.setdefault(problem.key, problem)

    def _report_unused_key(self, key: str, known_keys: list[str]) -> None:
        why_refused = unused_keys.reason(unused_keys.REFUSED, key)
        why_ignored = unused_keys.reason(unused_keys.IGNORED, key)
        if why_refused is not None:
            self.refuse(key, why_refused)
        elif why_ignored is not None:
            self.ignore(key, why_ignored)
        else:
            self._report_unknown_key(key, known_keys)

    def _report_unknown_key(self, key: str, known_keys: list[str]) -> None:
        """Refuses a key that looks misspelled or important. Its value is hidden, because it may be a password."""
        suggestion = closest_key(key, known_keys)
        if suggestion is not None:
            self.refuse(key, f"There is no such key. Did you mean {suggestion}?", hide=True)
        elif unused_keys.ABOUT_SECURITY.search(key) or key.startswith("quorate."):
            self.refuse(
                key, "There is no such key here. Remove it; docs/zoo-cfg.md lists the keys.", hide=True
            )
        else:
            self.ignore(key, "there is no such key here")


def read_named_file(value: str, *, strict: bool = True) -> str:
    """Returns the content of the file that a key's value names. Like a parser, it raises ValueError."""
    try:
        return files.read_text(parse_path(value), strict=strict)
    except InvalidSettings as error:
        raise ValueError(error.problems[0].why.removesuffix(".")) from None


def _without_prefix(texts: Mapping[str, Text]) -> dict[str, Text]:
    return {key.removeprefix("zookeeper."): text for key, text in texts.items()}
