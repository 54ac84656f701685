"""Rejects configuration values that are obviously not local paths.

Almost any text is a valid file name, so no later check would fail: `~/kafka` or `$HOME/kafka` would become a directory
named `~` or `$HOME` in the working directory of the node.
"""

import pathlib
import re
from typing import Final

_MISTAKES: Final = (
    (r"~", "~ is not expanded here; write the full path"),
    (r".*(\$\{?\w|\{\{|%\w+%)", "variables are not expanded here; write the path itself"),
    (r"\w{2,}:/", "it is a URL; write only the path, starting at its first /"),
    (r"[A-Za-z]:|.*\\", "it is a Windows path; write a path such as /var/lib/quorate"),
    (r".*,\s*[/.]", "it is a list, but only one path is allowed"),
    (r".*[\0-\x1f]", "it contains a control character; in a .properties file a backslash is written \\\\"),
)


def parse_path(text: str) -> pathlib.Path:
    """Parses a local path from a configuration value. Raises ValueError with the reason if it is not one."""
    if not text:
        raise ValueError("The value is empty; give a path")
    for pattern, why in _MISTAKES:
        if re.match(pattern, text, re.DOTALL):
            raise ValueError(f"The value is not a valid path: {why}")
    return pathlib.Path(text)
