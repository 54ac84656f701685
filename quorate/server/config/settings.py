"""Provides the framework for a node's configuration: helpers that declare keys, overrides from environment
variables, conversion of text to typed values, and error reporting.

`files` reads a file, and the environment overrides it (`QUORATE_NODE_ID`). A `Setting` declares one key: its name,
type, default, allowed values, unit and description. Most keys are Kafka's, and take these from Kafka's definitions
(`metadata.configs`).

`Reader` converts the values and collects every `SettingProblem`, so that an operator sees all of them at once. A node's
fields are declared with `setting()`, in `node`, `controller.config` and `broker.config`.
"""

import functools
import pathlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

import attrs

from quorate.metadata.configs.codes import ConfigType
from quorate.metadata.configs.java_values import BLANKS
from quorate.metadata.configs.keys import BROKER_KEYS, ConfigKey, InvalidConfigValue
from quorate.metadata.configs.placeholders import has_placeholder
from quorate.metadata.configs.spelling import closest
from quorate.metadata.configs.validators import ConfigValue, InRange, Validator
from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.metadata.printable import Lines
from quorate.metadata.values import FROZEN_VALUES
from quorate.network.security.jaas import LoginEntry

ENVIRONMENT_PREFIX: Final = "QUORATE_"
OWN_PREFIX: Final = "quorate."
"""The prefix of keys that Kafka does not have."""


# --- problems and warnings


@attrs.frozen(kw_only=True)
class SettingProblem:
    """An error or a warning about one configuration key."""

    origin: str
    """The file or environment variable that sets the key."""
    key: str
    key_prefix: str = ""
    """What precedes the key in the file (`RawSettings.key_prefix`)."""
    value: str | None = None
    """The value to show in an error; None if none is shown."""
    why: str
    is_warning: bool = False
    """Whether the node can start despite the problem."""
    group: str = ""
    """What this warning has in common with others, which a controller prints as one line."""

    def __str__(self) -> str:
        key = self.key_prefix + self.key
        if self.is_warning:
            return f"{self.origin}: {key}: {self.why}"
        assignment = key if self.value is None else f"{key} = {self.value}"
        return f"{self.origin}: {assignment}\n    {self.why}"


class InvalidSettings(ExplainedError):
    """The configuration cannot be used; `problems` has all the reasons.

    The text has the warnings too, because a setting that was ignored may be the cause of a problem.
    """

    kind = ErrorKind.SETTINGS

    def __init__(self, problems: Iterable[SettingProblem], warnings: Iterable[SettingProblem] = ()) -> None:
        self.problems = tuple(problems)
        count = "1 problem" if len(self.problems) == 1 else f"{len(self.problems)} problems"
        lines = [*map(str, self.problems), *(f"warning: {warning}" for warning in warnings)]
        super().__init__(
            f"This configuration cannot be used ({count}).",
            where=", ".join(dict.fromkeys(problem.origin for problem in self.problems)),
            why="\n".join(lines),
        )

    def text(self) -> str:
        """Formats the error. Each problem starts with its file and line number, where editors look for them."""
        return Lines(f"{self.what.removesuffix('.')}:\n{self.why}")


# --- raw values


@attrs.frozen
class Text:
    """A setting's value as written, and its origin: a line of a file, or an environment variable."""

    value: str
    origin: str
    bare: str | None = None
    """The value without a trailing comment, quotation marks and invisible characters; None if it has none."""
    written: str | None = None
    """The value with its placeholders; None: no config provider replaced any."""
    files: tuple[pathlib.Path, ...] = ()
    """The files that config providers read for it."""
    in_java: str | None = attrs.field(default=None, repr=False, eq=False)
    """The value that Java reads from the same source, if it is another one."""

    @property
    def cleaned(self) -> str:
        """`bare` if there is one, otherwise the value."""
        return self.value if self.bare is None else self.bare


@attrs.frozen(kw_only=True)
class RawSettings:
    """All keys that were given, before validation."""

    file: str
    texts: Mapping[str, Text]
    warnings: tuple[SettingProblem, ...] = ()
    problems: tuple[SettingProblem, ...] = ()
    """Problems found by `cleaned`. These keys are still validated, and a problem found then takes precedence."""
    default_cluster_id: str | None = None
    """The id that brokers take if they are configured in this way, and no setting names one."""
    key_prefix: str = ""
    """What precedes each of these keys in the file, such as `controllers.` in a profile. Messages repeat it."""

    @classmethod
    def of(cls, values: Mapping[str, str], file: str = "settings") -> RawSettings:
        """Builds raw settings as if a file of this name held these values."""
        return cls(file=file, texts={key: Text(value, file) for key, value in values.items()})

    def cleaned(self, is_strict: Callable[[str], bool]) -> RawSettings:
        """Removes comments and quotation marks from values that cannot contain them, and adds a problem for each.

        `is_strict` selects these keys. Others take any text: a password may contain ` #`.
        """
        texts, problems = dict(self.texts), list(self.problems)
        for key, text in self.texts.items():
            if text.bare is not None and is_strict(key):
                texts[key] = Text(text.bare, text.origin)
                problems.append(
                    SettingProblem(
                        origin=text.origin,
                        key=key,
                        key_prefix=self.key_prefix,
                        value=text.value,
                        why=_why_not_bare(text),
                    )
                )
        return attrs.evolve(self, texts=texts, problems=tuple(problems))

    def check(self) -> None:
        """Raises InvalidSettings if `cleaned` found anything; for callers with their own validation."""
        if self.problems:
            raise InvalidSettings(self.problems)


def _why_not_bare(text: Text) -> str:
    if _QUOTED.match(text.value.strip()):
        return f"The quotation marks are part of the value, as in Kafka. Write only {text.bare}"
    if invisible := INVISIBLE.search(text.value):
        return (
            f"The value contains an invisible character (U+{ord(invisible[0]):04X}). Retype it: {text.bare}"
        )
    return f"A comment needs a line of its own; here it is part of the value, as in Kafka. Write only {text.bare}"


def bare_value(value: str) -> str | None:
    """The value without a trailing comment, quotation marks and invisible characters; None if it has none.

    In `.properties` files and environment variables all of these are part of the value. Line breaks mark continued
    lines, and are ignored.
    """
    text = INVISIBLE.sub(" ", _COMMENT.sub("", value).replace("\n", "")).strip()
    if _QUOTED.fullmatch(text):
        text = _QUOTATION_MARKS.sub(
            "", text.removeprefix("[").removesuffix("]") if text[0] == "[" else text
        ).strip()
    return None if text == value.replace("\n", "").strip(BLANKS) else text


_COMMENT = re.compile(r"(?:^|(?<=[ \t\f\n]))#[^\n]*")
INVISIBLE: Final = re.compile("[\u00a0\u200b-\u200f\u2028\u2029\u202f\u2060\ufeff]")
"""Non-breaking spaces and zero-width characters, which text copied from a web page may contain."""
_MARK = "[\"'`“”„‘’‚«»]"
_QUOTATION_MARKS = re.compile(_MARK)
_QUOTED = re.compile(rf"{_MARK}.*{_MARK}|\[\s*{_MARK}.*\]", re.DOTALL)
"""A TOML string, or a list of them."""


def overlay(raw: RawSettings, environ: Mapping[str, str], known_keys: Iterable[str]) -> RawSettings:
    """Applies the overrides from the environment: QUORATE_NODE_ID is node.id.

    Quorate's keys lose their prefix: QUORATE_LOG_FORMAT is quorate.log.format. A variable that names no key only gets a
    warning, because container platforms set some of their own.
    """
    # Own keys come last, so that QUORATE_MAX_CONNECTIONS is quorate.max.connections.
    keys = {
        environment_name(key): key for key in sorted(known_keys, key=lambda key: key.startswith(OWN_PREFIX))
    }
    texts, warnings = dict(raw.texts), list(raw.warnings)
    for name in sorted(environ):
        if not name.startswith(ENVIRONMENT_PREFIX) or name in _NOT_SETTINGS:
            continue
        if name in keys:
            value = environ[name]
            texts[keys[name]] = Text(value, f"environment variable {name}", bare_value(value))
        else:
            why = f"this variable names no key and is ignored{_did_you_mean(closest_key(name, keys))}"
            warnings.append(SettingProblem(origin="environment", key=name, why=why, is_warning=True))
    return attrs.evolve(raw, texts=texts, warnings=tuple(warnings))


def environment_name(key: str) -> str:
    """The variable that overrides a key."""
    return ENVIRONMENT_PREFIX + key.removeprefix(OWN_PREFIX).replace(".", "_").upper()


EXIT_CODE_VARIABLE: Final = "QUORATE_CONFIG_ERROR_EXIT_CODE"
_NOT_SETTINGS: Final = frozenset(
    {
        "QUORATE_BOOTSTRAP",
        "QUORATE_PROFILE",
        "QUORATE_ZOOKEEPER",
        "QUORATE_FENCING_TOKEN",
        "QUORATE_LOCK_ZNODE",
        EXIT_CODE_VARIABLE,
        FROZEN_VALUES,
    }
)
"""Variables with the prefix that are not keys: the command line reads four and sets two, and one is for tests."""


# --- one setting


@attrs.frozen(kw_only=True)
class Setting:
    """One key that a node reads."""

    key: str
    own: ConfigKey | None = None
    """The definition of a key that Kafka does not have; Kafka's keys are looked up."""
    narrowed: Validator | None = None
    """The allowed values, if Quorate allows fewer than Kafka."""
    default: str | None = None
    """Quorate's default, if it differs from Kafka's."""
    required: bool = False
    unit: str = ""
    respell: Callable[[str], str] | None = None
    """Rewrites a spelling that only Quorate accepts into the one that Kafka's definition of the key parses."""
    convert: Callable[[Any], Any] | None = None
    """Converts the parsed value to the field's value; raises ValueError with the reason."""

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
        """The allowed values for messages: "an integer (ms), at least 1"."""
        unit = f" ({self.unit})" if self.unit else ""
        kind, comma, rest = self.definition.allowed.partition(", ")
        return f"{kind}{unit}{comma}{rest}"

    def value_of(self, text: str | None) -> Any:
        """Parses and converts a value.

        Raises:
            InvalidConfigValue: it has the wrong type, or is out of range.
            ValueError: `convert` rejects it.
        """
        if self.respell is not None and text is not None:
            text = self.respell(text)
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
    respell: Callable[[str], str] | None = None,
    convert: Callable[[Any], Any] | None = None,
) -> Any:
    """A field for one of Kafka's keys, with Kafka's type, default and documentation."""
    return _field(
        Setting(
            key=key,
            narrowed=allowed,
            default=default,
            required=required,
            unit=unit,
            respell=respell,
            convert=convert,
        )
    )


def own_setting(
    key: str,
    type: ConfigType,
    default: str | None,
    doc: str,
    *,
    allowed: Validator | None = None,
    unit: str = "",
    convert: Callable[[Any], Any] | None = None,
) -> Any:
    """A field for a key that begins with `quorate.`.

    `doc` is its description in the manual and in DescribeConfigs. The type PASSWORD makes its value a secret.
    """
    definition = ConfigKey(
        name=OWN_PREFIX + key, type=type, default=default, validator=allowed, documentation=doc
    )
    return _field(Setting(key=definition.name, own=definition, unit=unit, convert=convert))


def plugin_setting(
    key: str,
    type: ConfigType,
    default: str | None,
    doc: str,
    *,
    allowed: Validator | None = None,
    convert: Callable[[Any], Any] | None = None,
) -> Any:
    """A field for a key of a Kafka plug-in or of an older Kafka release, which `BROKER_KEYS` lacks."""
    definition = ConfigKey(name=key, type=type, default=default, validator=allowed, documentation=doc)
    return _field(Setting(key=key, own=definition, convert=convert))


def settings_of(config_class: type[attrs.AttrsInstance]) -> Iterator[tuple[str, Setting]]:
    """The names and settings of the fields that are read from keys."""
    for field in attrs.fields(config_class):
        if _SETTING in field.metadata:
            yield field.name, field.metadata[_SETTING]


def at_least(minimum: int, maximum: int | None = None) -> InRange:
    return InRange(min=minimum, max=maximum)


def seconds_as_ms(seconds: int) -> int:
    return seconds * 1000


_SETTING: Final = "setting"
_HIDDEN: Final = "[hidden]"


def _field(declared: Setting) -> Any:
    def shown(value: object) -> str:
        return _HIDDEN if declared.definition.sensitive else repr(value)

    required = declared.required or (declared.own is None and declared.key in _ALWAYS_REQUIRED)
    default = attrs.NOTHING if required else attrs.Factory(declared.default_value)
    return attrs.field(default=default, repr=shown, metadata={_SETTING: declared})


_ALWAYS_REQUIRED: Final = frozenset({"node.id", "process.roles", "controller.listener.names"})


# --- validation


class Reader:
    """Converts raw settings to values, and collects all problems and warnings."""

    def __init__(self, raw: RawSettings) -> None:
        self.raw = raw
        self.values: dict[str, Any] = {}
        """The parsed values by key. A key with a problem has no value."""
        self.unused: dict[str, str] = {}
        """The keys that have no effect, with the reason."""
        self.login_entries: dict[str, LoginEntry] = {}
        """The JAAS entries in use, by the key that would set each in Kafka."""
        self._problems: dict[str, SettingProblem] = {}
        self._causes: set[str] = set()
        self._secret_keys: set[str] = set()
        self._misspelt: dict[str, SettingProblem] = {}
        self._warnings: list[SettingProblem] = list(raw.warnings)

    @property
    def problems(self) -> tuple[SettingProblem, ...]:
        by_key = {problem.key: problem for problem in self.raw.problems} | self._problems
        if by_key:
            by_key = self._misspelt | by_key
        keys = sorted(by_key, key=lambda key: (key not in self._causes, key))
        return tuple(by_key[key] for key in keys)

    @property
    def warnings(self) -> tuple[SettingProblem, ...]:
        return tuple(dict.fromkeys(self._warnings))

    def given(self, key: str) -> bool:
        return key in self.raw.texts

    def read(self, declared: Setting) -> None:
        """Validates one setting, without regard to the others."""
        text = self.raw.texts.get(declared.key)
        key = declared.definition
        if key.sensitive:
            self._secret_keys.add(declared.key)
        if text is None and key.required and key.default is None:
            self.problem(declared.key, f"It is missing. It must be {declared.allowed}.")
            return
        try:
            self.values[declared.key] = declared.value_of(key.default if text is None else text.value)
        except InvalidConfigValue:
            self.problem(declared.key, f"It must be {declared.allowed}.")
        except ValueError as error:
            self.problem(declared.key, f"{error}.")
        else:
            if text is not None and text.bare is not None and not key.sensitive:
                self.warn(
                    declared.key,
                    f"quotation marks and comments are part of a value, as in Kafka: it is {text.value}",
                )

    def problem(self, key: str, why: str, *, hide: bool = False, is_cause: bool = False) -> None:
        """Records a problem; only the first one of each key is kept. A cause of other problems is listed first."""
        if is_cause:
            self._causes.add(key)
        self._problems.setdefault(key, self._problem(key, why, hide))
        self.values.pop(key, None)

    def _problem(self, key: str, why: str, hide: bool) -> SettingProblem:
        text = self.raw.texts.get(key)
        if key in self._secret_keys and text is not None and text.value.strip():
            hide = True
            why = why.replace(repr(text.value.strip()), _HIDDEN)  # a conversion may have quoted it
        value = None if text is None else _HIDDEN if hide else text.value
        origin = self.raw.file if text is None else text.origin
        if hide and text is not None and has_placeholder(key, text.value):
            why += " Its value has a ${…} that no provider of config.providers has replaced."
        return SettingProblem(origin=origin, key=key, key_prefix=self.raw.key_prefix, value=value, why=why)

    def warn(self, key: str, why: str, group: str = "") -> None:
        text = self.raw.texts.get(key)
        self._warnings.append(
            SettingProblem(
                origin=self.raw.file if text is None else text.origin,
                key=key,
                key_prefix=self.raw.key_prefix,
                why=why,
                is_warning=True,
                group=group,
            )
        )

    def warn_unused(self, key: str, why: str, group: str = "") -> None:
        self.unused[key] = why
        self.warn(key, why, group)

    def unknown(self, key: str, suggestion: str | None, role: str) -> None:
        """Records a problem for a key that does not exist. `suggestion`: the key that it resembles."""
        self._problems.setdefault(key, self._unknown(key, suggestion, role))

    def misspelt(self, key: str, suggestion: str, role: str) -> None:
        """Warns of a key that resembles a missing one. It is listed with any problems, which it may have caused."""
        self._misspelt[key] = self._unknown(key, suggestion, role)
        self.warn_unused(key, f"a {role} has no such key, so it is ignored{self._suggested(suggestion)}")

    def _suggested(self, key: str | None) -> str:
        return _did_you_mean(key and self.raw.key_prefix + key)

    def _unknown(self, key: str, suggestion: str | None, role: str) -> SettingProblem:
        """Builds the problem for an unknown key. Its value is hidden, because it may be a secret."""
        return self._problem(key, f"A {role} has no such key{self._suggested(suggestion)}", hide=True)

    def check(self) -> None:
        """Raises InvalidSettings if anything was wrong."""
        if self.problems:
            raise InvalidSettings(self.problems)


def _normalized_key(name: str) -> str:
    return re.sub(r"^(QUORATE|KAFKA(_CFG)?)_", "", name).replace("_", ".").lower()


def closest_key(name: str, known_keys: Iterable[str]) -> str | None:
    """The known name that this one misspells. NODE_ID, KAFKA_NODE_ID and node.id count as equal."""
    names = {_normalized_key(key): key for key in known_keys}
    close = closest(_normalized_key(name), names)
    return None if close is None else names[close]


def _did_you_mean(suggestion: str | None) -> str:
    return "." if suggestion is None else f". Did you mean {suggestion}?"
