"""`quorum check-controller` before a take-over: what it finds while Kafka runs, and the commands that it prints."""

import os
import shlex
import shutil
import socket

import pytest
import trio
from structlog.testing import capture_logs

from quorate.admin.text.config_text import properties_text
from quorate.cli.terminal.node_files import load_controller
from quorate.controller.main import run_controller
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.ownership import Owner, give
from quorate.raft.log.errors import NotFormatted, StorageRefused
from tests.controller.recorded_kafka import CLUSTER_ID
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka, json_beside, replica, run_beside
from tests.rigs.ports import free_port

CHECK = ("quorum", "check-controller")
IDENTITY = f"version=1\ncluster.id={CLUSTER_ID}\ndirectory.id=AbcdefghijklmnopqrstuA\n"
FLOOR = "quorate.free.space.floor.bytes"
KAFKA_DIR = "kafka's data"


def kafka_voter(tmp_path, *, is_static=True, followers=(71, 72), **lag):
    directory = tmp_path / KAFKA_DIR
    (directory / "__cluster_metadata-0").mkdir(parents=True)
    (directory / "__cluster_metadata-0/quorum-state").write_text('{"leaderEpoch": 1}')
    (directory / "meta.properties").write_text(f"{IDENTITY}node.id=70\n")
    kafka = DescribedKafka(log_dirs=str(directory))
    if not is_static:
        return kafka.with_followers()
    kafka.make_static()
    kafka.voters += [replica(id, ZERO_UUID, **(lag if id == 72 else {})) for id in followers]
    entries = [f"70@{kafka.address}", *(f"{id}@127.0.0.1:{free_port()}" for id in followers)]
    kafka.file["controller.quorum.voters"] = ",".join(entries)
    return kafka


async def findings(run, tmp_path, kafka, changes=()):
    values = {**kafka.file, "metadata.log.dir": tmp_path / "quorate", **dict(changes)}
    path = tmp_path / "quorate.properties"
    path.write_text("".join(f"{key}={value}\n" for key, value in values.items()))
    async with kafka.serving():
        code, document = await json_beside(run, *CHECK, path)
    return code, [finding["code"] for finding in document["findings"]]


@pytest.mark.parametrize(
    ("quorum", "options"), [({}, []), ({"is_static": False}, []), ({"followers": ()}, ["--offline"])]
)
async def test_the_remaining_commands_have_the_users_values(run, tmp_path, quorum, options):
    kafka = kafka_voter(tmp_path, **quorum)
    path, directory = str(tmp_path / "my file.toml"), str(tmp_path / KAFKA_DIR)
    given, source = (str(kafka.saved(tmp_path / name)) for name in ("a copy.properties", "kafka.properties"))
    async with kafka.serving():
        ran = await run_beside(run, *CHECK, path, "--write-from", source, "--kafka-config", given)

    assert ran.code == 0, ran.out
    compared = ["--kafka-config", given, "--kafka-config", source]
    assert [shlex.split(line)[1:] for line in ran.out.splitlines() if line.startswith("  quorate ")] == [
        ["storage", "take-over", directory, "--config", path, *options, *compared],
        ["controller", "start", path],
        ["storage", "hand-back", f"{directory}-quorate-70", "--into", directory, "--config", path, *options],
    ]


@pytest.mark.parametrize("lag", ["fetched_ms_ago", "caught_up_ms_ago"])
async def test_a_voter_that_is_down_or_lags_blocks_the_stop(run, tmp_path, lag):
    assert await findings(run, tmp_path, kafka_voter(tmp_path, **{lag: 60_000})) == (10, ["no-majority"])


@pytest.mark.parametrize(
    ("format", "expected"),
    [("1", (10, ["target-directory"])), ('retired\nquorate.swap=retired hand-back 1 "/k"', (0, []))],
)
async def test_a_formatted_target_passes_only_if_it_is_retired(run, tmp_path, format, expected):
    (tmp_path / "quorate").mkdir()
    (tmp_path / "quorate/meta.properties").write_text(f"{IDENTITY}node.id=70\nquorate.format={format}\n")

    assert await findings(run, tmp_path, kafka_voter(tmp_path)) == expected


async def test_the_leftover_voters_of_an_upgraded_quorum_are_dropped_or_reported(run, tmp_path):
    kafka, path = kafka_voter(tmp_path, is_static=False), tmp_path / "written.properties"
    leftover = f"controller.quorum.voters=70@{kafka.address}\n"
    kafka.file["controller.quorum.voters"] = f"70@{kafka.address}"
    async with kafka.serving():
        await run_beside(run, *CHECK, path, "--write-from", kafka.saved(tmp_path / "kafka.properties"))
        assert leftover not in path.read_text()
        path.write_text(path.read_text() + leftover)
        ran = await run_beside(run, *CHECK, path)

    assert (ran.code, "but the quorum is dynamic" in ran.out) == (0, True)


async def test_all_problems_are_listed_with_combined_mode_first(run, tmp_path):
    kafka = kafka_voter(tmp_path)
    kafka.file["process.roles"] = "broker,controller"
    (tmp_path / KAFKA_DIR / "meta.properties").write_text(f"{IDENTITY}node.id=71\n")
    (tmp_path / "quorate").write_text("not a directory")
    changes = {
        "process.roles": "controller",
        "controller.quorum.voters": f"70@{kafka.address}",
        "listeners": f"C0://127.0.0.1:{free_port()}",
    }

    assert await findings(run, tmp_path, kafka, changes) == (
        10,
        ["broker-id", "voter-list", "wrong-address", "source-directory", "target-directory", "new-address"],
    )


@pytest.mark.parametrize(("is_static", "code"), [(True, 10), (False, 0)])
async def test_a_log_that_does_not_fit_blocks_only_a_static_voter(run, tmp_path, is_static, code):
    kafka = kafka_voter(tmp_path, is_static=is_static)
    with (tmp_path / KAFKA_DIR / f"__cluster_metadata-0/{0:020}.log").open("wb") as sparse:
        sparse.truncate(shutil.disk_usage(tmp_path).total)

    assert await findings(run, tmp_path, kafka) == (code, ["target-directory"])


@pytest.mark.parametrize(
    ("state", "option", "is_kept"),
    [
        (', "currentVoters": [{"voterId": 70}]', "--timeout=0.1", True),
        (', "currentVoters": [{"voterId": 70}]', "--write-only", False),
        ("", "--timeout=0.1", False),
        ("", "--write-only", False),
    ],
)
def test_without_a_quorum_only_a_static_take_over_keeps_the_voters(run, tmp_path, state, option, is_kept):
    kafka, path = kafka_voter(tmp_path), str(tmp_path / "written.properties")
    (tmp_path / KAFKA_DIR / "__cluster_metadata-0/quorum-state").write_text(f'{{"leaderEpoch": 1{state}}}')

    run(*CHECK, path, "--write-from", str(kafka.saved(tmp_path / "kafka.properties")), option)
    ran = run("storage", "format", path, f"--cluster-id={CLUSTER_ID}", "--no-initial-controllers")

    assert (ran.code, "static quorum" in ran.out) == (0, is_kept)


async def test_settings_that_would_fail_the_first_start_are_found(run, tmp_path):
    kafka, audit = kafka_voter(tmp_path), "quorate.audit.log.file"
    for changes, expected in (
        ({"cluster.id": "AbcdefghijklmnopqrstuA"}, (10, ["other-cluster"])),
        ({audit: tmp_path / "missing/audit.log"}, (0, ["audit-log"])),
        ({audit: tmp_path / "quorate/audit.log"}, (0, [])),
    ):
        assert await findings(run, tmp_path, kafka, changes) == expected


@pytest.mark.parametrize(("spare_mib", "expected"), [(25, (10, ["target-directory"])), (27, (0, []))])
async def test_the_volume_needs_the_copy_the_floor_and_the_first_allocations(
    run, tmp_path, monkeypatch, spare_mib, expected
):
    kafka = kafka_voter(tmp_path)
    (tmp_path / KAFKA_DIR / f"__cluster_metadata-0/{0:020}.log").write_bytes(bytes(2**20))
    monkeypatch.setattr(RealFiles, "free_bytes", lambda *_: (500 + spare_mib) * 2**20)

    assert await findings(run, tmp_path, kafka, {FLOOR: 500 * 2**20}) == expected


async def test_a_standby_is_warned_of_what_its_start_would_find(run, tmp_path):
    changes = {
        "node.id": 5,
        "listeners": f"C0://127.0.0.1:{free_port()}",
        FLOOR: 2**60,
        "quorate.audit.log.file": tmp_path / "missing/audit.log",
    }
    kafka = kafka_voter(tmp_path, is_static=False)

    assert await findings(run, tmp_path, kafka, changes) == (0, ["audit-log", "target-directory"])


async def test_the_start_stops_at_the_shared_check_but_only_warns_of_space(tmp_path):
    def config(**values):
        values = DescribedKafka().file | {"metadata.log.dir": str(tmp_path), FLOOR: str(2**60), **values}
        (tmp_path / "file.properties").write_text(properties_text(values))
        return load_controller(tmp_path / "file.properties")

    with capture_logs() as logs, pytest.raises(NotFormatted):
        await run_controller(config(), stop=trio.Event())
    assert any("short of space" in entry["event"] for entry in logs)
    with pytest.raises(StorageRefused, match="audit log"):
        await run_controller(
            config(**{"quorate.audit.log.file": f"{tmp_path}/missing/log"}), stop=trio.Event()
        )


async def test_a_start_on_a_retired_directory_does_not_blame_the_voter_that_has_its_port(tmp_path):
    retired = 'quorate.format=retired\nquorate.swap=retired hand-back 1 "/k"'
    (tmp_path / "meta.properties").write_text(f"{IDENTITY}node.id=70\n{retired}\n")
    with socket.create_server(("127.0.0.1", 0)) as voter:
        listener = f"C0://127.0.0.1:{voter.getsockname()[1]}"
        values = DescribedKafka().file | {"metadata.log.dir": str(tmp_path), "listeners": listener}
        (tmp_path / "file.properties").write_text(properties_text(values))

        with pytest.raises(StorageRefused, match="retired"):
            await run_controller(load_controller(tmp_path / "file.properties"), stop=trio.Event())


@pytest.mark.parametrize("options", [(), ("--write-only",)])
async def test_the_first_step_can_be_repeated_and_keeps_the_users_edits(run, tmp_path, options, monkeypatch):
    monkeypatch.setattr("quorate.procedures.mixed_quorum.systemd_unit.HIDDEN", ())
    kafka, path = kafka_voter(tmp_path), tmp_path / "written.properties"
    source = kafka.saved(tmp_path / "kafka.properties")
    async with kafka.serving():
        await run_beside(run, *CHECK, path, "--write-from", source, *options)
        path.write_text(edited := path.read_text() + f"metadata.log.dir={tmp_path}/edited\n")
        ran = await run_beside(run, *CHECK, path, "--write-from", source, "--accept=super.users", *options)
        assert (await run_beside(run, *CHECK, source, "--write-from", source, *options)).code == 1

    assert (ran.code, path.read_text()) == (0, edited)
    assert ran.out.startswith(f"Kept {path}")
    assert "Add super.users to quorate.accepted.differences" in ran.out
    assert f"ReadWritePaths={tmp_path}/edited" in ran.out
    assert (f"hand-back {tmp_path}/edited" in ran.out) == (not options)


async def test_the_override_names_kafkas_user_who_gets_the_file(run, tmp_path):
    kafka, path = kafka_voter(tmp_path), tmp_path / "written.properties"
    vote = tmp_path / KAFKA_DIR / "__cluster_metadata-0/quorum-state"
    give(vote, Owner(54321, 54322))
    async with kafka.serving():
        ran = await run_beside(run, *CHECK, path, "--write-from", kafka.saved(tmp_path / "kafka.properties"))

    assert Owner.of(path) == Owner.of(vote)
    assert ("  User=54321\n  Group=54322\n" if os.geteuid() == 0 else "  User=") in ran.out
