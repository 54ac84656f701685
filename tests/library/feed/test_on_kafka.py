"""The feed on three of Apache Kafka's controllers."""

import pytest
import trio

import quorate
from tests.e2e.conftest import needs
from tests.e2e.kafka.kraft import kraft_cluster
from tests.library.feed.model import WITHIN_S, Model
from tests.library.feed.workload import asking, change_everything, check_ends_with_the_clusters_metadata
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow, pytest.mark.full]

SHORT_LOG = {
    "metadata.log.max.record.bytes.between.snapshots": "1000",
    "metadata.log.segment.ms": "3000",
    "metadata.max.retention.bytes": "1",
}


def has_deleted(kraft, leader_id, offset):
    """Tells whether the leader's log begins after this offset. Kafka looks for old segments once a minute."""
    return min(int(segment.stem) for segment in kraft.nodes[leader_id].files.data.glob("*/0*.log")) > offset


def test_a_feed_follows_kafkas_failovers_and_snapshots(tmp_path):
    needs("java")
    model = Model()
    with (
        kraft_cluster(tmp_path, "4.4.0", controllers=3, apart=True, settings=SHORT_LOG) as kraft,
        quorate.Feed(kraft.bootstrap_controllers, timeout=WITHIN_S) as feed,
    ):
        ask = asking(kraft.bootstrap)
        first = model.apply(next(feed))

        def leader_id():
            return asking(kraft.bootstrap_controllers)("quorum describe")["leader_id"]

        for name in "first", "second":
            killed = leader_id()
            trio.run(kraft.nodes[killed].crash)
            trio.run(kraft.nodes[killed].start)
            leader_id()
            change_everything(ask, name)
            model.read_topic(feed, name)

        change_everything(ask, "unread")
        ask("topics create --topic last --replication-factor 1")
        end = asking(kraft.bootstrap_controllers)("quorum describe")["high_watermark"]
        leading = leader_id()
        wait_until(lambda: has_deleted(kraft, leading, end), within_s=300, every_s=1)
        model.read_topic(feed, "last")
        check_ends_with_the_clusters_metadata(model, feed, ask)
        assert {"change", "compacted"} <= set(model.reasons)
        assert "restored" not in model.reasons

        ask("topics create --topic stored --replication-factor 1")
        stored = model.read_topic(feed, "stored")
        for update, reason in (stored, "resume"), (first, "compacted"):
            with quorate.Feed(
                kraft.bootstrap_controllers, position=update.position, timeout=WITHIN_S
            ) as later:
                resumed = next(later)
            assert (resumed.reason, resumed.view) == (reason, stored.view)
