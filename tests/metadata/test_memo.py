"""Caches are bounded by the bytes that they keep alive."""

import pytest

from quorate.metadata import memo
from quorate.metadata.configs.validation import validate_client_metrics_configs
from quorate.metadata.errors import RequestRejected


def test_memo_computes_a_value_once_and_starts_again_when_it_is_full():
    calls = []
    cache = memo.Memo(lambda key: calls.append(key) or -key, lambda _key, _value: memo.MAX_BYTES // 2)

    assert [cache[key] for key in (1, 2, 1, 2, 3, 4, 3, 1)] == [-1, -2, -1, -2, -3, -4, -3, -1]
    assert calls == [1, 2, 3, 4, 1]


@pytest.mark.parametrize("pattern", ["a{99999999999}", "(" * 5_000 + ")" * 5_000], ids=["count", "depth"])
def test_a_client_metrics_pattern_that_overflows_the_compiler_is_rejected(pattern):
    with pytest.raises(RequestRejected, match="Illegal client matching pattern"):
        validate_client_metrics_configs({"match": f"client_id={pattern}"})
