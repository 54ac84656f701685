"""Decides whether the options or the environment choose a command's cluster.

An address and a profile are combined only if both are on the command line. Otherwise a forgotten variable could
redirect a command, or send one cluster's credentials to another.
"""

import os
from typing import Final, NamedTuple

BOOTSTRAP_VARIABLE: Final = "QUORATE_BOOTSTRAP"
PROFILE_VARIABLE: Final = "QUORATE_PROFILE"


class Target(NamedTuple):
    """The values of --bootstrap and --profile that apply."""

    bootstrap: str | None = None
    profile: str | None = None


def choose_target(typed: Target, *, has_command_config: bool) -> Target | None:
    """Returns the typed options if there are any, or else the variables. Returns None if those conflict."""
    if any(typed):
        return typed
    bootstrap, profile = (os.environ.get(name) or None for name in (BOOTSTRAP_VARIABLE, PROFILE_VARIABLE))
    if bootstrap and profile:
        return None
    return Target(bootstrap, None if has_command_config else profile)
