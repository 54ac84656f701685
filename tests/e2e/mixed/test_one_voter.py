"""Mistakes, moves and lost writes in a quorum of two of Kafka's controllers and one of Quorate's."""

import pathlib

import pytest

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from quorate.server.snapshot_formats import stored_format
from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import REGISTERED, STANDBY_ID, Cell, background
from tests.e2e.mixed.elections import leave_behind
from tests.e2e.mixed.judge import image_of
from tests.e2e.mixed.one_voter import OneVoter, one_voter
from tests.rigs.nodes import Kind, Node
from tests.rigs.secured import NODE_PASSWORD

pytestmark = [pytest.mark.e2e, pytest.mark.full]


async def survive(quorum: OneVoter, mistake: dict[str, str], symptom: str) -> None:
    """Restarts our voter with the mistake at the worst moment: when no other running voter can be elected."""
    _, laggard = await quorum.lose_leader()
    async with quorum.mistaken(mistake):
        laggard.resume()
        await quorum.until_logged(symptom)


async def test_a_wrong_password_super_user_or_listener_name_costs_only_our_voter(
    tmp_path: pathlib.Path,
) -> None:
    async with one_voter(tmp_path, Cell(is_secured=True)) as quorum:
        logins_key = "listener.name.controller.plain.sasl.jaas.config"
        logins = quorum.cluster.settings(quorum.ours)[logins_key]
        listener = f"OTHER://{quorum.ours.place.advertised}"
        other_name = {
            "listeners": listener,
            "advertised.listeners": listener,
            "controller.listener.names": "OTHER",
            "listener.security.protocol.map": "OTHER:SASL_SSL",
            "listener.name.other.plain.sasl.jaas.config": logins,
        }

        await survive(
            quorum, {logins_key: logins.replace(NODE_PASSWORD, "mistyped")}, "failed authentication"
        )
        await survive(quorum, {"super.users": "User:somebody"}, "candidate -> leader")
        await survive(quorum, other_name, "its pre-vote")


async def test_a_voter_of_kafka_moves_to_a_new_address_under_our_leader(tmp_path: pathlib.Path) -> None:
    async with one_voter(tmp_path, Cell()) as quorum:
        cluster = quorum.cluster
        await quorum.hand_over(quorum.ours)
        moved = quorum.kafkas[0]
        await moved.stop()
        moved.move_to(cluster.new_place(moved.id))
        cluster.configure(moved)

        await moved.start()

        async def is_in_log() -> bool:
            response = await cluster.ask(quorum.ours, DESCRIBE_QUORUM)
            return any(one.port == moved.place.port for node in response.nodes for one in node.listeners)

        await cluster.until(is_in_log, "our leader reports the new address")
        await quorum.hand_over(moved)
        await quorum.judge.check()


async def test_kafka_replays_our_unregistration_below_level_33_and_upgrades_after_it(
    tmp_path: pathlib.Path,
) -> None:
    async with one_voter(tmp_path, Cell(format_options=("--release-version", "4.1"))) as quorum:
        cluster = quorum.cluster
        retired = cluster.new_node(Kind.KAFKA, cluster.new_place(STANDBY_ID))
        await cluster.launch(retired, "--no-initial-controllers")
        await cluster.until(lambda: retired.has_logged(REGISTERED), "it registers")
        await retired.stop()
        await quorum.hand_over(quorum.ours)

        await cluster.quorate("quorum", "unregister-controller", str(retired.id), *manual.reach(cluster))

        leader = await quorum.kafkas_leader()
        await cluster.tool(
            "kafka-features",
            "--bootstrap-controller",
            leader.place.advertised,
            "upgrade",
            "--metadata",
            "4.4",
        )
        await quorum.judge.check()
        assert (await image_of(quorum.ours)).features.metadata_version == 33


async def die_with_a_write(quorum: OneVoter, leader: Node, successor: Node) -> str:
    """Kills the leader with a write in its log that no other voter has, and returns the name of that write."""
    await quorum.hand_over(leader)
    laggard = await leave_behind(quorum.cluster, quorum.writes, leader, successor)
    await successor.pause()
    async with background() as nursery:
        for _ in range(2):  # the response to the successor's open Fetch may have the first
            name = quorum.writes.new_name()
            nursery.start_soon(quorum.writes.write_at, leader, name)
            await quorum.cluster.until(lambda name=name: is_on_disk(leader, name), f"{leader} has {name}", 30)
            await quorum.cluster.report_of(leader)
        await leader.crash()
    successor.resume()
    laggard.resume()
    assert await quorum.cluster.leader() is successor
    return name


def is_on_disk(node: Node, name: str) -> bool:
    """Ignores the copy that a Quorate voter saves of the records that it truncates."""
    segments = (path for path in node.files.data.rglob("*.log") if ".discarded" not in path.parts)
    return any(name.encode() in segment.read_bytes() for segment in segments)


async def test_each_kind_truncates_its_tail_for_a_leader_of_the_other(tmp_path: pathlib.Path) -> None:
    # A leader without a majority resigns after one and a half fetch timeouts.
    async with one_voter(tmp_path, Cell(fetch_timeout_ms=10_000)) as quorum:
        kafkas = await quorum.kafkas_leader()
        for leader, successor in ((kafkas, quorum.ours), (quorum.ours, kafkas)):
            name = await die_with_a_write(quorum, leader, successor)

            await leader.start()

            await quorum.judge.check()
            for voter in quorum.cluster.voters:
                assert name not in await quorum.writes.names_at(voter)
                assert not is_on_disk(voter, name)


def newest_format(node: Node) -> int | None:
    files = LogFiles.at(node.files.data)
    return stored_format(files.snapshot_batches(files.snapshots[-1])) if files.snapshots else None


async def test_a_new_voter_of_kafka_starts_from_our_snapshot_in_format_3(
    tmp_path: pathlib.Path,
) -> None:
    async with one_voter(tmp_path, Cell(fetch_timeout_ms=6_000)) as quorum:
        cluster, ours = quorum.cluster, quorum.ours
        await ours.stop()
        ours.override({"metadata.log.max.snapshot.interval.ms": "5000"})
        await ours.start()
        await quorum.hand_over(ours)
        await cluster.until(lambda: newest_format(ours) == 3, "our leader has a snapshot in format 3")

        new = await manual.roll_back(cluster, quorum.kafkas[0])

        # Kafka's controllers write their first snapshot after an hour, so this one is ours.
        assert LogFiles.at(new.files.data).snapshots[-1].offset > 0
        await quorum.hand_over(new)
        await quorum.judge.check()
