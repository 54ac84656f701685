"""The life of a drawn cluster up to its disaster: topics, the backup, and the events that outdate it."""

from collections.abc import Callable
from typing import Final

import attrs

from tests.e2e.disasters.clients import LEDGER, PAIR, TRAFFIC, Clients
from tests.e2e.disasters.drawing import THIRD_BROKER, Drawn, Event, Outage, Runbook
from tests.e2e.disasters.mishaps import Mishap
from tests.e2e.disasters.servers import Servers

BACKUP: Final = "metadata.backup"
RECREATED: Final = "recreated"
_BOTH_WAYS: Final = ((1, 2), (2, 1))
_ROUNDS_OF_ELECTIONS: Final = 4
"""The leader epoch must rise by more than the restarts of a recovery raise it."""


@attrs.frozen
class History:
    drawn: Drawn
    servers: Servers
    clients: Clients
    say: Callable[[str], None]

    async def until_backup(self) -> None:
        servers = self.servers
        await servers.start_nodes(list(servers.places))
        await self._start(*self.drawn.brokers)
        await self._create_topics()
        if not self.drawn.is_backup_early:
            await self._write()
            await self.clients.consume()
        if not self.drawn.has_current_log:
            self.say("backup")
            (await servers.attempt("snapshot", "save", BACKUP, tries=3)).checked()
        if self.drawn.runbook is Runbook.CONTROLLER_BEHIND:
            await servers.voters[-1].stop()

    async def after_backup(self) -> None:
        await self._write(jobs=3)
        await self._live_through(*self.drawn.events)
        await self.clients.consume()
        await self.clients.await_in_sync()
        if not self.drawn.stops:
            await self.clients.start_librdkafka(self.servers.bootstrap)
        if self.drawn.outage:
            await self._go_on_without(self.drawn.outage)
        await self._leave_work_unfinished()

    async def between_disasters(self) -> None:
        """It uses up the producer ids and leader epochs that a second restore could issue again."""
        await self._live_through(Event.ELECTIONS)
        await self.clients.consume()
        await self._leave_work_unfinished()

    async def _create_topics(self) -> None:
        clients, everywhere = self.clients, self.drawn.brokers
        await clients.create("orders", _BOTH_WAYS)
        await clients.create(TRAFFIC, _BOTH_WAYS)
        await clients.create(LEDGER, [everywhere, everywhere[::-1]])
        await clients.create("moved", [(1,)])
        await clients.create("single", [(1,), (2,)])
        for name in ("deleted", RECREATED, "growing", PAIR):
            await clients.create(name, [(1, 2)])
        if self.drawn.has_unclean_topic:
            await clients.create("unclean", _BOTH_WAYS, "unclean.leader.election.enable=true")
        if self.drawn.has_min_isr_topic:
            await clients.create("guarded", [everywhere], min_isr=2)
        if self.drawn.loses_broker:
            await clients.create("halved", [(THIRD_BROKER, 1), (THIRD_BROKER, 2)])

    async def _start(self, *brokers: int) -> None:
        await self.servers.start_nodes(brokers)
        await self.clients.await_brokers(self.servers.running_ids)

    async def _write(self, *, jobs: int = 1) -> None:
        await self.clients.produce(jobs=jobs)
        await self.clients.transact()

    async def _leave_work_unfinished(self) -> None:
        await self.clients.begin_traffic()
        await self.clients.produce()
        if self.drawn.open_transaction:
            await self.clients.begin()

    async def _go_on_without(self, outage: Outage) -> None:
        self.say(f"broker {outage.broker} goes down")
        await self.servers.stop_broker(outage.broker, kill=outage.is_killed)
        await self.clients.await_brokers(self.servers.running_ids)
        if self.drawn.mishap is Mishap.MISSING_DISK:
            return  # the coordinators' topics may be on that disk, and the judge cannot follow their losses
        await self._write()
        await self._live_through(*outage.events)
        if not self.drawn.loses_broker:  # else the group could get ahead of the surviving replica
            await self.clients.consume()

    async def _live_through(self, *events: Event) -> None:
        for event in events:
            self.say(event)
            await self._cause(event)
            await self._write()

    async def _cause(self, event: Event) -> None:
        clients = self.clients
        live = min(self.servers.running_ids)
        match event:
            case Event.RESTART:
                await self.servers.stop_broker(2)
                await self._start(2)
            case Event.ELECTIONS:
                for replicas in _BOTH_WAYS * _ROUNDS_OF_ELECTIONS:
                    await clients.reassign("orders", 1, replicas)
            case Event.REASSIGNMENT:
                await clients.reassign("moved", 0, (2,))
            case Event.OTHER_LOG_DIR:
                await clients.ask("move", "single-0", 1)
            case Event.ADDED_BROKER:
                await self.servers.add_broker(THIRD_BROKER)
                await self._start(THIRD_BROKER)
                await clients.reassign("orders", 0, (THIRD_BROKER,))
            case Event.NEW_TOPIC:
                await clients.create("archive", _BOTH_WAYS, "retention.ms=-1")
            case Event.DELETED_TOPIC:
                await clients.delete("deleted")
            case Event.RECREATED_TOPIC:
                await clients.delete(RECREATED)
                await clients.create(RECREATED, _BOTH_WAYS)
            case Event.ADDED_PARTITIONS:
                for replicas in _BOTH_WAYS:
                    await clients.add_partition("growing", replicas)
            case Event.REASSIGNMENT_FROM_STALE:
                await clients.reassign("orders", 1, (live,))
            case Event.REASSIGNMENT_TO_STALE:
                index = clients.topics["single"].replicas.index((live,))
                await clients.ask("begin-reassignment", f"single-{index}", _other(live))


def _other(broker: int) -> int:
    return 2 if broker == 1 else 1
