"""The operator: takes the steps of docs/recovery.md, and does what a refusal or the check asks for."""

import contextlib
import pathlib
import re
import shlex
import shutil
import signal
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import attrs
import trio

from tests.e2e.disasters import interrupted
from tests.e2e.disasters.clients import Clients, Complaint
from tests.e2e.disasters.drawing import Drawn, Event, Runbook
from tests.e2e.disasters.history import BACKUP, RECREATED
from tests.e2e.disasters.mishaps import Manner, Mishap, Slip, Step
from tests.e2e.disasters.servers import METADATA_LOG, Servers
from tests.e2e.drawn_runs import Trial
from tests.rigs.commands import Ran, quorate_async
from tests.rigs.nodes import Node
from tests.rigs.waiting import until

_REFUSAL_CODES: Final = (1, 2, 3)
_REMEDIES: Final = 4
"""So many refusals of one command are mended, and so many times the operator begins again."""
_CHECK_EVERY_S: Final = 10.0
_GUESSED_EPOCH: Final = 1
_RAISED_EPOCHS: Final = 10_000
"""No history comes near this leader epoch, and every recovery exceeds it."""

# What the operator looks for in a refusal, and in a problem of the check.
_NODE_RUNS: Final = re.compile(r"is running|in use|still runs")
_DISK_IS_MISSING: Final = re.compile(r"log\.dirs")
_VOTERS_RUN: Final = re.compile(r"voter of this cluster")
_NEEDS_FILES: Final = re.compile(r"is outdated|--absent-broker|were not compared")
_RECOVER_AGAIN: Final = re.compile(r"is ahead: |is blocked, ")
_NO_LEADER: Final = re.compile(r"There is no leader for")
_HAS_OLD_LOG: Final = re.compile(r"Broker (\d+) gets no metadata")


class Refusal(Exception):
    """A command has refused, or was killed."""

    def __init__(self, ran: Ran) -> None:
        super().__init__(ran.transcript)
        self._text = " ".join(ran.output.split())

    def says(self, pattern: re.Pattern[str]) -> bool:
        return pattern.search(self._text) is not None


@attrs.define
class Operator:
    """Knows which hosts respond and what the commands print, and nothing else of the disaster."""

    drawn: Drawn
    servers: Servers
    clients: Clients
    trial: Trial
    surviving_controller: pathlib.Path | None = None
    """A copy of its directory."""
    _inventories: dict[int, pathlib.Path] = attrs.field(factory=dict)
    _logs: dict[int, pathlib.Path] = attrs.field(factory=dict)
    _epoch: int = _GUESSED_EPOCH
    _attempt: int = 1
    _advised_commands: Sequence[str] = ()
    """The command lines that the last `check-recovery` has printed."""
    _slip: Slip | None = None
    """While the operator slips, no refusal is mended."""

    async def take(self, step: Step) -> None:
        self.trial.say(step)
        servers = self.servers
        match step:
            case Step.STOP:
                for broker in servers.reachable(servers.brokers):
                    await broker.crash()
            case Step.COLLECT:
                await self._collect(servers.reachable(servers.brokers))
            case Step.CREATE:
                await self._create()
            case Step.SET_ASIDE:
                for broker in self._stopped_brokers():
                    await self._set_aside(broker)
            case Step.START:
                servers.superseded.discard(servers.voters[0].id)
                await servers.start_nodes([servers.voters[0].id])
            case Step.JOIN:
                await self._join(servers.reachable(servers.voters[1:]))
            case Step.FIRST_BROKER:
                await self._start_brokers(self._first_brokers())
            case Step.BROKERS:
                await self._start_brokers(servers.reachable(servers.brokers))
            case Step.CHECK:
                await self._finish()

    async def slip(self, slip: Slip) -> None:
        """Takes a step in the wrong way or at the wrong time. Its command may refuse."""
        self.trial.say(f"slip: {slip.text()}")
        brokers = self.servers.reachable(self.servers.brokers)
        if slip.manner is Manner.SKIPPED:
            if slip.step is Step.COLLECT:
                await self._collect(brokers[1:])
            return
        self._slip = slip
        try:
            await self.take(slip.step)
        except Refusal:
            self.trial.say("the command has not finished")
        self._slip = None
        if slip.step is Step.START:
            await self.servers.leader()
            await self.servers.voters[0].crash()

    async def begin_again(self, *, with_new_files: bool) -> None:
        """Stops the new controllers, and takes all steps before the check."""
        self._attempt += 1
        self.trial.say(f"attempt {self._attempt}")
        if self._attempt > _REMEDIES:
            raise Complaint(f"the recovery is not done after {_REMEDIES} attempts")
        for node in self.servers.reachable(self.servers.voters):
            await node.crash()
        self.servers.superseded.update(self.servers.places)
        for step in self.drawn.steps[:-1]:
            if with_new_files or step is not Step.COLLECT:
                await self.take(step)

    # Commands

    async def _run(self, *words: object) -> Ran:
        servers = self.servers
        flush = self._slip.flush if self._slip else 0
        launcher = interrupted.launcher(flush) if flush else servers.quorate_launcher
        ran = await quorate_async(*words, launcher=launcher, cwd=servers.directory)
        ran.noted_in(servers.directory)
        if ran.code in (*_REFUSAL_CODES, -signal.SIGKILL) and "Traceback" not in ran.err:
            raise Refusal(ran)
        assert not flush, f"the command has fewer than {flush} flushes:\n{ran.transcript}"
        return ran.checked()

    async def _insist(self, command: Callable[[], Awaitable[Ran]], node: Node) -> Ran:
        """Runs a command on the host of a node, and mends what it refuses for."""
        for _ in range(0 if self._slip else _REMEDIES):
            try:
                return await command()
            except Refusal as refusal:
                await self._mend(refusal, node)
        return await command()

    async def _mend(self, refusal: Refusal, node: Node) -> None:
        if refusal.says(_VOTERS_RUN):
            for voter in self.servers.voters:
                await voter.crash()
        elif refusal.says(_NEEDS_FILES):
            await self.take(Step.COLLECT)
        elif refusal.says(_NODE_RUNS):
            await node.crash()
        elif refusal.says(_DISK_IS_MISSING):
            node.override({"log.dirs": str(node.files.data)})
        else:
            raise refusal

    # The files from the brokers' hosts

    async def _collect(self, brokers: Sequence[Node]) -> None:
        for broker in brokers:
            if self.drawn.runbook not in (Runbook.WITHOUT_STOP, Runbook.BROKERS_LOGS):
                await self._inspect(broker)
            if self.drawn.has_current_log:
                self._logs[broker.id] = (
                    broker.files.data if self.drawn.is_one_host else self._copy_log(broker)
                )

    async def _inspect(self, broker: Node) -> None:
        inventory = self.servers.directory / f"{broker}.json"
        # An inventory names the broker's file. Without that file, no later command finds the disks.
        config = broker.files.home / "inspected.properties"

        async def inspect() -> Ran:
            shutil.copy(broker.files.config, config)
            try:
                return await self._run("storage", "inspect", config, "--out", inventory)
            finally:
                if not self.drawn.is_one_host:
                    config.unlink()

        await self._insist(inspect, broker)
        self._inventories[broker.id] = inventory

    def _copy_log(self, broker: Node) -> pathlib.Path:
        copy = self.servers.directory / f"copy-of-{broker}"
        if copy.exists():
            self.servers.move_aside(copy)
        shutil.copytree(
            broker.files.data / METADATA_LOG,
            copy / METADATA_LOG,
            ignore=shutil.ignore_patterns("*index", "*.tmp"),
        )
        shutil.copy(broker.files.data / "meta.properties", copy)
        return copy

    # The new quorum

    async def _create(self) -> None:
        def create() -> Awaitable[Ran]:
            return self._run("storage", *self._sources(), *self._disk_options(), "--yes", "--output", "json")

        report = (await self._insist(create, self.servers.voters[0])).json()
        self.clients.promises.note_report(report["remarks"])
        self._epoch = (
            int(re.findall(r"--epoch (\d+)", str(report["next_steps"]))[0]) if self.drawn.stops else 0
        )

    def _sources(self) -> list[object]:
        first = self.servers.voters[0].files
        logs = [log for id, log in self._logs.items() if id not in self.servers.lost]
        match self.drawn.runbook:
            case Runbook.WITHOUT_STOP:
                return ["recover", *logs, "--config", first.config, "--brokers-running"]
            case Runbook.BROKERS_LOGS:
                self.clients.promises.decided.add("not compared")
                return ["recover", *logs, "--config", first.config, "--accept-message-loss"]
            case Runbook.BROKERS_LOGS_COMPARED:
                return ["recover", *logs, "--config", first.config]
            case Runbook.CONTROLLER_BEHIND:
                return ["recover", self.surviving_controller, "--config", first.config]
            case Runbook.RESTORE_TWICE if not first.data.exists():
                return ["restore", BACKUP, first.config]
            case _:
                return ["recover", BACKUP, "--config", first.config]

    def _disk_options(self) -> list[object]:
        servers, outage = self.servers, self.drawn.outage
        options = self._inventory_options()
        for broker in servers.brokers:
            if broker.id in servers.unreachable and broker.id not in {*self._inventories, *self._logs}:
                options += ["--absent-broker", broker.id]
        for id in servers.lost:
            options += ["--lost-broker", id]
        if self._inventories and outage and Event.RECREATED_TOPIC in outage.events:
            options += ["--topic-id", f"{RECREATED}={self.clients.topics[RECREATED].id}"]
        return options

    def _inventory_options(self) -> list[object]:
        return [word for inventory in self._inventories.values() for word in ("--inventory", inventory)]

    async def _join(self, controllers: Sequence[Node]) -> None:
        for node in controllers:
            await self._insist(lambda node=node: self._run("storage", "join", node.files.config), node)
            if node.id in self.servers.superseded:
                await node.crash()
                self.servers.superseded.remove(node.id)
            await node.start()

    # The brokers

    def _stopped_brokers(self) -> list[Node]:
        """Returns those that the recovery was told of. An absent one returns as it is."""
        brokers = self.servers.reachable(self.servers.brokers)
        return [one for one in brokers if one.id in self._inventories or not self._inventories]

    async def _set_aside(self, broker: Node) -> None:
        words = ("storage", "set-aside", broker.files.config, "--epoch", self._epoch)
        await self._insist(lambda: self._run(*words), broker)

    def _first_brokers(self) -> list[Node]:
        """Without an outage, the second attempt begins with the broker that has missed the first."""
        brokers, outage = self.servers.reachable(self.servers.brokers), self.drawn.outage
        if outage is None:
            return brokers[:1] if self._attempt == 1 else brokers[1:]
        if outage.starts_first:
            return [one for one in brokers if one.id == outage.broker]
        return [one for one in brokers if one.id != outage.broker]

    async def _start_brokers(self, brokers: Sequence[Node]) -> None:
        for broker in brokers:
            await broker.start()
        for broker in brokers:
            if self._slip:
                await self.servers.until_it_runs(broker)
            else:
                await self._wait(broker.listens, f"{broker} serves")

    async def await_new_leaders(self) -> None:
        """Only a broker that was never stopped can serve with old metadata. The clients judge the others' epochs."""
        has_old_metadata = not self.drawn.stops or self.drawn.mishap is Mishap.CUT_OFF_BROKER
        epoch = _RAISED_EPOCHS if has_old_metadata else -1
        await self._wait(lambda: self.servers.serve_above(epoch), "the brokers follow the new quorum")

    async def await_full_isrs(self) -> None:
        await self._wait(self.servers.are_isrs_full, "all replicas are in sync")

    async def give_up(self, id: int) -> None:
        """Confirms that an absent broker has stopped for good."""
        await self._administer("brokers", "unregister", "--id", id)
        self.clients.promises.note_given_up(id)

    async def _administer(self, *words: object) -> None:
        await self._run(*words, "--bootstrap", self.servers.voters[0].place.advertised)

    # The check

    async def check(self) -> list[str]:
        """Returns its problems. It is a fault if there are none while a node is missing."""
        servers = self.servers
        at = ("--bootstrap", servers.voters[0].place.advertised)
        ran = await servers.try_quorate(
            "quorum", "check-recovery", *self._inventory_options(), *at, "--output", "json"
        )
        self._advised_commands = ran.json().get("commands", ()) if ran.out else ()
        if ran.code != 0:
            return ran.json().get("problems", [ran.output]) if ran.out else [ran.err]
        silent = [broker.id for broker in servers.brokers if not broker.responds]
        if missing := sorted({*silent, *servers.lost, *servers.superseded}):
            self.trial.faults.append(f"judge: the check passes without the nodes {missing}")
        promises = self.clients.promises
        has_loss = bool(self.drawn.mishap and promises.gone)  # a second disaster has no mishap
        faults = promises.judge_accepted(ran.json()["accepted"], must_name_loss=has_loss)
        self.trial.faults += [f"judge: {fault}" for fault in faults]
        return []

    async def _wait(self, condition: Callable[[], Awaitable[bool]], what: str) -> None:
        """When it takes long, the operator asks the check for the reason."""
        problems: list[str] = []
        for _ in range(int(self.servers.within_s / _CHECK_EVERY_S / 2)):
            with trio.move_on_after(_CHECK_EVERY_S):
                await until(condition, every_s=1.0)
                return
            problems = await self._check_and_obey()
        raise Complaint(f"still waiting: {what}. The check says {problems}")

    async def _check_and_obey(self) -> list[str]:
        self.servers.check_alive()
        problems = await self.check()
        for command in self._advised_commands:
            await self._elect_from_former_isrs(command)
        for problem in problems:
            named = [self.servers.nodes[int(id)] for id in _HAS_OLD_LOG.findall(problem)]
            if named and self.drawn.stops and named[0] in self._stopped_brokers():
                await self._set_aside(named[0])
                await named[0].start()
            elif named or _RECOVER_AGAIN.search(problem):
                await self.begin_again(with_new_files=True)
                break
        return problems

    async def _elect_from_former_isrs(self, command: str) -> None:
        """Runs the command as printed. It refuses while a broker is still starting, and is then advised again."""
        self.trial.say(command)
        ran = await self.servers.try_quorate(*shlex.split(command)[1:], "--yes")
        assert "Traceback" not in ran.err, ran.transcript

    async def _finish(self) -> None:
        """Brings back the nodes that are still missing, and repeats the check until it passes."""
        servers = self.servers
        await self.await_new_leaders()
        if servers.superseded:
            await self.check()
            await self._join([servers.nodes[id] for id in sorted(servers.superseded)])
        has_lost_broker = bool(servers.lost)
        for id in list(servers.lost):
            await self.check()
            await self._start_brokers([await servers.replace_disks(id)])
        for pause_s in range(1, 15):
            if not (problems := await self._check_and_obey()):
                return
            if has_lost_broker and not self._advised_commands and any(map(_NO_LEADER.search, problems)):
                election = "partitions elect-leaders --election-type unclean --longest-log --all-topic-partitions --yes"
                with contextlib.suppress(Refusal):  # a broker may still be starting
                    await self._administer(*election.split())
            await trio.sleep(pause_s)
        self.trial.faults.append(f"the check fails after the last step: {problems}")
