"""Ends one contender's program, and records what the judge needs to know of it."""

import contextlib
import itertools
import math
import random
from collections.abc import Iterator, Sequence
from typing import Final

import attrs
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError

from quorate.local.proxy import Rule
from tests.e2e.contest.contender import FORMS, KINDS, LOCK, RUNTIMES, now, runtime_of
from tests.e2e.contest.history import CLOSE_TIMEOUT_S, EXIT_CODES, SHORT_CLOSE_TIMEOUT_S, STALL_S, End
from tests.e2e.contest.processes import Contenders
from tests.e2e.contest.stage import MEMBERS, Stage

_PROBE_EVERY_S: Final = 0.2
_RESPONDS_WITHIN_S: Final = 5.0


@attrs.frozen(kw_only=True)
class Ending:
    kind: str
    how: str
    step_s: float | None = 1.5
    """The contender keeps the lock, and works in steps of this length. None: it takes turns with the others."""
    after_s: float = 0.0
    """The time from an acquisition to the end."""
    is_cut_off: bool = False
    form: str = "await"
    close_timeout_s: float = CLOSE_TIMEOUT_S


def long_step_s(session_s: float) -> float:
    """Returns a step length that outlasts the short `close_timeout` and a session expiry after it."""
    return SHORT_CLOSE_TIMEOUT_S + 2 * session_s


def long_endings(session_s: float) -> list[Ending]:
    """Returns an ending for each form, in a step that is longer than `close_timeout`. Each run begins with them."""
    kinds = ("blocking-election", "asyncio-election", "asyncio-lock")
    step_s = long_step_s(session_s)
    return [
        Ending(kind=kind, how="SIGTERM", step_s=step_s, form=form, close_timeout_s=SHORT_CLOSE_TIMEOUT_S)
        for kind, form in zip(kinds, FORMS, strict=True)
    ]


def drawn_endings(rng: random.Random, session_s: float) -> Iterator[Ending]:
    """Deals each end in each runtime before it repeats one. The first deal has no faults.

    Some steps outlast `close_timeout` and the session, which closing must therefore keep alive.
    """
    pairs = list(itertools.product(RUNTIMES, EXIT_CODES))
    long_s = long_step_s(session_s)
    for deal in itertools.count():
        for runtime, how in rng.sample(pairs, len(pairs)):
            (step_s,) = rng.choices((None, rng.uniform(0.5, 2), long_s), (2, 5, 3))
            yield Ending(
                kind=rng.choice([kind for kind in KINDS if runtime_of(kind) == runtime]),
                how=how,
                step_s=step_s,
                after_s=rng.uniform(0, 1.2),
                is_cut_off=deal > 0 and rng.random() < 0.25,
                form=rng.choice(FORMS) if runtime == "asyncio" and step_s else "await",
                close_timeout_s=SHORT_CLOSE_TIMEOUT_S
                if step_s == long_s and rng.random() < 0.75
                else CLOSE_TIMEOUT_S,
            )


class Witness:
    """It writes through each member with plain kazoo. So the library has no say in whether the machine has stalled."""

    def __init__(self, clients: Sequence[KazooClient]) -> None:
        self._clients = clients
        self._probed = now()
        self.stall_s = 0.0
        """The longest time from one probe's responses to those of the next."""

    def probe(self) -> None:
        if now() < self._probed + _PROBE_EVERY_S:
            return
        with self._noting_failure():
            for write in [client.set_async("/contest", b"") for client in self._clients]:
                write.get(timeout=STALL_S)
        self.stall_s = max(self.stall_s, now() - self._probed)
        self._probed = now()

    def znodes_of(self, pid: int) -> list[str]:
        client = self._clients[0]
        found = []
        with self._noting_failure():
            client.sync_async(LOCK).get(timeout=_RESPONDS_WITHIN_S)
            for name in client.get_children_async(LOCK).get(timeout=_RESPONDS_WITHIN_S):
                with contextlib.suppress(NoNodeError):
                    owner, _ = client.get_async(f"{LOCK}/{name}").get(timeout=_RESPONDS_WITHIN_S)
                    if owner.endswith(f":{pid}".encode()):
                        found.append(name)
        return found

    @contextlib.contextmanager
    def _noting_failure(self) -> Iterator[None]:
        try:
            yield
        except KazooException, KazooTimeoutError:
            self.stall_s = math.inf


@contextlib.contextmanager
def member_clients(stage: Stage) -> Iterator[list[KazooClient]]:
    """A client that cannot connect is no failure of the run: its probes fail, which counts as a stall."""
    clients = [KazooClient(member.address) for member in stage.members.values()]
    try:
        for connected in [client.start_async() for client in clients]:
            connected.wait(_RESPONDS_WITHIN_S)
        yield clients
    finally:
        for client in clients:
            client.stop()
            client.close()


def end_program(ending: Ending, stage: Stage, contenders: Contenders, witness: Witness) -> End:
    contenders.wait_for(witness.probe, ending.after_s)
    if ending.is_cut_off:
        stage.links.cut([ending.kind], MEMBERS, Rule(stalled=True))
    end = contenders.end(ending.kind, meanwhile=witness.probe)
    end.form = ending.form
    end.znodes = witness.znodes_of(end.pid)
    witness.probe()
    stage.links.heal()
    if not ending.is_cut_off:
        end.stall_s = max(witness.stall_s, contenders.longest_stall_s(end.pid, since=end.began - STALL_S))
    return end
