"""`storage import-kraft` and `export-kraft`, with logs written by Kafka's controllers of 3.9.2 and 4.3.1.

The end-to-end tests in tests/e2e/kafka run Kafka's brokers and controllers on the results.
"""

import json
import pathlib
import random
import re
import shutil

import attrs
import pytest

from quorate.disks.metadata_logs import kraft_export, kraft_import
from quorate.disks.metadata_logs.kraft_directory import KraftDirectoryRefused, read_kraft_directory
from quorate.disks.metadata_logs.offline_log import LogFiles, Piece
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import NodeId
from quorate.metadata.image.writer import digest
from quorate.metadata.records import (
    BeginTransactionRecord,
    FeatureLevelRecord,
    KRaftVersionRecord,
    LeaderChangeRecord,
    NoOpRecord,
    VotersRecord,
)
from quorate.metadata.records.kafka_format import decode_batches, encode_batch
from quorate.raft.log.directory import open_directory
from quorate.raft.log.errors import AlreadyFormatted
from quorate.raft.log.segments import LogConfig
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.cli.commands.documented_json import check_documented
from tests.disks.metadata_logs.kraft_imports import IDS, VOTERS, finalized, imported
from tests.metadata.records.kafka_logs import ARTEFACTS, CASES, load

CONTROLLER = (
    "process.roles=controller\ncontroller.listener.names=C\nlisteners=C://127.0.0.1:9093\n"
    "controller.quorum.bootstrap.servers=127.0.0.1:9093\n"
)


@pytest.fixture
def kraft(tmp_path):
    """Copies of the directories that Kafka's controllers left, by release and name."""

    def made(release, name="kafka", *, without_snapshot=False):
        target = tmp_path / name
        (target / "__cluster_metadata-0").mkdir(parents=True)
        for file in (ARTEFACTS / f"log-{release}").iterdir():
            if file.name.endswith(".dump.txt"):
                continue
            if without_snapshot and file.suffix == ".checkpoint":
                continue
            inside = file.suffix in (".log", ".checkpoint") or file.name in ("quorum-state",)
            shutil.copy(file, target / "__cluster_metadata-0" / file.name if inside else target / file.name)
        return target

    return made


def batches(directory):
    return [piece.batch for piece in LogFiles.at(directory).pieces() if isinstance(piece, Piece)]


@pytest.mark.parametrize("whole", [False, True], ids=["with its snapshot", "the whole log"])
@pytest.mark.parametrize(("release", "end", "epoch", "level"), CASES)
def test_import_keeps_offsets_epochs_records_and_the_cluster_id(
    kraft, tmp_path, release, end, epoch, level, whole
):
    directory = kraft(release, without_snapshot=whole)
    source = kraft_import.read_source([directory])
    done = imported(source, tmp_path / "ours")

    theirs = [*decode_batches(next((directory / "__cluster_metadata-0").glob("*.log")).read_bytes())]
    kept = theirs if whole else [one for one in theirs if one.base_offset >= end]
    ours = batches(tmp_path / "ours")
    assert [(b.base_offset, b.epoch, b.append_time_ms, b.is_control) for b in ours[:-1]] == [
        (b.base_offset, b.epoch, b.append_time_ms, b.is_control) for b in kept
    ]
    assert [b.records() for b in ours[:-1]] == [b.records for b in kept]
    whole_image = load(next((directory / "__cluster_metadata-0").glob("*.log")), 10**9)
    assert digest(LogFiles.at(tmp_path / "ours").image()) == digest(whole_image)
    assert done.meta.cluster_id == "MkU3OEVBNTcwNTJENDM2Qg"
    assert source.image.features.metadata_version == level


@pytest.mark.parametrize(("release", "end", "epoch", "level"), CASES)
def test_import_appends_the_voters_in_a_new_epoch_without_a_leader(
    kraft, tmp_path, release, end, epoch, level
):
    source = kraft_import.read_source([kraft(release)])
    done = imported(source, tmp_path / "ours", node_id=12)

    last = batches(tmp_path / "ours")[-1]
    change, version, voters = last.records()
    assert last.epoch == done.epoch > source.chosen.known_epoch + 500
    assert last.append_time_ms == source.append_time_ms
    assert isinstance(change, LeaderChangeRecord)
    assert change.granting_voters == ()
    assert version == KRaftVersionRecord(k_raft_version=1)
    assert isinstance(voters, VotersRecord)
    assert [(v.voter_id, v.voter_directory_id) for v in voters.voters] == [
        (v.id, v.directory_id) for v in VOTERS
    ]
    opened = open_directory(tmp_path / "ours", node_id=NodeId(12), is_controller=True, log_config=LogConfig())
    opened.close()
    assert (opened.election.epoch, opened.election.leader_id, opened.election.voted) == (
        done.epoch,
        None,
        None,
    )


def test_import_writes_the_same_log_for_every_voter(kraft, tmp_path):
    source = kraft_import.read_source([kraft("3.9.2")])
    for id in IDS:
        imported(source, tmp_path / f"c{id}", node_id=id)
    logs = [[b.data for b in batches(tmp_path / f"c{id}")] for id in IDS]
    assert logs[0] == logs[1] == logs[2]
    snapshots = [next((tmp_path / f"c{id}").glob("*255-*.checkpoint")).read_bytes() for id in IDS]
    assert snapshots[0] == snapshots[1] == snapshots[2]


# --- the choice of a log


def cut(directory, batches_less):
    """A controller that fell behind."""
    segment = next((directory / "__cluster_metadata-0").glob("*.log"))
    found = [*decode_batches(segment.read_bytes())]
    segment.write_bytes(b"".join(encode_batch(b) for b in found[:-batches_less]))
    return directory


def test_import_chooses_the_longest_log(kraft):
    short, long = cut(kraft("3.9.2", "a"), 3), kraft("3.9.2", "b")
    assert kraft_import.read_source([short, long]).chosen.path.parent == long
    assert kraft_import.read_source([long, short]).chosen.path.parent == long


def of_node(kraft, node_id, name=None):
    directory = kraft("3.9.2", name or f"kafka-{node_id}")
    meta = directory / "meta.properties"
    meta.write_text(meta.read_text().replace("node.id=3001", f"node.id={node_id}"))
    return str(directory)


@pytest.fixture
def import_from(run, tmp_path):
    def run_import(*args, settings=f"authorizer.class.name={STANDARD_AUTHORIZER}"):
        config = tmp_path / "ours.properties"
        config.write_text(f"{CONTROLLER}node.id=11\nmetadata.log.dir={tmp_path / 'ours'}\n{settings}")
        ran = run("storage", "import-kraft", *args, f"--config={config}")
        assert (tmp_path / "ours").exists() == (ran.code == 0)
        return ran

    return run_import


def test_import_refuses_a_minority_of_the_voters(import_from, kraft, tmp_path):
    first, copy, broker, emptied = (
        of_node(kraft, node_id, name) for name, node_id in zip("abcd", (3001, 3001, 1, 3002), strict=True)
    )
    for file in (tmp_path / "d" / "__cluster_metadata-0").glob("0*"):
        file.unlink()

    for others in ([], [first], [copy], [broker], [emptied]):
        refused = import_from(first, *others)
        assert refused.code == 1
        assert "only in the logs of voters 3002, 3003" in refused.err
    assert import_from(first, of_node(kraft, 3003)).code == 0


def test_import_refuses_a_log_whose_voters_are_unknown(import_from, kraft):
    directory = kraft("3.9.2")
    (directory / "__cluster_metadata-0" / "quorum-state").unlink()

    assert "lists the voters" in import_from(str(directory)).err


def test_import_counts_the_voters_of_a_dynamic_quorum_by_their_directory_ids(kraft, tmp_path):
    imported(kraft_import.read_source([kraft("3.9.2")]), tmp_path / "ours")
    voters = [tmp_path / f"back-{id}" for id in IDS[:2]]
    for id, into in zip(IDS, voters, strict=False):
        kraft_export.export_dynamic(
            tmp_path / "ours", into, node_id=id, listener="CONTROLLER", initial=VOTERS, rng=random.Random(1)
        )
    kraft_import.read_source(voters).check_majority()

    meta = voters[1] / "meta.properties"
    meta.write_text(re.sub("directory.id=.*", "directory.id=5_pgAxktZ0XnrBjB8qW5KA", meta.read_text()))
    with pytest.raises(Refused, match="majority"):
        kraft_import.read_source(voters).check_majority()


def test_import_refuses_acls_without_an_authorizer_unless_that_is_accepted(import_from, kraft):
    majority = of_node(kraft, 3001), of_node(kraft, 3002)

    assert "--accept authorizer.class.name" in import_from(*majority, settings="").err
    assert import_from(*majority, "--accept=authorizer.class.name", settings="").code == 0


def test_import_prefers_a_later_epoch_to_a_longer_log(kraft):
    """Nothing of an older epoch's tail was committed, or the later leader would have it."""
    long, later = kraft("3.9.2", "a", without_snapshot=True), kraft("3.9.2", "b", without_snapshot=True)
    segment = next((later / "__cluster_metadata-0").glob("*.log"))
    found = [*decode_batches(segment.read_bytes())][:20]
    found[-1] = attrs.evolve(found[-1], epoch=9)
    segment.write_bytes(b"".join(map(encode_batch, found)))
    source = kraft_import.read_source([long, later])
    assert source.chosen.path.parent == later
    assert source.chosen.end.epoch == 9


def test_import_uses_an_epoch_above_that_of_every_source(kraft, tmp_path):
    one, other = kraft("3.9.2", "a"), kraft("3.9.2", "b")
    state = other / "__cluster_metadata-0" / "quorum-state"
    state.write_text(json.dumps({**json.loads(state.read_text()), "leaderEpoch": 5_000}))
    assert imported(kraft_import.read_source([one, other]), tmp_path / "ours").epoch > 5_000


def test_import_omits_a_torn_tail_with_a_warning(kraft, tmp_path):
    directory = kraft("3.9.2")
    segment = next((directory / "__cluster_metadata-0").glob("*.log"))
    segment.write_bytes(segment.read_bytes()[:-5])
    source = kraft_import.read_source([directory])
    assert any("a torn write" in text for text in source.warnings())
    assert source.chosen.end.offset == 304
    imported(source, tmp_path / "ours")


def test_import_aborts_an_open_transaction(kraft, tmp_path):
    directory = kraft("3.9.2")
    segment = next((directory / "__cluster_metadata-0").glob("*.log"))
    last = [*decode_batches(segment.read_bytes())][-1]
    begun = attrs.evolve(
        last,
        base_offset=last.base_offset + len(last.records),
        records=(
            BeginTransactionRecord(name="t"),
            FeatureLevelRecord(name="metadata.version", feature_level=30),
        ),
    )
    segment.write_bytes(segment.read_bytes() + encode_batch(begun))
    source = kraft_import.read_source([directory])
    assert source.transaction_open
    imported(source, tmp_path / "ours")
    builder = LogFiles.at(tmp_path / "ours").built()
    assert not builder.transaction_open
    assert builder.image().features.metadata_version == 21


# --- errors


def test_import_refuses_foreign_directories_mixed_clusters_and_a_formatted_target(kraft, tmp_path):
    with pytest.raises(KraftDirectoryRefused, match="not a metadata directory"):
        kraft_import.read_source([tmp_path])
    one, other = kraft("3.9.2", "a"), kraft("3.9.2", "b")
    meta = other / "meta.properties"
    meta.write_text(meta.read_text().replace("MkU3OEVBNTcwNTJENDM2Qg", "IcRMzbN5rduY1wqmhU07KQ"))
    with pytest.raises(Refused, match="several clusters"):
        kraft_import.read_source([one, other])
    source = kraft_import.read_source([one])
    imported(source, tmp_path / "ours")
    with pytest.raises(AlreadyFormatted):
        imported(source, tmp_path / "ours")
    with pytest.raises(KraftDirectoryRefused, match="already a directory of a Quorate controller"):
        read_kraft_directory(tmp_path / "ours")


def test_import_refuses_controller_ids_that_brokers_have(kraft, tmp_path):
    """Nodes of Kafka in combined mode have one id for both roles."""
    voters = [attrs.evolve(VOTERS[0], id=NodeId(2), port=9092), VOTERS[1]]
    with pytest.raises(Refused, match=r"node ids of brokers: 2\.") as caught:
        imported(kraft_import.read_source([kraft("3.9.2")]), tmp_path / "ours", 2, voters)
    assert "use other ids" in caught.value.text()
    assert not (tmp_path / "ours").exists()


def test_import_refuses_a_gap_in_the_log_and_a_damaged_snapshot(kraft):
    directory = kraft("3.9.2", without_snapshot=True)
    segment = next((directory / "__cluster_metadata-0").glob("*.log"))
    found = [*decode_batches(segment.read_bytes())]
    segment.write_bytes(b"".join(encode_batch(b) for b in found[:10] + found[11:]))
    with pytest.raises(KraftDirectoryRefused, match="follows"):
        read_kraft_directory(directory)
    snapshot = next((kraft("3.9.2", "b") / "__cluster_metadata-0").glob("*255*.checkpoint"))
    snapshot.write_bytes(snapshot.read_bytes()[:200] + b"x" + snapshot.read_bytes()[201:])
    with pytest.raises(KraftDirectoryRefused, match="cannot be imported"):
        read_kraft_directory(snapshot.parent)


@pytest.mark.parametrize(
    ("feature", "level", "why"),
    [
        ("metadata.version", 20, "kafka-features.sh --bootstrap-server HOST:PORT upgrade --metadata 3.9-IV0"),
        ("metadata.version", 99, "does not know"),
        ("group.version", 7, "is supported from 0 to 1"),
        ("something.new", 3, "is not supported"),
    ],
)
def test_import_refuses_unsupported_feature_levels_with_a_remedy(kraft, feature, level, why):
    directory = finalized(kraft("3.9.2"), {feature: level})
    with pytest.raises(Refused) as caught:
        kraft_import.read_source([directory])
    assert why in caught.value.text()


def test_a_cluster_with_the_default_levels_of_4_4_0_is_imported(kraft, tmp_path):
    source = kraft_import.read_source(
        [finalized(kraft("4.3.1"), {"metadata.version": 33, "share.version": 2})]
    )
    imported(source, tmp_path / "ours")
    levels = LogFiles.at(tmp_path / "ours").image().features.levels
    assert (levels["metadata.version"], levels["share.version"]) == (33, 2)


# --- export


@pytest.mark.parametrize(("release", "end", "epoch", "level"), CASES)
def test_dynamic_export_has_kafkas_original_batches_and_then_the_voters(
    kraft, tmp_path, release, end, epoch, level
):
    """The voters are in a later epoch."""
    original = kraft(release)
    imported(kraft_import.read_source([original]), tmp_path / "ours")
    done = kraft_export.export_dynamic(
        tmp_path / "ours",
        tmp_path / "back",
        node_id=NodeId(12),
        listener="CONTROLLER",
        initial=VOTERS,
        rng=random.Random(1),
    )
    partition = tmp_path / "back" / "__cluster_metadata-0"
    theirs = next((original / "__cluster_metadata-0").glob("*.log")).read_bytes()
    kept = b"".join(encode_batch(b) for b in decode_batches(theirs) if b.base_offset >= end)
    back = (partition / f"{end:020}.log").read_bytes()
    assert back.startswith(kept)
    first, second, last = decode_batches(back[len(kept) :])  # of the import, and two of the export
    assert (first.epoch, second.epoch) == (done.epoch - 1_000, done.epoch)
    assert [type(r) for r in second.records] == [LeaderChangeRecord, KRaftVersionRecord, VotersRecord]
    assert second.records[0].version == 0
    assert (last.is_control, last.epoch, [type(r) for r in last.records]) == (False, done.epoch, [NoOpRecord])
    state = json.loads((partition / "quorum-state").read_text())
    assert (state["leaderEpoch"], state["leaderId"], state["data_version"]) == (done.epoch, -1, 1)
    lines = (partition / "leader-epoch-checkpoint").read_text().split()
    assert lines[0] == "0"
    assert lines[-2:] == [str(done.epoch), str(second.base_offset)]
    again = kraft_import.read_source([tmp_path / "back"])
    assert digest(again.image) == digest(load(next((original / "__cluster_metadata-0").glob("*.log")), 10**9))


def test_an_export_for_static_voters_holds_no_voters(kraft, tmp_path):
    imported(kraft_import.read_source([kraft("3.9.2")]), tmp_path / "ours")
    done = kraft_export.export_static(
        tmp_path / "ours",
        tmp_path / "back",
        node_id=NodeId(3001),
        voter_ids=[NodeId(3001), NodeId(3002)],
        rng=random.Random(1),
    )
    partition = tmp_path / "back" / "__cluster_metadata-0"
    (snapshot,) = partition.glob("*.checkpoint")
    assert snapshot.name == f"{done.end.offset:020}-{done.epoch:010}.checkpoint"
    control = [r for b in decode_batches(snapshot.read_bytes()) if b.is_control for r in b.records]
    assert not any(isinstance(r, KRaftVersionRecord | VotersRecord) for r in control)
    assert (partition / f"{done.end.offset:020}.log").read_bytes() == b""
    state = json.loads((partition / "quorum-state").read_text())
    assert state["currentVoters"] == [{"voterId": 3001}, {"voterId": 3002}]
    assert digest(done.image) == digest(LogFiles.at(tmp_path / "ours").image())


def test_export_refuses_a_nonempty_target_and_a_node_that_is_not_a_voter(kraft, tmp_path):
    imported(kraft_import.read_source([kraft("3.9.2")]), tmp_path / "ours")
    occupied = tmp_path / "occupied"
    occupied.mkdir()
    (occupied / "something").touch()
    with pytest.raises(KraftDirectoryRefused, match="The directory is not empty"):
        kraft_export.export_static(
            tmp_path / "ours", occupied, node_id=NodeId(1), voter_ids=[NodeId(1)], rng=random.Random(1)
        )
    with pytest.raises(Refused, match="not one of the voters"):
        kraft_export.export_static(
            tmp_path / "ours", tmp_path / "x", node_id=NodeId(9), voter_ids=[NodeId(1)], rng=random.Random(1)
        )


def test_import_kraft_and_export_kraft_commands_report_the_same_digest(run, kraft, tmp_path):
    config = tmp_path / "c.toml"
    config.write_text(
        f"""
        "node.id" = "11"
        "process.roles" = "controller"
        "controller.listener.names" = "CONTROLLER"
        "listeners" = "CONTROLLER://127.0.0.1:9093"
        "controller.quorum.bootstrap.servers" = "127.0.0.1:9093"
        "metadata.log.dir" = "{tmp_path / "ours"}"
        """
    )
    words = (of_node(kraft, 3001), of_node(kraft, 3002), "--accept=authorizer.class.name")
    ran = run("storage", "import-kraft", *words, "--config", str(config), "--output", "json")
    assert ran.code == 0, ran.err
    result = json.loads(ran.out)
    assert result["source_end"] == "305@4"
    ran = run(
        "storage", "export-kraft", str(tmp_path / "ours"), "--into", str(tmp_path / "back"), "--node-id", "3001",
        "--static", "3001", "--output", "json",
    )  # fmt: skip
    assert ran.code == 0, ran.err
    assert json.loads(ran.out)["image_digest"] == result["image_digest"]
    check_documented("storage import-kraft", result)
    check_documented("storage export-kraft", json.loads(ran.out))
    ran = run(
        "storage", "export-kraft", str(tmp_path / "ours"), "--into", str(tmp_path / "b"), "--node-id", "1"
    )
    assert ran.code == 2
    assert pathlib.Path(tmp_path / "b").exists() is False


def test_an_import_that_loses_a_protection_writes_nothing_unless_that_is_accepted(
    import_from, kraft, tmp_path
):
    kafkas = tmp_path / "kafka.properties"
    kafkas.write_text(
        f"{CONTROLLER}node.id=1\ndelete.topic.enable=false\nnum.partitions=3\n"
        f"authorizer.class.name={STANDARD_AUTHORIZER}"
    )
    words = (of_node(kraft, 3001), of_node(kraft, 3002), f"--kafka-config={kafkas}")

    refused = import_from(*words)
    assert refused.code == 1
    assert "--accept delete.topic.enable" in refused.err

    accepted = import_from(*words, "--accept", "delete.topic.enable")
    assert accepted.code == 0
    assert "warning: num.partitions is 1" in accepted.err
