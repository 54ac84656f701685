"""Rereads a running node's configuration file and the files of its config providers, to get their current values
and to list the changed keys that need a restart (shell).
"""

import contextlib
import os
import pathlib
from collections.abc import Callable

import attrs

from quorate.server.config import files as config_files
from quorate.server.config.providers import resolved
from quorate.server.config.settings import InvalidSettings, RawSettings, Text


@attrs.frozen
class ConfigSource:
    """A node's raw settings with their origins. They are ignored when configurations are compared."""

    raw: RawSettings = attrs.field(factory=lambda: RawSettings.of({}), eq=False, repr=False)

    def current_values(self, is_wanted: Callable[[str], bool]) -> dict[str, str]:
        """Returns all of the node's settings. The keys that `is_wanted` selects are reread from their providers.

        Raises:
            InvalidSettings: a provider no longer has a value.
        """
        values = {key: text.value for key, text in self.raw.texts.items()}
        to_reread = {
            key: Text(text.written, text.origin)
            for key, text in self.raw.texts.items()
            if text.written is not None and is_wanted(key) and _can_be_read_again(text)
        }
        if to_reread:
            providers = {
                key: text for key, text in self.raw.texts.items() if key.startswith("config.providers")
            }
            reread = resolved(attrs.evolve(self.raw, texts=providers | to_reread), os.environ)
            values |= {key: reread.texts[key].value for key in to_reread}
        return values

    def keys_that_need_a_restart(self, is_reloaded: Callable[[str], bool]) -> list[str]:
        """Returns the keys whose values would change on a restart.

        `is_reloaded` selects the keys for which a provider's new value takes effect without one.
        """
        changed = set()
        # A file that is being written or is invalid has no values to compare.
        with contextlib.suppress(InvalidSettings):
            provided = self.current_values(lambda key: not is_reloaded(key))
            changed |= {key for key, text in self.raw.texts.items() if provided[key] != text.value}
        if os.path.isfile(self.raw.file):
            with contextlib.suppress(InvalidSettings):
                changed |= _edited_keys(self.raw, config_files.read(pathlib.Path(self.raw.file)))
        return sorted(changed)


def _edited_keys(raw: RawSettings, file: RawSettings) -> set[str]:
    before = {key: text.written or text.value for key, text in raw.texts.items()}
    after = {key: text.value for key, text in file.texts.items()}
    overridden = {key for key, text in raw.texts.items() if not text.origin.startswith(f"{raw.file}:")}
    return {key for key in (before.keys() | after.keys()) - overridden if before.get(key) != after.get(key)}


def _can_be_read_again(text: Text) -> bool:
    """Whether the value came from files that can be reread, rather than from the environment or a pipe."""
    return bool(text.files) and not any(_is_stream(file) for file in text.files)


def _is_stream(file: pathlib.Path) -> bool:
    try:
        return file.is_fifo() or file.is_char_device()
    except OSError:
        return False
