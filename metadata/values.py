"""Defines `value_class`, an attrs decorator for immutable objects on hot paths that skips the run-time cost of
freezing.

Type checkers see `attrs.frozen`, so nothing assigns to a field. When running, the instances are plain: attrs sets each
field of a frozen instance through a function call, which makes a single client's writes take about 1.3 times as long.
`QUORATE_FROZEN_VALUES=1` makes them frozen; the tests run so.

The values that are made for every request get their fields by position. A call of a class collects keywords in a dict
first, which takes about 2.5 times as long with six fields.

Classes that operators' own code receives (`quorate.controller.policies`) use `attrs.frozen`.
"""

import os
from typing import TYPE_CHECKING, Final

FROZEN_VALUES: Final = "QUORATE_FROZEN_VALUES"

if TYPE_CHECKING or os.environ.get(FROZEN_VALUES) == "1":
    from attrs import frozen as value_class
else:
    import functools

    import attrs

    value_class = functools.partial(attrs.define, unsafe_hash=True, on_setattr=attrs.setters.NO_OP)

__all__ = ["FROZEN_VALUES", "value_class"]
