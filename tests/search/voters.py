"""The distinct states of one voter, and the steps between them.

A million states of a quorum are combinations of a few thousand states of its voters. So each step of a real core runs
only once, and the search combines the stored results.
"""

import functools
from collections.abc import Callable, Hashable
from typing import NamedTuple

from quorate.raft.core.messages import FetchRequest, Request, VoteRequest
from tests.search.objects import Forms
from tests.search.process import IDS, NAMES, Disk, Process, author

_MOVE_TO = [functools.partial(Process.move_leader, target=target) for target in IDS]


class Batch(NamedTuple):
    """Identifies a batch, even if a reverted voter has used its offset and its epoch again."""

    end_offset: int
    epoch: int
    author: str


Log = tuple[Batch, ...]


class Facts(NamedTuple):
    """What the invariants know of a voter."""

    name: str
    epoch: int
    leads: bool
    log: Log
    committed: Log
    accepted_by: str | None
    """The leader that has found this voter's log to match its own."""
    has_exited: bool
    has_crashed: bool


class Reply(NamedTuple):
    """A response on its way. Messages are numbered by `Voters`, because numbers are faster to compare."""

    sender: int
    receiver: int
    request: int
    response: int


class Voter:
    """One state of a process, which never changes. Equal states are the same object."""

    def __init__(self, process: Process, form: Hashable, number: Callable[[Request], int]) -> None:
        core = process.core
        self.process, self.id, self.epoch = process, core.id, process.disk.election.epoch
        self.form = form
        self.is_running = process.error is None
        self.has_lost_log = process.disk.election.has_lost_log
        requests = process.open_requests() if self.is_running else []
        self.requests = [
            (receiver, number(request), correlation) for receiver, request, correlation in requests
        ]
        self.awaited = frozenset((receiver, request) for receiver, request, _ in self.requests)
        accepted_ms = next(
            (sent.accepted_by for _, sent, _ in requests if isinstance(sent, FetchRequest)), None
        )
        log = tuple(
            Batch(batch.end_offset, batch.epoch, author(batch.append_time_ms))
            for batch in process.disk.batches
        )
        self.facts = Facts(
            name=process.name,
            epoch=self.epoch,
            leads=self.is_running and core.leads,
            log=log,
            committed=tuple(batch for batch in log if batch.end_offset <= (core.high_watermark or 0)),
            accepted_by=author(accepted_ms) if accepted_ms else None,
            has_exited=not self.is_running,
            has_crashed=process.has_crashed,
        )
        self.is_active = self.facts.leads and any(batch.epoch == self.epoch for batch in self.facts.committed)

    def covers(self, other: Voter) -> bool:
        """Whether this state can do all that the other one can, because it differs only by more open requests."""
        return self.form == other.form and self.awaited >= other.awaited

    def __str__(self) -> str:
        facts, core = self.facts, self.process.core
        if not self.is_running:
            return f"{facts.name}: exits with {self.process.error!r}"
        role = core.role.name.value
        if core.election.leader_id not in (None, self.id):
            role += f" (leader {NAMES[core.election.leader_id]})"
        log = " ".join(
            f"{batch.epoch}{batch.author}{'*' * (batch in facts.committed)}" for batch in facts.log
        )
        return f"{facts.name}: {role} in epoch {self.epoch}, log [{log}]{', has lost its log' * self.has_lost_log}"


class Change(NamedTuple):
    """What an event does to one or two voters."""

    text: str
    voters: tuple[Voter, ...]
    released: tuple[Reply, ...] = ()
    """The responses to requests that a leader has held until this event."""


class Voters:
    """The states of voters that one search has reached."""

    def __init__(self, *, parks_fetches: bool = False) -> None:
        self._parks_fetches = parks_fetches
        self._forms = Forms()
        self._states: dict[Hashable, Voter] = {}
        self._numbers: dict[Hashable, int] = {}
        self._messages: list = []
        self.step = functools.cache(self._step)
        self.restarted = functools.cache(self._restarted)

    def __len__(self) -> int:
        return len(self._states)

    def started(self, node_id: int, disk: Disk, *, is_intact: bool = True) -> Voter:
        return self._state_of(Process(node_id, disk, is_intact=is_intact, parks_fetches=self._parks_fetches))

    def timeout(self, voter: Voter) -> Change:
        after, replies = self.step(voter, Process.time_out)
        return Change(f"{voter.facts.name} times out", (after,), replies)

    def write(self, voter: Voter) -> Change:
        after, replies = self.step(voter, Process.write)
        return Change(f"{voter.facts.name} appends a write", (after,), replies)

    def move_leader(self, voter: Voter, target: int) -> Change:
        after, replies = self.step(voter, _MOVE_TO[target])
        return Change(f"{voter.facts.name} is asked to let {NAMES[target]} lead", (after,), replies)

    def end_waits(self, voter: Voter) -> Change:
        after, replies = self.step(voter, Process.end_waits)
        return Change(f"the parked Fetches at {voter.facts.name} expire", (after,), replies)

    def exchanges(self, sender: Voter, server: Voter) -> list[Change]:
        """Returns the results of each open request: first without its response, and then with it.

        A response that only closes its request, such as a denied vote, counts as lost.
        """
        changes = []
        for receiver, request, correlation in sender.requests:
            if receiver != server.id or not self._takes(server, sender, self._messages[request]):
                continue
            text = f"{sender.facts.name} sends {server.facts.name} {_kind(self._messages[request])}"
            served, replies = self.step(server, Process.serve, sender.id, request)
            own = [reply for reply in replies if (reply.receiver, reply.request) == (sender.id, request)]
            others = tuple(reply for reply in replies if reply not in own)
            changes.append(Change(f"{text}, and gets no response", (sender, served), others))
            for reply in own:
                answered, released = self.step(sender, Process.receive, correlation, reply.response)
                if released or not sender.covers(answered):
                    changes.append(Change(text, (answered, served), others + released))
        return changes

    def delivered(self, reply: Reply, voter: Voter) -> Voter:
        """Returns the voter after the response to a held request, which it may have abandoned."""
        for receiver, request, correlation in voter.requests:
            if (receiver, request) == (reply.sender, reply.request):
                return self.step(voter, Process.receive, correlation, reply.response)[0]
        return voter

    @staticmethod
    def _takes(server: Voter, sender: Voter, request: Request) -> bool:
        """Whether the request can arrive. A server holds one of each kind and sender, which keeps the states finite."""
        held = [type(earlier) for node_id, earlier in server.process.unanswered if node_id == sender.id]
        return server.is_running and type(request) not in held

    def _restarted(self, voter: Voter) -> Voter:
        return self.started(voter.id, voter.process.disk, is_intact=voter.process.is_intact)

    def _step(
        self, voter: Voter, event: Callable[..., None], source: int | None = None, message: int | None = None
    ) -> tuple[Voter, tuple[Reply, ...]]:
        """Runs a method of `Process` on a copy. `source` is a request's sender, or a response's correlation id."""
        process = voter.process.fork()
        arguments = () if message is None else (source, self._messages[message])
        event(process, *arguments)
        replies = tuple(
            Reply(voter.id, receiver, self._number(request), self._number(response))
            for receiver, request, response in process.responses
        )
        return self._state_of(process), replies

    def _state_of(self, process: Process) -> Voter:
        voter = Voter(process, process.form(self._forms), self._number)
        return self._states.setdefault((voter.form, voter.awaited), voter)

    def _number(self, message: object) -> int:
        form = self._forms.of(message, {})
        if form not in self._numbers:
            self._numbers[form] = len(self._messages)
            self._messages.append(message)
        return self._numbers[form]


def _kind(request: Request) -> str:
    if isinstance(request, VoteRequest) and request.pre_vote:
        return "a pre-vote"
    return type(request).__name__.removesuffix("Request")
