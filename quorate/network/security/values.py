"""Looks up the TLS and SASL keys of a configuration, under the prefixes of a listener and of a mechanism."""

import copy
import pathlib
from collections.abc import Callable, Mapping, Sequence

from quorate.metadata.configs.keys import BROKER_KEYS, InvalidConfigValue
from quorate.metadata.configs.validators import ConfigValue
from quorate.network.security.file_names import parse_path
from quorate.network.security.jaas import FILE_KEY, LoginEntry

JaasFile = Callable[[str | None, Sequence[str], str], LoginEntry | None]
"""Gets the configured path, the sections and a login module. Returns None without a file, and raises ValueError."""
OnProblem = Callable[[str, str], None]
"""Receives a key and what is wrong with it. The reason never includes the value, which may be a secret."""


class SecurityValues:
    """Looks up security settings, preferring keys with a listener's prefix, and reports their problems."""

    def __init__(
        self,
        texts: Mapping[str, str],
        problem: OnProblem,
        *prefixes: str,
        warn: OnProblem | None = None,
        jaas_file: JaasFile | None = None,
        entries: dict[str, LoginEntry] | None = None,
    ) -> None:
        """Wraps `texts`. `warn` receives keys that have no effect."""
        self._texts = texts
        self._problem = problem
        self._warn = warn
        self._jaas_file = jaas_file
        self._prefixes = (*prefixes, "")
        self.entries = {} if entries is None else entries
        """Collects the selected login entries, by `kafka_jaas_key`."""

    @property
    def kafka_jaas_key(self) -> str:
        """The only key from which Kafka takes the login entry, within the prefix of a mechanism."""
        return (
            self._prefixes[0] if self._prefixes[0].startswith("listener.name.") else ""
        ) + "sasl.jaas.config"

    def exact(self, key: str) -> str | None:
        """Returns the value of exactly this key. Unlike `text`, it does not try the prefixes."""
        return self._texts.get(key, "").strip() or None

    def within(self, prefix: str) -> SecurityValues:
        """Returns a view in which the keys under a further prefix take precedence."""
        view = copy.copy(self)
        view._prefixes = (self._prefixes[0] + prefix, *self._prefixes)
        return view

    def file_entry(self, module: str) -> LoginEntry | None:
        """Returns the module's entry for this listener or client; None if no JAAS file applies. Raises ValueError."""
        listeners = [prefix for prefix in self._prefixes if prefix.startswith("listener.name.")]
        sections = ["KafkaClient"]
        if listeners:
            sections = [f"{listeners[-1].removeprefix('listener.name.')}KafkaServer", "KafkaServer"]
        elif self.exact("sasl.jaas.config"):
            return None  # As in Kafka, it replaces a client's file, which may have another user.
        return None if self._jaas_file is None else self._jaas_file(self.text(FILE_KEY), sections, module)

    def key_of(self, key: str) -> str:
        """Returns the most specific prefixed form of `key` that is set, or else `key` itself."""
        return next((prefix + key for prefix in self._prefixes if prefix + key in self._texts), key)

    def has(self, key: str) -> bool:
        """Whether the key is set, even to an empty value."""
        return self.key_of(key) in self._texts

    def has_own(self, key: str) -> bool:
        """Whether the key is set with the most specific prefix."""
        return self._prefixes[0] + key in self._texts

    def text(self, key: str) -> str | None:
        """Returns the key's value without surrounding blanks, or None if it is missing or empty."""
        return self.exact(self.key_of(key))

    def path(self, key: str) -> pathlib.Path | None:
        """Returns the key's value as an absolute path, or None if it is missing or invalid."""
        text = self.text(key)
        try:
            return None if text is None else parse_path(text).absolute()
        except ValueError as error:
            self.problem(key, f"{error}.")
            return None

    def value(self, key: str) -> ConfigValue:
        """Parses the key's value with Kafka's type and default. An invalid value is reported, and gives None."""
        effective_key = self.key_of(key)
        definition = BROKER_KEYS.by_name[key]
        try:
            return definition.parse(self._texts.get(effective_key, definition.default))
        except InvalidConfigValue:
            self.problem(key, f"It must be {definition.allowed}.")
            return None

    def problem(self, key: str, why: str) -> None:
        self._problem(self.key_of(key), why)

    def warn(self, key: str, why: str) -> None:
        if self._warn is not None:
            self._warn(self.key_of(key), why)
