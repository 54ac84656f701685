"""When a controller is ready, on a real core."""

from typing import Any

from quorate.controller.health import MAX_LAG_RECORDS, controller_checks
from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.raft.core.events import ResponseReceived
from quorate.metadata.raft.core.messages import FetchRequest, FetchResponse, LeaderAndEpoch
from tests.paper.rig import LOG, Bench, ElectionState, endpoint


def failing(bench: Bench, applied: int = LOG.offset) -> set[str]:
    return {name for name, why in controller_checks(bench.core, applied, bench.now_ms).items() if why}


def follower(epoch: int = LOG.epoch, **options: Any) -> Bench:
    return Bench(election=ElectionState(Epoch(epoch), NodeId(2)), **options)


def fetched(bench: Bench, **fields: Any) -> Bench:
    sent, _ = bench.sent(FetchRequest)[0]
    leader = LeaderAndEpoch(bench.epoch, NodeId(2), endpoint(2))
    bench.step(ResponseReceived(sent.correlation, FetchResponse(leader=leader, **fields)))
    return bench


def test_a_leader_is_ready_only_while_it_has_a_majority() -> None:
    bench = Bench()
    bench.become_leader()
    bench.flushed()
    assert "quorum" in failing(bench)
    bench.fetch(2)
    assert failing(bench) == set()
    while bench.role == "leader":
        bench.until_timeout()
    assert failing(bench) == {"quorum"}


def test_a_follower_is_ready_only_while_its_leader_responds() -> None:
    bench = follower()
    assert failing(bench) == {"quorum", "metadata"}
    assert failing(fetched(bench, high_watermark=LOG.offset)) == set()
    bench.now_ms += bench.core.config.fetch_timeout_ms
    assert failing(bench) == {"quorum"}


def test_a_follower_that_catches_up_is_not_ready() -> None:
    far = OffsetAndEpoch(Offset(3 * MAX_LAG_RECORDS), LOG.epoch)
    assert failing(fetched(follower(log=far), high_watermark=far.offset)) == {"metadata"}
    assert failing(fetched(follower(LOG.epoch + 1), high_watermark=LOG.offset + 1)) == {"metadata"}
    assert failing(fetched(follower(), high_watermark=far.offset)) == {"metadata"}
    ready = fetched(follower(), high_watermark=LOG.offset)
    assert failing(fetched(ready, snapshot_id=far)) == {"metadata"}


def test_an_observer_and_a_full_disk_do_not_count_towards_the_majority() -> None:
    bench = fetched(follower(me=4), high_watermark=LOG.offset)
    bench.core.disk_low = True
    assert failing(bench) == {"voter", "disk"}
