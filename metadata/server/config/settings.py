"""What a node's configuration file and environment say: read, typed, and judged all at once.

`files` reads a file; the environment overrides it (`QUORATE_NODE_ID`). A `Setting` declares one key: name,
type, default, what is allowed, unit, a sentence. Most are Kafka's own and take all this from Kafka's definitions
(`metadata.configs`).

Files and `overlay` give texts by key, `Reader` turns them into values and gathers every `Problem`, so that an
operator sees all of them in one go. A node's fields are declared with `setting()`; the roles' classes are
in `controller.config` and `broker.config`. Nothing here knows what a value is for.
"""

import functools
import pathlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

import attrs

from quorate.metadata.configs.codes import ConfigType
from quorate.metadata.configs.keys import BLANKS, BROKER_KEYS, ConfigKey, InvalidConfigValue
from quorate.metadata.configs.placeholders import has_placeholder
from quorate.metadata.configs.spelling import closest
from quorate.metadata.configs.validators import ConfigValue, InRange, Validator
from quorate.metadata.values import FROZEN_VALUES

ENVIRONMENT_PREFIX: Final = "QUORATE_"
OWN_PREFIX: Final = "quorate."
"""Keys that Kafka does not have."""


# --- what is wrong


@attrs.frozen(kw_only=True)
class Problem:
    """One thing that keeps a node from starting. `origin`: the file or environment variable; `value` None: missing."""

    origin: str
    key: str
    value: str | None = None
    why: str

    def __str__(self) -> str:
        what = self.key if self.value is None else f"{self.key} = {self.value}"
        return f"{self.origin}: {what}\n    {self.why}"


class InvalidSettings(Exception):
    """A configuration that cannot be used; all its problems."""

    def __init__(self, problems: Iterable[Problem]) -> None:
        self.problems = tuple(problems)
        count = "1 problem" if len(self.problems) == 1 else f"{len(self.problems)} problems"
        super().__init__(
            "\n".join([f"This configuration cannot be used ({count}):", *map(str, self.problems)])
        )


@attrs.frozen(kw_only=True)
class SettingsWarning:
    """Something the operator should know; the node starts all the same."""

    origin: str
    key: str
    why: str

    def __str__(self) -> str:
        return f"{self.origin}: {self.key}: {self.why}"


# --- texts by key


@attrs.frozen
class Text:
    """A value as written, and where: a line of a file, or a variable."""

    value: str
    origin: str
    bare: str | None = None
    """What would be left without a comment and quotation marks that belong to it only by the letter; None: no such."""
    written: str | None = None
    """The value with its placeholders; None: no config provider replaced any."""
    files: tuple[pathlib.Path, ...] = ()
    """The files that config providers read for it."""

    @property
    def cleaned(self) -> str:
        """The value before validation."""
        return self.value if self.bare is None else self.bare


@attrs.frozen(kw_only=True)
class RawSettings:
    """All keys that were given, not yet judged."""

    file: str
    texts: Mapping[str, Text]
    warnings: tuple[SettingsWarning, ...] = ()
    problems: tuple[Problem, ...] = ()
    """Of keys that are to be judged all the same: what else is wrong with them comes first."""

    @classmethod
    def of(cls, values: Mapping[str, str], file: str = "settings") -> "RawSettings":
        """As if a file of this name held these values."""
        return cls(file=file, texts={key: Text(value, file) for key, value in values.items()})

    def cleaned(self, is_strict: Callable[[str], bool]) -> "RawSettings":
        """Removes comments and quotation marks from values that cannot contain them, and adds a problem for each.

        `is_strict` tells these keys from those that take any text: a password may well have ` #` in it.
        """
        texts, problems = dict(self.texts), list(self.problems)
        for key, text in self.texts.items():
            if text.bare is not None and is_strict(key):
                texts[key] = Text(text.bare, text.origin)
                problems.append(Problem(origin=text.origin, key=key, value=text.value, why=_belongs(text)))
        return attrs.evolve(self, texts=texts, problems=tuple(problems))

    def check(self) -> None:
        """Raises InvalidSettings if `cleaned` found anything; for callers with their own validation."""
        if self.problems:
            raise InvalidSettings(self.problems)


def _belongs(text: Text) -> str:
    if _QUOTED.match(text.value.strip()):
        return f"The quotation marks are part of the value, as in Kafka. Write only {text.bare}"
    if INVISIBLE.search(text.value):
        return f"It has an invisible letter in it, as pages have in the place of blanks. Type it again: {text.bare}"
    return f"A comment needs a line of its own; here it is part of the value, as in Kafka. Write only {text.bare}"


def bare_value(value: str) -> str | None:
    """A value without a comment behind it, quotation marks around it and invisible letters; None: it has none.

    `.properties` files and variables of the environment have no such things: there they belong to the value. Line
    breaks stand where a line was continued, and do not count.
    """
    text = INVISIBLE.sub(" ", _COMMENT.sub("", value).replace("\n", "")).strip()
    if _QUOTED.fullmatch(text):
        text = _QUOTATION_MARKS.sub(
            "", text.removeprefix("[").removesuffix("]") if text[0] == "[" else text
        ).strip()
    return None if text == value.replace("\n", "").strip(BLANKS) else text


_COMMENT = re.compile(r"(?:^|(?<=[ \t\f\n]))#[^\n]*")
INVISIBLE: Final = re.compile("[\u00a0\u200b-\u200f\u2028\u2029\u202f\u2060\ufeff]")
"""What comes along when a line is copied from a page: blanks that are none, marks of width 0."""
_MARK = "[\"'`“”„‘’‚«»]"
_QUOTATION_MARKS = re.compile(_MARK)
_QUOTED = re.compile(rf"{_MARK}.*{_MARK}|\[\s*{_MARK}.*\]", re.DOTALL)
"""A text of TOML's, or a list of them."""


def overlay(raw: RawSettings, environ: Mapping[str, str], known: Iterable[str]) -> RawSettings:
    """The settings with what the environment overrides: QUORATE_NODE_ID is node.id.

    Own keys lose their prefix: QUORATE_LOG_FORMAT is quorate.log.format. Variables that name no key are
    warned of, not refused: container platforms set some of their own.
    """
    # Own keys come last, so that QUORATE_MAX_CONNECTIONS is quorate.max.connections.
    keys = {environment_name(key): key for key in sorted(known, key=lambda key: key.startswith(OWN_PREFIX))}
    texts, warnings = dict(raw.texts), list(raw.warnings)
    for name in sorted(environ):
        if not name.startswith(ENVIRONMENT_PREFIX) or name in _NOT_SETTINGS:
            continue
        if name in keys:
            value = environ[name]
            texts[keys[name]] = Text(value, f"environment variable {name}", bare_value(value))
        else:
            why = f"this variable names no key and is ignored{_did_you_mean(name, keys)}"
            warnings.append(SettingsWarning(origin="environment", key=name, why=why))
    return attrs.evolve(raw, texts=texts, warnings=tuple(warnings))


def environment_name(key: str) -> str:
    """The variable that overrides a key."""
    return ENVIRONMENT_PREFIX + key.removeprefix(OWN_PREFIX).replace(".", "_").upper()


_NOT_SETTINGS: Final = frozenset({"QUORATE_BOOTSTRAP", "QUORATE_ZOOKEEPER", FROZEN_VALUES})
"""Variables with our prefix that are no keys: two that the command line reads, and one for tests."""


# --- one setting


@attrs.frozen(kw_only=True)
class Setting:
    """One key that a node reads."""

    key: str
    own: ConfigKey | None = None
    """The definition of a key that is ours; Kafka's are looked up."""
    narrowed: Validator | None = None
    """What is allowed here, where that is less than what Kafka allows."""
    default: str | None = None
    """Our default, where Kafka's will not do."""
    required: bool = False
    unit: str = ""
    convert: Callable[[Any], Any] | None = None
    """Makes the node's value of the parsed one; raises ValueError with a reason."""

    @functools.cached_property
    def definition(self) -> ConfigKey:
        key = self.own or BROKER_KEYS.by_name[self.key]
        return attrs.evolve(
            key,
            validator=self.narrowed or key.validator,
            default=key.default if self.default is None else self.default,
            required=key.required or self.required,
        )

    @property
    def allowed(self) -> str:
        """For people: "an integer (ms), at least 1"."""
        unit = f" ({self.unit})" if self.unit else ""
        kind, comma, rest = self.definition.allowed.partition(", ")
        return f"{kind}{unit}{comma}{rest}"

    def value_of(self, text: str | None) -> Any:
        """The node's value.

        Raises:
            InvalidConfigValue: not of its type or range.
            ValueError: `convert` refuses it.
        """
        value: ConfigValue = self.definition.parse(text)
        return value if self.convert is None or value is None else self.convert(value)

    def default_value(self) -> Any:
        return self.value_of(self.definition.default)


def setting(
    key: str,
    *,
    allowed: Validator | None = None,
    default: str | None = None,
    required: bool = False,
    unit: str = "",
    convert: Callable[[Any], Any] | None = None,
    secret: bool = False,
) -> Any:
    """A field that one of Kafka's keys fills; type, default and documentation are Kafka's."""
    return _field(
        Setting(key=key, narrowed=allowed, default=default, required=required, unit=unit, convert=convert),
        shown=not secret,
    )


def own_setting(
    key: str,
    type: ConfigType,
    default: str,
    doc: str,
    *,
    allowed: Validator | None = None,
    unit: str = "",
    convert: Callable[[Any], Any] | None = None,
) -> Any:
    """A field that a key of ours fills."""
    own = ConfigKey(name=OWN_PREFIX + key, type=type, default=default, validator=allowed, documentation=doc)
    return _field(Setting(key=own.name, own=own, unit=unit, convert=convert))


def plugin_setting(
    key: str,
    type: ConfigType,
    default: str | None,
    doc: str,
    *,
    allowed: Validator | None = None,
    convert: Callable[[Any], Any] | None = None,
) -> Any:
    """A field that a key of one of Kafka's plug-ins, or of an older Kafka, fills: not among its brokers' keys."""
    borrowed = ConfigKey(name=key, type=type, default=default, validator=allowed, documentation=doc)
    return _field(Setting(key=key, own=borrowed, convert=convert), shown=type is not ConfigType.PASSWORD)


def settings_of(config_class: type[attrs.AttrsInstance]) -> Iterator[tuple[str, Setting]]:
    """The fields of a class that keys fill, with their settings."""
    for field in attrs.fields(config_class):
        if _SETTING in field.metadata:
            yield field.name, field.metadata[_SETTING]


def at_least(minimum: int, maximum: int | None = None) -> InRange:
    return InRange(min=minimum, max=maximum)


def seconds_as_ms(seconds: int) -> int:
    return seconds * 1000


_SETTING: Final = "setting"


def _field(declared: Setting, shown: bool = True) -> Any:
    required = declared.required or (declared.own is None and declared.key in _ALWAYS_REQUIRED)
    default = attrs.NOTHING if required else attrs.Factory(declared.default_value)
    return attrs.field(default=default, repr=shown, metadata={_SETTING: declared})


_ALWAYS_REQUIRED: Final = frozenset({"node.id", "process.roles", "controller.listener.names"})


# --- judging


class Reader:
    """Turns texts into values, and remembers everything that is wrong with them."""

    def __init__(self, raw: RawSettings) -> None:
        self.raw = raw
        self.values: dict[str, Any] = {}
        """By key; a key with a problem has no value."""
        self._problems: dict[str, Problem] = {}
        self._warnings: list[SettingsWarning] = list(raw.warnings)

    @property
    def problems(self) -> tuple[Problem, ...]:
        found = {problem.key: problem for problem in self.raw.problems} | self._problems
        return tuple(found[key] for key in sorted(found))

    @property
    def warnings(self) -> tuple[SettingsWarning, ...]:
        return tuple(self._warnings)

    def given(self, key: str) -> bool:
        return key in self.raw.texts

    def read(self, declared: Setting) -> None:
        """Judges one setting alone."""
        text = self.raw.texts.get(declared.key)
        key = declared.definition
        if text is None and key.required and key.default is None:
            self.problem(declared.key, f"It is missing. It must be {declared.allowed}.")
            return
        try:
            self.values[declared.key] = declared.value_of(key.default if text is None else text.value)
        except InvalidConfigValue:
            self.problem(declared.key, f"It must be {declared.allowed}.", hide=key.sensitive)
        except ValueError as error:
            self.problem(declared.key, f"{error}.")
        else:
            if text is not None and text.bare is not None and not key.sensitive:
                self.warn(
                    declared.key,
                    f"quotation marks and comments are part of a value, as in Kafka: it is {text.value}",
                )

    def problem(self, key: str, why: str, *, hide: bool = False) -> None:
        """Records what is wrong with a key; the first word about a key stands."""
        text = self.raw.texts.get(key)
        value = None if text is None else "[hidden]" if hide else text.value
        origin = self.raw.file if text is None else text.origin
        if hide and text is not None and has_placeholder(key, text.value):
            why += " Its value has a ${…} that no provider of config.providers has replaced."
        self._problems.setdefault(key, Problem(origin=origin, key=key, value=value, why=why))
        self.values.pop(key, None)

    def warn(self, key: str, why: str) -> None:
        text = self.raw.texts.get(key)
        self._warnings.append(
            SettingsWarning(origin=self.raw.file if text is None else text.origin, key=key, why=why)
        )

    def unknown(self, key: str, known: Iterable[str], role: str) -> None:
        hide = _MAY_BE_SECRET.search(key) is not None
        self.problem(key, f"A {role} has no such key{_did_you_mean(key, known)}", hide=hide)

    def check(self) -> None:
        """Raises InvalidSettings if anything was wrong."""
        if self.problems:
            raise InvalidSettings(self.problems)


_MAY_BE_SECRET = re.compile(r"^s(sl|asl)\.|pass?w|secret|jaas")
"""A misspelt key has no type that would tell."""


def _as_key(name: str) -> str:
    return re.sub(r"^(QUORATE|KAFKA(_CFG)?)_", "", name).replace("_", ".").lower()


def _did_you_mean(name: str, known: Iterable[str]) -> str:
    """Ends a sentence. A variable and its key are the same name: NODE_ID, KAFKA_NODE_ID, node.id."""
    names = {_as_key(key): key for key in known}
    close = closest(_as_key(name), names)
    return "." if close is None else f". Did you mean {names[close]}?"
