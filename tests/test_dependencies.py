"""The oldest dependencies that pyproject.toml allows have the features that we use, and only two have a cap."""

import itertools
import pathlib
import re
import tomllib

import pytest

PROJECT = tomllib.loads((pathlib.Path(__file__).parents[1] / "pyproject.toml").read_text())
FLOORS = {
    found[1]: tuple(int(part) for part in found[2].split("."))
    for line in PROJECT["project"]["dependencies"]
    if (found := re.match(r"([\w-]+)(?:\[\w+\])?>=([\d.]+)", line))
}


@pytest.mark.parametrize(
    ("package", "release", "what"),
    [
        ("cbor2", (6, 2), "strict_hashable_types"),
        ("scramp", (1, 4, 18), "scramp.utils.saslprep"),
        ("kazoo", (2, 11), "check_hostname"),
        ("trio", (0, 27), "move_on_after with a shield"),
        ("structlog", (22, 2), "structlog.typing"),
        ("kio", (0, 6, 3), "the newest of Kafka's schemas"),
        ("typer", (0, 20), "suggesting the name of a misspelt command"),
        ("cryptography", (43,), "hazmat.decrepit"),
    ],
)
def test_the_oldest_allowed_dependency_has_the_feature_that_we_use(
    package: str, release: tuple[int, ...], what: str
) -> None:
    assert FLOORS[package] >= release, f"{what} came with {package} {release}"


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
