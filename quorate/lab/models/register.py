"""Defines the lab model for the lesson on read and write quorums. It runs N replicas of one value with a writer and
a reader, detects stale reads, and describes the nodes and requests for the web page.
"""

from collections.abc import Callable, Sequence

import attrs

from quorate.lab.model import FAULTS, READ, WRITE, Click, LabError, Options
from quorate.lab.models.cluster import CALM, Cluster, Host, in_row
from quorate.lab.protocols.process import Effects
from quorate.lab.protocols.register import EMPTY, Client, Replica, Response, Result, Versioned, Write
from quorate.lab.scene import Entry, MessageKind, NodeView, Outcome, Scene, Table, Tone
from quorate.metadata.errors import check
from quorate.metadata.ids import NodeId
from quorate.sim.options import WorldOptions


class Register(Cluster[Replica | Client]):
    """A register on `n` replicas, with write quorum `w` and read quorum `r`. The seed makes some links slow."""

    actions = (*FAULTS, attrs.evolve(WRITE, only=("writer",)), attrs.evolve(READ, only=("reader",)))
    log_title = "Disks"
    epoch_name = "version"
    committed_name = "acknowledged"

    def __init__(self, seed: int, options: Options, world: WorldOptions = CALM) -> None:
        self.n, self.w, self.r = options["n"], options["w"], options["r"]
        if max(self.w, self.r) > self.n:
            raise LabError(
                f"A client cannot wait for {max(self.w, self.r)} of {self.n} replicas. Raise N, or lower W and R."
            )
        self.results: list[Result] = []
        self.old_reads: list[Result] = []
        self._written: dict[Versioned, int] = {EMPTY: 0}
        """When each write was acknowledged."""
        super().__init__(seed, [*(f"n{index + 1}" for index in range(self.n)), "writer", "reader"], world)
        for client in self.ids[self.n :]:
            for replica in self.ids[: self.n]:
                if self.rng.random() < world.slow_links:
                    self.network.slow[client, replica] = self.rng.randint(*world.slow_link_ms)

    @property
    def overlaps(self) -> bool:
        return self.r + self.w > self.n

    def boot(self, node_id: NodeId, disk: Sequence[object]) -> Replica | Client:
        if node_id <= self.n:
            return Replica(disk)
        return Client(self.ids[: self.n], self.w if node_id == self.n + 1 else self.r, disk)

    def observe(self, host: Host[Replica | Client], effects: Effects) -> None:
        for result in effects.results:
            if isinstance(result, Result):
                self.results.append(result)
                self._check_result(result)

    def _check_result(self, result: Result) -> None:
        if result.content is None:
            return
        if isinstance(result.request, Write):
            self._written[result.content] = self.schedule.now_ms
            return
        last = max(content for content, at_ms in self._written.items() if at_ms <= result.began_ms)
        if result.content < last:
            self.old_reads.append(result)
            self.say("reader", f"has read an old value: {last} was acknowledged before it asked", "bad")
            check(not self.overlaps, f"a read returns {result.content} after {last}, although R + W > N")

    def follow(self, click: Click) -> Callable[[], Outcome]:
        if click.action not in ("write", "read"):
            return super().follow(click)
        is_write = click.action == "write"

        def is_own(result: Result) -> bool:
            if isinstance(result.request, Write):
                return is_write and result.request.content.value == click.value
            return not is_write

        def response() -> Outcome:
            result = next(
                (
                    completed
                    for completed in self.results
                    if completed.began_ms >= click.at_ms and is_own(completed)
                ),
                None,
            )
            if result is None:
                return click.outcome(f"waiting for {self.w if is_write else self.r} of {self.n} replicas")
            is_bad = result.content is None or result in self.old_reads
            return click.outcome(self._row(result)[-1], "bad" if is_bad else "good")

        return response

    def responders(self, result: Result) -> str:
        return ", ".join(f"n{replica}" for replica in result.replicas) or "none"

    def label(self, message: object) -> tuple[str, MessageKind]:
        match message:
            case Write(_, content):
                return f"Write {content.value}", "data"
            case Response(_, content):
                return f"Has {content.value or 'nothing'}", "announce"
            case _:
                return "Read", "client"

    def view(self, host: Host[Replica | Client]) -> NodeView:
        process = host.process
        if isinstance(process, Replica):
            version, value = process.content
            entry = Entry(value, version, "committed" if process.content in self._written else "disk")
            at = in_row(host.id - 1, self.n, 0.5)
            return NodeView(host.name, "replica", badge=value, log=(entry,) if version else (), at=at)
        letter, y = ("W", 0) if host.name == "writer" else ("R", 1)
        note = (
            f"It has {len(process.responses)} of {process.quorum} responses."
            if process.request
            else "It is idle."
        )
        return NodeView(
            host.name, "client", "client", badge=f"{letter} = {process.quorum}", note=note, at=(0.5, y)
        )

    def scene(self) -> Scene:
        if self.overlaps:
            summary = (
                f"R + W = {self.r + self.w} > N = {self.n}: every read shares a replica with every write."
            )
        else:
            summary = f"R + W = {self.r + self.w} ≤ N = {self.n}: a read can miss a write."
        if self.old_reads:
            summary += f" Reads that returned an old value: {len(self.old_reads)}."
        latest = self.results[-6:]
        tones: tuple[Tone, ...] = tuple(
            "bad" if result in self.old_reads or result.content is None else "plain" for result in latest
        )
        table = Table(
            "Requests", ("Request", "Responses from", "Result"), tuple(map(self._row, latest)), tones=tones
        )
        return Scene(
            self.views(),
            summary,
            "bad" if self.old_reads else "plain",
            self.cut,
            tables=(table,),
            links=self.links_to("writer", "reader"),
        )

    def _row(self, result: Result) -> tuple[str, ...]:
        if isinstance(result.request, Write):
            request, outcome = f"write {result.request.content.value}", "acknowledged"
        else:
            request, outcome = (
                "read",
                f"{result.content}{', out of date' if result in self.old_reads else ''}",
            )
        return request, self.responders(result), "failed" if result.content is None else outcome
