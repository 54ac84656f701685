"""The epochs and divergences that a comparison finds, against the records of random replica histories."""

import random

from quorate.procedures.replicas.log_comparison import compare_logs
from tests.controller.cluster_state import ClusterState
from tests.procedures.replicas.partition_logs import PartitionLog
from tests.procedures.replicas.rig import LaggingCluster

BROKERS = (1, 2, 3, 4)


def random_records(rng):
    """Returns the epoch of each record on each broker, after unclean elections and partial replication."""
    records = {broker: [] for broker in BROKERS}
    epoch = 0
    for _ in range(rng.randrange(12)):
        leader, follower = rng.sample(BROKERS, 2)
        records[leader] += [epoch] * rng.randrange(4)
        records[follower] = records[leader][: rng.randrange(15)]
        epoch += rng.choice((1, 1, 2, 10**8))
    return records


def log_of(records, start, rng):
    starts = {epoch: records.index(epoch, start) for epoch in records[start:]}
    if rng.random() < 0.5:  # it has led without writing
        starts[max(records, default=0) + rng.randint(1, 3)] = len(records)
    return PartitionLog(len(records), starts, timestamp_epoch=rng.choice(records[start:] or [None]))


async def test_last_epochs_and_divergences_match_the_records(tmp_path):
    state = ClusterState()
    for broker in BROKERS:
        state.add_broker(broker)
    state.add_topic("a", [*BROKERS])
    divergences = 0
    for seed in range(300):
        rng = random.Random(seed)
        records = random_records(rng)
        start = rng.choice((0, 0, 2))
        logs = {broker: log_of(records[broker], start, rng) for broker in BROKERS}

        (comparison,) = (
            await compare_logs(LaggingCluster(state, tmp_path, logs=logs), {("a", 0): BROKERS})
        ).values()

        best = records[comparison.best.broker]
        for log in comparison.logs:
            own = records[log.broker]
            different = [offset for offset in range(start, len(own)) if own[offset] != best[offset]]
            assert (log.epoch, log.epoch_problem) == (max(own[start:], default=None), None), seed
            assert log.diverges_at == min(different, default=None), seed
            divergences += bool(different)
    assert divergences > 100
