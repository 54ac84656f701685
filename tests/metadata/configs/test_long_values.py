"""The longest values are validated in linear time. A regular expression holds the interpreter, also in a thread."""

import pytest

from quorate.metadata.configs.validation import validate_broker_configs
from quorate.metadata.errors import RequestRejected


@pytest.mark.parametrize("value", ["${:" * 10_900, "1" * 32_000 + "x"], ids=["open placeholders", "digits"])
def test_a_long_non_numeric_value_is_rejected(value: str) -> None:
    with pytest.raises(RequestRejected):
        validate_broker_configs({"log.cleaner.min.cleanable.ratio": value}, per_broker=False)
