"""Real clusters leave ZooKeeper, and return. Clients see the same before and after."""

import json
import pathlib
import random

import pytest
import trio
from kazoo.exceptions import NoAuthError

from quorate.metadata.command_errors import Refused
from quorate.network.ports import LOOPBACK, HeldPorts
from tests.e2e.conftest import needs
from tests.e2e.offline import steps
from tests.e2e.offline.site import PASSWORD, Site, new_site
from tests.rigs.jvms import JAVA_17, release

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_FULL = pytest.mark.full
_ORDERS = 2000
_READ_FIRST = 700
_QUOTA = "quota {user=alice} {producer_byte_rate=1048576.0}"


@pytest.fixture(autouse=True)
def programs() -> None:
    needs("java")
    needs("mvn")


async def stopped(site: Site, *, kill: bool = False) -> tuple[list[str], list[str]]:
    """Fills the old cluster and stops its brokers. Returns the clients' last view, and what the group has read."""
    await site.fill()
    read = await site.ask("consume", _READ_FIRST)
    before = await site.view()
    assert (count(before, "read_uncommitted orders"), count(before, "read_uncommitted format")) == (
        _ORDERS,
        400,
    )
    assert (count(before, "read_uncommitted ledger"), count(before, "read_committed ledger")) == (200, 100)
    assert "group copier orders-0 7 copied" in before
    assert count(before, "read_uncommitted archive") == 100
    assert {"broker 2 log.retention.ms=-1", "broker 2 num.replica.fetchers=4"} <= set(before)
    assert before[-5:] == [
        "alice sees [format-v0, format-v1, orders]",
        "token sees [format-v0, format-v1, orders]",
        "stranger is rejected",
        "current sees [format-v0, format-v1, orders]",
        "revoked is rejected",
    ]
    await site.stop_brokers(kill=kill)
    return before, read


def count(view: list[str], what: str) -> int:
    return sum(int(line.split()[3]) for line in view if line.startswith(f"messages {what}"))


async def check_view(site: Site, before: list[str]) -> None:
    """Only a config that `convert` named may be gone."""
    after, notices = await site.view(), steps.announced(site).splitlines()
    assert _QUOTA in after
    if site.old.is_before(2, 6):  # it does not describe quotas
        after.remove(_QUOTA)

    def is_announced(line: str) -> bool:
        kind, topic, setting, *_ = line.split()
        return kind == "config" and any(topic in one and setting.partition("=")[0] in one for one in notices)

    assert after == [line for line in before if line in after or not is_announced(line)]


async def check_clients_go_on(site: Site, read: list[str], orders: int = _ORDERS) -> None:
    """New producers are not taken for old ones, the group reads each order once, and the open transaction ends."""
    await site.ask("write", "orders", 100)
    read = read + await site.ask("consume", orders + 100 - len(read))
    assert len(set(read)) == orders + 100
    await site.ask("finish")
    view = await site.ask("show")
    assert (count(view, "read_uncommitted orders"), count(view, "read_committed ledger")) == (
        orders + 100,
        150,
    )


@pytest.mark.parametrize(
    ("version", "stop", "variant"),
    [
        ("2.8.2", "clean", "plain"),
        pytest.param("2.8.2", "killed", "plain", marks=_FULL),
        pytest.param("2.0.1", "clean", "plain", marks=_FULL),
        pytest.param("2.0.1", "killed", "plain", marks=_FULL),
        pytest.param("3.9.2", "clean", "plain", marks=_FULL),
        pytest.param("3.9.2", "killed", "plain", marks=_FULL),
        pytest.param("2.8.2", "clean", "tls", marks=_FULL),
        pytest.param("2.8.2", "killed", "kafkas-controllers", marks=_FULL),
    ],
)
async def test_move_to_4_4_keeps_what_clients_see(
    tmp_path: pathlib.Path, version: str, stop: str, variant: str
) -> None:
    if variant == "tls":
        needs(JAVA_17)
    controllers_of = "kafka" if variant == "kafkas-controllers" else "quorate"
    async with new_site(tmp_path, version, random.Random(), tls=variant == "tls") as site:
        before, read = await stopped(site, kill=stop == "killed")
        voters = await steps.convert_and_prepare(site, "4.4.0", controllers_of)
        await site.cluster.kill([site.cluster.zookeeper])
        checks = await steps.start(site, "4.4.0", voters, controllers_of)
        await check_view(site, before)
        assert {checks[about]["outcome"] for about in ("start offsets", "listeners", "authorization")} == {
            "passed"
        }
        assert checks["controller configs"]["compared"]
        assert await site.ask("delete-as-alice", PASSWORD, "orders") == ["denied"]
        await check_clients_go_on(site, read)
        if variant == "plain":
            await check_lasting_guards(site)


async def check_lasting_guards(site: Site) -> None:
    """Broker 2 gets a number of fetchers that it rejects. Only a controller stores that without asking it."""
    login = f"--command-config {site.admin_config.name} --timeout 120"
    at_brokers = f"--bootstrap {site.cluster.bootstrap} {login}"
    at_controller = f"--bootstrap {site.cluster.controllers[0].address} {login}"
    await site.quorate(f"configs alter --broker 2 --add-config num.replica.fetchers=64 {at_controller}")
    await site.quorate(f"topics create --topic single --replica-assignment 1 {at_brokers}")
    rejected = "broker 2 has rejected its dynamic configs: num.replica.fetchers is 4 instead of 64"
    status = ""
    with trio.fail_after(300):
        while rejected not in status:  # the broker may not have the change yet
            try:
                await site.quorate(f"quorum status {at_brokers}")
            except Refused as error:
                status = error.text()
    assert "broker 1 has rejected" not in status
    assert "brokers 1, 2 still delay compaction" in status

    plan = {"version": 1, "partitions": [{"topic": "single", "partition": 0, "replicas": [1, 2]}]}
    (site.directory / "plan.json").write_text(json.dumps(plan))
    execute = f"partitions reassign execute --reassignment-json-file plan.json {at_controller}"
    with pytest.raises(Refused) as refused:
        await site.quorate(execute)
    assert rejected in refused.value.text()
    assert '"replicas":[1]' in await site.quorate(execute, "--allow-rejected-configs")


@_FULL
async def test_revert_before_the_first_start_restores_every_byte(tmp_path: pathlib.Path) -> None:
    async with new_site(tmp_path, "2.0.1", random.Random()) as site:
        before, read = await stopped(site)
        disks = site.disks()
        await steps.convert_and_prepare(site, "4.4.0")
        assert site.disks() != disks
        await steps.revert(site)
        assert site.disks() == disks
        await site.cluster.start_kafka(site.old, site.cluster.brokers)
        assert await site.view() == before
        await site.ask("create", "later")  # needs a controller
        await check_clients_go_on(site, read)


@_FULL
async def test_revert_after_a_start_on_3_9_keeps_new_messages_and_offsets(tmp_path: pathlib.Path) -> None:
    async with new_site(tmp_path, "2.8.2", random.Random()) as site:
        await there_and_back(site, *await stopped(site))


@_FULL
async def test_keys_that_3_9_ignored_affect_neither_the_migration_nor_its_rollback(
    tmp_path: pathlib.Path,
) -> None:
    with HeldPorts() as ports:
        dead = str(ports.reserve(random.Random()))
        async with new_site(tmp_path, "3.9.2", random.Random()) as site:
            site.leftovers = {"advertised.host.name": LOOPBACK, "port": dead, "quota.producer.default": "1"}
            cluster = site.cluster
            before, read = await stopped(site)
            plan = f"migrate plan --to 4.4 --zookeeper {cluster.zookeeper.address} --server-properties"
            with pytest.raises(Refused) as refused:
                await site.quorate(plan, cluster.brokers[0].config)
            assert "release-unknown" in refused.value.text()
            assert "keys-ignored" in await site.quorate(plan, cluster.brokers[0].config, "--from 3.9.2")

            voters = await steps.convert_and_prepare(site, "4.4.0", options="--from 3.9.2")
            checks = await steps.start(site, "4.4.0", voters)
            assert checks["listeners"]["outcome"] == "passed"
            await check_view(site, before)
            await site.ask("write", "orders", 500)

            await cluster.stop(cluster.brokers)
            await steps.save_backup(site, "last.backup")
            await cluster.stop(cluster.controllers)
            await steps.revert(site, "--backup last.backup", to="3.9.2")
            await cluster.start_kafka(site.old, cluster.brokers)
            assert count(await site.view(), "read_uncommitted orders") == _ORDERS + 500
            await check_clients_go_on(site, read, orders=_ORDERS + 500)


@_FULL
async def test_a_cluster_with_protected_znodes_needs_the_login_and_stays_protected(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with new_site(tmp_path, "2.8.2", random.Random()) as site:
        monkeypatch.setenv("JAVA_TOOL_OPTIONS", site.protect_znodes())
        before, read = await stopped(site)
        zookeeper = f"--zookeeper {site.cluster.zookeeper.address}"
        with pytest.raises(Refused) as refused:
            await site.quorate(f"migrate plan --to 3.9 {zookeeper}")
        assert "--zookeeper-config" in refused.value.text()

        await there_and_back(site, before, read)

        with site.anonymous_client() as client:
            state = "/brokers/topics/later/partitions/0/state"  # `revert` has created it
            assert b'"leader"' in client.get(state)[0]
            with pytest.raises(NoAuthError):
                client.set(state, b"")
            for secret in ("/config/users/alice", "/config/brokers/1", "/delegation_token/tokens"):
                with pytest.raises(NoAuthError):
                    client.get(secret)


@_FULL
async def test_repair_on_each_host_brings_back_what_an_early_start_has_cut(tmp_path: pathlib.Path) -> None:
    async with new_site(tmp_path, "2.4.1", random.Random()) as site:  # its replicas have no topic ids
        before, read = await stopped(site, kill=True)  # both stay in sync, so the first to start leads
        cluster, new = site.cluster, release("4.4.0")
        early, other = cluster.brokers
        voters = await steps.convert_and_prepare(site, "4.4.0")
        new_config = early.config.with_suffix(".kraft.properties")
        settings = new_config.read_bytes()
        await site.quorate("migrate offline revert", early.config)
        new_config.write_bytes(settings)
        await steps.start_controllers(site, "4.4.0", voters, "quorate")
        for broker in (early, other):
            await cluster.start_kafka(new, [broker], kraft=True)
        await site.ask("brokers", 2)
        await site.ask("in-sync")
        with pytest.raises(Refused):
            await steps.verify(site)
        await cluster.stop(cluster.brokers)

        repair = f"migrate offline repair --manifest {steps.MANIFEST} --exchange exchange"
        for broker in (other, early):
            with pytest.raises(Refused) as refused:
                await site.quorate(repair, broker.config)
            assert "The repair is not finished" in refused.value.text()
        assert "exchange/broker-1/orders-" in await site.quorate(repair, other.config)

        new_config.unlink()
        await steps.prepare(site, early)
        await cluster.start_kafka(new, cluster.brokers, kraft=True)
        await steps.verify(site)
        await check_view(site, before)
        await check_clients_go_on(site, read)


async def there_and_back(site: Site, before: list[str], read: list[str]) -> None:
    cluster = site.cluster
    voters = await steps.convert_and_prepare(site, "3.9.2")
    await steps.start(site, "3.9.2", voters)
    await check_view(site, before)
    await site.ask("create", "later")
    await site.ask("write", "later", 50)
    await site.ask("write", "orders", 500)
    read = read + await site.ask("consume", 600)
    between = await site.view()
    assert (count(between, "read_uncommitted later"), count(between, "read_uncommitted orders")) == (50, 2500)

    await cluster.stop(cluster.brokers)
    await steps.save_backup(site, "last.backup")
    await cluster.stop(cluster.controllers)
    with pytest.raises(Refused) as refused:
        await steps.revert(site)
    assert "already-started" in refused.value.text()
    await steps.revert(site, "--backup last.backup")
    await cluster.start_kafka(site.old, cluster.brokers)
    back, dropped = await site.view(), [line for line in before if "message.format.version" in line]
    assert (len(dropped), sorted(back)) == (2, sorted([*between, *dropped]))
    await check_clients_go_on(site, read, orders=2500)
