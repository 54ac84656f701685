"""A bootstrapped quorum grows or loses a disk, with the bootstrap settings left on."""

import random

from quorate.admin.client.quorum_view import quorum_view
from quorate.admin.client.session import open_session
from quorate.metadata.ids import random_uuid
from quorate.metadata.reporting import CollectedWarnings
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from tests.controller.bootstrap.controllers import controllers
from tests.rigs.waiting import until

SERVERS = "controller.quorum.bootstrap.servers"


async def until_status_says(address, text):
    lines = []

    async def has_text():
        async with open_session([address], reporter=CollectedWarnings(), timeout_ms=1_000) as session:
            view = await quorum_view(session)
        lines[:] = [*view.problems(), *view.warnings, view.remedy or ""]
        return any(text in line for line in lines)

    await until(has_text, lambda: "\n".join(lines), every_s=0.1)


async def test_an_outgrown_list_is_reported_and_a_stopped_bootstrap_server_prevents_a_new_cluster(tmp_path):
    async with controllers(tmp_path, voters=(1,)) as cluster:
        cluster.start(1)
        await cluster.voters()
        cluster.start(2, settings={"controller.quorum.auto.join.enable": "true"})
        await until_status_says(cluster.addresses[2], "of controller 1 lacks voter 2")
        await cluster.stop(2)
        await cluster.stop(1)

        cluster.wipe(1)
        cluster.start(1, settings={SERVERS: f"{cluster.addresses[1]},{cluster.addresses[2]}"})
        await cluster.logged(1, f"{cluster.addresses[2]} might have a log")
        cluster.start(2)
        await cluster.logged(1, "as an observer")

        assert cluster.meta(1).cluster_id == cluster.meta(2).cluster_id


async def test_the_status_says_that_a_voter_is_waiting_and_why(tmp_path):
    async with controllers(tmp_path) as cluster:
        cluster.start(1, 2, 3)
        await cluster.until_listening(1, 2, 3)
        await cluster.stop(3)
        cluster.wipe(3)
        cluster.start(3, settings={"cluster.id": "mistyped"})

        for text in (
            f"voter 3 has no vote: the process at {cluster.addresses[3]} has no log",
            "but this controller requires mistyped",
        ):
            await until_status_says(cluster.addresses[1], text)


async def test_the_status_says_how_to_start_again_after_a_loss_before_the_first_election(tmp_path):
    rng = random.Random(1)
    async with controllers(tmp_path, voters=(1, 2)) as cluster:
        listed = cluster.config(1).bootstrap_voters
        plan = FormatPlan(
            directory=cluster.directory(1),
            cluster_id="cluster",
            node_id=1,
            listener="CONTROLLER",
            is_controller=True,
            quorum=Quorum.INITIAL_CONTROLLERS,
            initial=tuple(voter.with_directory(random_uuid(rng)) for voter in listed),
        )
        format_directory(plan, rng)
        cluster.start(1, 2)

        await until_status_says(cluster.addresses[1], "repeat the first start")
