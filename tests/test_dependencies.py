"""Only two dependencies have a cap."""

import itertools
import pathlib
import re
import tomllib

PROJECT = tomllib.loads((pathlib.Path(__file__).parents[1] / "pyproject.toml").read_text())


def capped(requirements: list[str]) -> list[str]:
    """Returns the requirements that are anything but a lower bound."""
    return [line for line in requirements if not re.fullmatch(r"[\w-]+(\[\w+\])?>=[\d.]+", line)]


def test_an_upper_bound_and_a_pin_count_as_caps() -> None:
    assert capped(["a>=1", "b[extra]>=1.2", "c>=1,<2", "d==1"]) == ["c>=1,<2", "d==1"]


def test_only_dependencies_whose_undocumented_parts_we_use_have_a_cap() -> None:
    project = PROJECT["project"]
    extras = project["optional-dependencies"].values()
    lines = [*project["dependencies"], *itertools.chain(*extras), f"python{project['requires-python']}"]

    assert [line.partition(">=")[0] for line in capped(lines)] == ["typer", "kazoo[sasl]"]
