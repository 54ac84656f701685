"""Objects are frozen while a large image changes, and now and then all are collected."""

import contextlib
import gc

import attrs
import pytest
import trio
from immutables import Map

from quorate.metadata.image.image import EMPTY_PROVENANCE, MetadataImage
from quorate.metadata.image.topics import TopicsImage
from quorate.server import old_objects


def topics(count: int) -> TopicsImage:
    return attrs.evolve(TopicsImage.EMPTY, by_key=Map(dict.fromkeys(range(count))), partition_count=count)


async def test_objects_are_frozen_only_after_many_records_that_change_topics(
    autojump_clock: trio.abc.Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    same = topics(2002)
    steps = [
        (topics(1999), 9000, []),
        (topics(2000), 10_000, ["collect 2", "freeze"]),
        (topics(2001), 14_999, []),
        (same, 15_000, ["collect 2", "freeze"]),
        (same, 90_000, []),
        (topics(2003), 90_001, ["unfreeze", "collect 2", "freeze"]),
        (topics(2004), 95_001, ["collect 0", "freeze"]),
        (topics(2004), 200_000, []),
        (topics(2000), 295_000, []),
        (topics(2000), 295_001, ["collect 2", "freeze"]),
    ]
    calls: list[list[str]] = []

    def current() -> MetadataImage:
        shown, offset, _ = steps[len(calls)]
        calls.append([])
        return attrs.evolve(
            MetadataImage.EMPTY, provenance=attrs.evolve(EMPTY_PROVENANCE, offset=offset), topics=shown
        )

    monkeypatch.setattr(old_objects, "_FREEZES_PER_FULL_COLLECTION", 3)
    for name in ("collect", "freeze", "unfreeze"):
        monkeypatch.setattr(
            gc, name, lambda *args, name=name: calls[-1].append(" ".join([name, *map(str, args)]))
        )
    with contextlib.suppress(IndexError):
        await old_objects.freeze_as_image_changes(current)
    assert calls == [expected for _, _, expected in steps]


@pytest.mark.parametrize(
    ("part", "field"),
    [
        ("acls", "by_id"),
        ("credentials", "by_user"),
        ("quotas", "entities"),
        ("configs", "resources"),
        ("tokens", "by_id"),
    ],
)
async def test_objects_are_frozen_as_settings_grow(
    autojump_clock: trio.abc.Clock, monkeypatch: pytest.MonkeyPatch, part: str, field: str
) -> None:
    counts, frozen_at = [4_999, 5_000, 9_999, 10_000, 10_000], []
    seen: list[int] = []

    def current() -> MetadataImage:
        seen.append(counts[len(seen)])
        grown = attrs.evolve(
            getattr(MetadataImage.EMPTY, part), **{field: Map(dict.fromkeys(range(seen[-1])))}
        )
        provenance = attrs.evolve(EMPTY_PROVENANCE, offset=seen[-1])
        return attrs.evolve(MetadataImage.EMPTY, provenance=provenance, **{part: grown})

    monkeypatch.setattr(gc, "collect", lambda _: None)
    monkeypatch.setattr(gc, "freeze", lambda: frozen_at.append(seen[-1]))
    with contextlib.suppress(IndexError):
        await old_objects.freeze_as_image_changes(current)
    assert frozen_at == [5_000, 10_000]


async def test_a_changing_state_is_frozen_and_a_large_leader_never_collects_everything(
    autojump_clock: trio.abc.Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    state, frozen = old_objects.ChangingState, ["collect", "freeze"]
    steps = [
        (state(1, 0, 0, True), 0, []),
        (state(1, 19_999, 9000, True), 3, []),
        (state(1, 19_999, 9000, True), 4, frozen),  # one multi, or a snapshot that is being loaded
        (state(1, 20_000, 13_999, True), 4, []),
        (state(1, 20_000, 14_000, True), 4, frozen),
        (state(2, 20_000, 14_000, True), 4, frozen),
        (state(2, 20_000, 19_000, False), 4, ["unfreeze", *frozen]),
        (state(2, 20_000, 24_000, False), 4, frozen),
    ]
    calls: list[list[str]] = []

    def current() -> old_objects.ChangingState:
        shown = steps[len(calls)][0]
        calls.append([])
        return shown

    monkeypatch.setattr(old_objects, "_middle_collections", lambda: steps[len(calls) - 1][1])
    for name in ("collect", "freeze", "unfreeze"):
        monkeypatch.setattr(gc, name, lambda *_, name=name: calls[-1].append(name))
    with contextlib.suppress(IndexError):
        await old_objects.freeze_as_state_changes(current)
    assert calls == [expected for _, _, expected in steps]
