"""Rejects texts in configurations that are obviously no paths of this host.

Almost any text is a valid file name, so no later check would fail: `~/kafka` or `$HOME/kafka` would become a directory
named `~` or `$HOME` in the working directory of the node.
"""

import pathlib
import re
from typing import Final

_NO_PATHS: Final = (
    (r"~", "~ is not replaced here; write the whole path"),
    (r".*(\$\{?\w|\{\{|%\w+%)", "variables are not replaced here; write the path itself"),
    (r"\w{2,}:/", "it is a URL; write only the path, from its first / on"),
    (r"[A-Za-z]:|.*\\", "it is a path of Windows; here a path looks like /var/lib/quorate"),
    (r".*,\s*[/.]", "it is a list, and only one path can be taken"),
    (r".*[\0-\x1f]", "it has a control character in it; in a .properties file a backslash is written \\\\"),
)


def parse_path(text: str) -> pathlib.Path:
    """
    Raises:
        ValueError: with the reason.
    """
    if not text:
        raise ValueError("It is empty; name a path")
    for pattern, why in _NO_PATHS:
        if re.match(pattern, text, re.DOTALL):
            raise ValueError(f"It is no path of this machine: {why}")
    return pathlib.Path(text)
