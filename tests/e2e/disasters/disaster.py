"""One drawn disaster: the loss, the operator's steps with their mishaps, and the clients' verdict."""

import pathlib
from collections.abc import Sequence
from typing import Final

import attrs
import trio

from tests.e2e.disasters.clients import Clients, Complaint
from tests.e2e.disasters.drawing import THIRD_BROKER, Drawn, OpenTransaction, Runbook, draw
from tests.e2e.disasters.history import BACKUP, History
from tests.e2e.disasters.hosts import LATE, Hosts
from tests.e2e.disasters.mishaps import Manner, Mishap, Slip, Step
from tests.e2e.disasters.runbook import Operator
from tests.e2e.disasters.servers import LEADER, Servers, partition_files
from tests.e2e.drawn_runs import Trial
from tests.e2e.offline.site import java_clients
from tests.rigs import jvms
from tests.rigs.firewall import Firewall

CLIENT_RELEASE: Final = "4.4.0"
_EARLY_COLLECT: Final = Slip(Step.COLLECT, Manner.EARLY)
_WITNESS: Final = pathlib.Path(__file__).with_name("Witness.java")


async def run_disaster(launcher: Sequence[str], firewall: Firewall | None, trial: Trial) -> None:
    drawn = draw(trial.seed)
    witness = jvms.program(_WITNESS, CLIENT_RELEASE, ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"])
    async with Servers(drawn, trial.directory, launcher, firewall) as servers:
        await servers.format_cluster()
        try:
            async with (
                servers.proxies(),
                java_clients([*witness, servers.bootstrap], trial.directory) as process,
                trio.open_nursery() as nursery,
            ):
                await _live(drawn, servers, Clients(process, trial.directory, nursery), trial)
                nursery.cancel_scope.cancel()
        finally:
            trial.faults += servers.crashes()
    await jvms.share_classes(drawn.release, servers.nodes[LATE].files.home)


async def _live(drawn: Drawn, servers: Servers, clients: Clients, trial: Trial) -> None:
    history = History(drawn, servers, clients, trial.say)
    await history.until_backup()
    await history.after_backup()
    await Disaster(drawn, servers, clients, trial).run()
    if drawn.runbook is Runbook.RESTORE_TWICE and not trial.faults:
        await history.between_disasters()
        plain = attrs.evolve(drawn, mishap=None, mishap_before=None, slips=())
        await Disaster(plain, servers, clients, trial).run()


class Disaster:
    def __init__(self, drawn: Drawn, servers: Servers, clients: Clients, trial: Trial) -> None:
        self._drawn, self._servers, self._clients, self._trial = drawn, servers, clients, trial
        self._hosts = Hosts(drawn, servers, clients, trial)
        self._operator = Operator(drawn, servers, clients, trial)
        self._files_of_lost_broker: dict[pathlib.Path, bytes] = {}

    async def run(self) -> None:
        if _EARLY_COLLECT in self._drawn.slips:
            await self._operator.slip(_EARLY_COLLECT)
            await self._clients.create("latest", [self._servers.running_ids])
            await self._clients.produce()
        self._trial.say("disaster")
        self._operator.surviving_controller = await self._hosts.fail()
        try:
            if self._drawn.runbook is Runbook.RESTORE_HELD:
                await self._restore_without_inventories()
            for step in self._drawn.steps:
                await self._take(step)
            await self._clients.await_brokers(self._servers.running_ids)
        except Complaint as complaint:
            self._trial.faults.append(f"judge: {complaint}")
            return  # producers and consumers would only wait as long again
        await self._judge()

    async def _restore_without_inventories(self) -> None:
        servers = self._servers
        controller, broker = servers.voters[0], servers.reachable(servers.brokers)[-1]
        files = partition_files(broker)
        await servers.quorate("storage", "restore", BACKUP, controller.files.config, "--yes")
        await servers.start_nodes([controller.id])
        await broker.start()
        await self._hosts.expect_held_back(broker, files)
        if not await self._operator.check():
            raise Complaint("the check passes while the brokers are held back")
        await controller.crash()

    async def _take(self, step: Step) -> None:
        drawn, operator = self._drawn, self._operator
        for slip in drawn.slips:
            if slip.before is step:
                await operator.slip(slip)
        if step is Step.CHECK:
            await operator.await_new_leaders()
        if drawn.mishap_before is step:
            await self._strike()
        if step is Step.CHECK:
            await self._end_mishap()
            await self._end_silence()
        if step is Step.BROKERS and drawn.mishap is Mishap.SIGTERM:
            await self._expect_handover()
        for slip in drawn.slips:
            if slip.step is step and slip.manner in (Manner.SKIPPED, Manner.INTERRUPTED):
                await operator.slip(slip)
        if not self._is_left_out(step):
            await operator.take(step)
        if step is Step.START:
            await self._hosts.expect_old_controllers_to_stop()
        if step is Step.JOIN and drawn.stops:
            await operator.check()

    def _is_left_out(self, step: Step) -> bool:
        """Logs can be copied at any time, so the operator goes on with copies that were taken too early."""
        slips = self._drawn.slips
        has_copies = _EARLY_COLLECT in slips and not self._drawn.stops
        return Slip(step, Manner.SKIPPED) in slips or (step is Step.COLLECT and has_copies)

    async def _strike(self) -> None:
        servers = self._servers
        self._trial.say(f"mishap: {self._drawn.mishap}")
        match self._drawn.mishap:
            case Mishap.OLD_CONTROLLERS:
                await self._hosts.boot_old_controllers()
            case Mishap.LATE_BROKER | Mishap.CUT_OFF_BROKER | Mishap.REBOOT | Mishap.LATE_REBOOT:
                if servers.voters[0].running:
                    await self._operator.check()
                await self._hosts.bring_back(LATE)
            case Mishap.LOST_BROKER_RETURNS:
                self._files_of_lost_broker = partition_files(servers.lost[THIRD_BROKER])
                await servers.lost[THIRD_BROKER].start()
            case Mishap.SECOND_ATTEMPT:
                await self._operator.await_new_leaders()
                await self._clients.produce_to_pair()
                await self._operator.begin_again(with_new_files=False)
            case Mishap.LEADER_DIES:
                await self._hosts.lose_power(LEADER)
            case Mishap.LEADER_RESTARTS:
                await servers.stop_broker(LEADER)
                await self._hosts.lose_power(LEADER)
            case Mishap.REBOOT_WHILE_ALONE:
                await self._operator.await_new_leaders()
                await self._hosts.lose_unflushed_writes()
                await self._hosts.bring_back(LATE)
            case Mishap.SIGTERM:
                servers.nodes[LEADER].terminate()

    async def _expect_handover(self) -> None:
        """After a graceful shutdown, the other replicas must lead without any help from the operator."""
        servers = self._servers
        await servers.until(lambda: not servers.nodes[LEADER].running, f"broker {LEADER} shuts down")
        self._trial.say(f"broker {LEADER} has shut down")
        await self._clients.await_brokers(servers.running_ids)
        await self._clients.produce()

    async def _end_silence(self) -> None:
        """The ISRs must grow back while the old controllers' hosts are still silent. Those then return empty."""
        if self._drawn.has_silent_hosts:
            await self._operator.await_full_isrs()
            for node in self._servers.voters[1:]:
                self._servers.reconnect(node)

    async def _end_mishap(self) -> None:
        """The new quorum serves by now, so it has had its chance to do harm."""
        match self._drawn.mishap:
            case Mishap.LOST_BROKER_RETURNS:
                await self._hosts.expect_held_back(
                    self._servers.lost[THIRD_BROKER], self._files_of_lost_broker
                )
            case Mishap.LEADER_DIES | Mishap.LEADER_RESTARTS:
                await self._operator.check()
                await self._hosts.bring_back(LEADER)
            case Mishap.LEADER_IS_GIVEN_UP:
                await self._hosts.lose_broker(LEADER)
                await self._operator.give_up(LEADER)

    async def _judge(self) -> None:
        """The clients go on even if the runbook's check fails, so that their verdict does not depend on it."""
        clients, faults = self._clients, self._trial.faults
        self._trial.say("the clients go on")
        try:
            await clients.end_traffic()
            await clients.produce(jobs=4)
            if self._drawn.open_transaction is OpenTransaction.COMMITTED:
                await clients.commit()
            elif self._drawn.open_transaction is OpenTransaction.ABORTED:
                await clients.ask("successor")
            await clients.transact()
        except Complaint as complaint:
            faults.append(f"judge: {complaint}")
        faults += [f"judge: {fault}" for fault in await clients.verdict()]
        promises = clients.promises
        self._trial.say(
            f"judged {len(promises.old)} old and {len(promises.new)} new messages, "
            f"and {len(promises.librdkafka_values)} of librdkafka"
        )
