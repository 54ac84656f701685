"""`migrate plan` and `run` compare the controllers' settings with the brokers', on real controllers in this process."""

import contextlib
import json
import random
from functools import partial

import attrs
import pytest
import trio

from quorate.controller.config import ControllerConfig
from quorate.controller.main import run_controller
from quorate.controller.mixed.compared_settings import published_texts
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.zookeeper.kafka_znodes.nodes import decode_broker, encode_broker
from quorate.zookeeper.tree_dump import Dump, dump_lines
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig
from tests.rigs.commands import call_main, quorate, quorate_async
from tests.rigs.ports import PORTS
from tests.rigs.waiting import until
from tests.zookeeper.faulty import FaultyServer
from tests.zookeeper.kafka_znodes.trees import SECRET, real, with_lightweight_brokers

pytestmark = pytest.mark.e2e

DELETION, TOKENS = "delete.topic.enable", "delegation.token.secret.key"
PROTECTED = {
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:ANONYMOUS",
    DELETION: "false",
    TOKENS: "hush",
}
BROKER = {"broker.id": "1", "zookeeper.connect": "127.0.0.1:2181", "listeners": "PLAINTEXT://127.0.0.1:9092"}


def tree_of_brokers_with(settings):
    """The tree has ACLs. With None, its brokers are of a release that shows no settings."""
    shown = None if settings is None else published_texts(ZooKeeperBrokerConfig.of(BROKER | settings))
    tree = with_lightweight_brokers(real("small"))
    for path, znode in tree.items():
        if path.startswith("/brokers/ids/"):
            data = encode_broker(attrs.evolve(decode_broker(znode.data), settings=shown))
            assert b"hush" not in data
            tree[path] = attrs.evolve(znode, data=data, stat=attrs.evolve(znode.stat, data_length=len(data)))
    return tree


def controllers(tmp_path, count, settings):
    migrating = {
        "zookeeper.metadata.migration.enable": "true",
        "zookeeper.connect": "embedded",
        "password.encoder.secret": SECRET,
    }
    spec = ClusterSpec(
        controllers=count,
        brokers=0,
        controller_settings=migrating | settings,
        cluster_id=json.loads(real("small")["/cluster/id"].data)["id"],
        first_controller_id=3000,
    )
    return lay_out(tmp_path / "cluster", PORTS, random.Random(), spec).controllers


def plan(tmp_path, of_brokers, *options):
    """Returns the exit code, and the words of each issue of the controllers' files by severity and code."""
    dump, secret = tmp_path / "dump", tmp_path / "secret.properties"
    dump.write_text("\n".join(dump_lines(Dump(tree_of_brokers_with(of_brokers)))))
    secret.write_text(f"password.encoder.secret={SECRET}")
    ran = call_main(
        "migrate", "plan", "-o", "json", *map(str, ("--dump", dump, "--zookeeper-config", secret, *options))
    )
    assert "hush" not in ran.out + ran.err
    issues = [one for one in json.loads(ran.out)["troubles"] if one["path"] == "the controllers' files"]
    return ran.code, {f"{one['severity']} {one['code']}": one["words"] for one in issues}


def test_plan_lists_what_the_controllers_need(tmp_path):
    code, issues = plan(tmp_path, PROTECTED)

    assert code == 0
    assert all(key in issues["warning controller-settings"] for key in PROTECTED)


def test_plan_blocks_acls_without_an_authorizer_even_if_the_brokers_show_nothing(tmp_path):
    file = ("--controller-config", controllers(tmp_path, 1, {})[0].config)

    code, issues = plan(tmp_path, None, *file)

    assert (code, set(issues)) == (10, {"blocker authorizer", "warning settings-not-checked"})
    assert plan(tmp_path, None, *file, "--accept", "authorizer.class.name")[0] == 0


def test_plan_compares_a_secret_by_the_brokers_file(tmp_path):
    file = ("--controller-config", controllers(tmp_path, 1, PROTECTED | {TOKENS: "hush2"})[0].config)
    broker = tmp_path / "broker.properties"
    broker.write_text("".join(f"{key}={value}\n" for key, value in (BROKER | PROTECTED).items()))

    assert set(plan(tmp_path, PROTECTED, *file)[1]) == {"warning settings-not-checked"}
    assert "blocker token-secret" in plan(tmp_path, PROTECTED, *file, "--server-properties", broker)[1]


@pytest.mark.parametrize(("second", "is_blocked"), [("zk2:2181", True), ("zk2:2181/kafka", False)])
def test_plan_blocks_controllers_with_different_chroots(tmp_path, second, is_blocked):
    nodes = controllers(tmp_path, 2, PROTECTED | {"zookeeper.connect": "zk1:2181/kafka"})
    nodes[1].config.write_text(nodes[1].config.read_text().replace("zk1:2181/kafka", second))

    _, issues = plan(tmp_path, PROTECTED, *(f"--controller-config={node.config}" for node in nodes))

    assert ("blocker another-cluster" in issues) is is_blocked


async def test_run_copies_nothing_while_any_voter_loses_a_protection_that_is_not_accepted(tmp_path):
    server = FaultyServer(tree_of_brokers_with(PROTECTED | {"num.partitions": "3"}))
    nodes = controllers(tmp_path, 2, PROTECTED | {DELETION: "true"})
    run = ("migrate", "run", "--force", "-o", "json", "--timeout", "60", "--bootstrap", str(nodes[0].address))

    async def are_registered():
        ran = await quorate_async("migrate", "status", *run[3:])
        return ran.json().get("state") == "WAIT_FOR_BROKERS"

    @contextlib.asynccontextmanager
    async def session():
        with contextlib.closing(server.connect()) as connected:
            yield connected

    async with trio.open_nursery() as nursery:
        for node in nodes:
            config, _ = ControllerConfig.load(node.config, {})
            await nursery.start(partial(run_controller, config, stop=trio.Event(), zookeeper=session))
        await until(are_registered)
        refused = await trio.to_thread.run_sync(quorate, *run)
        accepted = await trio.to_thread.run_sync(quorate, *run, "--accept", DELETION)
        nursery.cancel_scope.cancel()

    status = json.loads(refused.out)
    assert (refused.code, status["copied"]) == (1, None)
    assert [one["words"].partition(",")[0] for one in status["blockers"]] == [
        f"{DELETION} is true on Quorate controller {node.id}" for node in nodes
    ]
    assert (accepted.code, json.loads(accepted.out)["state"]) == (0, "DUAL_WRITE")
    assert "num.partitions is 1 on Quorate controller 3000, and 3 on broker" in accepted.err
