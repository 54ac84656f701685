"""New controllers that wait because of a mistake: what they and `quorum status` advise, and that the advice works."""

import json
import uuid

import pytest
import trio

from quorate.controller.config import RELEASE_KEY
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import uuid_to_text
from tests.controller.bootstrap.controllers import controllers
from tests.controller.recorded_kafka import CLUSTER_ID
from tests.rigs.commands import call_main
from tests.rigs.waiting import until

pytestmark = pytest.mark.e2e

OLD = {RELEASE_KEY: "3.9"}
FIRST = "if the cluster has run before, start its voters on their data, or recover the quorum"
REFORMAT = "delete everything in their metadata directories, format them again"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
FORMATTED = {"quorate.bootstrap.voters": ""}
QUICK_ELECTION = {"controller.quorum.fetch.timeout.ms": "2000"}


def static(cluster, ids):
    return {"controller.quorum.voters": ",".join(f"{id}@{cluster.addresses[id]}" for id in ids)}


def initial(cluster, ids):
    entries = (f"{id}@{cluster.addresses[id]}:{uuid_to_text(uuid.uuid4())}" for id in ids)
    return f"--initial-controllers={','.join(entries)}"


def way(cluster, name, ids):
    """Returns the settings and the format's options for one way to bootstrap."""
    return {
        "static": (FORMATTED | static(cluster, ids), ()),
        "standalone": (FORMATTED, ("--standalone",)),
        "initial": (FORMATTED, (initial(cluster, ids),)),
        "no voters": ({"quorate.bootstrap.cluster.id": CLUSTER_ID}, ("-N",)),
    }[name]


async def format_node(cluster, node_id, settings, *options):
    path = cluster.directory(node_id).with_suffix(".properties")
    own = {
        "process.roles": "controller",
        "node.id": node_id,
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": cluster.addresses[1],
        "listeners": f"CONTROLLER://{cluster.addresses[node_id]}",
        "metadata.log.dir": cluster.directory(node_id),
    }
    if "quorate.bootstrap.cluster.id" in settings:
        own["quorate.bootstrap.voters"] = f"{node_id}@{cluster.addresses[node_id]}"
    path.write_text("".join(f"{key}={value}\n" for key, value in (own | settings).items()))
    args = ("storage", "format", path, f"-t={CLUSTER_ID}", "--ignore-formatted", *options)
    return " ".join((await trio.to_thread.run_sync(call_main, *args)).checked().output.split())


async def level_of(cluster, node_id):
    await cluster.until_listening(node_id)
    await until(lambda: LogFiles.at(cluster.directory(node_id)).image().features.levels)
    return LogFiles.at(cluster.directory(node_id)).image().features.metadata_version


async def status(cluster, ids, *options):
    servers = ",".join(str(cluster.addresses[id]) for id in ids)
    args = ("quorum", "status", "--bootstrap", servers, "--timeout", 2, *options)
    return (await trio.to_thread.run_sync(call_main, *args)).checked(10)


@pytest.mark.parametrize(
    "name",
    [
        "static",
        *(pytest.param(name, marks=pytest.mark.full) for name in ("standalone", "initial")),
        "no voters",
    ],
)
async def test_a_release_that_is_added_after_the_format_needs_a_new_format(tmp_path, name):
    async with controllers(tmp_path, (1,)) as cluster:
        settings, options = way(cluster, name, (1,))
        assert REFORMAT not in await format_node(cluster, 1, settings, *options)
        output = await format_node(cluster, 1, settings | OLD, *options)
        assert (REFORMAT in output) == (name != "no voters")

        cluster.start(1, settings=settings | OLD)
        for text in ("was formatted with metadata.version 33", FIRST, REFORMAT):
            await cluster.logged(1, text)
        await cluster.stop(1)
        cluster.wipe(1)
        await format_node(cluster, 1, settings | OLD, *way(cluster, name, (1,))[1])
        cluster.start(1, settings=settings | OLD)
        assert await level_of(cluster, 1) == 21

        await cluster.stop(1)
        newer = settings | {RELEASE_KEY: "4.1"}
        assert REFORMAT not in await format_node(cluster, 1, newer, *options)
        cluster.start(1, settings=newer)
        assert await level_of(cluster, 1) == 21


@pytest.mark.parametrize("name", ["static", "initial"])
async def test_voters_compare_the_levels_of_their_directories(tmp_path, name):
    async with controllers(tmp_path, (1, 2)) as cluster:
        settings, options = way(cluster, name, (1, 2))
        await format_node(cluster, 1, settings, *options)
        await format_node(cluster, 2, settings, *options, "-r=3.9")
        cluster.start(1, settings=settings)
        await cluster.logged(1, "is waiting" if name == "static" else "listening")
        cluster.start(2, settings=settings)

        for text in ("would start at metadata.version 33, but this controller at 21", REFORMAT):
            await cluster.logged(2, text)

        settings, options = way(cluster, name, (1, 2))
        for node_id in (1, 2):
            await cluster.stop(node_id)
            cluster.wipe(node_id)
            await format_node(cluster, node_id, settings | OLD, *options)
        cluster.start(1, 2, settings=settings | OLD | QUICK_ELECTION)
        assert await level_of(cluster, 1) == 21


async def test_a_late_initial_voter_joins_the_quorum_whatever_release_it_names(tmp_path):
    async with controllers(tmp_path, settings=QUICK_ELECTION) as cluster:
        settings, options = way(cluster, "initial", (1, 2, 3))
        for node_id in (1, 2, 3):
            await format_node(cluster, node_id, settings, *options)
        cluster.start(1, 2, settings=settings)
        assert await level_of(cluster, 1) == 33

        cluster.start(3, settings=settings | OLD)

        assert await level_of(cluster, 3) == 33


async def test_a_cluster_id_in_the_file_of_a_new_cluster_gets_the_whole_remedy(tmp_path):
    async with controllers(tmp_path, (1,)) as cluster:
        settings, _ = way(cluster, "static", (1, 2))
        settings["controller.quorum.bootstrap.servers"] = ""
        with_id = settings | {"cluster.id": CLUSTER_ID}
        assert "remove cluster.id from the configuration" in await format_node(cluster, 1, with_id)
        steps = (
            f"remove any cluster.id from their configurations, {REFORMAT} without --no-initial-controllers"
        )

        for current, cause in ((with_id, "has cluster.id"), (settings, "was not formatted for a new quorum")):
            cluster.start(1, settings=current)
            await cluster.logged(1, steps)
            text = " ".join((await status(cluster, (1,))).output.split())
            assert text.index(cause) < text.index(FIRST) < text.index(steps)
            assert "--bootstrap" not in text
            assert "cannot reach the controllers" not in text
            await cluster.stop(1)

        cluster.wipe(1)
        for node_id in (1, 2):
            await format_node(cluster, node_id, settings)
        cluster.start(1, 2, settings=settings)
        await cluster.logged(1, "bootstrapped a new quorum")


async def test_an_authorizer_that_denies_the_voters_is_named_in_the_log_and_in_the_status(tmp_path):
    async with controllers(tmp_path, (1, 2), AUTHORIZER) as cluster:
        cluster.start(1, 2)
        for node_id in (1, 2):
            await cluster.logged(node_id, "to super.users on all controllers, and restart them")

        text = " ".join((await status(cluster, (1, 2))).output.split())
        document = json.loads((await status(cluster, (1, 2), "--output", "json")).out)

        assert text.index(FIRST) < text.index("to super.users on all controllers")
        assert "--bootstrap" not in text
        assert "cannot reach the controllers" not in text
        assert [node["id"] for node in document["nodes"]] == [1, 2]

        for node_id in (1, 2):
            await cluster.stop(node_id)
        cluster.start(1, 2, settings={"super.users": "User:ANONYMOUS"})
        await cluster.logged(1, "bootstrapped a new quorum")


async def test_a_start_script_succeeds_on_a_disk_that_was_replaced(tmp_path):
    async with controllers(tmp_path) as cluster:
        await format_node(cluster, 3, {}, "-N")
        before = cluster.meta(3)

        output = await format_node(cluster, 3, {}, initial(cluster, (1, 2, 3)))

        assert f"keeps its directory id {uuid_to_text(before.directory_id)}" in output
        assert cluster.meta(3) == before
