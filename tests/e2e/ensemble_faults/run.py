"""One fault run: an ensemble, its clients, and the faults that a seed draws."""

import contextlib
import pathlib
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future

import attrs
import trio

from quorate.testing import ClusterError, LocalEnsemble, ensemble
from quorate.zookeeper.client.kazoo_changes import reconnects_paused
from tests.e2e.ensemble_faults.clients import (
    COUNTER,
    EPHEMERALS,
    LOCK,
    REGISTER,
    SESSION_S,
    WITHIN_S,
    Clients,
    kazoo,
)
from tests.e2e.ensemble_faults.history import Final, History
from tests.e2e.ensemble_faults.overload import TIMEOUT_S, overloading
from tests.rigs.firewall import (
    FORGOTTEN,
    OUTAGE,
    OUTAGE_FACTOR,
    SILENT_FAULTS,
    Recoveries,
    firewall_if_possible,
)
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_client import seconds_until_write

FAULTS = {"kill": 3, "pause": 4, "cut": 4, "stop": 1, "expire": 2} | dict.fromkeys(SILENT_FAULTS, 2)
"""The weight of each kind."""
_OFTEN_SNAPSHOTS = {
    "quorate.snapshot.after.bytes": 16_384,
    "quorate.segment.bytes": 8192,
    "quorate.retention.bytes": 0,
}
"""A member that was away needs the leader's snapshot."""
_LARGE_TREE = {"quorate.snapshot.after.bytes": 4 << 20}


@attrs.frozen(kw_only=True)
class Plan:
    seed: int
    seconds: float
    members: int = 3
    pause_s: float = 0.5
    """The mean time between two operations of a client."""
    longest_fault_s: float = 2.0 * SESSION_S
    children: int = 0
    """Above 0 the clients of `overload` join, and one lists a znode with so many children."""

    def rng(self, purpose: str) -> random.Random:
        return random.Random(f"{self.seed} {purpose}")


@attrs.frozen
class Result:
    history: History
    faults: Counter[str]
    recoveries: Recoveries


def under_faults(directory: pathlib.Path, plan: Plan, say: Callable[[str], None]) -> Result:
    """Raises ClusterError if a member exits, or the ensemble does not recover."""
    config = _LARGE_TREE if plan.children else _OFTEN_SNAPSHOTS
    with ensemble(members=plan.members, proxies=True, config=config, directory=directory) as running:
        with kazoo(running.hosts, 10) as client:
            for path, data in ((LOCK, b""), (COUNTER, b"0"), (REGISTER, b""), (EPHEMERALS, b"")):
                client.create(path, data)
        clients = Clients(running.hosts, plan.pause_s)
        nemesis = _Nemesis(running, clients, plan, say)
        load = overloading(running.hosts.split(","), plan.children, clients.history, plan.rng("load"), say)
        with load if plan.children else contextlib.nullcontext(), _working(running, clients, plan):
            _wait_for_progress(clients.history)
            nemesis.run()
            _wait_for_progress(clients.history)
        clients.history.finals = {one: _final(running.address(one)) for one in running.members}
        running.wait_until_ready()
        return Result(clients.history, nemesis.counts, nemesis.recoveries)


@contextlib.contextmanager
def _working(running: LocalEnsemble, clients: Clients, plan: Plan) -> Iterator[None]:
    """The threads are daemons: without a majority, kazoo's calls never return."""
    jobs = [
        *[(clients.count,)] * 3,
        *[(clients.access, running.address(one)) for one in running.members],
        *[(clients.come_and_go,)] * 2,
        (clients.list_ephemerals,),
    ]

    def work(result: Future[None], function: Callable[..., None], *arguments: object) -> None:
        try:
            result.set_result(function(*arguments))
        except Exception as error:  # noqa: BLE001 - raised by `result`
            result.set_exception(error)

    results: list[Future[None]] = [Future() for _ in jobs]
    for number, (result, (function, *rest)) in enumerate(zip(results, jobs, strict=True)):
        arguments = (result, function, plan.rng(f"client {number}"), *rest)
        threading.Thread(target=work, args=arguments, daemon=True).start()
    try:
        yield
    finally:
        clients.stopping.set()
    for result in results:
        result.result(WITHIN_S)


def _wait_for_progress(history: History) -> None:
    """Until each kind of client has succeeded again. A run without operations would pass every check."""
    since = time.monotonic()
    kinds = {
        "increment": lambda: any(
            one.outcome == "done" and one.acquired > since for one in history.increments
        ),
        "write": lambda: any(one.is_write and one.version and one.began > since for one in history.accesses),
        "read": lambda: any(
            not one.is_write and one.version and one.began > since for one in history.accesses
        ),
        "listing of a znode": lambda: any(one.owners and one.began > since for one in history.listings),
    }
    for name, has_succeeded in kinds.items():
        while not has_succeeded():
            if time.monotonic() > since + WITHIN_S:
                raise ClusterError(f"No {name} succeeded within {WITHIN_S} s without a fault.")
            time.sleep(0.1)


def _final(address: str) -> Final:
    """Waits for the abandoned sessions to expire."""
    deadline = time.monotonic() + WITHIN_S / 4
    with kazoo(address, 10) as client:
        while (
            left := client.get_children(EPHEMERALS) + client.get_children(LOCK)
        ) and time.monotonic() < deadline:
            time.sleep(0.2)
        (count, counter), (value, register) = client.get(COUNTER), client.get(REGISTER)
    return Final(
        count=int(count),
        counter_version=counter.version,
        register=(value, register.version),
        ephemerals=tuple(sorted(left)),
    )


class _Nemesis:
    """Each round has one fault, mostly of the leader; some have two, or hit every member."""

    def __init__(
        self, running: LocalEnsemble, clients: Clients, plan: Plan, say: Callable[[str], None]
    ) -> None:
        self.counts: Counter[str] = Counter()
        self._running, self._clients, self._plan, self._say = running, clients, plan, say
        self.recoveries = Recoveries()
        self._firewall = firewall_if_possible()
        self._rng = plan.rng("faults")

    def run(self) -> None:
        """At least one round of each kind."""
        rng, deadline, rounds = self._rng, time.monotonic() + self._plan.seconds, 0
        kinds = [kind for kind in FAULTS if self._firewall or kind not in SILENT_FAULTS]
        weights = [FAULTS[kind] for kind in kinds]
        while rounds < len(kinds) or time.monotonic() < deadline:
            began = time.monotonic()
            self._round(kinds[rounds] if rounds < len(kinds) else rng.choices(kinds, weights)[0])
            self._running.wait_until_ready()
            self._clients.history.fault_rounds.append((began, time.monotonic()))
            # With overload, there is often time for a dead holder's session to expire.
            time.sleep(
                rng.uniform(0.1, 0.6) * (5 * TIMEOUT_S if self._plan.children else self._plan.longest_fault_s)
            )
            rounds += 1

    def _round(self, kind: str) -> None:
        if kind == "expire":
            self._expire_holder()
            return
        if kind in SILENT_FAULTS:
            self._drop_packets(kind)
            return
        rng, leader = self._rng, self._running.leader()
        victims = [one for one in self._running.members if one != leader]
        rng.shuffle(victims)
        victims.insert(0 if rng.random() < 0.65 else len(victims), leader)
        victims = victims[: rng.choices((1, 2, len(victims)), (16, 3, 1))[0]]
        endings = []
        for victim in victims:
            self._note(kind, f"member {victim}{', the leader' if victim == leader else ''}")
            endings.append(self._begin(kind, victim))
            if len(victims) < len(self._running.members):
                time.sleep(rng.uniform(0, self._plan.longest_fault_s) / len(victims))
                kind = rng.choice(("kill", "pause", "cut"))
        for end in endings:
            end()

    def _drop_packets(self, kind: str) -> None:
        """With overload, the clients' network stays up, because their sessions must not expire."""
        running, seconds = self._running, self._rng.uniform(0, self._plan.longest_fault_s)
        processes = {member: running._member(member) for member in running.members}
        ports, whom = None, "of members and clients"
        if self._plan.children or self._rng.random() < 0.5:
            files = [process.files for process in processes.values()]
            ports = [port for member in files for port in (member.quorum_port, member.port_behind_proxy)]
            whom = "between members"
        if kind == OUTAGE:
            self._note(kind, f"{whom}, for {OUTAGE_FACTOR * seconds:.0f} s")
            with self._firewall.dropping(ports):
                time.sleep(OUTAGE_FACTOR * seconds)
            self._time_recovery(kind)
        elif kind == FORGOTTEN:
            self._note(kind, whom)
            self._firewall.forget(ports)
            self._time_recovery(kind)
        else:
            leader = running.leader()
            self._note(kind, f"of member {leader}, the leader")
            with self._firewall.silencing(processes[leader].pid, [processes[leader].files.quorum_port]):
                running.kill(leader)
                self._time_recovery(kind)
                time.sleep(seconds)
            running.start(leader)

    def _time_recovery(self, kind: str) -> None:
        """Times the ensemble's next write, and then waits until the run's own clients write again."""
        accesses = self._clients.history.accesses
        first = len(accesses)
        ports = [int(host.rpartition(":")[2]) for host in self._running.hosts.split(",")]
        self._say(self.recoveries.add(kind, trio.run(seconds_until_write, ports)))
        wait_until(
            lambda: any(access.is_write and access.outcome == "done" for access in accesses[first:]),
            f"no write succeeded after {kind}",
        )

    def _begin(self, kind: str, victim: int) -> Callable[[], None]:
        """Returns what ends the fault."""
        running = self._running
        getattr(running, kind)(victim)
        return {"pause": lambda: running.resume(victim), "cut": running.heal}.get(
            kind, lambda: running.start(victim)
        )

    def _expire_holder(self) -> None:
        holder = self._clients.holder
        session = holder.client_id
        if session is not None and session[0]:
            self._note("expire", f"session {session[0]:#x}, which had the lock")
            with reconnects_paused(holder):  # under overload, its handshake would always overtake the close
                self._running.expire(session)

    def _note(self, kind: str, whom: str) -> None:
        self.counts[kind] += 1
        self._say(f"{kind} {whom}")
