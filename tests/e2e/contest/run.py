"""One contest: the stage, the contenders, and the faults and ends that a seed draws."""

import contextlib
import math
import pathlib
import random
import signal
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import attrs
import trio
from kazoo.exceptions import ConnectionLoss, NoNodeError, SessionExpiredError

from quorate.local.proxy import Rule
from tests.e2e.contest.contender import HEAVY, KINDS, LOCK, OTHER_LOCKS, now, session_of
from tests.e2e.contest.ends import Ending, Witness, drawn_endings, end_program, member_clients
from tests.e2e.contest.history import (
    EXIT_CODES,
    SILENCING,
    End,
    Fault,
    History,
    Tenure,
    takeovers,
    violations,
)
from tests.e2e.contest.processes import Contenders, contending
from tests.e2e.contest.stage import MEMBERS, Stage, staged
from tests.rigs.firewall import (
    FORGOTTEN,
    OUTAGE,
    OUTAGE_FACTOR,
    POWER_LOSS,
    SILENT_FAULTS,
    firewall_if_possible,
)
from tests.rigs.zookeeper_client import seconds_until_write
from tests.testing.kazoo_client import client_of

FAULTS: Final = {
    "cut from holder": 5,
    "cut to holder": 2,
    "pause holder": 4,
    "kill holder": 1,
    "strand holder": 3,
    "kill members": 2,
    "pause members": 3,
    "cut members": 3,
    "flap holder": 2,
    "burst": 1,
    **dict.fromkeys(SILENT_FAULTS, 4),
}
"""How often each kind is drawn."""
RETURNS_WITHIN_S: Final = 60.0
_CUTS: Final = (Rule(stalled=True), Rule(swallows=True))
_TRIES: Final = 5
_HEAVY_SHARE: Final = 0.15
"""So many of the drawn faults begin while the heavy contender holds the lock."""


@attrs.frozen(kw_only=True)
class Round:
    kind: str
    order: str = "check"
    """What the holder does meanwhile: `check` or `wait`."""
    is_busy: bool = False
    """The holder takes other locks meanwhile."""
    sessions: float | None = None
    """How many session timeouts the fault lasts. None: until there is a successor."""
    holders: Sequence[str] = KINDS
    """The fault begins when one of these has the lock."""


HEAVY_ROUNDS: Final = (
    Round(kind="flap holder", sessions=0.5, holders=[HEAVY]),
    Round(kind="cut from holder", holders=[HEAVY]),
)
"""A run with the heavy contender begins with these, so that it loses all its locks at least once."""


@attrs.frozen(kw_only=True)
class Plan:
    seed: int
    seconds: float
    server: str = "quorate"
    session_s: float = 4.0
    first_rounds: Sequence[Round] = ()
    """They come before the drawn rounds."""
    first_endings: Sequence[Ending] = ()
    """They follow the first rounds."""
    has_heavy: bool = False
    bug: str | None = None


def contest(directory: pathlib.Path, plan: Plan, say: Callable[[str], None]) -> History:
    """Raises: AssertionError: a member or a contender has failed."""
    options = ["--session", str(plan.session_s), "--seed", str(plan.seed)]
    if plan.bug is not None:
        options += ["--plant", plan.bug]
    if plan.has_heavy:
        options.append("--shards")
    with (
        staged(directory, plan.server, plan.session_s) as stage,
        contending(directory, stage.hosts, options) as contenders,
    ):
        nemesis = _Nemesis(stage, contenders, plan, say)
        try:
            nemesis.run()
        except _Frozen as frozen:
            contenders.history.freezes.append(str(frozen))
            return contenders.history
        except _NobodyLeads:
            if not any(violations(contenders.history).values()):
                raise
            return contenders.history  # the judge reports it
        contenders.wait_until_all("connected")
        contenders.order("finish")
        contenders.wait_until_all("finished")
        nemesis.look_for_orphans([LOCK, *OTHER_LOCKS])
        for kind in list(contenders.processes):
            contenders.end(kind)
        return contenders.history


class _NobodyLeads(AssertionError):
    """There is no fault, and yet nobody gets the lock."""


class _Frozen(AssertionError):
    """There is no fault, and yet the heavy contender does not get its locks."""


class _Nemesis:
    """In each round it orders a holder to stay, causes one fault, ends it, and waits for a new holder.

    After each drawn round it ends a program, and starts another in its place.
    """

    def __init__(self, stage: Stage, contenders: Contenders, plan: Plan, say: Callable[[str], None]) -> None:
        self._stage = stage
        self._contenders = contenders
        self._history = contenders.history
        self._plan = plan
        self._say = say
        self._rng = random.Random(plan.seed)
        self._firewall = firewall_if_possible()
        self._drawn_endings = drawn_endings(random.Random(plan.seed), plan.session_s)
        self._endings = list(plan.first_endings)
        """The next ones. A program must know its end when it starts."""

    def run(self) -> None:
        for kind in KINDS:
            self._start(kind)
        if self._plan.has_heavy:
            self._contenders.start(HEAVY, self._rng.choice(list(EXIT_CODES)))
        self._contenders.wait_until_all("connected")
        self._wait_for_shards("its start")
        for planned in self._plan.first_rounds:
            self._play_until_it_counts(planned)
        for _ in self._plan.first_endings:
            self._end_as_planned(self._endings.pop(0))
        ends_at = now() + self._plan.seconds
        while now() < ends_at:
            self._play(self._draw())
            ending = self._endings.pop(0)
            self._end(ending)
            self._start(ending.kind)

    def _start(self, kind: str) -> None:
        while not any(ending.kind == kind for ending in self._endings):
            self._endings.append(next(self._drawn_endings))
        ending = next(ending for ending in self._endings if ending.kind == kind)
        self._contenders.close_timeouts[kind] = ending.close_timeout_s
        self._contenders.start(kind, ending.how)

    def _end_as_planned(self, ending: Ending) -> None:
        """A stall excuses the library, so the end gets a second try."""
        if not self._end(ending).is_orderly:
            self._contenders.start(ending.kind, ending.how)
            self._end(ending)
        self._start(ending.kind)

    def _end(self, ending: Ending) -> End:
        """The contender gets the lock first, which shows that it has recovered from the last fault."""
        contenders = self._contenders
        pid = contenders.processes[ending.kind].pid
        toils = ending.step_s is not None
        contenders.wait_until_all("connected")
        with member_clients(self._stage) as clients:
            ordered = now()
            if toils:
                contenders.order(f"toil {ending.step_s} {ending.form}", [ending.kind])
            self._wait_for_holder(lambda tenure: tenure.pid == pid and tenure.stays == toils, since=ordered)
            end = end_program(ending, self._stage, contenders, Witness(clients))
        self._say(
            f"{ending.how} ends {ending.kind}, which {'toils' if toils else 'takes turns'}, "
            f"in {end.exited - end.began:.1f} s; longest stall: {end.stall_s:.1f} s"
        )
        self._wait_for_holder(lambda tenure: bool(tenure.passed), since=end.exited)
        return end

    def _wait_for_shards(self, after: str) -> None:
        if self._plan.has_heavy and not self._contenders.gets_all_shards():
            raise _Frozen(f"{HEAVY} did not get all its locks after {after}; its log has the stacks")

    def look_for_orphans(self, paths: Sequence[str]) -> None:
        """The contenders' sessions are open, so no expiry hides a znode that one of them has forgotten."""
        left = ["the ensemble did not list the znodes"]
        with client_of(self._stage.direct_hosts) as (client, _):

            def is_empty() -> bool:
                with contextlib.suppress(ConnectionLoss, SessionExpiredError):
                    left[:] = [f"{path}/{name}" for path in paths for name in _children(client, path)]
                return not left

            self._contenders.wait_for(is_empty, RETURNS_WITHIN_S)
        self._history.orphans += left

    def _draw(self) -> Round:
        rng = self._rng
        kinds = [kind for kind in FAULTS if self._firewall or kind not in SILENT_FAULTS]
        (kind,) = rng.choices(kinds, [FAULTS[kind] for kind in kinds])
        lasts_until_successor = kind in (*SILENCING, "kill holder") and rng.random() < 0.75
        hits_heavy = self._plan.has_heavy and rng.random() < _HEAVY_SHARE
        return Round(
            kind=kind,
            order=rng.choice(("check", "check", "wait")),
            is_busy=rng.random() < 0.4,
            sessions=None if lasts_until_successor else rng.uniform(0.1, 2),
            holders=[HEAVY] if hits_heavy else KINDS,
        )

    def _play_until_it_counts(self, planned: Round) -> None:
        """On a busy machine the holder may lose the lock before the fault, so that no session expires."""
        needs_takeover = planned.kind in SILENCING and planned.sessions is None
        for _ in range(_TRIES):
            self._play(planned)
            if not needs_takeover or self._history.faults[-1] in takeovers(self._history):
                return

    def _play(self, planned: Round) -> None:
        contenders = self._contenders
        holder = self._staying_holder(planned)
        name = self._history.kinds[holder.pid]
        bursting = KINDS if planned.kind == "burst" else [name] * planned.is_busy
        contenders.order("burst", bursting)
        if self._plan.has_heavy and (name == HEAVY or not planned.kind.endswith("holder")):
            contenders.order("compute", [HEAVY])
        session_s = session_of(name, self._plan.session_s)
        if bursting:
            self._let_pass(0.3)  # the fault shall meet requests in flight
        with self._fault(planned.kind, name) as whom:
            began = now()
            self._say(
                f"{planned.kind}{whom}; {name} holds, {planned.order}s{', is busy' if bursting else ''}"
            )
            if planned.kind in (FORGOTTEN, POWER_LOSS):
                self._time_recovery(planned.kind)
            if planned.sessions is None:
                contenders.wait_for(lambda: self._history.tenures[-1] is not holder, 6 * session_s)
                self._let_pass(0.3)  # a wrong holder gets time to show itself
            elif planned.kind == "flap holder":
                self._flap(name, planned.sessions * session_s)
            elif planned.kind == OUTAGE:
                self._let_pass(planned.sessions * self._plan.session_s * OUTAGE_FACTOR)
            else:
                self._let_pass(planned.sessions * session_s)
            ended = now()
        self._history.faults.append(Fault(kind=planned.kind, began=began, ended=ended, holder=holder))
        contenders.order("calm")
        contenders.order("go")
        if planned.kind == OUTAGE:
            self._time_recovery(OUTAGE)
        self._wait_for_shards(planned.kind)
        self._wait_for_holder(lambda tenure: bool(tenure.passed), since=ended)
        for member in self._stage.members.values():
            member.wait_until_serving()
        contenders.wait_until_all("connected")
        if bursting:
            self.look_for_orphans(OTHER_LOCKS)
        self._let_pass(0.2)

    def _time_recovery(self, kind: str) -> None:
        ports = [member.port for member in self._stage.members.values()]
        self._say(self._history.recoveries.add(kind, trio.run(seconds_until_write, ports)))

    def _flap(self, holder: str, seconds: float) -> None:
        """Resets the holder's connection again and again, often just after it has reconnected."""
        rng = random.Random(seconds)  # the number of resets must not change later draws
        ends_at = now() + seconds
        while now() < ends_at:
            self._stage.links.reset(holder)
            self._let_pass(rng.uniform(0.05, 1))

    def _staying_holder(self, planned: Round) -> Tenure:
        self._contenders.order(planned.order, planned.holders)
        return self._wait_for_holder(lambda tenure: tenure.stays and tenure.told == math.inf)

    def _wait_for_holder(self, is_wanted: Callable[[Tenure], bool], since: float | None = None) -> Tenure:
        """Looks at all tenures since that time, or else only at the newest."""

        def wanted_holder() -> Tenure | None:
            tenures = self._history.tenures
            recent = (
                tenures[-1:] if since is None else [tenure for tenure in tenures if tenure.acquired > since]
            )
            return next(filter(is_wanted, recent), None)

        holder = self._contenders.wait_for(wanted_holder, RETURNS_WITHIN_S)
        if holder is None:
            raise _NobodyLeads(f"Nobody got the lock within {RETURNS_WITHIN_S:g} s.")
        return holder

    def _let_pass(self, seconds: float) -> None:
        self._contenders.wait_for(lambda: False, seconds)

    @contextlib.contextmanager
    def _fault(self, kind: str, holder: str) -> Iterator[str]:
        """Keeps the fault up for the block, and yields the members that it hits, as a text."""
        links = self._stage.links
        rule = self._rng.choice(_CUTS)
        victims = self._victims(kind)
        others = [member for member in MEMBERS if member not in victims]
        with contextlib.ExitStack() as undo:
            undo.callback(links.heal)
            match kind:
                case "cut from holder":
                    links.cut([holder], MEMBERS, rule)
                case "cut to holder":
                    links.cut(MEMBERS, [holder], rule)
                case "pause holder":
                    self._contenders.processes[holder].send_signal(signal.SIGSTOP)
                    undo.callback(self._contenders.processes[holder].send_signal, signal.SIGCONT)
                case "kill holder":
                    self._contenders.kill(holder)
                    undo.callback(self._contenders.start, holder, self._contenders.built_for[holder])
                case "strand holder":  # it reaches only a member that the others do not hear
                    links.cut([holder, *victims], others, rule)
                case "cut members":
                    links.cut(*self._rng.sample([victims, others], 2), rule)
                case "kill members":
                    for victim in victims:
                        self._stage.members[victim].kill()
                        undo.callback(self._stage.members[victim].start)
                case "pause members":
                    for victim in victims:
                        self._stage.members[victim].send_signal(signal.SIGSTOP)
                        undo.callback(self._stage.members[victim].send_signal, signal.SIGCONT)
                case _ if kind in SILENT_FAULTS:
                    self._drop_packets(kind, victims, undo)
            yield "".join(f" {victim}" for victim in victims)

    def _drop_packets(self, kind: str, victims: list[str], undo: contextlib.ExitStack) -> None:
        if kind == OUTAGE:
            undo.enter_context(self._firewall.dropping())
        elif kind == FORGOTTEN:
            self._firewall.forget(spared=self._stage.links.election_ports)
        else:
            (victim,) = victims
            member = self._stage.members[victim]
            undo.callback(member.start)
            undo.enter_context(self._firewall.silencing(member.pid, self._stage.links.proxy_ports[victim]))
            member.kill()

    def _victims(self, kind: str) -> list[str]:
        """Returns the members that the fault hits: mostly one, and mostly the leader."""
        if kind not in ("strand holder", POWER_LOSS) and not kind.endswith("members"):
            return []
        members = self._rng.sample(MEMBERS, len(MEMBERS))
        if self._rng.random() < 0.5:
            members.sort(key=lambda member: self._stage.members[member].mode() != "leader")
        if kind in ("kill members", "pause members"):
            return members[: self._rng.choice((1, 1, 1, 2, 3))]
        return members[:1]


def _children(client, path: str) -> list[str]:
    """An ensemble deletes a lock's empty parent."""
    try:
        return client.get_children(path)
    except NoNodeError:
        return []
