"""Steps in any order, repeated, skipped, with files of an earlier attempt, and with brokers that start in between.

Two laws: no leader ever lacks an acknowledged message, and from every state the remedies lead on.
"""

import pathlib
import tempfile

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from quorate.metadata import system
from tests.procedures.offline_migration.finishing import go_back, go_on
from tests.procedures.offline_migration.modelled_site import BROKERS, Site
from tests.rigs.sizes import size

pytestmark = pytest.mark.slow

_ID = st.sampled_from(BROKERS)
_SOME = st.sampled_from([(1,), (2,), (1, 2), (2, 1)])
_AGE = st.sampled_from([0, 0, 1])
_LOCAL = st.sampled_from([(), (), (1,), BROKERS])
_SLIP = st.one_of(
    st.tuples(st.just("start_new"), _SOME),
    st.tuples(st.just("start_old"), _SOME),
    st.tuples(st.just("inspect"), _ID),
    st.tuples(st.just("convert"), _AGE),
    st.tuples(st.just("prepare"), _ID, _AGE),
    st.tuples(st.just("revert_disks"), _ID, st.booleans()),
    st.tuples(st.just("revert_zookeeper"), _AGE, st.none() | _AGE, _LOCAL, st.none() | _AGE),
    st.sampled_from([("restore",), ("save",), ("lose_topic_id",)]),
)
_RUNBOOK = [
    *(("inspect", id) for id in BROKERS),
    ("convert", 0),
    ("restore",),
    *(("prepare", id, 0) for id in BROKERS),
    ("start_new", BROKERS),
    ("start_new", (1,)),
    ("save",),
    ("revert_zookeeper", 0, 0, ()),
    *(("revert_disks", id) for id in BROKERS),
    ("start_old", BROKERS),
]


@st.composite
def nights(draw):
    """The runbook there and back, twice: cut short somewhere, with steps left out and others put in."""
    steps = []
    for step in (_RUNBOOK * 2)[: draw(st.integers(3, 2 * len(_RUNBOOK)))]:
        steps += draw(st.lists(_SLIP, max_size=2)) if draw(st.integers(0, 3)) == 3 else []
        steps += [step] * (draw(st.integers(0, 9)) < 9)
    return steps + draw(st.lists(_SLIP, max_size=4))


@pytest.fixture(autouse=True, scope="module")
def no_flushes():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(system, "fsync", lambda fd: None)
        patch.setattr(system, "sync_file_system", lambda fd: True)
        yield


def take(site: Site, name: str, *words) -> None:
    def aged(files, age):
        return files[-1 - age % len(files)] if files and age is not None else None

    if name == "prepare" and site.attempts:
        site.prepare(words[0], aged(site.attempts, words[1]))
    elif name == "revert_zookeeper" and site.attempts:
        site.revert_zookeeper(aged(site.attempts, words[0]), aged(site.saved, words[1]), *words[2:])
    elif name not in ("prepare", "revert_zookeeper"):
        getattr(site, name)(*words)


@settings(max_examples=size(25, full=400))
@given(nights(), st.booleans(), st.booleans())
@example(
    [*_RUNBOOK[:8], *_RUNBOOK[10:12], ("revert_zookeeper", 0, None, ()), ("start_old", (2,))], True, False
)
@example([*_RUNBOOK[:7], ("save",), ("start_new", (1,)), *_RUNBOOK[9:12], ("start_old", (2,))], True, False)
@example([*_RUNBOOK[:5], ("start_new", (1,)), ("start_old", (2,))], True, True)
@example(  # a broker runs after its inventory
    [
        *_RUNBOOK[:7], ("save",), ("inspect", 1), ("inspect", 2), ("start_new", (1,)),
        ("revert_zookeeper", 0, 0, (), 0), ("revert_disks", 2), ("revert_disks", 1), ("start_old", (2, 1)),
    ],
    True,
    False,
)  # fmt: skip
@example(  # all disks are on the host of ZooKeeper's step, without a backup and with an outdated one
    [
        *_RUNBOOK[:7], ("save",), ("start_new", (1,)), ("revert_zookeeper", 0, None, BROKERS),
        ("revert_zookeeper", 0, 0, BROKERS), *(("revert_disks", id, False) for id in BROKERS), ("start_old", (2,)),
    ],
    True,
    False,
)  # fmt: skip
@example([("lose_topic_id",)], True, True)
def test_nothing_is_lost_and_no_state_is_a_dead_end(steps, with_ids: bool, onwards: bool) -> None:
    with tempfile.TemporaryDirectory() as root:
        site = Site(pathlib.Path(root), with_ids=with_ids)
        for step in steps:
            take(site, *step)
        for finish in (go_on, go_back) if onwards else (go_back, go_on):
            finish(site)
