"""`cluster ok-to-stop` at brokers and at controllers, while nodes crash. tests/procedures/health has its rules."""

import functools

import pytest
import trio

from quorate.disks.kafka_disks.kafka_broker_files import small_broker_settings
from tests.cli.commands.documented_json import check_documented
from tests.e2e.conftest import needs
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import call_main
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_RACKS = {101: "east", 102: "west", 103: "west"}


class _Racks(Cluster):
    """Only the brokers' files have min.insync.replicas, and a crashed broker stays in its ISRs."""

    def settings(self, node):
        own = {}
        if node.kind.role == "broker":
            own = {"min.insync.replicas": "2", "broker.rack": _RACKS[node.id]}
        elif node.kind is Kind.QUORATE:
            own = {"quorate.early.fencing.enable": "false"}
        return super().settings(node) | own


async def run(at, line):
    return await trio.to_thread.run_sync(call_main, *line.split(), "--bootstrap", at, "--json")


async def answer(at, options, code):
    document = (await run(at, f"cluster ok-to-stop {options}")).checked(code).json()
    assert document["answer"] == {0: "yes", 10: "no", 1: "unknown"}[code]
    return document


def topics_in(document):
    return [partition["topic"] for partition in document["partitions"]]


@pytest.mark.parametrize(
    "nodes",
    [
        {"controller_kind": Kind.QUORATE, "lightweight_ids": (101, 102, 103)},
        pytest.param({"controller_kind": Kind.KAFKA, "brokers": 3}, marks=pytest.mark.full),
    ],
    ids=["quorate", "kafka"],
)
async def test_only_a_stop_that_makes_something_worse_is_refused(tmp_path, nodes):
    if "brokers" in nodes:
        needs("java")
        needs("mvn")
    layout = Layout(format_options=("--feature", "eligible.leader.replicas.version=0"), **nodes)
    async with _Racks(tmp_path, layout) as cluster:
        await cluster.start()
        addresses = [cluster.nodes[101].place.advertised, cluster.bootstrap_controllers]
        (await run(addresses[0], "topics create single --replica-assignment 102")).checked()
        (await run(addresses[0], "topics create orders --replica-assignment 101:102:103")).checked()
        for broker in _RACKS:
            (await run(addresses[0], f"brokers wait {broker} --stable 1")).checked()

        for ask in (functools.partial(answer, at) for at in addresses):
            await ask("--rack east --controller 1 --wait", 0)
            assert topics_in(await ask("--broker 102 --wait", 10)) == ["single"]
            assert topics_in(await ask("--controller 102", 10)) == ["single"]
            await ask("--broker 102 --accept-outage single", 0)
            document = await ask("--rack west --controller 1 --controller 2 --wait", 10)
            check_documented("cluster ok-to-stop", document)
            assert (document["brokers"], document["voters"]) == ([102, 103], [1, 2])
            assert topics_in(document) == ["orders", "single"]
        for typo in ("--broker 104", "--controller 4", "--rack north"):
            (await run(addresses[0], f"cluster ok-to-stop {typo} --wait")).checked(1)
        (await run(addresses[0], "cluster ok-to-stop")).checked(2)

        leader = await cluster.leader()
        follower = next(voter for voter in cluster.voters if voter is not leader)
        await follower.crash()
        await cluster.nodes[103].crash()
        for ask in (functools.partial(answer, at) for at in addresses):
            document = await ask(f"--broker 101 --controller {leader.id}", 10)
            assert (topics_in(document), document["voters"]) == (["orders"], [follower.id])
            await ask(f"--broker 103 --controller {follower.id}", 0)

        waited = (await run(addresses[1], "cluster ok-to-stop --broker 101 --wait --timeout 8")).checked(10)
        assert "not in sync: broker 103 (down).\nBlocking topics: orders\n" in waited.err
        assert "blocking topics: orders" in waited.err
        await answer(addresses[1], f"--controller {leader.id} --wait --timeout 3", 10)
        await follower.start()
        await answer(addresses[1], f"--controller {leader.id} --wait --timeout 120", 0)

        await cluster.crash_all()
        await answer(addresses[0], "--broker 101 --timeout 0.2", 1)


class _Combined(Cluster):
    def __init__(self, directory):
        super().__init__(directory, Layout())
        self.addresses = {id: f"127.0.0.1:{self.new_port()}" for id in self.places}

    def settings(self, node):
        settings = super().settings(node) | small_broker_settings(3)
        listeners = f"{settings['listeners']},PLAINTEXT://{self.addresses[node.id]}"
        return settings | {"process.roles": "broker,controller", "listeners": listeners}


@pytest.mark.full
async def test_a_kafka_node_in_combined_mode_counts_in_both_roles(tmp_path):
    needs("java")
    needs("mvn")
    async with _Combined(tmp_path) as cluster:
        await cluster.start()
        for id in cluster.addresses:
            (await run(cluster.addresses[1], f"brokers wait {id} --stable 0 --timeout 200")).checked()
        (await run(cluster.addresses[1], "topics create single --replica-assignment 2")).checked()
        (await run(cluster.addresses[1], "brokers wait 2 --stable 1")).checked()

        for at in (cluster.addresses[1], cluster.bootstrap_controllers):
            assert (await answer(at, "--broker 1 --wait --timeout 120", 0))["controllers"] == [1]
            assert topics_in(await answer(at, "--controller 2", 10)) == ["single"]
            assert (await answer(at, "--broker 1 --broker 3", 10))["voters"] == [1, 3]
