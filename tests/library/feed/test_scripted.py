"""The feed on logs that no healthy cluster writes on demand: transactions, deposed leaders, other histories."""

import gc
import itertools
import math
import re
import sys
import traceback
import types
import uuid

import pytest
import trio

import quorate
from quorate.admin.client.session import open_session
from quorate.cluster import log_leader
from quorate.cluster.live_log import LiveLog
from quorate.library.feed import follower, replay, source, subscription
from quorate.library.feed.failures import feed_error
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.protocol.raft import DescribeQuorumRequest, FetchRequest
from quorate.metadata.records import (
    AbortTransactionRecord,
    BeginTransactionRecord,
    ConfigRecord,
    DelegationTokenRecord,
    EndTransactionRecord,
    FeatureLevelRecord,
    NoOpRecord,
    PartitionChangeRecord,
    RemoveTopicRecord,
    RemoveUserScramCredentialRecord,
    UserScramCredentialRecord,
)
from quorate.metadata.records.codec import MalformedRecord
from quorate.network import cluster_client, own_cluster
from quorate.network.addresses import Address
from quorate.raft.log.snapshot_format import BadSnapshot
from tests.library.feed.model import WITHIN_S, Model
from tests.library.feed.scripted_kafka import (
    BATCHES_IN_A_RESPONSE,
    ScriptedBroker,
    ScriptedKafka,
    running,
    three_voters,
    topic,
)
from tests.rigs.waiting import until


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(follower, "_POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr(own_cluster, "REPLACED_WAIT_S", 0)
    monkeypatch.setattr(source, "_RETRY_INTERVAL_S", 0.01)
    monkeypatch.setattr(source, "_SUSPECT_AFTER_S", 0.1)


@pytest.fixture
async def kafka():
    async with ScriptedKafka().serving() as leader:
        yield leader


def feed_of(kafka, **options):
    return quorate.Feed(kafka.address, timeout=WITHIN_S, **options)


async def read(feed, model=None):
    with trio.fail_after(WITHIN_S):
        update = await anext(feed)
    return update if model is None else model.apply(update)


async def first_update(kafka, position=None):
    async with feed_of(kafka, position=position) as feed:
        return await read(feed)


def fetched_offsets(kafka):
    return [request.topics[0].partitions[0].fetch_offset for request in kafka.received(FetchRequest)]


def config(key, value, resource_type=2, name="orders"):
    return ConfigRecord(resource_type=resource_type, resource_name=name, name=key, value=value)


async def test_a_transaction_is_one_update_and_an_aborted_one_is_none(kafka):
    model = Model()
    kafka.append(*topic("before"), BeginTransactionRecord(), *topic("first"))
    async with feed_of(kafka) as feed:
        assert list((await read(feed, model)).view.topics) == ["before"]
        kafka.append(*topic("second"))
        kafka.append(EndTransactionRecord())
        kafka.append(BeginTransactionRecord(), *topic("aborted"))
        kafka.append(AbortTransactionRecord())
        kafka.append(*topic("after"))

        assert list((await read(feed, model)).topics.created) == ["first", "second"]
        assert list((await read(feed, model)).topics.created) == ["after"]


async def test_a_position_inside_a_transaction_resumes_with_all_of_it(kafka):
    kafka.append(BeginTransactionRecord(), *topic("first"))
    stored = await first_update(kafka)
    kafka.append(*topic("second"), EndTransactionRecord())

    async with feed_of(kafka, position=stored.position) as feed:
        resumed = await read(feed)
        assert (resumed.reason, resumed.view) == ("resume", stored.view)
        assert list((await read(feed)).topics.created) == ["first", "second"]


async def test_changes_have_the_values_before_and_after(kafka):
    model = Model()
    created = topic("orders", partitions=3)
    topic_id = created[0].topic_id
    kafka.append(*created, config("retention.ms", "1"))
    async with feed_of(kafka) as feed:
        first = await read(feed, model)
        kafka.append(NoOpRecord())
        kafka.append(config("retention.ms", "1"))  # it has that value
        kafka.append(PartitionChangeRecord(version=0, topic_id=topic_id, partition_id=1, leader=-1, isr=(2,)))
        kafka.append(RemoveTopicRecord(topic_id=topic_id), *topic("orders"))
        elected = await read(feed, model)
        replaced = await read(feed, model)

    ((key, (before, after)),) = elected.partitions.changed.items()
    assert (key, before.leader, after.leader, after.isr) == (("orders", 1), 1, None, (2,))
    assert elected.offset == kafka.batches[-2].end_offset - 1
    assert replaced.topics.deleted["orders"].id != replaced.topics.created["orders"].id
    assert (len(replaced.partitions.deleted), len(replaced.partitions.created)) == (3, 1)
    assert replaced.configs.deleted == {("TOPIC", "orders"): {"retention.ms": "1"}}
    assert first.view.partitions["orders", 1].leader == 1


async def test_a_view_is_immutable_and_lacks_unknown_keys(kafka):
    kafka.append(*topic("orders", partitions=7), config("retention.ms", "1"))
    view = (await first_update(kafka)).view

    for mapping in view.topics, view.partitions, view.brokers, view.configs, view.acls, view.quotas:
        for key in "none", 7, None, ("orders", 7), ("orders", -1), ("none", 0), ("orders",), (1, 2, 3):
            assert key not in mapping
        with pytest.raises(TypeError):
            mapping["none"] = None
    with pytest.raises(TypeError):
        view.configs["TOPIC", "orders"]["retention.ms"] = "2"
    with pytest.raises(AttributeError):
        view.topics["orders"].name = "other"
    assert repr(view.partitions).endswith("... and 2 more}")


def reachable_texts(root):
    """Returns every text that references lead to. Modules and classes lead to the whole program, and are left out."""
    texts = []
    seen = set()
    waiting = [root]
    while waiting:
        found = waiting.pop()
        if id(found) in seen or isinstance(found, type | types.ModuleType):
            continue
        seen.add(id(found))
        if isinstance(found, str | bytes | bytearray):
            texts.append(str(found))
        elif isinstance(found, types.FunctionType):
            waiting += found.__closure__ or ()
        else:
            waiting += gc.get_referents(found)
    return " ".join(texts)


@pytest.mark.parametrize("in_snapshot", [False, True])
async def test_no_secret_is_reachable_from_an_update(kafka, in_snapshot):
    keys = {"salt": b"SECRET", "stored_key": b"SECRET", "server_key": b"SECRET"}
    times = {"issue_timestamp": 0, "max_timestamp": 0, "expiration_timestamp": 0}
    kafka.append(
        config("ssl.key.password", "SECRET", 4, "1"),
        config("listener.name.a.plain.sasl.jaas.config", "SECRET", 4, "1"),
        config("plugin.token", "SECRET", 4, "1"),
        config("of.an.unknown.type", "SECRET", 64, "1"),
        config("log.retention.ms", "123456789", 4, "1"),
        UserScramCredentialRecord(name="alice", mechanism=1, iterations=4096, **keys),
        DelegationTokenRecord(owner="User:a", requester="User:a", renewers=(), token_id="SECRET", **times),
    )
    if in_snapshot:
        kafka.take_snapshot(deletes_log=True)
    async with feed_of(kafka) as feed:
        first = await read(feed)
        kafka.append(RemoveUserScramCredentialRecord(name="alice", mechanism=1))
        kafka.append(config("ssl.key.password", "SECRET 2", 4, "1"), *topic("orders"))
        second = await read(feed)

    assert not second.configs
    for update in first, second:
        assert update.view.configs == {("BROKER", "1"): {"log.retention.ms": "123456789"}}
        assert "123456789" in reachable_texts(update)
        assert "SECRET" not in reachable_texts(update)


async def test_a_slow_reader_stops_the_fetching_and_is_told_of_the_gap(kafka):
    model = Model()
    async with feed_of(kafka) as feed:
        await read(feed, model)
        for number in range(5 * BATCHES_IN_A_RESPONSE):
            kafka.append(*topic(f"topic-{number:02}"))
        await read(feed, model)
        await until(lambda: feed.staleness > 0.3)
        assert max(fetched_offsets(kafka)) == kafka.batches[1].end_offset
        kafka.take_snapshot(deletes_log=True)
        while (await read(feed, model)).reason == "change":
            pass

    assert model.reasons == ["start", *["change"] * BATCHES_IN_A_RESPONSE, "compacted"]
    assert len(model.updates[-1].topics.created) == 4 * BATCHES_IN_A_RESPONSE


@pytest.mark.parametrize(("deletes_log", "reason"), [(False, "resume"), (True, "compacted")])
async def test_a_position_before_the_newest_snapshot_needs_the_log(kafka, deletes_log, reason):
    kafka.append(*topic("seen"))
    stored = await first_update(kafka)
    kafka.append(*topic("missed"))
    kafka.take_snapshot(deletes_log=deletes_log)

    async with feed_of(kafka, position=stored.position + "\n") as feed:
        first = await read(feed)
        assert (first.reason, first.from_scratch) == (reason, deletes_log)
        if deletes_log:
            assert list(first.topics.created) == ["missed", "seen"]
        else:
            assert (first.view, first.position, bool(first.topics)) == (stored.view, stored.position, False)
            assert list((await read(feed)).topics.created) == ["missed"]


async def test_an_idle_reader_gets_positions_that_outlive_the_log(kafka, monkeypatch):
    monkeypatch.setattr(follower, "_PROGRESS_INTERVAL_S", 0)
    model = Model()
    async with feed_of(kafka) as feed:
        await read(feed, model)
        kafka.append(NoOpRecord())
        idle = await read(feed, model)
    kafka.take_snapshot(deletes_log=True)

    assert idle.reason == "progress"
    assert (await first_update(kafka, idle.position)).reason == "resume"


async def test_a_deposed_leader_that_still_responds_is_left():
    model = Model()
    async with three_voters() as (deposed, successor, third), feed_of(deposed) as feed:
        await read(feed, model)
        elect(successor, third)
        later = await read(feed, model)
        assert (later.reason, list(later.topics.created)) == ("change", ["later"])

        # A new feed reaches the deposed leader first, whose log ends before this position.
        assert (await first_update(deposed, later.position)).reason == "resume"


def elect(successor, follower):
    successor.append(*topic("later"), epoch=2)
    successor.follows = None
    follower.follows = successor


async def test_a_feed_outlives_its_only_broker_and_the_leader():
    async with three_voters() as (leader, successor, third):
        broker = ScriptedBroker(leader)
        async with running(broker), feed_of(broker) as feed:
            await read(feed)
            broker.stop()
            leader.stop()
            elect(successor, third)

            assert list((await read(feed)).topics.created) == ["later"]


async def test_a_hung_leader_is_left_before_any_request_times_out(monkeypatch):
    never_s = 10 * WITHIN_S
    monkeypatch.setattr(cluster_client, "READ_MS", never_s * 1000)
    async with (
        three_voters() as (hung, successor, third),
        quorate.Feed(hung.address, timeout=never_s) as feed,
    ):
        await read(feed)
        hung.is_hung = True
        await until(lambda: any(isinstance(request, FetchRequest) for request in hung.ignored))
        elect(successor, third)

        assert list((await read(feed)).topics.created) == ["later"]


async def test_voters_in_a_later_epoch_decide_without_the_hung_leader(monkeypatch):
    monkeypatch.setattr(cluster_client, "READ_MS", 10 * WITHIN_S * 1000)
    monkeypatch.setattr(log_leader, "_VOTER_TIMEOUT_S", math.inf)
    async with three_voters() as (hung, successor, third):
        servers = [Address("127.0.0.1", hung.port)]
        async with open_session(servers, reporter=None, timeout_ms=10 * WITHIN_S * 1000) as session:
            leader = await log_leader.find_leader(session)
            hung.is_hung = True
            elect(successor, third)

            with trio.fail_after(WITHIN_S):
                assert not await leader.has_majority()


async def test_a_leader_whose_fetch_has_failed_is_not_asked_for_its_successor():
    async with three_voters() as (former, successor, third):
        servers = [Address("127.0.0.1", former.port)]
        async with open_session(servers, reporter=None, timeout_ms=WITHIN_S * 1000) as session:
            log = LiveLog(session)
            while await log.next(wait=False) is not None:
                pass
            elect(successor, third)
            former.follows = successor

            assert (await log.next(wait=False)).epoch == 2
    assert len(former.received(DescribeQuorumRequest)) == 1


async def test_an_idle_quorum_keeps_the_feed_fresh_only_while_it_confirms_its_leader():
    async with three_voters() as (leader, second, third), feed_of(leader) as feed:
        await read(feed)
        await until(lambda: len(fetched_offsets(second)) > 10)
        await until(lambda: feed.staleness < 0.8)
        for voter in second, third:
            voter.follows = ScriptedKafka(epoch=2)
            voter.voters = [*voter.voters, voter.follows]  # it does not run
        await until(lambda: 1 < feed.staleness < math.inf)


@pytest.mark.parametrize(
    ("difference", "reason"),
    [("shorter", "restored"), ("older epoch", "restored"), ("cluster id", "other_cluster")],
)
async def test_another_log_at_the_same_address_gives_a_new_view(kafka, difference, reason):
    model = Model()
    kafka.append(*topic("lost", partitions=5), epoch=2)
    other = ScriptedKafka(epoch=1 if difference == "older epoch" else 2)
    other.append(*topic("other"))
    async with feed_of(kafka) as feed:
        stored = await read(feed, model)
        kafka.batches = other.batches
        if difference == "cluster id":
            kafka.cluster_id = "other"
        update = await read(feed, model)

    assert (update.reason, list(update.topics.deleted), list(update.view.topics)) == (
        reason,
        ["lost"],
        ["other"],
    )
    assert update.view.cluster_id == kafka.cluster_id
    resumed = await first_update(kafka, stored.position)
    assert (resumed.reason, resumed.view, resumed.from_scratch) == (reason, update.view, True)


def estrange(node):
    """Gives its address to the only controller of another cluster."""
    node.cluster_id, node.voters, node.follows = "other", [node], None


@pytest.mark.parametrize("is_resumed", [False, True])
async def test_a_feed_stays_with_its_cluster_while_another_has_one_address(is_resumed, monkeypatch):
    monkeypatch.setattr(own_cluster, "UNRESPONSIVE_WAIT_S", 0)
    async with three_voters() as voters:
        first, successor, third = voters
        bootstrap = ",".join(voter.address for voter in voters)
        async with quorate.Feed(bootstrap, timeout=WITHIN_S) as feed:
            stored = await read(feed)
            estrange(first)
            elect(successor, third)
            update = await read(feed)
        if is_resumed:
            async with quorate.Feed(bootstrap, timeout=WITHIN_S, position=stored.position) as feed:
                assert (await read(feed)).reason == "resume"
                update = await read(feed)

    assert (update.reason, list(update.topics.created)) == ("change", ["later"])


async def test_a_feed_returns_to_a_cluster_that_was_only_silent(monkeypatch):
    monkeypatch.setattr(own_cluster, "UNRESPONSIVE_WAIT_S", 0)
    own, other = ScriptedKafka(), ScriptedKafka()
    estrange(other)
    async with running(own, other), quorate.Feed(f"{own.address},{other.address}", timeout=WITHIN_S) as feed:
        await read(feed)
        monkeypatch.setattr(cluster_client, "READ_MS", 300)
        monkeypatch.setattr(cluster_client, "CONNECT_MS", 300)
        own.is_hung = True
        away = await read(feed)
        monkeypatch.setattr(own_cluster, "UNRESPONSIVE_WAIT_S", math.inf)
        own.resume()
        back = await read(feed)

    assert (away.reason, away.view.cluster_id) == ("other_cluster", "other")
    assert (back.reason, back.view.cluster_id) == ("other_cluster", own.cluster_id)


async def test_polls_without_a_timeout_drain_a_backlog(kafka, monkeypatch):
    for module in follower, subscription:
        monkeypatch.setattr(module, "BACKLOG_WAIT_S", WITHIN_S)
    count = 5 * BATCHES_IN_A_RESPONSE
    async with feed_of(kafka) as feed:
        await read(feed)
        for number in range(count):
            kafka.append(*topic(f"topic-{number}"))
        await read(feed)
        rest = await trio.to_thread.run_sync(lambda: list(iter(lambda: feed.poll(0), None)))

    assert len(rest) == count - 1


async def test_an_idle_feed_asks_less_often(autojump_clock):
    asked_at = []

    async def next_piece():
        asked_at.append(trio.current_time())

    async def deliver(_update):
        pass

    idle = follower.Follower(types.SimpleNamespace(next=next_piece), deliver)
    await idle._publish(types.SimpleNamespace(reason="change"))
    with trio.move_on_after(10):
        await idle._follow()

    assert sum(at < 5 for at in asked_at) > 4 * sum(at >= 5 for at in asked_at) > 0


async def test_a_batch_that_does_not_fit_the_view_gives_a_new_one(kafka):
    model = Model()
    other = ScriptedKafka()
    kafka.append(*topic("lost"))
    topic_id = uuid.uuid4()
    other.append(*topic("other", topic_id=topic_id))
    other.append(RemoveTopicRecord(topic_id=topic_id))
    async with feed_of(kafka) as feed:
        await read(feed, model)
        kafka.batches = other.batches
        update = await read(feed, model)

    assert (update.reason, list(update.view.topics)) == ("restored", [])


async def test_a_log_of_a_later_release_ends_the_feed_after_its_readable_changes(kafka):
    async with feed_of(kafka) as feed:
        await read(feed)
        kafka.append(*topic("readable"))
        kafka.append(FeatureLevelRecord(name="metadata.version", feature_level=999))

        assert "readable" in (await read(feed)).topics.created
        for _ in range(2):
            with pytest.raises(quorate.Rejected, match=r"(?s)offset 4 .*FeatureLevelRecord.*upgrade Quorate"):
                await read(feed)


async def test_an_unexpected_error_does_not_end_the_loop_silently(kafka, monkeypatch):
    async with feed_of(kafka) as feed:
        await read(feed)
        monkeypatch.setattr(follower, "has_changes", None)
        kafka.append(NoOpRecord())

        with pytest.raises(quorate.Error, match=r"(?s)a bug in Quorate.*TypeError"):
            await read(feed)


@pytest.mark.parametrize("kind", [MalformedRecord, ReplayError, KeyError])
@pytest.mark.parametrize("in_snapshot", [False, True])
async def test_an_error_quotes_no_value_of_a_record(kafka, monkeypatch, caplog, kind, in_snapshot):
    quotation = "ConfigRecord version 0: value is b'SECRET'"

    def fail(_records):
        raise kind(quotation) if kind is KeyError else kind(quotation, record_type="ConfigRecord")

    monkeypatch.setattr(replay, "_without_secrets", fail)
    if in_snapshot:
        kafka.take_snapshot(deletes_log=True)
    with pytest.raises(quorate.Error) as raised:
        await first_update(kafka)

    assert "SECRET" not in "".join(traceback.format_exception(raised.value)) + caplog.text
    assert re.search("KeyError" if kind is KeyError else r"at offset \d .*ConfigRecord", str(raised.value))


@pytest.mark.parametrize("kind", [BadSnapshot, MalformedRecord])
def test_the_warning_of_an_unreadable_response_quotes_no_value(kind):
    text = str(feed_error(kind("any text, ('SECRET',)", record_type="type 99 version 1")))

    assert "type 99 version 1" in text
    assert "SECRET" not in text


async def test_a_wait_that_is_cancelled_as_its_update_arrives_loses_nothing(kafka, monkeypatch):
    async def cancelled_too_late(future):
        await until(future.done)
        scope.cancel()
        await trio.lowlevel.checkpoint()

    async with feed_of(kafka) as feed:
        await read(feed)
        with trio.move_on_after(0.05):
            await anext(feed)
        kafka.append(*topic("first"))
        kafka.append(*topic("second"))
        with monkeypatch.context() as patch, trio.CancelScope() as scope:
            patch.setattr("quorate.library.loop_thread.until_done", cancelled_too_late)
            await anext(feed)

        assert scope.cancelled_caught
        assert list((await read(feed)).topics.created) == ["first"]
        assert list((await read(feed)).topics.created) == ["second"]


def next_unless_interrupted(feed, step):
    """Returns None if Ctrl-C has struck, as it does when the library begins its function call of this number."""
    calls = itertools.count()

    def interrupt(frame, event, _argument):
        is_ours = frame.f_globals["__name__"].startswith(("quorate.library", "contextlib"))
        if event == "call" and is_ours and next(calls) == step:
            raise KeyboardInterrupt

    sys.setprofile(interrupt)
    try:
        return next(feed)
    except KeyboardInterrupt:
        return None
    finally:
        sys.setprofile(None)


async def test_ctrl_c_inside_the_feed_loses_no_update_and_locks_out_no_reader(kafka):
    interrupts = 0
    async with feed_of(kafka) as feed:
        await read(feed)
        for step in range(30):
            kafka.append(*topic(f"topic-{step}"))
            update = await trio.to_thread.run_sync(next_unless_interrupted, feed, step)
            if update is None:
                interrupts += 1
                update = await read(feed)
            assert list(update.topics.created) == [f"topic-{step}"]

    assert 5 < interrupts < 30


async def test_a_second_reader_displaces_the_first_and_close_ends_its_loop(kafka):
    outcomes = []

    def read_all(feed):
        try:
            outcomes.append(list(feed))
        except RuntimeError as error:
            outcomes.append(str(error))

    async with feed_of(kafka) as feed, trio.open_nursery() as nursery:
        await read(feed)
        assert await trio.to_thread.run_sync(feed.poll, 0.01) is None
        for _ in range(2):
            nursery.start_soon(trio.to_thread.run_sync, read_all, feed)
        await until(lambda: outcomes)
        feed.close()

    assert outcomes == ["Another thread or task reads this Feed too. Give each reader its own.", []]
    assert feed.staleness == math.inf
    with pytest.raises(quorate.Closed, match="was closed"):
        feed.poll(0)
