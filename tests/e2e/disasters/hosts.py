"""The hosts of a drawn cluster: what the disaster takes from them, and how they come back unasked."""

import pathlib
import shutil
from typing import Final

import attrs
import trio

from tests.e2e.disasters.clients import PAIR, Clients, Complaint
from tests.e2e.disasters.drawing import THIRD_BROKER, Drawn, Runbook
from tests.e2e.disasters.mishaps import LATE_BROKERS, LOST_CHANGES, REBOOTS, Mishap
from tests.e2e.disasters.page_cache import drop_unflushed, segment_sizes
from tests.e2e.disasters.servers import LEADER, METADATA_LOG, Servers, partition_files, values_on
from tests.e2e.drawn_runs import Trial
from tests.rigs.nodes import Node
from tests.rigs.waiting import until

LATE: Final = 2
"""The broker that is late, that reboots, or whose disk does not mount."""
_REJECTED: Final = "Unable to register"
"""Kafka's brokers log this for each registration that fails."""
_REJECTIONS: Final = 3
_SUCCESSOR_IS_MET_S: Final = 60.0


@attrs.define
class Hosts:
    drawn: Drawn
    servers: Servers
    clients: Clients
    trial: Trial
    _flushed_sizes: dict[pathlib.Path, int] = attrs.field(factory=dict)

    # The loss

    async def fail(self) -> pathlib.Path:
        """Returns a copy of the last controller's directory."""
        mishap, servers = self.drawn.mishap, self.servers
        if self.drawn.has_silent_hosts:
            await self._connect_brokers_to_doomed_controller()
        if mishap in REBOOTS:
            await self.clients.reassign(PAIR, 0, (LATE, LEADER))
            self._flushed_sizes = segment_sizes(servers.nodes[LATE].files.home)
            await self.clients.produce()
        if mishap in LOST_CHANGES:
            await self._shrink_isr_unseen()
        self.clients.promises.note_disaster()
        surviving = await self._lose_controllers()
        if mishap is Mishap.CUT_OFF_BROKER:
            await servers.nodes[LATE].pause()
            servers.unreachable.add(LATE)
        elif mishap in LATE_BROKERS:
            await self.lose_power(LATE)
        elif mishap in (Mishap.REBOOT, Mishap.LATE_REBOOT):
            await self.lose_unflushed_writes()
        elif mishap is Mishap.LEADER_IS_GIVEN_UP:
            await self.lose_power(LEADER)
        elif mishap is Mishap.MISSING_DISK:
            await self._lose_second_disk(servers.nodes[LATE])
        elif self.drawn.loses_broker:
            await self.lose_broker(THIRD_BROKER)
        if self.drawn.runbook in (Runbook.RESTORE_HELD, Runbook.RESTORE_TWICE):
            for broker in servers.reachable(servers.brokers):
                await broker.crash()
                servers.move_aside(broker.files.data / METADATA_LOG)
        return surviving

    async def _connect_brokers_to_doomed_controller(self) -> None:
        """Opens each broker's connection for AlterPartition, to a controller whose host will be silent."""
        servers, survivor = self.servers, self.servers.voters[0]
        while await servers.leader() is survivor:
            await survivor.stop()
            await servers.leader()
            await servers.start_nodes([survivor.id])
        await self.clients.create("expanded", [(1,), (2,)])
        await self.clients.reassign("expanded", 0, (1, 2))
        await self.clients.reassign("expanded", 1, (2, 1))

    async def _shrink_isr_unseen(self) -> None:
        """The controllers confirm that the leader is alone in its ISR, but no broker fetches that record."""
        servers, promises = self.servers, self.clients.promises
        await self.clients.reassign(PAIR, 0, (LEADER, LATE))
        earlier = set(promises.new)
        servers.cut_off_fetchers()
        await self.clients.produce_to_pair()
        (message,) = promises.new - earlier
        assert message.value not in values_on(servers.nodes[LATE]), "the follower was not cut off"

    async def _lose_controllers(self) -> pathlib.Path:
        servers = self.servers
        self.trial.faults += servers.crashes()
        keep_disks = servers.voters[1:] if self.drawn.mishap is Mishap.OLD_CONTROLLERS else []
        for node in servers.voters[1:] if self.drawn.has_silent_hosts else keep_disks:
            servers.disconnect(node)
        for node in servers.voters:
            node.kill()
        for node in servers.voters:
            await node.wait()
        servers.remove_voters_proxies()
        servers.superseded.update(servers.places)
        copy = shutil.copytree(servers.voters[-1].files.data, servers.directory / "last-controller")
        for node in servers.voters:
            if node not in keep_disks:
                servers.move_aside(node.files.data)
        return servers.move_aside(copy)

    async def lose_power(self, id: int) -> None:
        self.servers.disconnect(self.servers.nodes[id])
        await self.servers.nodes[id].crash()
        self.servers.reconnect_fetchers()

    async def lose_unflushed_writes(self) -> None:
        await self.lose_power(LATE)
        other_homes = [broker.files.home for broker in self.servers.brokers if broker.id != LATE]
        truncated = drop_unflushed(self._flushed_sizes, other_homes)
        assert f"{PAIR}-0" in truncated, "the leader has lost no acknowledged message"
        self.trial.say(f"broker {LATE} has lost the ends of {', '.join(truncated)}")

    async def lose_broker(self, id: int) -> None:
        broker = self.servers.lost[id] = self.servers.nodes.pop(id)
        await broker.crash()
        self._note_destroyed(broker, values_on(broker))

    async def _lose_second_disk(self, broker: Node) -> None:
        await broker.crash()
        held = values_on(broker)
        self.servers.move_aside(broker.files.home / "data-1")
        self._note_destroyed(broker, held)

    def _note_destroyed(self, broker: Node, held: set[str]) -> None:
        destroyed = held - values_on(*self.servers.brokers)
        self.clients.promises.note_destroyed(
            destroyed, broker=None if self.drawn.has_current_log else broker.id
        )
        self.trial.say(f"{len(destroyed)} messages were only on the lost disks")

    # The return

    async def bring_back(self, id: int) -> None:
        node = self.servers.nodes[id]
        self.servers.reconnect(node)
        if node.is_paused:
            node.resume()
        else:
            await node.start()
            await self.servers.until_it_runs(node)

    async def boot_old_controllers(self) -> None:
        """While they have no successor, they are the quorum, and running brokers follow them."""
        servers = self.servers
        for node in servers.voters[1:]:
            servers.reconnect(node)
            await node.start()
        if servers.voters[0].running:
            await self.expect_old_controllers_to_stop()
            return
        await servers.leader()
        if not self.drawn.stops:
            await self.clients.create("meanwhile", [servers.running_ids])
            await self.clients.produce()

    async def expect_old_controllers_to_stop(self) -> None:
        old = [self.servers.nodes[id] for id in self.servers.superseded]
        with trio.move_on_after(_SUCCESSOR_IS_MET_S):
            await until(
                lambda: not any(node.running for node in old), within_s=self.servers.within_s, every_s=0.2
            )
            return
        leaders = [node for node in old if await self.servers.report_of(node)]
        raise Complaint(f"old controllers run beside their successor, and their leaders are {leaders}")

    async def expect_held_back(self, broker: Node, files: dict[pathlib.Path, bytes]) -> None:
        """A broker that was started must not serve, and must have left the `files` of its replicas as they were."""
        earlier_lines = len(broker.lines())

        async def is_rejected() -> bool:
            if await broker.listens():
                raise Complaint(f"{broker} serves, although it must be held back")
            return sum(_REJECTED in line for line in broker.lines()[earlier_lines:]) >= _REJECTIONS

        await self.servers.until(is_rejected, f"{broker} tries to register")
        if changed := {str(path) for path, _ in files.items() ^ partition_files(broker).items()}:
            raise Complaint(f"a broker that was held back has changed {sorted(changed)}")
