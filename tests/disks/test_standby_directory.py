"""The commands read the directory of a standby: batches in format 2, a log without voters, an unknown record."""

import json
import shutil
import uuid

import pytest
import trio

from quorate.console.sources import StoredSource
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.image.writer import digest
from quorate.metadata.records import BrokerEndpoint, FeatureLevelRecord, RegisterControllerRecord
from quorate.network.addresses import Address
from quorate.procedures.backups.backup import read_backup
from tests.controller.recorded_kafka import CLUSTER_ID, RecordedKafka, standby_of
from tests.disks.standby_directories import (
    WITHIN_S,
    append,
    append_unknown,
    copy_to,
    make_static,
    topic,
    until_fetched,
)
from tests.e2e.scraping import ask, scrape
from tests.metadata.records.kafka_logs import ARTEFACTS
from tests.rigs.ports import free_port


@pytest.fixture(scope="module", params=["dynamic", "static", "snapshot"])
def standby(request, tmp_path_factory):
    """The directory of a stopped standby, whose last record creates the topic `last`."""
    kafka = RecordedKafka(offers_snapshot=request.param == "snapshot")
    if request.param == "static":
        make_static(kafka)
    append(kafka, topic("last"))
    directory = tmp_path_factory.mktemp("standby") / request.param
    trio.run(copy_to, kafka, directory)
    return directory


@pytest.fixture(scope="module")
def halted(tmp_path_factory):
    """Two directories of one standby: before an unknown record, and after it and the topic `beyond`."""
    kafka = RecordedKafka()
    before, after = (tmp_path_factory.mktemp("halted") / name for name in ("before", "after"))
    trio.run(copy_to, kafka, before)
    shutil.copytree(before, after)
    append_unknown(kafka)
    append(kafka, topic("beyond"))
    trio.run(copy_to, kafka, after)
    return kafka, before, after


def controller_file(directory, data, node_id=77):
    path = directory / "controller.properties"
    address = f"127.0.0.1:{free_port()}"
    path.write_text(
        f"process.roles=controller\nnode.id={node_id}\ncontroller.listener.names=CONTROLLER\n"
        f"listeners=CONTROLLER://{address}\ncontroller.quorum.bootstrap.servers={address}\nmetadata.log.dir={data}\n"
    )
    return str(path)


@pytest.mark.sampled(7)
@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("log dump DIRECTORY --type TOPIC_RECORD", "last"),
        ("log tail -n 1 --directory DIRECTORY", "last"),
        ("log export DIRECTORY", '"last"'),
        ("log verify DIRECTORY", "all intact"),
        ("log diff DIRECTORY DIRECTORY", "Equal from offset"),
        ("image ls /topics/byName --directory DIRECTORY", "last"),
        ("storage info DIRECTORY", "vote for none"),
    ],
)
def test_a_command_reads_a_standbys_directory(run, standby, line, expected):
    ran = run(*line.replace("DIRECTORY", str(standby)).split())

    assert (ran.code, ran.err) == (0, "")
    assert expected in ran.out


def test_the_console_shows_a_standbys_directory(standby):
    source = StoredSource(standby, 1 << 26)
    trio.run(source.run)

    assert source.status()["error"] is None
    assert source.status()["end"]["offset"] == LogFiles.at(standby).image().offset


def test_export_kraft_gives_kafka_its_own_batches_back(run, standby, tmp_path):
    voters = "9@localhost:9093:MkU3OEVBNTcwNTJENDM2Qg"
    words = ("--into", str(tmp_path / "kafka"), "--node-id", "9", "--dynamic", voters)

    ran = run("storage", "export-kraft", str(standby), *words)

    assert ran.code == 0, ran.err
    exported = {batch.data for batch in LogFiles.at(tmp_path / "kafka").batches()}
    assert {bytes(batch.payload) for batch in LogFiles.at(standby).batches()} <= exported


def test_a_backup_of_a_standby_says_that_its_tail_may_be_uncommitted_and_is_restored(run, standby, tmp_path):
    backup = tmp_path / "backup"

    saved = run("snapshot", "save", str(backup), "--directory", str(standby), "--output=json")
    restored = run(
        "storage",
        "restore",
        str(backup),
        controller_file(tmp_path, tmp_path / "new"),
        "--accept-message-loss",
    )

    document = json.loads(saved.out)
    assert (document["leader_confirmed"], document["may_have_uncommitted"]) == (False, True)
    assert "does not show what is committed" in saved.err
    assert "MAY BE UNCOMMITTED" in run("snapshot", "verify", str(backup)).out
    assert (restored.code, "MAY BE UNCOMMITTED" in restored.out) == (0, True)
    assert digest(read_backup(backup).image) == digest(LogFiles.at(standby).image())


def test_rotate_falls_back_to_a_standby_while_the_quorum_is_down(run, standby, tmp_path):
    nobody = ("--bootstrap", f"127.0.0.1:{free_port()}", "--timeout", "0.2")

    ran = run(
        "snapshot", "rotate", str(tmp_path), "--keep", "1", "--fallback-directory", str(standby), *nobody
    )

    assert ran.code == 0, ran.err
    assert read_backup(next(tmp_path.glob("*.backup"))).may_have_uncommitted
    assert "no leader responds" in ran.err
    assert "quorum port" not in ran.err
    assert "snapshot save" not in ran.err


def test_a_backup_without_a_fallback_names_the_ways_out(run, tmp_path):
    nobody = ("--bootstrap", f"127.0.0.1:{free_port()}", "--timeout", "0.2")

    ran = run("snapshot", "rotate", str(tmp_path), "--keep", "1", *nobody)

    assert "quorum port" in ran.err
    assert "snapshot save --directory" in ran.err


def test_recover_continues_from_a_standby_and_does_not_claim_to_have_every_write(run, standby, tmp_path):
    config = controller_file(tmp_path, tmp_path / "new")

    # The recorded log has the addresses of the controllers that wrote it, which are not this test's to probe.
    options = ("--yes", "--ignore-live-voters", "--accept-message-loss")
    ran = run("storage", "recover", str(standby), "--config", config, *options)

    assert ran.code == 0, ran.err
    assert "may have other" in ran.out
    recovered = LogFiles.at(tmp_path / "new").image()
    assert recovered.topics.topic_count == LogFiles.at(standby).image().topics.topic_count
    assert recovered.recovery_state.former_voters > 0


async def test_recover_refuses_while_a_controller_of_a_static_quorum_runs(run, tmp_path):
    kafka = RecordedKafka()
    make_static(kafka)
    await copy_to(kafka, tmp_path / "standby")
    listener = BrokerEndpoint(name="C0", host="127.0.0.1", port=kafka.port, security_protocol=0)
    for node_id in LogFiles.at(tmp_path / "standby").image().cluster.controllers:
        registration = RegisterControllerRecord(
            controller_id=node_id,
            incarnation_id=uuid.UUID(int=7),
            zk_migration_ready=False,
            end_points=(listener,),
            features=(),
        )
        append(kafka, registration)
    await copy_to(kafka, tmp_path / "standby")
    words = ("storage", "recover", str(tmp_path / "standby"), "--yes")

    async with kafka.serving():
        ran = await trio.to_thread.run_sync(
            run, *words, "--config", controller_file(tmp_path, tmp_path / "new")
        )

    assert ran.code == 1
    assert "An Apache Kafka controller is running" in ran.err
    assert not (tmp_path / "new").exists()


def test_recover_does_not_make_a_standby_the_voter_if_a_broker_has_its_id(run, tmp_path):
    kafka = RecordedKafka()
    trio.run(copy_to, kafka, tmp_path / "standby")
    broker_id = min(LogFiles.at(tmp_path / "standby").image().cluster.brokers)
    config = controller_file(tmp_path, tmp_path / "standby", broker_id)

    ran = run(
        "storage", "recover", str(tmp_path / "standby"), "--config", config, "--yes", "--ignore-live-voters"
    )

    assert (ran.code, "broker" in ran.err) == (1, True)


def test_recover_does_not_call_the_tail_of_a_broker_of_kafkas_quorum_acknowledged(run, tmp_path, capsys):
    kafka = RecordedKafka()
    del kafka.batches[-5:]
    standby, broker = tmp_path / "standby", tmp_path / "broker"
    trio.run(copy_to, kafka, standby)
    capsys.readouterr()  # the standby's log
    shutil.copytree(
        ARTEFACTS / "log-4.3.1", broker / "__cluster_metadata-0", ignore=shutil.ignore_patterns("meta.*")
    )
    (broker / "meta.properties").write_text(f"version=1\nnode.id=101\ncluster.id={CLUSTER_ID}\n")

    ran = run(
        "storage", "recover", str(standby), str(broker), "--from", str(standby), "--dry-run", "-o", "json"
    )

    assert ran.code == 0, ran.out
    (compared,) = json.loads(ran.out)["comparisons"]
    assert compared["lost"]["records"] >= 5
    assert not compared["surely_acknowledged"]


def test_a_standby_below_level_21_is_copied_and_backed_up_but_not_recovered(run, tmp_path):
    kafka = RecordedKafka("3.9.2")
    make_static(kafka)
    del kafka.batches[1:]
    append(kafka, FeatureLevelRecord(name="metadata.version", feature_level=14), topic("old"))
    trio.run(copy_to, kafka, tmp_path / "standby")

    saved = run("snapshot", "save", str(tmp_path / "backup"), "--directory", str(tmp_path / "standby"))
    recovered = run("storage", "recover", str(tmp_path / "standby"), "--dry-run")

    assert saved.code == 0, saved.err
    assert read_backup(tmp_path / "backup").image.features.metadata_version == 14
    assert (recovered.code, "metadata.version 14" in recovered.err) == (1, True)


def test_a_standby_starts_again_and_copies_after_an_unknown_record(halted, tmp_path):
    kafka, _, after = halted
    shutil.copytree(after, tmp_path / "standby")
    append(kafka, topic("later"))

    trio.run(copy_to, kafka, tmp_path / "standby")

    assert [*LogFiles.at(tmp_path / "standby").batches()][-1].end == kafka.end


@pytest.mark.parametrize("line", ["log dump DIRECTORY", "log tail -n 3 --directory DIRECTORY"])
def test_records_are_printed_beyond_an_unknown_one_which_is_named_once(run, halted, line):
    _, _, after = halted

    ran = run(*line.replace("DIRECTORY", str(after)).split())

    assert (ran.code, "beyond" in ran.out) == (0, True)
    assert ran.err.count("api key 127") == 1


def test_info_and_diff_count_the_records_beyond_an_unknown_one(run, halted):
    _, before, after = halted

    ends = [
        json.loads(run("storage", "info", str(one), "--output=json").out)["log_end"]
        for one in (before, after)
    ]
    compared = run("log", "diff", str(before), str(after))

    assert ends[1] == ends[0] + 2
    assert (compared.code, "1 TOPIC_RECORD, 1 UNKNOWN_RECORD" in compared.out) == (0, True)


@pytest.mark.parametrize(
    "line",
    [
        "snapshot save NEW --directory DIRECTORY",
        "storage recover DIRECTORY --dry-run",
        "storage export-kraft DIRECTORY --into NEW --node-id 9 --dynamic 9@h:1:MkU3OEVBNTcwNTJENDM2Qg",
        "image ls --directory DIRECTORY",
        "log verify DIRECTORY",
    ],
)
def test_what_needs_the_newest_image_refuses_an_unknown_record(run, halted, tmp_path, line):
    _, _, after = halted

    ran = run(*line.replace("DIRECTORY", str(after)).replace("NEW", str(tmp_path / "new")).split())

    assert ran.code == 1
    assert "api key 127" in ran.err
    assert "later release of Quorate" in ran.err
    assert not (tmp_path / "new").exists()


def test_recover_from_continues_before_an_unknown_record(run, halted):
    _, before, after = halted

    ran = run("storage", "recover", str(after), "--from", str(after), "--dry-run", "--output=json")

    assert json.loads(ran.out)["image_digest"] == digest(LogFiles.at(before).image()).hex()


async def test_a_running_standby_serves_a_backup_metrics_and_its_probe(run, tmp_path):
    kafka = RecordedKafka()
    metrics = Address("127.0.0.1", free_port())
    directory = tmp_path / "standby"

    def probe():
        return ask(metrics, path="/readyz?exclude=voter")

    async def until_probe_says(text):
        with trio.fail_after(WITHIN_S):
            while text not in (await trio.to_thread.run_sync(probe))[2]:
                await trio.lowlevel.checkpoint()

    # A broker of the recorded log has the id 1, which would fail the probe.
    settings = {"node_id": "5", "quorate_metrics_listener": str(metrics)}
    async with kafka.serving(), standby_of(kafka, directory, **settings):
        await until_fetched(kafka)
        await until_probe_says("readyz check passed")
        page = await scrape(metrics)
        words = ("snapshot", "save", str(tmp_path / "backup"), "--directory", str(directory))
        saved = await trio.to_thread.run_sync(run, *words)
        append_unknown(kafka)
        await until_probe_says("[-]metadata failed: the committed batch")

    assert (page("quorate_quorum_voter"), page("quorate_log_end_offset")) == (0, kafka.end.offset - 1)
    assert saved.code == 0, saved.err
    assert read_backup(tmp_path / "backup").snapshot_id.offset == kafka.end.offset - 1
