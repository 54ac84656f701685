"""The changelog's upgrade steps for a quorum of 0.8.0 with `replace.unreachable.leader`, under Kafka brokers."""

import json

import pytest
import trio

from quorate.local.cluster import QUORATE
from tests.compatibility.releases import check_out, command_of
from tests.e2e.broker_faults.clients import running_clients
from tests.e2e.broker_faults.drawing import ORDERS, Fault, Kind, Schedule
from tests.e2e.broker_faults.faults import Injector
from tests.e2e.broker_faults.servers import Servers, Setup, Side
from tests.e2e.conftest import needs
from tests.e2e.java.artifacts import VERSIONS
from tests.rigs.firewall import Firewall
from tests.rigs.namespaces import in_own_namespace

GUARDRAIL = f"replace.unreachable.leader.topic.{ORDERS}"
LONGEST_LOG = "partitions elect-leaders --election-type unclean --longest-log --all-topic-partitions"
REPLACEMENT_AND_CRASHES = (
    Fault(Kind.UNREACHABLE, (1,), 0, 55),
    Fault(Kind.SIGTERM, (1,), 18, 37),
    Fault(Kind.SIGKILL, (2,), 26, 29),
    Fault(Kind.SIGKILL, (3,), 40, 15),
)
"""Release 0.8.0 replaces broker 1, and then keeps its partitions offline until the operator elects a leader."""
SCHEDULE = Schedule(seed=0, brokers=(1, 2, 3), has_elr=False, replicas=((1, 2, 3),) * 6, rounds=())


async def run(servers, command):
    return await servers.try_quorate(*command.split(), "--bootstrap", servers.bootstrap_controllers)


async def until_it_succeeds(servers, command):
    async def succeeds():
        return (await run(servers, command)).code == 0

    await servers.until(succeeds, f"`{command}` succeeds")


async def until_more_is_written(servers, clients):
    def counts():
        return [len(clients.journal.writes.get(name, ())) for name in clients.orders]

    before = counts()
    await servers.until(
        lambda: all(map(int.__gt__, counts(), before, strict=False)), "each partition is written to"
    )


async def roll(servers, clients, launcher):
    servers.quorate_launcher = launcher
    for voter in servers.voters:
        await voter.stop()
        voter.use_quorate(launcher)
        await voter.start()
        (await run(servers, "quorum watch --until-healthy --timeout 120")).checked()
        await until_more_is_written(servers, clients)


async def restart_a_broker(servers, clients):
    await servers.nodes[1].stop()
    await servers.nodes[1].start()
    await until_it_succeeds(servers, "cluster health")
    await until_more_is_written(servers, clients)


@pytest.mark.full
@in_own_namespace
async def test_upgrade_with_a_waiting_partition_and_the_rollback_lose_nothing(tmp_path):
    for program in ("git", "javac", "mvn", "gcc"):
        needs(program)
    old = command_of(check_out("0.8.0", tmp_path / "source"))
    setup = Setup(side=Side.QUORATE, version=VERSIONS[-1], launcher=old)
    async with Servers(tmp_path / "cluster", SCHEDULE, setup) as servers, trio.open_nursery() as nursery:
        await nursery.start(servers.sidecar.run)
        await servers.start_all()
        (await run(servers, f"guardrails set {GUARDRAIL}")).checked()
        async with running_clients(servers, len(SCHEDULE.replicas)) as clients:
            await until_more_is_written(servers, clients)
            await Injector(servers, Firewall()).play(REPLACEMENT_AND_CRASHES)
            await servers.until(servers.are_all_listed, "all brokers are unfenced")
            assert (await servers.leader()).has_logged("stay offline after the replacement")

            await until_it_succeeds(servers, LONGEST_LOG)
            (await run(servers, f"guardrails remove {GUARDRAIL}")).checked()
            await until_it_succeeds(servers, "cluster health")
            await roll(servers, clients, QUORATE)
            await restart_a_broker(servers, clients)  # its registration gets the markers of early fencing
            listed = json.loads((await run(servers, "guardrails list --output json")).checked().out)
            assert "ignored" not in {row["state"] for row in listed["guardrails"]}

            await roll(servers, clients, old)
            await restart_a_broker(servers, clients)
            problems = await clients.verdict()
        nursery.cancel_scope.cancel()

    print(f"{len(clients.journal.acknowledged)} messages acknowledged; problems: {problems}")  # noqa: T201
    # A broker drops the marker that aborts a transaction while the partition is offline (KAFKA-20734).
    assert not [problem for problem in problems if "aborted messages are visible" not in problem]
    assert not any(voter.has_logged("Traceback") for voter in servers.voters)
