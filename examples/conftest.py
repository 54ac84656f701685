"""Enables the fixture `quorate_cluster`. Run these examples with `python -m pytest examples`."""

pytest_plugins = ["quorate.testing"]
