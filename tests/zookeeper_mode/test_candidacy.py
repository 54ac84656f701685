"""The queue of candidates, on the embedded tree: election, failover, watches and fencing."""

import random
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final

import pytest
import trio
import trio.testing

from quorate.zookeeper.acls import Acl
from quorate.zookeeper.lock_queue import QueuePosition
from quorate.zookeeper.znodes import Check, Create, ErrorCode, MultiFailed, SetData, ZooKeeperError
from quorate.zookeeper_mode.candidacy import Candidacy
from tests.zookeeper.faulty import Call, Fault, FaultyServer, FaultyZooKeeper

QUEUE: Final = "/quorate/candidates"


class Member:
    """A candidate, and the changes of leadership that it saw."""

    def __init__(self, name: str, server: FaultyServer) -> None:
        self.name = name
        self.zk: FaultyZooKeeper = server.connect()
        self.changes: list[QueuePosition | None] = []
        self.scope = trio.CancelScope()
        self.candidacy = Candidacy(self.zk, self.changes.append, name, nonce=name)

    async def run(self) -> None:
        with self.scope:
            await self.candidacy.run()

    @property
    def leads(self) -> bool:
        return self.candidacy.leading is not None


class ElectionRig:
    def __init__(self, nursery: trio.Nursery) -> None:
        self.after_call: Callable[[], None] = lambda: None
        self.server = FaultyServer(shuffle=random.Random(5), pause=self._pause)
        self._nursery = nursery

    async def _pause(self) -> None:
        await trio.lowlevel.checkpoint()
        self.after_call()

    async def queue(self, *names: str) -> list[Member]:
        """Candidates in this order."""
        members = []
        for name in names:
            members.append(Member(name, self.server))
            self._nursery.start_soon(members[-1].run)
            await quiet()
        return members

    def names(self) -> list[str]:
        return [name.partition("-")[0] for name in self.server.state.tree.children(QUEUE)]

    def path(self, member: Member) -> str:
        (mine,) = [name for name in self.server.state.tree.children(QUEUE) if name.startswith(member.name)]
        return f"{QUEUE}/{mine}"


quiet = trio.testing.wait_all_tasks_blocked


@pytest.fixture
async def rig() -> AsyncIterator[ElectionRig]:
    async with trio.open_nursery() as nursery:
        yield ElectionRig(nursery)
        nursery.cancel_scope.cancel()


def leaders(members: Sequence[Member]) -> list[str]:
    return [member.name for member in members if member.leads]


def once(what: Callable[[Call], bool], fault: Fault) -> Callable[[Call], Fault | None]:
    """Injects the fault into the first matching call."""
    left = [fault]
    return lambda call: left.pop() if left and what(call) else None


def is_enqueue(call: Call) -> bool:
    return call.name == "create" and "-n-" in call.paths[0]


@pytest.mark.parametrize(
    "numbers",
    [
        (2**31 - 1, -(2**31), 1 - 2**31),
        (-1_000_000_000, -999_999_999, -999_999_998),
        (-2, -1, 0),
        (2**31 - 1, 2**31 - 1, 2**31 - 1),
        (2**31 - 1, -(2**31), 2**31 - 1),
    ],
    ids=["overflow", "nine digits", "back at zero", "apache repeats", "apache overlaps"],
)
async def test_candidates_lead_in_turn_after_the_counter_overflows(
    rig: ElectionRig, numbers: tuple[int, ...]
) -> None:
    [first] = await rig.queue("x")
    first.scope.cancel()
    await quiet()
    members = []
    for name, number in zip("cba", numbers, strict=True):
        rig.server.state.tree.nodes[QUEUE].creates = number
        members += await rig.queue(name)

    for member in members:
        assert leaders(members) == [member.name]
        member.scope.cancel()
        await quiet()


async def test_lowest_candidate_leads_and_the_next_takes_over(rig: ElectionRig) -> None:
    members = a, b, _ = await rig.queue("a", "b", "c")
    assert leaders(members) == ["a"]
    assert rig.names() == ["a", "b", "c"]
    first = a.changes[0]

    a.scope.cancel()
    await quiet()
    assert leaders(members) == ["b"]
    assert a.changes == [first, None]
    b.scope.cancel()
    await quiet()
    assert leaders(members) == ["c"]
    assert rig.names() == ["c"]


async def test_tokens_grow_from_leader_to_leader(rig: ElectionRig) -> None:
    a, b = await rig.queue("a", "b")
    a.scope.cancel()
    await quiet()

    assert a.changes[0] is not None
    assert b.candidacy.leading is not None
    assert a.changes[0].token < b.candidacy.leading.token
    assert b.candidacy.leading.token == rig.server.state.get(rig.path(b)).stat.czxid


async def test_leaving_candidate_wakes_only_its_successor(rig: ElectionRig) -> None:
    members = await rig.queue(*"abcdefgh")
    calls: list[Call] = []
    assert rig.server.state.watches.count() == len(members)  # one each; the leader watches itself
    rig.server.fault = lambda call: calls.append(call)  # type: ignore[func-returns-value]

    rig.server.expire(members[0].zk.session_id)
    members[0].scope.cancel()
    await quiet()

    assert leaders(members) == ["b"]
    assert {call.session for call in calls} <= {members[1].zk.session_id, members[0].zk.session_id}


async def test_candidate_does_not_lead_when_a_middle_predecessor_leaves(rig: ElectionRig) -> None:
    members = a, b, c = await rig.queue("a", "b", "c")
    b.scope.cancel()
    await quiet()
    assert leaders(members) == ["a"]
    assert c.changes == []

    a.scope.cancel()
    await quiet()
    assert leaders(members) == ["c"]


async def test_candidate_with_an_expired_session_queues_again_at_the_end(rig: ElectionRig) -> None:
    members = a, _, _ = await rig.queue("a", "b", "c")
    rig.server.expire(a.zk.session_id)
    await quiet()

    assert leaders(members) == ["b"]
    assert a.changes[-1] is None
    assert rig.names() == ["b", "c", "a"]


async def test_suspended_leader_stops_leading_until_it_reconnects(rig: ElectionRig) -> None:
    """Suspended: its znode is there, so nobody else leads either."""
    members = a, b = await rig.queue("a", "b")
    token = a.changes[0]
    a.zk.disconnect()
    assert a.changes[1:] == [None]
    await quiet()
    assert leaders(members) == []

    a.zk.reconnect()
    await quiet()
    assert leaders(members) == ["a"]
    assert a.changes[-1] == token
    assert b.changes == []


async def test_candidate_disconnected_during_its_check_does_not_lead(rig: ElectionRig) -> None:
    """The connection is lost between the server's response and its arrival."""
    seen: list[Call] = []
    rig.server.fault = lambda call: seen.append(call)  # type: ignore[func-returns-value]
    held: list[FaultyZooKeeper] = []

    def cut() -> None:
        if seen and seen[-1].name == "exists" and not held:
            held.append(rig.server.client_of(seen[-1].session))
            held[0].disconnect()

    rig.after_call = cut
    (a,) = await rig.queue("a")
    assert held == [a.zk]
    assert a.changes == []

    a.zk.reconnect()
    await quiet()
    assert a.leads


async def test_disconnected_leader_is_replaced_after_its_session_expires(rig: ElectionRig) -> None:
    members = a, _ = await rig.queue("a", "b")
    a.zk.disconnect()
    rig.server.advance(60_000)
    await quiet()
    assert leaders(members) == ["b"]

    a.zk.reconnect()
    await quiet()
    assert leaders(members) == ["b"]
    assert rig.names() == ["b", "a"]


async def test_a_leader_whose_znode_is_removed_leads_no_longer(rig: ElectionRig) -> None:
    members = a, _ = await rig.queue("a", "b")
    operator = rig.server.connect()
    await operator.delete(rig.path(a))
    assert a.changes[-1] is None
    await quiet()

    assert leaders(members) == ["b"]
    assert rig.names() == ["b", "a"]


@pytest.mark.parametrize("fault", [Fault.LOSS_BEFORE, Fault.LOSS_AFTER])
async def test_lost_create_response_leaves_one_candidate_znode(
    rig: ElectionRig, autojump_clock: trio.testing.MockClock, fault: Fault
) -> None:
    (a,) = await rig.queue("a")
    rig.server.fault = once(is_enqueue, fault)
    (b,) = await rig.queue("b")
    await trio.sleep(1)

    assert rig.names() == ["a", "b"]
    a.scope.cancel()
    await quiet()
    assert b.leads


async def test_expiry_during_the_create_leaves_no_stale_candidate(
    rig: ElectionRig, autojump_clock: trio.testing.MockClock
) -> None:
    rig.server.fault = once(is_enqueue, Fault.EXPIRY_AFTER)
    (a,) = await rig.queue("a")
    await trio.sleep(1)

    assert rig.names() == ["a"]
    assert a.leads


@pytest.mark.parametrize("fault", list(Fault))
@pytest.mark.parametrize("place", range(11))
async def test_election_ends_with_one_leader_after_a_fault_at_any_call(
    rig: ElectionRig, autojump_clock: trio.testing.MockClock, fault: Fault, place: int
) -> None:
    """Every call of two candidates, from nothing: the fault strikes exactly one of them."""
    seen: list[Call] = []

    def inject(call: Call) -> Fault | None:
        seen.append(call)
        return fault if len(seen) == place + 1 else None

    rig.server.fault = inject
    members = await rig.queue("a", "b")
    await trio.sleep(5)

    assert len(seen) > place
    assert len(leaders(members)) == 1
    assert len(rig.names()) == 2


async def test_candidacy_raises_no_auth_without_permission(rig: ElectionRig) -> None:
    rig.server.state.write(
        rig.server.connect().session_id, Create("/quorate", acl=(Acl(1, "world", "anyone"),)), time_ms=0
    )
    zk = rig.server.connect()

    with pytest.raises(ZooKeeperError) as rejected:
        await Candidacy(zk, lambda leading: None, "a").run()
    assert rejected.value.code is ErrorCode.NO_AUTH


async def test_a_paused_leader_that_wakes_up_cannot_write(rig: ElectionRig) -> None:
    """What a token is for: the protected write checks the epoch that a later leader has moved on."""
    members = a, b = await rig.queue("a", "b")
    epoch = rig.server.connect()
    await epoch.create("/epoch", b"0")
    assert a.leads
    stat = await a.zk.set("/epoch", b"a")
    rig.server.expire(a.zk.session_id)  # as if its process were paused
    await quiet()
    assert leaders(members) == ["b"]
    await b.zk.set("/epoch", b"b")

    with pytest.raises(MultiFailed) as rejected:
        await a.zk.multi([Check("/epoch", stat.version), SetData("/epoch", b"late")])
    assert rejected.value.code is ErrorCode.BAD_VERSION
