"""The generators of the reference pages. `python -m tools.pages` runs them, and tests compare each with its file."""

import pathlib
from typing import Final

ROOT: Final = pathlib.Path(__file__).parents[2]
"""The root of the repository."""
