"""SortedKeys agrees with sorting a set."""

import random

import pytest

from quorate.metadata.image import sorted_keys
from quorate.metadata.image.sorted_keys import SortedKeys


def test_sorted_keys_stay_in_order_after_every_change(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sorted_keys, "_PAGE_KEYS", 2)
    rng, names = random.Random(1), [f"t{number}" for number in range(40)]
    versions = [(SortedKeys[str]().extended(names[:5]).extended([]).extended(names[5:9]), names[:9])]
    for _ in range(300):
        keys, present = versions[-1]
        removed = rng.sample(present, rng.randint(0, len(present)))
        absent = [name for name in names if name in removed or name not in present]
        added = rng.sample(absent, rng.randint(0, len(absent)))
        versions.append((keys.changed(removed, added), sorted(set(present) - set(removed) | set(added))))

    for keys, present in versions:
        assert list(keys) == present
        assert all(0 < len(page) < 4 for page in keys._pages)
        for first in ("", rng.choice(names), "u"):
            assert list(keys.starting_at(first)) == [name for name in present if name >= first]
            assert keys.floor(first) == max((name for name in present if name <= first), default=None)
