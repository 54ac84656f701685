"""Bugs put in on purpose in the ZooKeeper ensemble: see `planted_bugs`. Most are traps of other servers."""

from unittest.mock import patch

import attrs

from quorate.ensemble import connections, invariants, leases, live_sessions, serving, snapshot
from quorate.ensemble.connections import Connections
from quorate.ensemble.forwarder import Forwarder
from quorate.ensemble.leader import Leader
from quorate.ensemble.live_sessions import LiveSession, LiveSessions
from quorate.ensemble.member import Member
from quorate.ensemble.overlay import Overlay
from quorate.ensemble.reads import Reads
from quorate.ensemble.serving import RequestScheduler
from quorate.sim import options
from quorate.zookeeper import messages
from quorate.zookeeper.messages import OpCode
from tests.sim.planted_bugs import planted


def cut_off_members(seed):
    """Long partitions and nothing else; most clients stay on the side of their member."""
    return options.WorldOptions(
        propose_every_ms=None,
        zookeeper_clients=4,
        zookeeper_timeout_ms=(1500, 2000),
        think_ms=1000,
        partition_every_ms=4000,
        partition_ms=(4000, 9000),
        records_at_once=0,
    )


def busy_ensembles(seed):
    """Commits are slow, so the leader validates on many uncommitted records."""
    return options.WorldOptions(
        propose_every_ms=None,
        zookeeper_clients=5,
        think_ms=5,
        flush_ms=(5, 60),
        records_at_once=0,
        snapshot_every_ms=200,
    )


def delayed_clients(seed):
    """Packets are lost and sent again, so what a client has sent on one connection overtakes or follows the next."""
    return options.WorldOptions(
        propose_every_ms=None, zookeeper_clients=5, think_ms=5, loss=0.1, records_at_once=0
    )


def sliced_ensembles(seed):
    """Each turn takes one step."""
    return attrs.evolve(
        busy_ensembles(seed),
        small_slices=True,
        slice_pause_ms=10,
        flush_ms=(0, 5),
        snapshot_batch_records=1,
        retention_bytes=0,
        crash_every_ms=500,
        down_ms=(1, 50),
    )


@planted(
    "a member answers without a lease, while the leader gives the lock away",
    within=20,
    worlds=cut_off_members,
)
def member_answers_without_lease():
    with (
        patch.object(connections, "may_send", lambda connection, now_ms: True),
        patch.object(serving, "may_send", lambda connection, now_ms: True),
        patch.object(leases, "close_deadline_ms", lambda connection: 10**12),
        patch.object(
            invariants, "close_deadline_ms", lambda connection: 10**12
        ),  # so that the harm to a client is found
    ):
        yield


@planted("a deposed leader renews leases without asking a majority", within=120, worlds=cut_off_members)
def lease_renewed_without_majority():
    with patch.object(Member, "_confirm", lambda self, done: done(True)):
        yield


@planted(
    "a new leader expires the sessions that it has not heard from yet",
    within=20,
    worlds=options.generate_ensemble,
)
def new_leader_gives_no_timeout():
    honest = Leader.__init__

    def begin(self, state, *arguments, **options):
        honest(self, state, *arguments, **options)
        for session in state.sessions:
            self._sessions.expiry._queue.set(session, self._now_ms)

    with patch.object(Leader, "__init__", begin):
        yield


@planted(
    "a client that resumes an ended session silently gets a new one (ClickHouse 116690)",
    within=20,
    worlds=cut_off_members,
)
def expired_session_replaced():
    honest = Leader._answer_handshake

    def attach(self, handshake):
        return honest(
            self, handshake if handshake.session in self._sessions._by_id else handshake._replace(session=0)
        )

    with patch.object(Leader, "_answer_handshake", attach):
        yield


@planted(
    'a lagging member says "expired" of a young session that it does not know yet',
    within=60,
    worlds=options.generate_ensemble,
)
def member_says_expired():
    honest = Connections.connect

    def connect(self, connection, request):
        if request.session and request.session not in self._state.sessions:
            self.close(connection, messages.write_connected(0, 0, bytes(16), has_read_only=False))
        else:
            honest(self, connection, request)

    with patch.object(Connections, "connect", connect):
        yield


@planted(
    "an uncommitted close does not cover uncommitted ephemerals (ClickHouse 65198)",
    within=20,
    worlds=busy_ensembles,
)
def close_misses_new_ephemerals():
    with patch.object(LiveSession, "new_ephemerals", lambda self: []):
        yield


@planted(
    "the delayed write of a former connection follows those of the next one",
    within=60,
    worlds=delayed_clients,
)
def former_attachment_writes():
    with patch.object(LiveSessions, "attached", lambda self, session, attachment: self._by_id.get(session)):
        yield


@planted(
    "writes that an election has lost are not sent again, and later ones commit",
    within=120,
    worlds=options.generate_ensemble,
)
def writes_have_gaps():
    def on_leader_change(self, new_leader, _connections):
        self._leader, self._handshakes.in_flight, self._writes.in_flight = new_leader, None, None

    with (
        patch.object(Forwarder, "on_leader_change", on_leader_change),
        patch.object(live_sessions, "_is_next", lambda session, number: number > session.queued_number),
    ):
        yield


@planted(
    "a write that is sent again after an election is carried out twice",
    within=40,
    worlds=options.generate_ensemble,
)
def resent_write_repeated():
    with patch.object(live_sessions, "_is_next", lambda session, number: number <= session.queued_number + 1):
        yield


@planted(
    "a read overtakes the earlier writes of its own connection", within=5, worlds=options.generate_ensemble
)
def read_overtakes_write():
    with (
        patch.object(RequestScheduler, "_must_hold_read", lambda self, connection, decoded: False),
        patch.object(serving, "is_short_read", lambda frame: False),
    ):
        yield


@planted(
    "a read that a write has passed is answered after that write is applied", within=5, worlds=busy_ensembles
)
def read_sees_later_write():
    honest_reads = Connections.connection_with_overtaken_reads
    honest_answer = Connections.on_applied

    def on_applied(self, entry, results):
        reader = honest_reads(self, entry)
        if reader is not None:
            yield from self.serving.answer_overtaken_reads(reader)
        yield from honest_answer(self, entry, results)

    with (
        patch.object(Connections, "connection_with_overtaken_reads", lambda self, entry: None),
        patch.object(Connections, "on_applied", on_applied),
    ):
        yield


@planted("a read is served between two steps of a multi", within=120, worlds=sliced_ensembles)
def read_inside_transaction():
    honest = Member._apply

    def apply(self, entry):
        for _ in honest(self, entry):
            self.connections.serving.resume()
            yield

    with patch.object(Member, "_apply", apply), patch("quorate.zookeeper.state.STEP_ITEMS", 1):
        yield


@planted(
    "a sync is answered without a majority (ZOOKEEPER-1675)", within=120, worlds=options.generate_ensemble
)
def sync_answered_locally():
    honest = Reads.answer

    def answer(self, connection, request):
        if request.kind is not OpCode.SYNC:
            return (yield from honest(self, connection, request))
        return self._output.send(connection, messages.write_token(request.xid, self._state.last_zxid, b"/"))

    without = messages.REPLICATED_KINDS - {OpCode.SYNC}
    with (
        patch.object(serving, "REPLICATED_KINDS", without),
        patch("quorate.sim.ensemble.clients.REPLICATED_KINDS", without),
        patch.object(Reads, "answer", answer),
    ):
        yield


@planted("a snapshot has changes from after its zxid (ZOOKEEPER-3145)", within=60, worlds=sliced_ensembles)
def fuzzy_snapshot():
    honest = snapshot.SnapshotEncoder._keep_original

    def keep(self, path):
        if not self._tree.nodes[path].children:  # it may be deleted
            honest(self, path)

    with patch.object(snapshot.SnapshotEncoder, "_keep_original", keep):
        yield


@planted(
    "the leader deletes a container to which an uncommitted record gives a child",
    within=40,
    worlds=busy_ensembles,
)
def container_deleted_under_new_child():
    with patch.object(
        Leader,
        "_has_no_pending_change",
        lambda self, path: path not in self.overlay.nodes or self.overlay.nodes[path].exists,
    ):
        yield


@planted(
    "a znode leaves the overlay with its first record, although a later one changes it too",
    within=5,
    worlds=busy_ensembles,
)
def overlay_emptied_early():
    honest = Overlay.remove_applied

    def remove_applied(self, zxid):
        for proposal in self._proposals:
            for path in proposal.nodes if proposal.entry.transaction.zxid <= zxid else ():
                self.nodes.pop(path, None)
        return honest(self, zxid)

    with patch.object(Overlay, "remove_applied", remove_applied):
        yield


@planted(
    "the answer to a write leaves before the events of that write",
    within=10,
    worlds=options.generate_ensemble,
)
def answer_before_events():
    notify, on_applied = Connections.notify, Connections.on_applied
    held = []

    def answer_first(self, entry, results):
        yield from on_applied(self, entry, results)
        while held:
            notify(*held.pop(0))

    with (
        patch.object(Connections, "notify", lambda *arguments: held.append(arguments)),
        patch.object(Connections, "on_applied", answer_first),
    ):
        yield
