"""The marker of a plain format with controller.quorum.voters, and what the first start decides."""

import itertools
import random
from pathlib import Path

import attrs
import pytest

from quorate.metadata.ids import quorum_name, random_uuid
from quorate.raft.bootstrap.machine import Bootstrap, Format, Wait
from quorate.raft.bootstrap.reports import Report, State, parse_voters
from quorate.raft.bootstrap.storage import BootstrapDirectory
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log import layout
from quorate.raft.log.directory import FormatPlan, Quorum, describe_directory, format_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.quorum_state_file import QuorumStateFile
from tests.raft.log.faulty_files import FaultyFiles, ProcessEnds

VOTERS = parse_voters(["1@a:9093", "2@b:9093", "3@c:9093"])
IDS = (1, 2, 3)
PATH = Path("/directory")
RNG = random.Random(1)
STATIC = Report(
    state=State.VETO,
    node_id=2,
    quorum_name="cluster",
    reason="has a fixed list of voters",
    is_static_voter=True,
)
DYNAMIC = Report(state=State.IN_QUORUM, node_id=3, quorum_name="cluster")
KAFKA = Report(state=State.KAFKA)


def unformatted(node_id=1):
    return BootstrapDirectory(
        files=FaultyFiles(), path=PATH, node_id=node_id, listener="C", voters=VOTERS, has_static_list=True
    )


def formatted(node_id=1, *, is_plain=True):
    directory = unformatted(node_id)
    format_again(directory, is_plain=is_plain)
    return directory


def format_again(directory, *, is_plain=True):
    plan = FormatPlan(
        directory=PATH,
        cluster_id="cluster",
        node_id=directory.node_id,
        listener="C",
        is_controller=True,
        quorum=Quorum.NONE,
        static_voters=IDS,
        may_create_quorum=is_plain,
        ignore_formatted=True,
    )
    format_directory(plan, RNG, directory.files)


def empty(node_id):
    return formatted(node_id).prepare(RNG)


def decide(own, second, third):
    """Returns the decision after up to two rounds with the same answers."""
    machine = Bootstrap(own, RNG, has_static_list=True)
    for _ in range(2):
        machine.begin_round()
        decision = machine.end_round(dict(zip(machine.addresses, (own, second, third), strict=True)))
        if isinstance(decision, Format):
            break
    return decision


def test_an_unformatted_directory_takes_no_part():
    directory = unformatted()
    directory.files.make_directory(PATH)

    assert (directory.prepare(RNG), directory.files.names(PATH)) == (None, [])


def test_a_quorum_is_created_only_if_every_voter_has_the_marker():
    without = formatted(3, is_plain=False).prepare(RNG)

    assert decide(empty(1), empty(2), empty(3)).creates_quorum
    assert "controller 3 at c:9093 was not formatted for a new" in decide(empty(1), empty(2), without).why
    assert "only joins" in decide(formatted(is_plain=False).prepare(RNG), empty(2), empty(3)).why


def test_a_configured_cluster_id_or_a_log_that_was_set_aside_overrides_the_marker():
    directory = formatted()
    assert "has cluster.id" in attrs.evolve(directory, existing_cluster_id="cluster").prepare(RNG).reason

    directory.files.open(PATH / f"{layout.SET_ASIDE_PREFIX}1", "replace").close()
    assert directory.prepare(RNG).state is State.VETO


@pytest.mark.parametrize("is_plain", [True, False])
def test_a_waiting_controller_names_the_missing_voter(is_plain):
    assert (
        "controller 3: refused" in decide(formatted(is_plain=is_plain).prepare(RNG), empty(2), "refused").why
    )


@pytest.mark.parametrize(
    ("second", "third", "static_voters"),
    [(STATIC, "refused", IDS), (KAFKA, "refused", IDS), (STATIC, DYNAMIC, ()), (KAFKA, DYNAMIC, ())],
)
def test_a_controller_joins_the_kind_of_quorum_that_its_peers_have(second, third, static_voters):
    assert decide(empty(1), second, third) == Format(quorum_name="cluster", static_voters=static_voters)


@pytest.mark.parametrize("is_plain", [True, False])
@pytest.mark.parametrize(
    ("answer", "why"),
    [
        ("refused", "refused"),
        (Report(state=State.VETO, reason="is starting"), "the server there is starting"),
        (attrs.evolve(empty(1), directory_id=random_uuid(RNG)), "another process responds"),
    ],
)
def test_a_copy_of_a_voter_on_another_host_does_not_join(is_plain, answer, why):
    machine = Bootstrap(formatted(is_plain=is_plain).prepare(RNG), RNG, has_static_list=True)
    machine.begin_round()

    decision = machine.end_round(dict(zip(machine.addresses, (answer, "refused", DYNAMIC), strict=True)))

    assert decision == Wait(
        f"it cannot reach itself at a:9093 ({why}): check node.id and controller.quorum.voters"
    )


def test_a_controller_waits_beside_another_cluster():
    static, dynamic = (attrs.evolve(report, quorum_name="other") for report in (STATIC, DYNAMIC))

    assert static.reason in decide(empty(1), static, empty(3)).why
    assert "has a log of cluster other" in decide(empty(1), empty(2), dynamic).why


@pytest.mark.parametrize(
    ("outcome", "is_plain"), [("creates", True), ("joins", True), ("joins", False), ("static", True)]
)
def test_a_decision_survives_a_power_loss_at_any_step_and_removes_the_marker_for_good(outcome, is_plain):
    peers = {"creates": (empty(2), empty(3)), "joins": ("refused", DYNAMIC), "static": (STATIC, "refused")}

    def start(directory):
        if own := directory.prepare(RNG):
            directory.format(own, decide(own, *peers[outcome]), (), RNG)

    for step in itertools.count(1):
        directory = formatted(is_plain=is_plain)
        files, before = directory.files, directory.read_meta()
        files.stop_at = files.operations + step
        try:
            start(directory)
        except ProcessEnds:
            files.crash(RNG)
        else:
            break
        start(directory)
        format_again(directory)

        static_voters = IDS if outcome == "static" else ()
        assert directory.read_meta() == attrs.evolve(
            before, may_create_quorum=False, static_voters=static_voters
        )
        assert (layout.JOINS in files.names(PATH)) == (outcome == "joins")
        assert describe_directory(PATH, files).kraft_version == (outcome == "creates")
    assert step > 8


def test_the_marker_is_void_once_an_earlier_release_has_run_a_static_voter():
    directory = formatted()
    QuorumStateFile(directory.files, PATH).write(ElectionState(0, was_voter=True, has_lost_log=True))

    assert directory.prepare(RNG) is None
    assert (directory.read_meta().may_create_quorum, directory.read_meta().static_voters) == (False, IDS)


def test_only_a_directory_with_the_marker_accepts_a_corrected_list():
    assert attrs.evolve(formatted(), voters=VOTERS[:2]).prepare(RNG).state is State.EMPTY
    assert attrs.evolve(formatted(is_plain=False), voters=VOTERS[:2]).prepare(RNG) is None


def test_a_new_disk_joins_a_recovered_quorum():
    directory, recovery_id = formatted(), random_uuid(RNG)
    own, recovered = (
        directory.prepare(RNG),
        attrs.evolve(DYNAMIC, quorum_name=quorum_name("cluster", recovery_id)),
    )

    directory.format(own, decide(own, "refused", recovered), (), RNG)

    assert directory.read_meta().recovery_id == recovery_id


def test_a_directory_that_vanishes_during_the_wait_is_not_formatted():
    own = empty(1)

    with pytest.raises(StorageRefused, match="removed or replaced"):
        unformatted().format(own, decide(own, empty(2), empty(3)), (), RNG)
