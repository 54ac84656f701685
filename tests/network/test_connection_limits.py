"""The connection limiter: which connections are refused or closed, and that their resources are released."""

import attrs

from quorate.network.connection_limits import (
    DISPLACED,
    TOO_MANY,
    TOO_MANY_FROM_ADDRESS,
    UNREAD_BYTES_OF_PEERS,
    ConnectionKind,
    ConnectionLimiter,
    Limits,
    Refusal,
)


@attrs.define(eq=False)
class Client:
    """A connection, as the limiter sees it."""

    unread_bytes: int = 0
    in_progress: int = 0
    active_ms: int = 0
    why: str | None = None

    def refuse(self, refusal: Refusal) -> None:
        self.why = refusal.what

    def cut(self, why: str) -> None:
        self.why = why


def entering(limiter: ConnectionLimiter, address: str) -> Client:
    assert limiter.refusal(address) is None
    client = Client()
    limiter.add(client, address)
    return client


def test_all_connections_together_are_limited_and_the_first_refusal_is_reported() -> None:
    limiter = ConnectionLimiter(Limits(connections=2))
    first = entering(limiter, "a")
    entering(limiter, "b")
    refusals = [limiter.refusal("c") for _ in range(3)]
    assert [(one.limit, one.first) for one in refusals if one is not None] == [
        (2, True),
        (2, False),
        (2, False),
    ]

    limiter.remove(first)
    entering(limiter, "c")
    again = limiter.refusal("c")
    assert again is not None
    assert again.first


def test_limit_of_one_address_does_not_affect_other_addresses() -> None:
    limiter = ConnectionLimiter(Limits(connections_per_address=2))
    greedy = [entering(limiter, "a") for _ in range(2)]
    refusals = [limiter.refusal("a") for _ in range(2)]
    assert [one.first for one in refusals if one is not None] == [True, False]
    entering(limiter, "b")

    limiter.remove(greedy[0])
    entering(limiter, "a")
    assert limiter.refusal("a") is not None
    assert limiter.connections == 3


def test_connections_above_the_creation_rate_wait() -> None:
    limiter = ConnectionLimiter(Limits(connections_per_second=10))
    assert limiter.wait_ms(1_000) == 0
    for _ in range(10):
        assert limiter.wait_ms(1_000) == 0
        limiter.refusal("a")
    waited = limiter.wait_ms(1_000)
    assert 90 <= waited <= 101
    assert limiter.wait_ms(1_000 + waited) == 0
    for _ in range(11):  # a quiet hour is worth one second, not an hour
        limiter.wait_ms(3_601_000)
        limiter.refusal("a")
    assert limiter.wait_ms(3_601_000) > 0


def test_connection_with_most_unread_bytes_is_closed_at_the_total_limit() -> None:
    limiter = ConnectionLimiter(Limits(total_unread_bytes=100))
    slow, other = entering(limiter, "a"), entering(limiter, "b")
    limiter.add_unread(slow, 60)
    limiter.add_unread(other, 40)
    assert (slow.why, other.why) == (None, None)
    limiter.add_unread(other, 1)
    assert slow.why is not None
    assert "60 bytes of unread responses" in slow.why
    assert other.why is None

    limiter.remove(slow)
    limiter.release_unread(other, 41)
    assert (limiter.unread_bytes, other.unread_bytes) == (0, 0)
    limiter.add_unread(other, 100)
    assert other.why is None


def test_only_requests_beyond_the_first_of_a_connection_count_as_pipelined() -> None:
    limiter = ConnectionLimiter(Limits())
    greedy, modest = entering(limiter, "a"), entering(limiter, "b")
    for _ in range(3):
        limiter.request_started(greedy)
    limiter.request_started(modest)
    assert (greedy.in_progress, modest.in_progress, limiter.pipelined) == (3, 1, 2)

    limiter.request_finished(modest)
    limiter.request_finished(greedy)
    assert limiter.pipelined == 1
    limiter.remove(greedy)
    assert limiter.pipelined == 0


def full_node(*kinds: ConnectionKind, spare: int = 2) -> tuple[ConnectionLimiter, list[Client]]:
    """Its connections were accepted at 0; the first has been idle longest."""
    limiter = ConnectionLimiter(Limits(connections=len(kinds), spare_connections=spare))
    clients = [entering(limiter, "a") for _ in kinds]
    for number, (client, kind) in enumerate(zip(clients, kinds, strict=True)):
        client.active_ms = number
        assert kind is ConnectionKind.SILENT or limiter.identify(client, kind, 0)
    return limiter, clients


def test_peers_replace_silent_connections_then_idle_clients_then_busy_clients_then_peers() -> None:
    limiter, (peer, busy, idle, recent, silent) = full_node(
        ConnectionKind.PEER,
        ConnectionKind.CLIENT,
        ConnectionKind.CLIENT,
        ConnectionKind.CLIENT,
        ConnectionKind.SILENT,
    )
    limiter.request_started(busy)
    remaining = [silent, idle, recent, busy, peer]

    while remaining:
        arriving = entering(limiter, "b")
        arriving.active_ms = 100
        assert limiter.identify(arriving, ConnectionKind.PEER, 100)
        assert remaining.pop(0).why == DISPLACED
        assert [one.why for one in remaining] == [None] * len(remaining)


def test_client_replaces_only_a_connection_that_was_silent_for_three_seconds() -> None:
    limiter, (client, silent) = full_node(ConnectionKind.CLIENT, ConnectionKind.SILENT)
    early, late = entering(limiter, "b"), entering(limiter, "b")

    assert not limiter.identify(early, ConnectionKind.CLIENT, 2_999)
    assert not limiter.identify(early, ConnectionKind.PEER, 2_999)
    assert limiter.identify(late, ConnectionKind.CLIENT, 3_000)
    assert not limiter.identify(entering(limiter, "b"), ConnectionKind.CLIENT, 600_000)
    assert (client.why, silent.why, early.why, late.why) == (None, DISPLACED, TOO_MANY, None)


def test_spare_connections_are_limited_in_number_and_time() -> None:
    limiter, (client,) = full_node(ConnectionKind.CLIENT)
    spare = [Client() for _ in range(3)]
    for accepted_ms, one in enumerate(spare):
        limiter.add(one, "b", accepted_ms)
    assert [one.why for one in spare] == [TOO_MANY, None, None]
    assert limiter.wait_ms(10) > 0

    limiter.expire_spare(3_001)

    assert [one.why for one in (client, *spare)] == [None, TOO_MANY, TOO_MANY, None]
    assert limiter.wait_ms(3_001) == 0


def test_spare_connection_is_admitted_when_another_closes() -> None:
    limiter, (client,) = full_node(ConnectionKind.CLIENT)
    spare = entering(limiter, "b")

    limiter.remove(client)
    limiter.expire_spare(600_000)

    assert limiter.identify(spare, ConnectionKind.CLIENT, 600_000)
    assert spare.why is None


def full_address(*kinds: ConnectionKind) -> tuple[ConnectionLimiter, list[Client]]:
    """Address "a" is at its limit, the node is not."""
    limiter = ConnectionLimiter(Limits(connections_per_address=len(kinds), spare_connections=2))
    clients = [entering(limiter, "a") for _ in kinds]
    for client, kind in zip(clients, kinds, strict=True):
        assert limiter.identify(client, kind, 0)
    return limiter, clients


def test_peer_replaces_a_client_of_its_full_address_but_no_peer_and_no_other_address() -> None:
    limiter, (peer, client) = full_address(ConnectionKind.PEER, ConnectionKind.CLIENT)
    elsewhere = entering(limiter, "b")
    first, second = entering(limiter, "a"), entering(limiter, "a")

    assert limiter.identify(first, ConnectionKind.PEER, 0)
    assert not limiter.identify(second, ConnectionKind.PEER, 0)
    assert [one.why for one in (peer, client, elsewhere, second)] == [
        None,
        DISPLACED,
        None,
        TOO_MANY_FROM_ADDRESS,
    ]


def test_client_of_a_full_address_is_refused_and_delays_no_other_address() -> None:
    limiter, (kept,) = full_address(ConnectionKind.CLIENT)
    excess, elsewhere = entering(limiter, "a"), entering(limiter, "b")

    assert limiter.identify(elsewhere, ConnectionKind.CLIENT, 0)
    assert not limiter.identify(excess, ConnectionKind.CLIENT, 0)
    assert (kept.why, excess.why) == (None, TOO_MANY_FROM_ADDRESS)
    limiter.remove(excess)
    waiting = entering(limiter, "a")
    limiter.remove(kept)
    assert limiter.identify(waiting, ConnectionKind.CLIENT, 0)


def test_replicas_have_a_limited_reserve_of_unread_bytes_beyond_that_of_clients() -> None:
    limiter = ConnectionLimiter(Limits(total_unread_bytes=100))
    peer, client = Client(), Client()
    for one, kind in ((peer, ConnectionKind.PEER), (client, ConnectionKind.CLIENT)):
        limiter.add(one, "host")
        limiter.identify(one, kind, 0)

    limiter.add_unread(peer, UNREAD_BYTES_OF_PEERS)
    limiter.add_unread(client, 100)
    assert not peer.why
    assert not client.why

    limiter.add_unread(peer, 1)
    assert peer.why
    assert not client.why


def test_only_listed_addresses_are_accepted_if_the_limit_is_zero() -> None:
    limits = Limits(connections_per_address=0, per_address_overrides={"10.0.0.1": 1}, spare_connections=2)
    limiter = ConnectionLimiter(limits)

    assert limiter.refusal("10.0.0.1") is None
    assert limiter.refusal("10.0.0.2") is not None


def test_peers_neither_lock_out_nor_evict_the_first_clients() -> None:
    limiter = ConnectionLimiter(Limits(connections=4, spare_connections=2, reserved_for_clients=2))

    def arrive(kind: ConnectionKind) -> Client:
        limiter.identify(connection := entering(limiter, "a"), kind, 0)
        return connection

    peers = [arrive(ConnectionKind.PEER) for _ in range(4)]
    clients = [arrive(ConnectionKind.CLIENT) for _ in range(3)]
    assert [one.why for one in peers + clients] == [None] * 6 + [TOO_MANY]

    peers += [arrive(ConnectionKind.PEER) for _ in range(10)]
    assert [one.why for one in peers + clients] == [DISPLACED] * 10 + [None] * 6 + [TOO_MANY]

    limiter.remove(clients[0])
    assert arrive(ConnectionKind.CLIENT).why is None


def test_protected_clients_leave_the_whole_limit_to_peers() -> None:
    limiter = ConnectionLimiter(Limits(connections=2, spare_connections=2, reserved_for_clients=2))
    connections = []
    for kind in [ConnectionKind.CLIENT] * 3 + [ConnectionKind.PEER] * 3:
        connections.append(entering(limiter, "a"))
        limiter.identify(connections[-1], kind, 0)
    assert [one.why for one in connections] == [None, None, TOO_MANY, DISPLACED, None, None]


def test_a_high_limit_does_not_admit_more_silent_connections() -> None:
    limiter = ConnectionLimiter(Limits(connections=20_000, spare_connections=2))
    silent = [entering(limiter, "a") for _ in range(3_100)]
    assert sum(one.why is None for one in silent) == 3_002

    assert limiter.identify(entering(limiter, "b"), ConnectionKind.CLIENT, 0)
    assert not any(one.why for one in silent[:3_000])
