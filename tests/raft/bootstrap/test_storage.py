"""Which directories count as empty, and what a crash during the bootstrap leaves behind."""

import itertools
import random
from contextlib import closing
from pathlib import Path

import pytest

from quorate.disks.metadata_logs.new_directory import creating_directory
from quorate.disks.metadata_logs.set_aside import set_aside
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import quorum_name, random_uuid
from quorate.metadata.records.features import format_records
from quorate.raft.bootstrap.machine import Format
from quorate.raft.bootstrap.reports import State, parse_voters, running_report
from quorate.raft.bootstrap.storage import BootstrapDirectory
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.voters import VoterHistory
from quorate.raft.log import layout
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory, open_directory
from quorate.raft.log.errors import HalfFormatted, StorageRefused
from quorate.raft.log.identity import MetaProperties
from quorate.raft.log.quorum_state_file import QuorumStateFile
from tests.raft.log.faulty_files import FaultyFiles, ProcessEnds

VOTERS = parse_voters(["1@a:9093"])


@pytest.fixture
def rng():
    return random.Random(1)


def directory_at(path, files=None, **settings):
    return BootstrapDirectory(
        files=files or RealFiles(), path=path, node_id=1, listener="C", voters=VOTERS, **settings
    )


def start(directory, rng, reported_ids, *, as_voter=True, name="cluster"):
    """Takes a controller's steps up to opening its log, and returns the report that it then gives."""
    if own := directory.prepare(rng):
        reported_ids.add(own.directory_id)
        voters = (VOTERS[0].with_directory(own.directory_id),) if as_voter else ()
        directory.format(own, Format(quorum_name=name, initial_voters=voters), format_records(), rng)
    with closing(
        open_directory(directory.path, node_id=1, is_controller=True, files=directory.files)
    ) as opened:
        assert opened.bootstrap == format_records()
        return running_report(opened.meta, VoterHistory.of(opened.log.summary().control), "C")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("was_formatted", [False, True])
def test_after_a_power_loss_at_any_step_the_voter_has_the_id_that_it_reported(rng, was_formatted):
    for step in itertools.count(1):
        files, reported_ids = FaultyFiles(), set()
        directory = directory_at(Path("/directory"), files, new_cluster_id="cluster")
        if was_formatted:
            start(directory, rng, reported_ids, as_voter=False)
        files.stop_at = files.operations + step
        try:
            start(directory, rng, reported_ids)
        except ProcessEnds:
            files.crash(rng)
        else:
            break

        report = start(directory, rng, reported_ids)

        assert (
            {voter.directory_id for voter in report.initial_voters} == reported_ids == {report.directory_id}
        )
    assert step > 20


def test_a_wipe_that_spares_hidden_files_still_gives_a_new_id(tmp_path, rng):
    before = start(directory_at(tmp_path), rng, set())
    for path in tmp_path.glob("[!.]*"):
        path.unlink()

    assert directory_at(tmp_path).prepare(rng).directory_id != before.directory_id


def test_a_directory_that_was_set_aside_is_a_veto_and_can_join_the_recovered_quorum(tmp_path, rng):
    directory, recovery_id = directory_at(tmp_path), random_uuid(rng)
    start(directory, rng, set())
    set_aside(RealFiles(), tmp_path)

    assert directory.prepare(rng).state is State.VETO
    start(directory, rng, set(), as_voter=False, name=quorum_name("cluster", recovery_id))
    assert directory.read_meta().recovery_id == recovery_id


@pytest.mark.parametrize(
    "name", [layout.segment_name(0), layout.QUORUM_STATE, layout.SETTING_ASIDE, "__cluster_metadata-0"]
)
def test_leftovers_of_a_log_stop_the_start(tmp_path, rng, name):
    (tmp_path / name).touch()

    with pytest.raises(StorageRefused):
        directory_at(tmp_path).prepare(rng)
    assert [path.name for path in tmp_path.iterdir()] == [name]


def test_a_formatted_directory_is_empty_only_with_its_id_configured_and_before_any_election(tmp_path, rng):
    configured = directory_at(tmp_path, new_cluster_id="cluster")
    start(configured, rng, set(), as_voter=False)

    assert configured.prepare(rng).state is State.EMPTY
    assert directory_at(tmp_path).prepare(rng) is None
    QuorumStateFile(RealFiles(), tmp_path).write(ElectionState(1))
    assert configured.prepare(rng) is None


def test_a_waiting_directory_that_was_set_aside_is_a_veto(tmp_path, rng):
    directory_at(tmp_path).prepare(rng)
    set_aside(RealFiles(), tmp_path)

    assert directory_at(tmp_path).prepare(rng).state is State.VETO


def test_an_interrupted_recovery_is_a_veto(tmp_path, rng):
    meta = MetaProperties(cluster_id="cluster", node_id=1, directory_id=random_uuid(rng))
    with pytest.raises(ProcessEnds), creating_directory(RealFiles(), tmp_path, meta):
        raise ProcessEnds

    assert directory_at(tmp_path).prepare(rng).state is State.VETO


def test_an_interrupted_storage_format_of_a_waiting_directory_stops_the_start(tmp_path, rng):
    directory_at(tmp_path).prepare(rng)
    plan = FormatPlan(
        directory=tmp_path, cluster_id="old", node_id=1, listener="C", is_controller=True, quorum=Quorum.NONE
    )
    format_directory(plan, rng)
    (tmp_path / layout.META_PROPERTIES).unlink()  # it is written last

    with pytest.raises(HalfFormatted):
        directory_at(tmp_path).prepare(rng)
