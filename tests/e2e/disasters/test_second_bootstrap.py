"""All controllers lose their disks and bootstrap again, beside real Kafka brokers (docs/bootstrapping.md).

The bootstrap settings stay on throughout, also during the recovery.
"""

import re
import shutil

import pytest
import trio

from quorate.metadata.protocol import quotas
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.e2e.conftest import needs
from tests.e2e.disasters.servers import BROKER_SETTINGS, METADATA_LOG
from tests.e2e.kafka.cluster import KafkaCluster
from tests.e2e.kafka.messages import everything, produce
from tests.rigs.cluster import Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]

TOPIC, PARTITIONS = "orders", 3
REJECTED = re.compile(r"(?:fetches of broker|Broker) ([\d, ]+) (?:of cluster|gets no metadata)")
REUSED_EPOCH = 5
"""Late enough for `steer_to` to choose its leader, even if the first election needs three rounds."""


class BootstrappedCluster(KafkaCluster):
    """No controller is ever formatted by hand."""

    within_s = 600.0

    def __init__(self, directory, *, size, has_configured_id):
        layout = Layout(
            controller_kind=Kind.QUORATE,
            controllers=size,
            brokers=size,
            first_broker_id=201,
            has_acls=False,
            controller_settings={
                "metadata.max.idle.interval.ms": "5000",
                "broker.session.timeout.ms": "30000",
            },
            broker_settings={**BROKER_SETTINGS, "controller.quorum.retry.backoff.ms": "500"},
        )
        super().__init__(directory, layout)
        self.has_configured_id = has_configured_id
        self.acknowledged = []
        self.reach = ("--bootstrap", self.bootstrap_controllers, "--timeout", "120")

    def settings(self, node):
        settings = super().settings(node)
        if node.kind is Kind.QUORATE:
            voters = (f"{id}@{place.advertised}" for id, place in self.places.items())
            settings["quorate.bootstrap.voters"] = ",".join(voters)
            if self.has_configured_id:
                settings["quorate.bootstrap.cluster.id"] = self.cluster_id
        return settings

    async def start_controllers_on_new_disks(self):
        """Returns the id of the cluster that they bootstrap."""
        for id in self.places.keys() & self.nodes.keys():
            await self.nodes[id].crash()
        for id, place in self.places.items():
            self.nodes[id] = self.new_node(Kind.QUORATE, place)
            await self.nodes[id].start()
        return (await self.quorate("cluster", "id", *self.reach)).strip()

    async def steer_to(self, epoch, leader):
        """Moves the leadership until that voter leads that epoch."""
        while (report := await self.report()).leader_epoch < epoch:
            bystander = next(id for id in self.places if id not in (report.leader_id, leader.id))
            is_last_move = report.leader_epoch == epoch - 1
            await self.try_quorate(
                "quorum", "move-leader", leader.id if is_last_move else bystander, *self.reach
            )
        assert (report.leader_epoch, report.leader_id) == (epoch, leader.id)

    async def bootstrap_again_in_the_same_epoch(self, *, has_same_leader):
        """Leaves the running brokers paused, so that they see none of the earlier elections."""
        for broker in self.brokers:
            if broker.running:
                await broker.pause()
        old = await self.report()
        assert await self.start_controllers_on_new_disks() == self.cluster_id
        leader_id = next(id for id in self.places if (id == old.leader_id) == has_same_leader)
        await self.steer_to(old.leader_epoch, self.nodes[leader_id])

    def resume_brokers(self):
        for broker in self.brokers:
            if broker.is_paused:
                broker.resume()

    async def start_with_messages(self):
        self.cluster_id = await self.start_controllers_on_new_disks()
        if self.has_configured_id and len(self.voters) > 1:
            await self.steer_to(REUSED_EPOCH, self.voters[0])
        for id in self.layout.broker_ids:
            await (await self.add_broker(id)).start()
        await self.ready()
        size = ("--partitions", PARTITIONS, "--replication-factor", len(self.brokers))
        await self.quorate("topics", "create", TOPIC, *size, *self.reach)
        await self.produce()

    async def produce(self, settings=None):
        values = [f"<value-{len(self.acknowledged) + number}>" for number in range(200)]
        await trio.to_thread.run_sync(produce, self.bootstrap, TOPIC, values, settings)
        self.acknowledged += values

    async def grow_log_past(self, offset):
        """Writes one record per batch, as an idle quorum does. A fetch from the middle of a batch would fail anyway."""
        rate = quotas.OpData(key="producer_byte_rate", value=1e6, remove=False)
        users = [quotas.EntityData(entity_type="user", entity_name=f"user-{n}") for n in range(offset + 100)]
        entries = tuple(quotas.AlteredEntry(entity=(user,), ops=(rate,)) for user in users)

        async def has_grown():
            leader = await self.leader()
            for entry in entries:
                await self.ask(leader, quotas.AlterClientQuotasRequest(entries=(entry,)))
            return (await self.report()).high_watermark > offset + 100

        await self.until(has_grown, "the new log is longer")

    async def until_rejected(self, *brokers):
        async def are_reported():
            responses = [await self.ask(voter, DESCRIBE_QUORUM, 10.0) for voter in self.voters]
            text = "\n".join(response.remarks + response.warnings for response in responses if response)
            return all(str(broker.id) in str(REJECTED.findall(text)) for broker in brokers)

        await self.until(are_reported, f"the controllers report {brokers}")

    async def set_quorum_aside(self):
        """Then a service manager starts all controllers too early, which must not bootstrap a third quorum."""
        for voter in self.voters:
            await voter.crash()
        for voter in self.voters:
            await self.quorate("storage", "set-aside", voter.files.config)
        for voter in self.voters:
            await voter.start()
        await self.until(
            lambda: all(voter.has_logged("this controller has .set-aside-1") for voter in self.voters),
            "the controllers veto a bootstrap",
        )
        for voter in self.voters:
            await voter.crash()
            assert not (voter.files.data / "meta.properties").exists()

    async def recover_while_brokers_serve(self):
        copies = [self.directory / f"copy-of-{broker}" for broker in self.brokers]
        for broker, copy in zip(self.brokers, copies, strict=True):
            shutil.copytree(broker.files.data / METADATA_LOG, copy / METADATA_LOG)
            shutil.copy(broker.files.data / "meta.properties", copy)
        first, *others = self.voters
        await self.quorate(
            "storage", "recover", *copies, "--config", first.files.config, "--brokers-running", "--yes"
        )
        await first.start()
        await self.leader()
        for broker in self.brokers:
            await broker.start()
        for voter in others:
            await self.quorate("storage", "join", voter.files.config)
            await voter.start()
        await self.ready()
        await self.until(self._passes_check, "check-recovery passes")

    async def _passes_check(self):
        check = await self.try_quorate("quorum", "check-recovery", *self.reach)
        if "partitions recover" in check.output:
            await self.try_quorate("partitions", "recover", "--yes", *self.reach)
        return check.code == 0

    async def stored_messages(self):
        return sorted(await trio.to_thread.run_sync(everything, self.bootstrap, TOPIC, PARTITIONS))

    def strays(self):
        return [path for broker in self.brokers for path in broker.files.data.glob("*-stray")]


def metadata_log(broker):
    return b"".join(path.read_bytes() for path in sorted((broker.files.data / METADATA_LOG).glob("*.log")))


@pytest.mark.parametrize("has_configured_id", [False, True], ids=["generated", "configured"])
async def test_no_acknowledged_message_is_lost_after_a_second_bootstrap(tmp_path, has_configured_id):
    needs("java")
    async with BootstrappedCluster(tmp_path, size=3, has_configured_id=has_configured_id) as cluster:
        await cluster.start_with_messages()
        running, restarted, late = cluster.brokers
        first_pid = running.pid
        await late.stop(cluster.within_s)
        await cluster.produce()
        old_end = (await cluster.report()).high_watermark

        if has_configured_id:
            await cluster.bootstrap_again_in_the_same_epoch(has_same_leader=True)
            cluster.resume_brokers()
        else:
            assert await cluster.start_controllers_on_new_disks() != cluster.cluster_id
        await cluster.until_rejected(running, restarted)
        # A broker can get a block of producer ids only from its own quorum.
        await cluster.produce({"enable.idempotence": False, "retries": 0})
        await restarted.crash()
        earlier_lines = len(restarted.lines())
        await restarted.start()
        await cluster.grow_log_past(old_end)
        await late.start()
        await cluster.until_rejected(late)
        # Kafka retries after BROKER_NOT_AVAILABLE without logging it.
        error = "still don't know the high water mark" if has_configured_id else "INCONSISTENT_CLUSTER_ID"
        await cluster.until(
            lambda: error in str(restarted.lines()[earlier_lines:]), f"{restarted} is rejected"
        )
        status = await cluster.try_quorate("quorum", "status", *cluster.reach)
        assert ("configured cluster id" if has_configured_id else "bootstrapped again") in status.err

        await restarted.crash()
        await late.crash()
        await cluster.set_quorum_aside()
        await cluster.recover_while_brokers_serve()

        await cluster.produce()
        assert await cluster.stored_messages() == sorted(cluster.acknowledged)
        assert (running.pid, cluster.strays()) == (first_pid, [])
        assert len((await cluster.report()).current_voters) == 3


async def test_a_broker_that_exits_over_another_leader_of_its_epoch_loses_nothing(tmp_path):
    needs("java")
    async with BootstrappedCluster(tmp_path, size=3, has_configured_id=True) as cluster:
        await cluster.start_with_messages()
        await cluster.bootstrap_again_in_the_same_epoch(has_same_leader=False)
        # A running broker asks a random controller. One that starts asks its former leader, which is now a follower.
        broker = cluster.brokers[0]
        await broker.crash()
        log = metadata_log(broker)
        for _ in range(2):
            earlier_lines = len(broker.lines())
            await broker.start()
            with trio.fail_after(cluster.within_s):
                assert await broker.wait() != 0
            assert "which is inconsistent with current leader" in str(broker.lines()[earlier_lines:])
        await broker.crash()  # marks the exit as expected
        assert metadata_log(broker) == log

        await cluster.set_quorum_aside()
        cluster.resume_brokers()
        await cluster.recover_while_brokers_serve()

        await cluster.produce()
        assert await cluster.stored_messages() == sorted(cluster.acknowledged)
        assert cluster.strays() == []


async def test_a_broker_is_refused_after_the_new_log_has_passed_its_own_in_the_same_epoch(tmp_path):
    needs("java")
    async with BootstrappedCluster(tmp_path, size=1, has_configured_id=True) as cluster:
        await cluster.start_with_messages()
        (broker,) = cluster.brokers
        await broker.crash()
        old_end = (await cluster.report()).high_watermark
        await cluster.start_controllers_on_new_disks()
        await cluster.grow_log_past(old_end)
        await broker.start()

        await cluster.until_rejected(broker)
        log = metadata_log(broker)
        assert TOPIC.encode() in log
        assert b"producer_byte_rate" not in log
        assert cluster.strays() == []
