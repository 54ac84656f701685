"""Enables the fixtures `quorate_cluster` and `quorate_ensemble`. Run: `python -m pytest examples`."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).parent))  # for the modules here, with any import mode

pytest_plugins = ["quorate.testing"]
