"""Defines the base class of the lab models that run a teaching protocol from `lab.protocols`, such as Paxos, on
simulated hosts. It delivers messages and timers, simulates disk flushes, and applies the user's requests and
faults.
"""

import abc
from collections import deque
from collections.abc import Sequence
from functools import partial
from typing import Final

import attrs

from quorate.lab.model import Action, Click, Model
from quorate.lab.protocols.process import (
    DeadlineReached,
    Effects,
    Event,
    Process,
    ReadRequested,
    Received,
    WriteRequested,
)
from quorate.lab.scene import Message, MessageKind, NodeView, Status
from quorate.metadata.ids import NodeId
from quorate.sim.network import Network
from quorate.sim.options import WorldOptions
from quorate.sim.schedule import Schedule
from quorate.sim.trace import Trace

CALM: Final = WorldOptions(delay_ms=(40, 50), flush_ms=(5, 5))
DUPLICATE: Final = Action("duplicate", "Duplicated messages, %", choices=("0", "30", "60"))
REORDER: Final = Action("reorder", "Random delay, ms", choices=("0", "100", "300"))


@attrs.define(eq=False)
class Host[P: Process]:
    """A simulated machine that runs one process. Only its disk survives a crash."""

    id: NodeId
    name: str
    process: P
    status: Status = "up"
    disk: list[object] = attrs.Factory(list)
    unflushed: deque[tuple[int, Effects]] = attrs.Factory(deque)
    """Effects that wait for the disk, in order, each with the end of its flush."""
    inbox: list[Event] = attrs.Factory(list)
    """Events that arrived during a pause."""
    alarm_ms: int | None = None


class Cluster[P: Process](Model):
    """The base class of models that run protocol cores on simulated hosts.

    A subclass boots the processes, checks their effects, and draws the scene. Node ids count from 1.
    """

    def __init__(
        self, seed: int, names: Sequence[str], world: WorldOptions, schedule: Schedule | None = None
    ) -> None:
        super().__init__(seed, schedule)
        self.world = world
        self.narrates = True
        """Searches over many seeds turn the narration and the drawing of messages off."""
        self.events = 0
        self.cut: tuple[str, ...] = ()
        self.ids = tuple(NodeId(index + 1) for index in range(len(names)))
        self.network = Network(world, self.schedule, Trace(self.schedule), self.rng)
        self.network.clients = list(self.ids)
        self._extra_ms = self._jitter_ms = 0
        self.hosts = [Host(node_id, names[node_id - 1], self.boot(node_id, ())) for node_id in self.ids]
        for host in self.hosts:
            self._set_alarm(host)

    @abc.abstractmethod
    def boot(self, node_id: NodeId, disk: Sequence[object]) -> P: ...

    @abc.abstractmethod
    def observe(self, host: Host[P], effects: Effects) -> None:
        """Called with each step's effects after they were executed, so that a subclass can check them."""

    @abc.abstractmethod
    def label(self, message: object) -> tuple[str, MessageKind]: ...

    @abc.abstractmethod
    def view(self, host: Host[P]) -> NodeView: ...

    def host(self, name: str) -> Host[P]:
        return next(host for host in self.hosts if host.name == name)

    def links_to(self, *hubs: str) -> tuple[tuple[str, str], ...]:
        """Returns the links from each hub to each node that is not a hub."""
        return tuple((hub, host.name) for hub in hubs for host in self.hosts if host.name not in hubs)

    def views(self) -> tuple[NodeView, ...]:
        return tuple(
            attrs.evolve(self.view(host), status=host.status, note="It is down. Only its disk remains.")
            if host.status == "down"
            else attrs.evolve(self.view(host), status=host.status)
            for host in self.hosts
        )

    # ---- clicks and faults

    def apply(self, click: Click) -> None:
        faults = {"crash": self.crash, "restart": self.restart, "pause": self.pause, "resume": self.resume}
        match click.action:
            case "write":
                self.deliver(self.host(click.node), WriteRequested(click.value))
            case "read":
                self.deliver(self.host(click.node), ReadRequested())
            case "cut":
                self.cut_off(click.nodes)
                self.say("", f"The network cuts {', '.join(click.nodes)} off from the other nodes.")
            case "heal":
                self.cut_off(())
                self.say("", "The cut is healed.")
            case "loss":
                self.network.loss = int(click.value) / 100
                self.say("", f"The network loses {click.value}% of the messages.")
            case "duplicate":
                self.network.duplicate = int(click.value) / 100
                self.say("", f"The network delivers {click.value}% of the messages twice.")
            case "delay":
                self._set_delays(int(click.value), self._jitter_ms)
                self.say("", f"Each message takes {click.value} ms longer than usual.")
            case "reorder":
                self._set_delays(self._extra_ms, int(click.value))
                self.say("", f"Each message has a random extra delay of up to {click.value} ms.")
            case action:
                faults[action](self.host(click.node))

    def _set_delays(self, extra_ms: int, jitter_ms: int) -> None:
        low, high = self.world.delay_ms
        self._extra_ms, self._jitter_ms = extra_ms, jitter_ms
        self.network.delay_ms = (low + extra_ms, high + extra_ms + jitter_ms)
        self.network.ordered = self.world.ordered and not jitter_ms

    def cut_off(self, names: tuple[str, ...]) -> None:
        self.cut = names
        self.network.cut.clear()
        self.network.split(frozenset(self.host(name).id for name in names), inward=True, outward=True)

    def crash(self, host: Host[P]) -> None:
        """Crashes the host. A random prefix of its unflushed records reaches the disk."""
        records = [record for _, effects in host.unflushed for record in effects.store]
        self._execute(host, Effects(store=records[: self.rng.randint(0, len(records))]))
        host.unflushed.clear()
        host.inbox.clear()
        host.status, host.process = "down", self.boot(host.id, host.disk)
        self.say(host.name, "crashes")

    def restart(self, host: Host[P]) -> None:
        if host.status == "down":
            host.status, host.process = "up", self.boot(host.id, host.disk)
            self.say(host.name, "restarts from its disk")
            self._set_alarm(host)

    def pause(self, host: Host[P]) -> None:
        host.status = "paused"
        self.say(host.name, "freezes")

    def resume(self, host: Host[P]) -> None:
        if host.status == "paused":
            host.status = "up"
            self.say(host.name, "wakes")
            self._execute_flushed(host)
            self._check_deadline(host)
            while host.inbox:
                self.deliver(host, host.inbox.pop(0))

    # ---- events and effects

    def deliver(self, host: Host[P], event: Event) -> None:
        if host.status == "paused":
            host.inbox.append(event)
        if host.status != "up":
            return
        self.events += 1
        effects = host.process.step(event, self.schedule.now_ms)
        if effects.store:
            flushed_ms = self.schedule.now_ms + self.rng.randint(*self.world.flush_ms)
            host.unflushed.append((flushed_ms, effects))
            self.schedule.at(flushed_ms, partial(self._execute_flushed, host))
        elif host.unflushed:
            host.unflushed.append((0, effects))
        else:
            self._execute(host, effects)
        self._set_alarm(host)

    def _execute_flushed(self, host: Host[P]) -> None:
        """Executes, in order, the waiting effects whose flush has finished."""
        while host.status == "up" and host.unflushed and host.unflushed[0][0] <= self.schedule.now_ms:
            self._execute(host, host.unflushed.popleft()[1])

    def _execute(self, host: Host[P], effects: Effects) -> None:
        host.disk += effects.store
        for target, message in effects.send:
            self._send(host, self.hosts[target - 1], message)
        if self.narrates:
            for note in effects.notes:
                self.say(host.name, note)
        self.observe(host, effects)

    def _send(self, source: Host[P], target: Host[P], message: object) -> None:
        event, network = Received(source.id, message), self.network
        if source is target:
            self.schedule.after(0, partial(self.deliver, target, event))
            return
        for _ in range(2 if self.rng.random() < network.duplicate else 1):
            lost = not network.lets_through(source.id, target.id)
            arrives_ms = network.arrival(source.id, target.id)
            shown = None
            if self.narrates:
                shown = self.show_message(
                    source.name, target.name, *self.label(message), arrives_ms, lost=lost
                )
            if not lost:
                self.schedule.at(arrives_ms, partial(self._arrive, target, event, shown))

    def _arrive(self, target: Host[P], event: Received, shown: Message | None) -> None:
        if target.status != "down" and (event.sender, target.id) not in self.network.cut:
            self.deliver(target, event)
        elif shown is not None:
            shown.lost = True

    def _set_alarm(self, host: Host[P]) -> None:
        """Schedules an alarm for the process's deadline. An earlier alarm is kept, and sets the next one."""
        deadline_ms = host.process.deadline_ms
        if deadline_ms is not None and (host.alarm_ms is None or deadline_ms < host.alarm_ms):
            host.alarm_ms = deadline_ms
            self.schedule.at(deadline_ms, partial(self._on_alarm, host, deadline_ms))

    def _on_alarm(self, host: Host[P], alarm_ms: int) -> None:
        if host.alarm_ms == alarm_ms:
            host.alarm_ms = None
            if host.status == "up":
                self._check_deadline(host)

    def _check_deadline(self, host: Host[P]) -> None:
        deadline_ms = host.process.deadline_ms
        if deadline_ms is not None and deadline_ms <= self.schedule.now_ms:
            self.deliver(host, DeadlineReached())
        self._set_alarm(host)


def in_row(index: int, count: int, y: float) -> tuple[float, float]:
    """Returns the position of one of `count` nodes that are spread over a row."""
    return (index / (count - 1) if count > 1 else 0.5), y
