"""One drawn disaster: the loss, the steps of docs/recovery.md, and the clients' verdict."""

import pathlib
from collections.abc import Sequence
from typing import Final

import attrs

from tests.e2e.disasters.clients import Clients, Complaint
from tests.e2e.disasters.drawing import THIRD_BROKER, Drawn, Event, OpenTransaction, Runbook, draw
from tests.e2e.disasters.history import BACKUP, RECREATED, History
from tests.e2e.disasters.servers import METADATA_LOG, Servers
from tests.e2e.drawn_runs import Trial
from tests.e2e.offline.site import java_clients
from tests.rigs import jvms
from tests.rigs.commands import Ran

_REJECTED: Final = "Unable to register"
"""Kafka's brokers log this for each registration that fails."""
_REJECTIONS: Final = 5
_WITNESS: Final = pathlib.Path(__file__).with_name("Witness.java")


async def run_disaster(launcher: Sequence[str], trial: Trial) -> None:
    drawn = draw(trial.seed)
    witness = jvms.program(_WITNESS, "4.4.0", ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"])
    async with Servers(drawn, trial.directory, launcher) as servers:
        await servers.format_cluster()
        try:
            async with java_clients([*witness, servers.bootstrap], trial.directory) as process:
                await Disaster(drawn, servers, Clients(process, trial.directory), trial).run()
        finally:
            trial.faults += servers.crashes()


@attrs.define
class Disaster:
    drawn: Drawn
    servers: Servers
    clients: Clients
    trial: Trial
    _round: int = 1
    _inventories: list[str] = attrs.field(factory=list)
    """The options that name the inventories of this round."""

    async def run(self) -> None:
        history = History(self.drawn, self.servers, self.clients, self.trial.say)
        await history.until_backup()
        await history.after_backup()
        await self._lose_and_recover()
        if self.drawn.runbook is Runbook.RESTORE_TWICE and not self.trial.faults:
            self._round += 1
            await history.between_disasters()
            await self._lose_and_recover()

    async def _lose_and_recover(self) -> None:
        self.trial.say("disaster")
        controller_dirs = await self._stop_everything()
        self._note_surviving_messages()
        await jvms.share_classes(self.drawn.release, self.servers.nodes[1].files.home)
        self.trial.say(self.drawn.runbook)
        match self.drawn.runbook:
            case Runbook.BROKERS_LOGS | Runbook.BROKERS_LOGS_COMPARED:
                await self._recover([broker.files.data for broker in self.servers.brokers])
            case Runbook.CONTROLLER_BEHIND:
                await self._recover(controller_dirs[-1:])
            case Runbook.RESTORE | Runbook.RESTORE_TWICE:
                await self._restore()
            case Runbook.RESTORE_HELD:
                await self._restore_without_inventories()
                await self._restore()
        await self.servers.start_quorum()
        await self._expect_unfinished("before the brokers have started")
        await self._start_brokers()
        self.trial.say("the clients go on")
        await self._judge()

    # The loss

    async def _stop_everything(self) -> list[pathlib.Path]:
        """Returns where the controllers' directories were moved."""
        self.trial.faults += self.servers.crashes()
        await self.servers.crash_all()
        return [self.servers.move_aside(one.files.data) for one in self.servers.voters]

    def _note_surviving_messages(self) -> None:
        servers, promises = self.servers, self.clients.promises
        missing = promises.survive(servers.values_on_disks())
        assert not missing, (
            f"acknowledged messages were on no disk before the disaster: {sorted(missing)[:5]}"
        )
        if self.drawn.loses_broker and self._round == 1:
            servers.move_aside(servers.nodes.pop(THIRD_BROKER).files.home)
            gone = promises.survive(servers.values_on_disks())
            self.trial.say(f"{len(gone)} messages were only on the lost broker")

    # The runbook

    @property
    def _config(self) -> pathlib.Path:
        return self.servers.voters[0].files.config

    async def _recover(self, directories: Sequence[pathlib.Path]) -> None:
        options = [] if self.drawn.runbook is Runbook.BROKERS_LOGS else await self._inspect_brokers()
        await self.servers.quorate(
            "storage", "recover", *directories, "--config", self._config, *options, "--yes"
        )
        self._move_brokers_metadata_aside()

    async def _restore(self) -> None:
        # The brokers' copies go first: a backup is for the case that none of them is usable.
        self._move_brokers_metadata_aside()
        options = await self._inspect_brokers()
        await self.servers.quorate("storage", "restore", BACKUP, self._config, *options, "--yes")

    async def _restore_without_inventories(self) -> None:
        """A broker that is started must be held back, and must leave its replicas as they are."""
        servers = self.servers
        before = servers.partition_files()
        await servers.quorate("storage", "restore", BACKUP, self._config, "--yes")
        self._move_brokers_metadata_aside()
        await servers.start_quorum()
        broker = servers.brokers[-1]
        await broker.start()
        earlier_lines = len(broker.lines())

        async def is_rejected() -> bool:
            assert not await broker.listens(), f"{broker.name} serves after a restore without inventories"
            return sum(_REJECTED in line for line in broker.lines()[earlier_lines:]) >= _REJECTIONS

        await servers.until(is_rejected, f"{broker} tries to register")
        await self._expect_unfinished("while the brokers are held back")
        await self._stop_everything()
        changed = {str(path) for path, _ in before.items() ^ servers.partition_files().items()}
        assert not changed, f"a broker that was held back has changed {sorted(changed)}"

    async def _inspect_brokers(self) -> list[str]:
        """Returns the options that tell `recover` or `restore` about the brokers' disks."""
        self._inventories = []
        for broker in self.servers.brokers:
            inventory = f"{broker}-after-disaster-{self._round}.json"
            await self.servers.quorate("storage", "inspect", broker.files.config, "--out", inventory)
            self._inventories += ["--inventory", inventory]
        options = list(self._inventories)
        if self.drawn.loses_broker:
            options += ["--lost-broker", str(THIRD_BROKER)]
        if self.drawn.outage and Event.RECREATED_TOPIC in self.drawn.outage.events:
            options += ["--topic-id", f"{RECREATED}={self.clients.topics[RECREATED].id}"]
        return options

    def _move_brokers_metadata_aside(self) -> None:
        for broker in self.servers.brokers:
            copy = broker.files.data / METADATA_LOG
            if copy.exists():
                self.servers.move_aside(copy)

    async def _start_brokers(self) -> None:
        outage = self.drawn.outage
        stale = [outage.broker] if outage else []
        others = [broker.id for broker in self.servers.brokers if broker.id not in stale]
        for brokers in (stale, others) if outage and outage.starts_first else (others, stale):
            await self.servers.start_nodes(brokers)

    async def _check(self, *, tries: int) -> Ran:
        return await self.servers.attempt("quorum", "check-recovery", *self._inventories, tries=tries)

    async def _expect_unfinished(self, when: str) -> None:
        check = await self._check(tries=1)
        if check.code == 0:
            self.trial.faults.append(f"the check passes {when}:\n{check.transcript}")

    # The verdict

    async def _judge(self) -> None:
        """The clients go on even if the runbook's check fails, so that their verdict does not depend on it."""
        clients, faults = self.clients, self.trial.faults
        try:
            await clients.await_brokers(self.servers.running_ids)
        except Complaint as complaint:
            faults.append(f"judge: {complaint}")
            return  # producers and consumers would only wait as long again
        check = await self._check(tries=4)
        if check.code != 0:
            faults.append(f"the check fails after the last step:\n{check.transcript}")
        try:
            await clients.produce(jobs=4)
            if self.drawn.open_transaction is OpenTransaction.COMMITTED:
                await clients.commit()
            elif self.drawn.open_transaction is OpenTransaction.ABORTED:
                await clients.ask("successor")
            await clients.transact()
        except Complaint as complaint:
            faults.append(f"judge: {complaint}")
        faults += [f"judge: {fault}" for fault in await clients.verdict()]
        self.trial.say(f"judged {len(clients.promises.old)} old and {len(clients.promises.new)} new messages")
