"""The environment in which a process lacks the calls that macOS lacks."""

import pathlib

AS_MACOS = {"PYTHONPATH": str(pathlib.Path(__file__).with_name("macos"))}
