"""Defines the lab's interactive Raft model: Quorate's production Raft code replicates a single value in the
simulator. The model applies the user's writes, reads and faults, tracks the responses, and builds the scene for the
web page.
"""

from collections.abc import Callable, Sequence
from typing import Final, cast

import attrs

from quorate.lab.model import FAULTS, WRITE, Action, Click, LabError, Model, Options
from quorate.lab.models.raft_trace import RaftTrace, value_of
from quorate.lab.models.raft_views import SLOW_FLUSH_MS, RaftViews
from quorate.lab.scene import Outcome, Scene, Table, Tone
from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.records import ConfigRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.sim.machine import Machine, Values
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.world import World

_DELAY_MS: Final = (30, 45)
_ELECTION_JITTER_MS: Final = (50, 600)
"""The jitter with `calm_elections`. It exceeds a controller's default, so fewer nodes are candidates at once."""
_FLUSH_MS: Final = (15, 25)
_LIMITS: Final = {
    "voters": range(1, 8),
    "observers": range(3),
    "one_entry_per_fetch": range(2),
    "calm_elections": range(2),
    "paper_words": range(2),
}
_SHOWN_REQUESTS: Final = 6


@attrs.define(eq=False)
class Request:
    """A client's request to a node, and the response so far."""

    node: SimNode
    text: str
    response: str = "waiting for a majority"
    tone: Tone = "plain"
    batch: RecordBatch | None = None
    value: str | None = None
    """The value that was acknowledged or read."""


class _Register(Machine):
    """Remembers every value that was applied since the node started."""

    def __init__(self, values: Values) -> None:
        super().__init__(values)
        self.history: list[str] = []

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        super().on_committed(batches, high_watermark)
        self.history += [value_of(batch) for batch in batches if not batch.is_control]


class _World(World):
    trace_class = RaftTrace

    def _machine(self, node: SimNode) -> _Register:
        return _Register(self.values)


class Raft(Model):
    """A model of a Raft quorum, with voters n1, n2, … and observers n100 and n101.

    The simulator checks its invariants after every event.
    """

    actions: tuple[Action, ...] = (
        WRITE,
        Action("read", "Local read", when=("up",)),
        Action("confirmed-read", "Confirmed read", when=("up",)),
        *FAULTS,
        Action("disk", "Disk", when=("up",), fact="disk"),
    )

    def __init__(self, seed: int, options: Options) -> None:
        self.world = self.build_world(seed, options)
        super().__init__(seed, self.world.schedule)
        trace = cast(RaftTrace, self.world.trace)
        trace.after_step, trace.uses_paper_roles = self._after_step, bool(options.get("paper_words"))
        self.messages, self.lines = trace.messages, trace.lines
        self.nodes = {node.name: node for node in self.world.nodes}
        self.voters = [node.name for node in self.world.nodes if node.is_voter]
        self.requests: list[Request] = []
        self._waiting: list[Request] = []
        self._views = RaftViews([self.nodes[name] for name in self.voters], trace)
        self.epoch_name = self._views.epoch_name
        self._cut: tuple[str, ...] = ()
        if options.get("calm_elections"):
            for node in self.world.nodes:
                node.config = attrs.evolve(node.config, suspicion_delay_ms=_ELECTION_JITTER_MS)
        while not all(node.up for node in self.world.nodes):
            self.schedule.run_next()

    def build_world(self, seed: int, options: Options) -> World:
        return _World(seed, _world_options(options))

    def in_role(self, role: str) -> list[str]:
        """The running voters in a role, lowest epoch first."""
        running = [self.nodes[name] for name in self.voters if self.nodes[name].up]
        return sorted((node.name for node in running if node.core.role.name.value == role), key=self.epoch)

    def leaders(self) -> list[str]:
        """All nodes that believe that they lead."""
        return self.in_role("leader")

    def leader(self) -> str:
        """The leader with the highest epoch, or an empty string."""
        return "".join(self.leaders()[-1:])

    def others(self, *names: str) -> list[str]:
        return [name for name in self.voters if name not in names]

    def epoch(self, name: str) -> int:
        return self.nodes[name].disk.election.epoch

    def holders(self, value: str) -> list[str]:
        """The voters that have the value on disk."""
        logs = {name: self.nodes[name].disk.log for name in self.voters}
        flushed = {
            name: log.read(log.start, log.flushed_end, 1 << 30)
            for name, log in logs.items()
            if log.flushed_end
        }
        return [name for name, batches in flushed.items() if value in map(value_of, batches)]

    def applied(self, name: str) -> list[str]:
        node = self.nodes[name]
        return cast(_Register, node.machine).history if node.up else []

    @property
    def acknowledged(self) -> list[str]:
        return [
            request.value
            for request in self.requests
            if request.batch is not None and request.value is not None
        ]

    def settled(self) -> bool:
        """Whether a node leads, and every running node on its side has applied its whole log."""
        if not (leader := self.leader()):
            return False
        end = self.nodes[leader].core.log.end.offset
        side = [node for name, node in self.nodes.items() if (name in self._cut) == (leader in self._cut)]
        return all(node.machine.applied == end for node in side if node.up and not node.paused)

    def apply(self, click: Click) -> None:
        network = self.world.network
        match click.action:
            case "cut" | "heal":
                self._cut = click.nodes if click.action == "cut" else ()
                network.cut.clear()
                network.split(frozenset(self.nodes[name].id for name in self._cut), inward=True, outward=True)
                self.say(
                    "",
                    f"A cut separates {', '.join(self._cut)} from the rest."
                    if self._cut
                    else "The cut heals.",
                )
            case "loss":
                network.loss = int(click.value) / 100
                self.say("", f"The network loses {click.value}% of all messages.")
            case "delay":
                low, high = self.world.options.delay_ms
                network.delay_ms = (low + int(click.value), high + int(click.value))
                self.say("", f"Messages take {click.value} ms longer than usual.")
            case "write":
                self._write(self.nodes[click.node], click.value)
            case "read" | "confirmed-read":
                self._read(self.nodes[click.node], confirmed=click.action != "read")
            case "disk":
                node = self.nodes[click.node]
                node.flush_ms = SLOW_FLUSH_MS if node.flush_ms == _FLUSH_MS else _FLUSH_MS
                self.say(node.name, f"now needs about {sum(node.flush_ms) // 2} ms to flush its disk")
            case action:
                node = self.nodes[click.node]
                {"crash": node.crash, "restart": node.start, "pause": node.pause, "resume": node.resume}[
                    action
                ]()

    def follow(self, click: Click) -> Callable[[], Outcome]:
        if click.action not in ("write", "read", "confirmed-read"):
            return super().follow(click)
        index = len(self.requests)
        return lambda: click.outcome(self.requests[index].response, self.requests[index].tone)

    def _write(self, node: SimNode, value: str) -> None:
        request = self._request(node, f"write {value}")
        if not node.core.leads:
            self._respond(request, "rejected: not the leader", "bad")
            return
        record = ConfigRecord(resource_type=2, resource_name="lab", name="value", value=value)

        def seal(base: Offset, epoch: Epoch) -> list[RecordBatch]:
            request.batch = RecordBatch.seal(
                (record,), base_offset=base, epoch=epoch, append_time_ms=node.clock_ms
            )
            return [request.batch]

        cast(Machine, node.machine).propose(seal)
        node.when_running(node.replica.turn_soon)

    def _read(self, node: SimNode, *, confirmed: bool) -> None:
        request = self._request(node, "confirmed read" if confirmed else "local read")
        committed = max((self.applied(name) for name in self.nodes), key=len)
        newest = max(len(committed), len(self.acknowledged))

        def respond(allowed: bool) -> None:
            if not allowed:
                self._respond(request, "rejected: not the leader", "bad")
                return
            history = self.applied(node.name)
            request.value = history[-1] if history else "no value"
            is_old = len(history) < newest
            self._respond(request, request.value + " (out of date)" * is_old, "bad" if is_old else "good")

        if confirmed:
            node.confirm_read(respond)
        else:
            respond(True)

    def _request(self, node: SimNode, text: str) -> Request:
        request = Request(node, text)
        self.requests.append(request)
        self._waiting.append(request)
        self.say(node.name, f"a client asks: {text}")
        return request

    def _respond(self, request: Request, response: str, tone: Tone) -> None:
        self._waiting.remove(request)
        request.response, request.tone = response, tone
        self.say(request.node.name, f"{request.text}: {response}", tone)

    def _after_step(self, node: SimNode) -> None:
        self._views.note_commits(node)
        self._settle(node)

    def _settle(self, node: SimNode) -> None:
        """Completes the node's pending requests.

        As in the controller's purgatory, a write waits for its commit and fails when the leadership ends.
        """
        for request in [pending for pending in self._waiting if pending.node is node]:
            if not node.up:
                self._respond(request, "no response: the node crashed", "bad")
            elif request.batch is None:
                continue
            elif not node.core.leads:
                self._respond(request, "not acknowledged: leadership lost", "bad")
            elif request.batch.end_offset <= node.machine.applied:
                request.value = value_of(request.batch)
                self._respond(request, "acknowledged", "good")

    def scene(self) -> Scene:
        tables = []
        if observers := [name for name in self.nodes if name not in self.voters]:
            applied_rows = tuple((name, ", ".join(self.applied(name)) or "nothing") for name in observers)
            tables.append(Table("What observers have applied", ("observer", "since its start"), applied_rows))
        if shown := self.requests[-_SHOWN_REQUESTS:]:  # last: the page keeps the last row in view
            rows = tuple((request.text, request.node.name, request.response) for request in shown)
            tones: tuple[Tone, ...] = tuple(request.tone for request in shown)
            tables.append(Table("What clients see", ("request", "at", "response"), rows, tones=tones))
        summary, tone = self._views.summary()
        nodes = tuple(map(self._views.node, self.nodes.values()))
        return Scene(nodes, summary, tone, cut=self._cut, tables=tuple(tables))


def _world_options(options: Options) -> WorldOptions:
    for name, value in options.items():
        if name not in _LIMITS:
            raise LabError(f"There is no option {name!r}. The options are: {', '.join(_LIMITS)}.")
        if value not in _LIMITS[name]:
            raise LabError(
                f"The option {name} goes from {_LIMITS[name][0]} to {_LIMITS[name][-1]}, not {value!r}."
            )
    return WorldOptions(
        voters=options.get("voters", 5),
        observers=options.get("observers", 0),
        fetch_max_bytes=1 if options.get("one_entry_per_fetch") else 1 << 20,
        delay_ms=_DELAY_MS,
        flush_ms=_FLUSH_MS,
        propose_every_ms=None,
    )
