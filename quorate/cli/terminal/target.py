"""Decides whether the options or the environment choose a command's cluster.

QUORATE_PROFILE acts like --profile. Only a typed address overrides that of a profile, because a forgotten
QUORATE_BOOTSTRAP would redirect the command.
"""

import os
from typing import Final, NamedTuple

BOOTSTRAP_VARIABLE: Final = "QUORATE_BOOTSTRAP"
PROFILE_VARIABLE: Final = "QUORATE_PROFILE"


class Target(NamedTuple):
    """The values of --bootstrap and --profile that apply."""

    bootstrap: str | None = None
    profile: str | None = None


def choose_target(typed: Target) -> Target | None:
    """Completes the typed options with the variables. Returns None if those conflict."""
    bootstrap, profile = (os.environ.get(name) or None for name in (BOOTSTRAP_VARIABLE, PROFILE_VARIABLE))
    if any(typed):
        return Target(typed.bootstrap, typed.profile or profile)
    return None if bootstrap and profile else Target(bootstrap, profile)
