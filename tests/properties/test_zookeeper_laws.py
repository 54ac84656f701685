"""Properties of the ZooKeeper tree under any sequence of requests."""

import contextlib
import copy
import random
from collections.abc import Iterator, Sequence
from typing import Any, Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.ensemble.records import Entry, read_entry, write_entry
from quorate.ensemble.snapshot import SnapshotEncoder, load_state
from quorate.ensemble.storage import apache_format
from quorate.ensemble.storage.apache_replay import Replay
from quorate.ensemble.storage.old_format import scan_journal
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.steps import finish
from quorate.zookeeper import transactions
from quorate.zookeeper.acls import OPEN, READ_ONLY, Acl
from quorate.zookeeper.paths import child_of, parent_of
from quorate.zookeeper.pending_write import SetAcl, Write
from quorate.zookeeper.state import Committed, ServerState
from quorate.zookeeper.transactions import Transaction
from quorate.zookeeper.znodes import (
    CONTAINER,
    Check,
    Create,
    Delete,
    ErrorCode,
    MultiFailed,
    SetData,
    ZooKeeperError,
)
from tests.ensemble.storage.building import journal
from tests.rigs.sizes import size

SESSIONS_HERE: Final = (1, 2)
State = ServerState[Any]

paths = st.lists(st.sampled_from("ab"), min_size=1, max_size=3).map(lambda names: "/" + "/".join(names))
data = st.sampled_from([None, b"", b"x", b"yy"])
versions = st.sampled_from([-1, -1, -1, 0, 1])
ops: st.SearchStrategy[Any] = st.one_of(
    st.builds(Create, paths, data, st.booleans(), st.booleans()),
    st.builds(Create, paths, data),
    st.builds(Create, paths, data, lifetime=st.sampled_from([0, CONTAINER, 5000])),
    st.builds(SetData, paths, data, versions),
    st.builds(Delete, paths, versions),
    st.builds(Check, paths, versions),
)
set_acls = st.builds(SetAcl, paths, st.sampled_from([OPEN, READ_ONLY, (Acl(30, "world", "anyone"),)]))
writes = st.tuples(
    st.sampled_from(SESSIONS_HERE),
    st.one_of(st.one_of(ops, set_acls).map(lambda op: [op]), st.lists(ops, max_size=4)),
)
scripts = st.lists(st.one_of(writes, st.just("end")), max_size=40)


def busy_script(rng: random.Random, length: int = 60) -> list[Any]:
    """Many of its writes succeed, and meet on the same znodes. Hypothesis would draw mostly refused ones."""
    script: list[Any] = []
    for number in range(length):
        path, content = rng.choice(["/a", "/b", "/c", "/a/a", "/a/b", "/b/a"]), b"%d" % number
        asked = [
            [Create(path, content)],
            [Create(path, content, ephemeral=path.count("/") > 1, lifetime=CONTAINER * (path == "/c"))],
            [SetData(path, content)],
            [SetAcl(path, (*OPEN, Acl(1, "sasl", str(number))))],
            [Delete(path)],
            [Delete(path), Create(path, content)],
        ]
        script.append("end" if rng.random() < 0.1 else (2, rng.choice(asked)))
    return script


i32, i64 = st.integers(-(2**31), 2**31 - 1), st.integers(-(2**63), 2**63 - 1)
any_data = st.none() | st.binary(max_size=20)
acls = st.just(OPEN) | st.lists(st.builds(Acl, i32, st.text(), st.text()), max_size=3).map(tuple)
changes = st.one_of(
    st.builds(transactions.Created, st.text(), any_data, acls, i64),
    st.builds(transactions.Created, st.text(), any_data, acls, st.just(0), i64),
    st.builds(transactions.Deleted, st.text()),
    st.builds(transactions.DataSet, st.text(), any_data, i32),
    st.builds(transactions.AclSet, st.text(), acls, i32),
    st.builds(transactions.Checked, st.text()),
    st.builds(transactions.SessionOpened, i64, i32, st.binary(max_size=16)),
    st.builds(transactions.SessionResumed, i64, i32),
    st.builds(transactions.SessionClosed, i64),
    st.just(transactions.EnsembleBootstrapped()),
)
any_transactions = st.builds(Transaction, i64, i64, i64, st.lists(changes, max_size=5).map(tuple))


def begun() -> State:
    state: State = ServerState()
    for session in SESSIONS_HERE:
        state.open_session(session, 4000, b"p", time_ms=1)
    return state


def play(state: State, script: Sequence[Any]) -> list[Transaction]:
    """What was committed. `end`: the second session ends and begins again."""
    done: list[Transaction] = []
    for step in script:
        if step == "end":
            done.append(state.close_session(2, time_ms=7).transaction)
            done.append(state.open_session(2, 4000, b"q", time_ms=8).transaction)
            continue
        session, asked = step
        with contextlib.suppress(ZooKeeperError):
            done.append(write(state, session, asked).transaction)
    return done


def write(state: State, session: int, asked: Sequence[Write]) -> Committed[Any]:
    time_ms = 100 + state.last_zxid
    if len(asked) == 1:
        return state.write(session, asked[0], time_ms=time_ms)
    return state.multi(session, asked, time_ms=time_ms)


def picture(state: State) -> object:
    sessions = {
        key: (one.timeout_ms, one.password, one.attachment, one.number) for key, one in state.sessions.items()
    }
    owned = {owner: set(mine) for owner, mine in state.tree.owned.items()}
    tree = (znodes(state), owned, set(state.tree.with_lifetime), state.tree.size_bytes)
    return tree, sessions, state.last_zxid, state.is_bootstrapped


def znodes(state: State) -> dict[str, object]:
    return {
        path: (node.data, node.stat(), node.creates, node.stored_acl, node.lifetime)
        for path, node in state.tree.nodes.items()
    }


def loaded(records: Sequence[Any]) -> State:
    return finish(load_state([RecordBatch.seal(records, base_offset=0, epoch=1, append_time_ms=0)]))


@given(st.builds(Entry, any_transactions, i64, i64, st.sampled_from(ErrorCode), i32))
def test_a_record_is_read_as_it_was_written(entry: Entry) -> None:
    assert finish(read_entry(finish(write_entry(entry)))) == entry


@given(scripts)
def test_replaying_the_records_gives_the_tree(script: Sequence[Any]) -> None:
    state, again = begun(), begun()
    for transaction in play(state, script):
        again.replay(finish(read_entry(finish(write_entry(Entry(transaction))))).transaction)

    assert picture(again) == picture(state)


@given(scripts)
def test_parents_and_children_stay_consistent(script: Sequence[Any]) -> None:
    state = begun()
    play(state, script)

    nodes = state.tree.nodes
    for path, node in nodes.items():
        children = state.tree.children(path)
        assert node.stat().num_children == len(children)
        assert len(children) <= node.creates or path in (
            "/",
            "/zookeeper",
        )  # these have some that nobody made
        assert all(child_of(path, name) in nodes for name in children)
        assert path == "/" or path.rpartition("/")[2] in state.tree.children(parent_of(path))
        assert not (node.owner and children)
        assert (path in state.tree.owned.get(node.owner, ())) is bool(node.owner)
        assert node.czxid <= min(node.mzxid, node.pzxid)
        assert max(node.mzxid, node.pzxid) <= state.last_zxid
        assert (node.version == 0) is (node.mzxid == node.czxid) or node.version > 0


@given(scripts, st.sampled_from(SESSIONS_HERE), st.lists(ops, min_size=1, max_size=5))
def test_a_multi_applies_all_operations_in_order_or_none(
    script: Sequence[Any], session: int, asked: Sequence[Any]
) -> None:
    state = begun()
    play(state, script)
    one_by_one = begun()
    play(one_by_one, script)
    failure = None
    for index, op in enumerate(asked):
        try:
            one_by_one.write(session, op, time_ms=5)
        except ZooKeeperError as e:
            failure = (index, e.code, e.path)
            break
    before = picture(state)
    if failure is not None:
        with pytest.raises(MultiFailed) as failed:
            state.multi(session, asked, time_ms=5)
        assert (failed.value.index, failed.value.code, failed.value.path) == failure
        assert picture(state) == before
    else:
        state.multi(session, asked, time_ms=5)
        assert state.last_zxid == one_by_one.last_zxid - len(asked) + 1
        assert _without_zxids(state) == _without_zxids(one_by_one)


def _without_zxids(state: State) -> object:
    return {
        path: (
            node.data,
            node.version,
            node.creates,
            node.owner,
            node.ctime,
            node.mtime,
            set(node.children or ()),
        )
        for path, node in state.tree.nodes.items()
    }


@given(scripts)
def test_zxids_are_consecutive_and_count_only_successful_writes(script: Sequence[Any]) -> None:
    state = begun()
    first = state.last_zxid
    done = play(state, script)

    assert [transaction.zxid for transaction in done] == list(range(first + 1, state.last_zxid + 1))


@given(i64, scripts, st.sampled_from([1, 200, 10_000]), st.booleans())
def test_a_snapshot_shows_the_state_at_the_time_it_began(
    seed: int, script: Sequence[Any], block_bytes: int, is_bootstrapped: bool
) -> None:
    state, rng = begun(), random.Random(seed)
    play(state, [*busy_script(rng), *script])
    state.is_bootstrapped, state.sessions[1].number = is_bootstrapped, 3
    expected, records = picture(state), []
    with contextlib.closing(SnapshotEncoder(state, block_bytes)) as encoder:
        state.is_bootstrapped, state.sessions[1].number = True, 4
        for record in encoder.records():
            records.append(record)
            play(state, busy_script(rng, 6))

    assert picture(loaded(records)) == expected


def as_apache_logs_it(state: State, step: Any) -> Iterator[apache_format.Transaction]:
    """Plays the step."""
    creates = {path: node.creates for path, node in state.tree.nodes.items()}
    ephemerals = [*state.tree.owned.get(2, ())]

    def translated(change: Any) -> apache_format.Change:
        if isinstance(change, transactions.Created):
            return apache_format.ChildCreated(change, creates[parent_of(change.path)] + 1)
        if isinstance(change, transactions.SessionClosed):
            return apache_format.SessionEnded(change.session, ephemerals)
        return change

    for one in play(state, [step]):
        yield apache_format.Transaction(one.zxid, one.time_ms, tuple(map(translated, one.changes)))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("first_seed", range(0, size(300, full=1500), 100))
def test_apaches_fuzzy_snapshot_and_its_log_give_the_tree(first_seed: int) -> None:
    for seed in range(first_seed, first_seed + 100):
        check_fuzzy_snapshot(random.Random(seed))


def check_fuzzy_snapshot(rng: random.Random) -> None:
    """Its server copies a znode with the names of its children, and skips those that are gone when it gets there."""
    state = begun()
    play(state, busy_script(rng))
    nodes, log, waiting = {}, [], ["/"]
    while waiting:
        log += [one for step in busy_script(rng, rng.randrange(12)) for one in as_apache_logs_it(state, step)]
        if (node := state.tree.nodes.get(path := waiting.pop())) is not None:
            nodes[path] = copy.copy(node)
            waiting += [child_of(path, name) for name in node.children or ()]
    replay = Replay(apache_format.Snapshot(nodes, {}))
    tree = replay._tree.nodes
    for transaction in log:
        before = {path: copy.copy(node) for path, node in tree.items()}
        replay.apply(transaction)
        # The log might end here, so nothing may go back. Only a deleted znode takes its successor's children along.
        for path, old in before.items():
            if transactions.Deleted(parent_of(path)) in transaction.changes:
                continue
            assert path in tree or old.czxid <= transaction.zxid
            if (new := tree.get(path)) is not None:
                for field in ("czxid", "mzxid", "pzxid", "aversion"):
                    assert (new.czxid, getattr(new, field)) >= (old.czxid, getattr(old, field))
                assert new.czxid >= tree[parent_of(path)].czxid

    assert znodes(replay.finish(state.last_zxid)) == znodes(state)


@given(st.lists(st.binary(max_size=40), min_size=1, max_size=5), st.data())
def test_a_truncated_journal_loses_only_its_end(payloads: list[bytes], drawn: st.DataObject) -> None:
    state = begun()
    done = play(state, [(1, [Create(f"/{index}", payload)]) for index, payload in enumerate(payloads)])
    cut = drawn.draw(st.integers(0, len(journal(done))))

    found = scan_journal(journal(done)[:cut] + bytes(drawn.draw(st.integers(0, 50))))
    kept = sum(len(journal(done[: count + 1])) <= cut for count in range(len(done)))
    assert len(found.transactions) >= kept  # more if what was cut off were zeros, and are there again
    assert found.transactions == done[: len(found.transactions)]
    assert found.end == len(journal(found.transactions))
