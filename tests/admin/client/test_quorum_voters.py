"""The steps that the commands plan for a change of voters, and the changes that they refuse."""

import random

import attrs
import pytest
import trio

from quorate.admin.client import quorum_voters as voters
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import ZERO_UUID, Endpoint, NodeId, ReplicaKey, random_uuid
from quorate.metadata.protocol.raft import AddRaftVoterRequest, RemoveRaftVoterRequest
from quorate.network.addresses import Address
from tests.admin.client.quorum_views import UNREACHABLE, view_of

_RNG = random.Random(11)
KEYS = {n: ReplicaKey(NodeId(n), random_uuid(_RNG)) for n in (1, 2, 3, 4)}
NEW_3 = ReplicaKey(NodeId(3), random_uuid(_RNG))
HERE = Address("host", 9093)
AT_HERE = Endpoint("CONTROLLER", "host", 9093)


@pytest.fixture(autouse=True)
def status(monkeypatch):
    """The status that the commands get. A test may replace its only entry."""
    views = [view_of("QQQ")]

    async def quorum_view(session):
        return views[0]

    monkeypatch.setattr(voters, "quorum_view", quorum_view)
    return views


def report(*observers: ReplicaKey, among: tuple[int, ...] = (1, 2, 3)) -> voters.VoterReport:
    return voters.VoterReport(
        leader_id=1,
        voters={n: KEYS[n] for n in among},
        observers=observers,
        endpoints={n: Endpoint("CONTROLLER", f"host-{n}", 9093) for n in among},
    )


def to_add(seen: voters.VoterReport, node_id: int, **options: object) -> tuple[voters.Step, ...]:
    return _run(voters.plan_to_add, seen, node_id, **options)


def to_replace(seen: voters.VoterReport, node_id: int, **options: object) -> tuple[voters.Step, ...]:
    return _run(voters.plan_to_replace, seen, node_id, **options)


def _run(plan, seen, node_id, directory_id=None, address=HERE):
    """With an address, the plan needs no request."""
    return trio.run(plan, None, seen, node_id, directory_id, address)


def test_add_plans_one_step_for_an_observer() -> None:
    assert to_add(report(KEYS[4]), 4) == (voters.Step(adds=True, key=KEYS[4], endpoint=AT_HERE),)


def test_add_repeats_the_request_for_a_voter_to_confirm_the_commit() -> None:
    (step,) = to_add(report(), 3)
    assert (step.already, step.key) == (True, KEYS[3])


@pytest.mark.parametrize(
    ("seen", "node_id", "options", "message"),
    [
        (report(), 4, {}, "has no observer 4"),
        (report(KEYS[4], ReplicaKey(NodeId(4), NEW_3.directory_id)), 4, {}, "several directory ids"),
        (report(), 3, {"directory_id": NEW_3.directory_id}, "with another directory id"),
    ],
)
def test_add_refuses_a_missing_or_ambiguous_observer_and_a_second_directory(
    seen, node_id, options, message
) -> None:
    with pytest.raises(Refused, match=message):
        to_add(seen, node_id, **options)


def test_add_selects_among_observers_by_directory_id() -> None:
    other = ReplicaKey(NodeId(4), NEW_3.directory_id)
    (step,) = to_add(report(KEYS[4], other), 4, directory_id=other.directory_id)
    assert step.key == other


def test_remove_plans_a_step_only_for_a_voter() -> None:
    assert voters.plan_to_remove(report(), 3, None) == (voters.Step(adds=False, key=KEYS[3]),)
    assert voters.plan_to_remove(report(), 4, None) == ()


@pytest.mark.parametrize(
    ("seen", "directory_id", "message"),
    [
        (report(), NEW_3.directory_id, "has another directory id"),
        (report(among=(3,)), None, "only voter"),
    ],
)
def test_remove_refuses_another_directory_id_and_the_only_voter(seen, directory_id, message) -> None:
    with pytest.raises(Refused, match=message):
        voters.plan_to_remove(seen, 3, directory_id)


def test_replace_removes_the_old_directory_before_it_adds_the_new_one() -> None:
    steps = to_replace(report(NEW_3), 3)
    assert [(step.adds, step.key) for step in steps] == [(False, KEYS[3]), (True, NEW_3)]


def test_an_interrupted_replace_plans_only_the_remaining_step() -> None:
    steps = to_replace(report(NEW_3, among=(1, 2)), 3)
    assert [(step.adds, step.key) for step in steps] == [(True, NEW_3)]


def test_after_returns_the_voters_that_the_steps_leave() -> None:
    assert voters.after(report(), voters.plan_to_remove(report(), 3, None)) == {n: KEYS[n] for n in (1, 2)}
    assert voters.after(report(KEYS[4]), to_add(report(KEYS[4]), 4)) == KEYS
    assert voters.after(report(NEW_3), to_replace(report(NEW_3), 3)) == {1: KEYS[1], 2: KEYS[2], 3: NEW_3}
    assert voters.after(report(), ()) == report().voters


def test_replace_refuses_a_node_without_a_new_directory() -> None:
    with pytest.raises(Refused, match="knows no new directory"):
        to_replace(report(), 3)


@pytest.mark.parametrize(("observers", "advice"), [((), "stop the former voter"), ((NEW_3,), "it is node 3")])
def test_replace_points_to_a_forgotten_stop_or_a_mistyped_id(observers, advice) -> None:
    running = attrs.evolve(report(*observers), fetching=frozenset({*KEYS.values(), *observers}))

    with pytest.raises(Refused) as refusal:
        to_replace(running, 2)

    assert advice in refusal.value.remedy


def test_replace_points_to_the_new_host_of_a_dead_member() -> None:
    seen = attrs.evolve(report(), is_ensemble=True, fetching=frozenset({KEYS[1], KEYS[2]}))

    with pytest.raises(Refused) as refusal:
        to_replace(seen, 3)

    assert "for a new host, start an empty member 3" in refusal.value.remedy


def test_a_step_builds_its_request_and_detects_its_completion() -> None:
    add = voters.Step(adds=True, key=KEYS[4], endpoint=AT_HERE)
    remove = voters.Step(adds=False, key=KEYS[3])
    assert (add.done_in(report()), remove.done_in(report())) == (False, False)
    assert (add.done_in(report(among=(1, 2, 4))), remove.done_in(report(among=(1, 2, 4)))) == (True, True)
    added, removed = add.request(700), remove.request(700)
    assert isinstance(added, AddRaftVoterRequest)
    assert (added.timeout_ms, added.listeners[0].name) == (700, "CONTROLLER")
    assert isinstance(removed, RemoveRaftVoterRequest)
    assert removed.voter_directory_id == KEYS[3].directory_id != ZERO_UUID


@pytest.mark.parametrize("is_ensemble", [False, True])
def test_replace_advises_no_stop_beside_an_unreachable_voter(status, is_ensemble) -> None:
    status[0] = view_of("QQQ", v3=UNREACHABLE)
    running = attrs.evolve(report(), fetching=frozenset(KEYS.values()), is_ensemble=is_ensemble)

    with pytest.raises(Refused) as refusal:
        to_replace(running, 2)

    assert (
        "keep voter 2 running, because the majority needs it. First bring back voter 3"
        in refusal.value.remedy
    )


def test_a_removal_does_not_rely_on_an_unreachable_voter(status) -> None:
    def remove(node_id):
        trio.run(voters.check_majority, None, (voters.Step(adds=False, key=KEYS[node_id]),))

    status[0] = view_of("QQQ", v3=UNREACHABLE)
    remove(3)
    with pytest.raises(Refused, match="3: it is unreachable from this host"):
        remove(1)

    status[0] = view_of("QQQ", v1=UNREACHABLE, v2=UNREACHABLE, v3=UNREACHABLE)
    remove(1)
