"""Members follow the model of sessions, and the model catches planted bugs."""

from functools import partial

import pytest
import trio

from quorate.ensemble.connections import Connections
from quorate.ensemble.reads import fast_path
from quorate.ensemble.serving import RequestScheduler
from quorate.testing import ensemble
from quorate.zookeeper.acls import OPEN
from tests.e2e.session_model.calls import Call, Result
from tests.e2e.session_model.clients import TIMEOUT_MS, Round
from tests.e2e.session_model.judge import History, violations
from tests.e2e.session_model.tree import NO_NODE
from tests.ensemble.limited_server import serving

_CALLS = 3000
_CONFIG = {
    "maxSessionTimeout": TIMEOUT_MS,
    # A member that returns must often load a snapshot.
    "quorate.snapshot.after.bytes": 300_000,
    "quorate.segment.bytes": 100_000,
    "quorate.retention.bytes": 0,
}


def broken_rules(history):
    return {violation.partition(":")[0] for violation in violations(history)}


async def on_one_member(directory):
    async with serving(directory) as rig:
        return await Round(1, [rig.port]).run(_CALLS)


async def test_one_member_follows_the_model(tmp_path):
    history = await on_one_member(tmp_path)

    assert list(violations(history))[:5] == []
    assert len(history.judged) >= _CALLS


def passed_reads_are_answered_after_their_write(monkeypatch):
    answer_reads = RequestScheduler.answer_overtaken_reads
    answer_write = Connections._answer_write

    def answer_both(self, connection, *outcome):
        if connection.requests.forwarded[0].passed.frames:
            yield from answer_reads(self.serving, connection)
        yield from answer_write(self, connection, *outcome)

    monkeypatch.setattr(Connections, "connection_with_overtaken_reads", lambda *_: None)
    monkeypatch.setattr(Connections, "_answer_write", answer_both)


def short_reads_ignore_acls(monkeypatch):
    monkeypatch.setattr(fast_path, "_is_plainly_readable", lambda *_: True)


def events_ignore_acls(monkeypatch):
    notify = Connections.notify
    monkeypatch.setattr(
        Connections, "notify", lambda self, watchers, event, _: notify(self, watchers, event, OPEN)
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plant", "rule"),
    [
        (passed_reads_are_answered_after_their_write, "order"),
        (short_reads_ignore_acls, "read"),
        (events_ignore_acls, "events"),
    ],
)
async def test_the_model_catches_a_planted_bug(tmp_path, monkeypatch, plant, rule):
    plant(monkeypatch)

    assert rule in broken_rules(await on_one_member(tmp_path))


def test_the_judge_rejects_a_second_creation_and_a_stale_read_after_a_sync():
    creations = [Call("create", "/r/a", zxid=zxid, result=Result()) for zxid in (5, 6)]
    sync = Call("sync", "/", sent_after_zxid=5, zxid=4, result=Result())
    read = Call("get", "/r/a", zxid=4, result=Result(NO_NODE))

    assert broken_rules(History("/r", [creations, [sync, read]], [[sync, read]])) == {"write", "sync"}


@pytest.mark.full
@pytest.mark.e2e
@pytest.mark.parametrize("first_seed", range(0, 60, 4))
def test_three_members_follow_the_model_through_restarts(tmp_path, first_seed):
    """One round has no fault. In the others the leader is killed, the leader is stopped, and a follower is killed."""
    with ensemble(config=_CONFIG, directory=tmp_path) as running:
        ports = {member: int(running.address(member).rpartition(":")[2]) for member in running.members}

        async def restart(end, member):
            await trio.to_thread.run_sync(end, member)
            await trio.to_thread.run_sync(running.start, member)

        histories = [trio.run(Round(first_seed, [*ports.values()]).run, _CALLS)]
        faults = [(running.kill, True), (running.stop, True), (running.kill, False)]
        for seed, (end, hits_leader) in enumerate(faults, first_seed + 1):
            leader = running.leader()
            victim = leader if hits_leader else min(set(ports) - {leader})
            clients = Round(seed, [*ports.values()], doomed_port=ports[victim])
            histories.append(trio.run(clients.run, _CALLS, partial(restart, end, victim)))

    for history in histories:
        print(f"{history.root}: {len(history.judged)} of {len(history.calls)} calls are judged")  # noqa: T201
        assert list(violations(history))[:5] == []
        assert len(history.judged) >= 0.8 * len(history.calls), "a member without a fault has lost a response"
    assert not [log.name for log in tmp_path.rglob("zookeeper-*.log") if "Traceback" in log.read_text()]
