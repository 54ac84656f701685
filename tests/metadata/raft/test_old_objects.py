"""Objects are frozen a bounded number of times."""

import contextlib
import gc

import pytest
import trio

from quorate.metadata.raft.old_objects import freeze_as_topics_grow


async def test_only_a_new_maximum_freezes(
    autojump_clock: trio.abc.Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    counts, left = [1999, 2500, 0, 2500, 4499, 4500], []
    monkeypatch.setattr(gc, "freeze", lambda: left.append(len(counts)))
    with contextlib.suppress(IndexError):
        await freeze_as_topics_grow(lambda: counts.pop(0))
    assert left == [4, 0]
