"""The oldest dependencies that pyproject.toml allows have the features that the code uses."""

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
        ("rich", (13, 8), "typer"),
    ],
)
def test_the_oldest_allowed_dependency_has_the_feature_that_we_use(
    package: str, release: tuple[int, ...], what: str
) -> None:
    assert FLOORS[package] >= release, f"{what} came with {package} {release}"
