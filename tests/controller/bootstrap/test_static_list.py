"""Controllers with controller.quorum.voters, formatted and started as a playbook for Kafka does it."""

import pytest
import trio

from quorate.admin.client.brokers import LIST_CONTROLLERS
from quorate.controller.advertised_hosts import advertised_endpoints, with_listed_address
from quorate.controller.config import ControllerConfig
from quorate.metadata.files import RealFiles
from quorate.raft.log.identity import read_meta
from quorate.raft.log.retired import TAKE_OVER, Stage, SwapMark
from quorate.server.config.settings import RawSettings
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.controller.bootstrap.controllers import controllers
from tests.controller.recorded_kafka import CLUSTER_ID
from tests.rigs.commands import call_main

KEY = "controller.quorum.voters"
SERVERS = "controller.quorum.bootstrap.servers"
BASE = {"process.roles": "controller", "node.id": "1", "controller.listener.names": "CONTROLLER"}


def format_with(tmp_path, settings, *options):
    path = tmp_path / "controller.properties"
    defaults = {
        "listeners": "CONTROLLER://:9093",
        KEY: "1@a:9093,2@b:9093",
        "metadata.log.dir": tmp_path / "metadata",
    }
    path.write_text("".join(f"{key}={value}\n" for key, value in (BASE | defaults | settings).items()))
    return call_main("storage", "format", f"-t={CLUSTER_ID}", "-c", path, "--ignore-formatted", *options)


def voter_list(cluster, ids=(1, 2, 3)):
    return {KEY: ",".join(f"{id}@{cluster.addresses[id]}" for id in ids)}


async def run_playbook(cluster, node_id, *options, settings=None):
    own = {
        "node.id": str(node_id),
        "listeners": f"CONTROLLER://{cluster.addresses[node_id]}",
        "metadata.log.dir": str(cluster.directory(node_id)),
    }
    settings = settings or voter_list(cluster)
    root = cluster.directory(node_id).parent
    (await trio.to_thread.run_sync(format_with, root, own | settings, *options)).checked()
    cluster.start(node_id, settings={"quorate.bootstrap.voters": "", SERVERS: ""} | settings)


async def command(cluster, *words):
    return await trio.to_thread.run_sync(call_main, *words, "--bootstrap", cluster.addresses[1])


async def until_all_vote(cluster):
    with trio.fail_after(60):
        while await cluster.voters() != cluster.directory_ids():
            await trio.lowlevel.checkpoint()


@pytest.mark.parametrize(
    ("settings", "options", "may_create"),
    [({}, (), True), ({}, ("-N",), False), ({"cluster.id": CLUSTER_ID}, (), False)],
)
def test_only_a_plain_format_permits_a_new_quorum(tmp_path, settings, options, may_create):
    ran = format_with(tmp_path, settings, *options).checked()
    format_with(tmp_path, {}).checked()

    meta = read_meta(RealFiles(), tmp_path / "metadata")
    assert (meta.cluster_id, meta.may_create_quorum) == (CLUSTER_ID, may_create)
    assert ("cannot start a new cluster" in ran.out) != may_create


@pytest.mark.parametrize(
    ("settings", "options", "release"),
    [
        ({}, (), "4.4"),
        ({}, ("-r", "3.9"), "3.9"),
        ({"quorate.bootstrap.release.version": "4.1"}, (), "4.1"),
        ({KEY: "", SERVERS: "a:9093"}, ("--standalone", "-r", "3.9", "-f", "group.version=1"), "4.0"),
    ],
)
def test_the_format_says_which_brokers_can_join(tmp_path, settings, options, release):
    out = format_with(tmp_path, settings, *options).checked().out

    assert f"Only brokers of Kafka {release} or newer can join." in out
    assert ("--release-version 3.9" in out) == (release != "3.9")


def test_a_plain_format_refuses_a_new_directory_beside_kafkas_data(tmp_path):
    (tmp_path / "kafka").mkdir()
    (tmp_path / "kafka/meta.properties").write_text(f"cluster.id={CLUSTER_ID}\nnode.id=1\n")
    settings = {"log.dirs": tmp_path / "kafka"}

    assert "storage take-over" in format_with(tmp_path, settings).checked(1).err
    assert not (tmp_path / "metadata").exists()
    format_with(tmp_path, settings, "-N").checked()


def test_a_plain_format_beside_a_directory_that_was_taken_over_replaces_a_lost_disk(tmp_path):
    (tmp_path / "kafka").mkdir()
    mark = SwapMark(Stage.RETIRED, TAKE_OVER, "attempt", str(tmp_path / "metadata"))
    (tmp_path / "kafka/meta.properties").write_bytes(mark.encode())

    ran = format_with(tmp_path, {"log.dirs": tmp_path / "kafka"}).checked()

    assert "to replace a lost disk" in " ".join(ran.out.split())
    assert not read_meta(RealFiles(), tmp_path / "metadata").may_create_quorum


@pytest.mark.parametrize(("first_options", "warns"), [((), True), (("-N",), False)])
def test_a_format_to_join_warns_of_a_directory_that_may_create_a_quorum(tmp_path, first_options, warns):
    format_with(tmp_path, {}, *first_options).checked()

    ran = format_with(tmp_path, {}, "-N").checked()

    assert ("add cluster.id to the configuration" in " ".join(ran.err.split())) == warns


async def test_a_single_voter_that_got_a_cluster_id_after_its_format_says_why_it_does_not_lead(tmp_path):
    async with controllers(tmp_path, (1,)) as cluster:
        settings = voter_list(cluster, (1,))
        own = {"metadata.log.dir": cluster.directory(1)}
        (await trio.to_thread.run_sync(format_with, tmp_path, own | settings)).checked()

        cluster.start(1, settings={"quorate.bootstrap.voters": "", "cluster.id": CLUSTER_ID} | settings)

        await cluster.logged(1, f"is waiting: this controller has cluster.id={CLUSTER_ID}")


@pytest.mark.parametrize("advertised", [{}, {"advertised.listeners": "CONTROLLER://localhost:9093"}])
def test_a_voter_advertises_its_listed_host_instead_of_localhost_or_its_host_name(advertised):
    settings = {
        "listeners": "CONTROLLER://:9093",
        KEY: "1@192.0.2.1:9093,2@192.0.2.2:9093",
        "log.dirs": "/data",
    }
    config, _ = ControllerConfig.from_raw(RawSettings.of(BASE | settings | advertised), "machine")

    assert [endpoint.host for endpoint in advertised_endpoints(with_listed_address(config))] == ["192.0.2.1"]


async def test_a_single_voter_leads_and_the_commands_warn_when_the_quorum_outgrows_its_list(tmp_path):
    async with controllers(tmp_path, (1,)) as cluster:
        await run_playbook(cluster, 1, settings=voter_list(cluster, (1,)))
        await cluster.until_listening(1)
        assert await cluster.voters() == cluster.directory_ids()
        assert "omits" not in (await command(cluster, "cluster", "health")).output
        await run_playbook(cluster, 2, "-N", settings={KEY: "", SERVERS: str(cluster.addresses[1])})
        await cluster.until_listening(2)
        with trio.fail_after(60):
            while 2 not in (node.broker_id for node in (await cluster.call(1, LIST_CONTROLLERS)).brokers):
                await trio.lowlevel.checkpoint()

        added = await command(cluster, "quorum", "add-controller", 2)
        health = await command(cluster, "cluster", "health")

    for ran in (added.checked(), health):
        assert f"{KEY} of controller 1 omits voter 2" in " ".join(ran.output.split())
        assert "of controller 2" not in ran.output


@pytest.mark.slow
async def test_three_voters_wait_for_each_other_and_new_disks_rejoin(tmp_path):
    async with controllers(tmp_path, settings={"controller.quorum.fetch.timeout.ms": "2000"}) as cluster:
        for node_id in (1, 2):
            await run_playbook(cluster, node_id)
        await cluster.logged(1, "the first start needs every controller; controller 3: cannot connect")
        assert "controller 3: cannot connect" in (await cluster.call(2, DESCRIBE_QUORUM)).remarks
        await run_playbook(cluster, 3)
        await cluster.until_listening(1, 2, 3)
        await until_all_vote(cluster)

        for node_id, options in ((2, ()), (3, ("-N",))):
            await cluster.stop(node_id)
            cluster.wipe(node_id)
            await run_playbook(cluster, node_id, *options)
            await cluster.logged(node_id, "will ask to become a voter")
            await until_all_vote(cluster)

        assert not any(
            cluster.meta(id).may_create_quorum or cluster.meta(id).static_voters for id in (1, 2, 3)
        )


async def test_a_replacement_restarts_before_it_has_fetched_the_voters(tmp_path):
    async with controllers(tmp_path, (1, 2)) as cluster:
        settings = voter_list(cluster, (1, 2))
        for node_id in (1, 2):
            await run_playbook(cluster, node_id, settings=settings)
        await cluster.until_listening(1, 2)
        await cluster.stop(2)
        await cluster.stop(1)
        cluster.wipe(2)
        await run_playbook(cluster, 2, settings=settings)
        await cluster.logged(2, "controller 1: cannot connect")
        await run_playbook(cluster, 1, settings=settings)  # alone, it cannot lead
        await cluster.logged(2, "will ask to become a voter")
        await cluster.until_listening(2)
        await cluster.stop(2)

        await run_playbook(cluster, 2, settings=settings)

        await cluster.until_listening(2)
        assert not cluster.meta(2).may_create_quorum


@pytest.mark.parametrize("level", ["-r=3.9", "-f=metadata.version=21"])
def test_every_short_option_of_the_format_may_have_an_equals_sign(tmp_path, level):
    output = format_with(tmp_path, {}, level, "-S=SCRAM-SHA-256=[name=a,password=b]").checked()

    assert "metadata.version 21 " in output.out
