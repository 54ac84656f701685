"""`value_class`: frozen in the tests, plain in a node; equal and hashable in both."""

import os
import subprocess
import sys

import attrs
import pytest

from quorate.metadata.image.image import EMPTY_PROVENANCE
from quorate.metadata.values import FROZEN_VALUES, value_class

_PLAIN = """
import attrs
from quorate.metadata.values import value_class

@value_class(kw_only=True)
class Point:
    x: int
    y: int = 2

point = Point(x=1)
assert point == Point(x=1, y=2) and hash(point) == hash(Point(x=1)) and point != Point(x=2)
assert attrs.evolve(point, y=3) == Point(x=1, y=3) and repr(point) == "Point(x=1, y=2)"
assert not hasattr(point, "__dict__")
try:
    point.x = 5
except attrs.exceptions.FrozenInstanceError:
    print("frozen")
else:
    print("plain")
"""


@value_class
class _Point:
    x: int


def test_assigning_to_a_value_raises_in_tests() -> None:
    for value in (_Point(1), EMPTY_PROVENANCE):
        with pytest.raises(attrs.exceptions.FrozenInstanceError):
            value.offset = 2  # type: ignore[misc, union-attr]


@pytest.mark.parametrize(("variable", "said"), [(None, "plain"), ("0", "plain"), ("1", "frozen")])
def test_the_environment_variable_decides_whether_values_are_frozen(variable: str | None, said: str) -> None:
    environment = {name: text for name, text in os.environ.items() if name != FROZEN_VALUES}
    if variable is not None:
        environment[FROZEN_VALUES] = variable
    ended = subprocess.run(
        [sys.executable, "-c", _PLAIN], env=environment, capture_output=True, text=True, check=True
    )
    assert ended.stdout.strip() == said
