"""Caches are bounded by the bytes that they keep alive."""

import re
import tracemalloc
import uuid

import pytest

from quorate.metadata import memo
from quorate.metadata.configs.validation import validate_client_metrics_configs
from quorate.metadata.errors import RequestRejected
from quorate.metadata.image.rows import index_keys, pack_row, unpack_row
from quorate.metadata.records import PartitionRecord


def test_memo_computes_a_value_once_and_starts_again_when_it_is_full():
    calls = []
    cache = memo.Memo(lambda key: calls.append(key) or -key, lambda _key, _value: memo.MAX_BYTES // 2)

    assert [cache[key] for key in (1, 2, 1, 2, 3, 4, 3, 1)] == [-1, -2, -1, -2, -3, -4, -3, -1]
    assert calls == [1, 2, 3, 4, 1]


def test_reading_wide_partitions_keeps_a_bounded_number_of_bytes(monkeypatch):
    monkeypatch.setattr(memo, "MAX_BYTES", 100_000)
    rows = [
        pack_row(
            PartitionRecord(
                partition_id=0,
                topic_id=uuid.UUID(int=100),
                replicas=tuple(range(200)),
                directories=(uuid.UUID(int=1_000 + number),) * 200,
                isr=(0,),
                leader=0,
                leader_epoch=number,
                partition_epoch=0,
            )
        )
        for number in range(300)
    ]

    tracemalloc.start()
    try:
        for row in rows:
            assert len(index_keys(row)) == len(unpack_row(row).directories) == 200
        kept, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert kept < 400_000


def test_a_long_client_metrics_pattern_does_not_stay_in_the_cache_of_re():
    pattern = "a" * 1_000
    cached = re.compile(pattern)

    validate_client_metrics_configs({"match": f"client_id={pattern}"})

    assert re.compile(pattern) is not cached


@pytest.mark.parametrize("pattern", ["a{99999999999}", "(" * 5_000 + ")" * 5_000], ids=["count", "depth"])
def test_a_client_metrics_pattern_that_overflows_the_compiler_is_rejected(pattern):
    with pytest.raises(RequestRejected, match="Illegal client matching pattern"):
        validate_client_metrics_configs({"match": f"client_id={pattern}"})
