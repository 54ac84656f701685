"""Each check of the fault run passes a correct history, and fails on each way to break its promise."""

import attrs
import pytest

from tests.e2e.ensemble_faults.history import (
    Access,
    Final,
    History,
    Increment,
    Listing,
    Session,
    Tenure,
    violations,
)

COUNT, TOKENS, LINEAR, EPHEMERALS, MEMBERS, HOLDERS, LIVE, DEAD = violations(History())
FINAL = Final(count=3, counter_version=3, register=(b"c", 3), ephemerals=())


def correct():
    return History(
        increments=[
            Increment(token=10, asked=0, acquired=2, count=1, outcome="done", version=1),
            Increment(token=11, asked=1, acquired=3, count=2, outcome="refused"),
            Increment(token=12, asked=4, acquired=5, count=2),
            Increment(token=13, asked=1, acquired=7, count=3, outcome="done", version=3),
        ],
        accesses=[
            Access(is_write=True, began=0, ended=1, value=b"a", outcome="done", version=1),
            Access(is_write=True, began=2, value=b"b"),
            Access(is_write=False, began=3, ended=4, value=b"a", outcome="done", version=1),
            Access(is_write=True, began=5, ended=6, value=b"x", expected=1, outcome="refused"),
            Access(is_write=False, began=7, ended=8, value=b"b", outcome="done", version=2),
            Access(is_write=True, began=9, ended=10, value=b"c", expected=2, outcome="done", version=3),
        ],
        sessions=[Session(id=1, created=1, alive=5, ended=7)],
        listings=[
            Listing(began=2, ended=3, owners=frozenset({1})),
            Listing(began=4, ended=6, owners=frozenset()),
            Listing(began=8, ended=9, owners=frozenset()),
        ],
        finals={1: FINAL, 2: FINAL},
        tenures=[
            Tenure(began=0, bound_s=10, connected=[(0, 2), (3, 12)], fell_silent=5, ended=14),
            Tenure(began=14, bound_s=10, connected=[(14, 15)], fell_silent=15, ended=39),
        ],
        fault_rounds=[(20, 30)],
    )


def violated(history):
    return {name for name, texts in violations(history).items() if texts}


def test_a_correct_history_passes():
    assert violated(correct()) == set()


@pytest.mark.parametrize(
    ("check", "part", "index", "changes"),
    [
        pytest.param(COUNT, "increments", 3, {"count": 2}, id="two holders read one count"),
        pytest.param(
            COUNT, "increments", 2, {"outcome": "done", "count": 1, "version": 1}, id="a write is undone"
        ),
        pytest.param(COUNT, "increments", 2, {"outcome": "refused"}, id="a fenced write counts"),
        pytest.param(COUNT, "finals", 1, {"count": 2, "counter_version": 2}, id="the last count is lost"),
        pytest.param(TOKENS, "increments", 3, {"token": 9}, id="a lower token writes"),
        pytest.param(TOKENS, "increments", 2, {"token": 11}, id="a token is given twice"),
        pytest.param(LINEAR, "accesses", 2, {"value": b"", "version": 0}, id="a stale read"),
        pytest.param(LINEAR, "accesses", 4, {"value": b"a", "version": 1}, id="a refusal without a cause"),
        pytest.param(LINEAR, "accesses", 2, {"value": b"c", "version": 3}, id="a read from the future"),
        pytest.param(LINEAR, "accesses", 4, {"value": b"x"}, id="a refused write shows"),
        pytest.param(LINEAR, "accesses", 4, {"value": b"a"}, id="a write is applied twice"),
        pytest.param(LINEAR, "accesses", 2, {"value": b"b"}, id="one version has two values"),
        pytest.param(LINEAR, "accesses", 5, {"expected": 1}, id="a condition is ignored"),
        pytest.param(LINEAR, "finals", 1, {"register": (b"b", 2)}, id="the last write is lost"),
        pytest.param(
            EPHEMERALS, "listings", 2, {"owners": frozenset({1})}, id="a znode outlives its session"
        ),
        pytest.param(EPHEMERALS, "listings", 0, {"owners": frozenset()}, id="a live session loses its znode"),
        pytest.param(EPHEMERALS, "finals", 1, {"ephemerals": ("1",)}, id="an abandoned session stays"),
        pytest.param(MEMBERS, "finals", 2, {"count": 4}, id="a member differs"),
        pytest.param(HOLDERS, "tenures", 0, {"connected": [(0, 14.5)]}, id="a holder stays connected"),
        pytest.param(DEAD, "tenures", 0, {"fell_silent": 3}, id="a dead holder stays"),
        pytest.param(DEAD, "tenures", 1, {"ended": 41}, id="a dead holder stays after a fault"),
    ],
)
def test_each_check_fails_on_a_broken_history(check, part, index, changes):
    history = correct()
    items = getattr(history, part)
    items[index] = attrs.evolve(items[index], **changes)

    assert check in violated(history)


def test_an_expiry_of_a_live_contender_is_a_violation():
    assert violated(attrs.evolve(correct(), expiries=[3.0])) == {LIVE}


def test_a_version_without_a_write_is_not_linearizable():
    history = correct()
    del history.accesses[4], history.accesses[1]

    assert violated(history) == {LINEAR}
