"""A backup from a running quorum has the records and the history id of a single log."""

import pytest
import trio

from quorate.cluster.log_identity import LogIdentity
from quorate.metadata.command_errors import Refused
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.procedures.backups.source import _Replay
from tests.disks.directories import CLUSTER, WALL_MS


class ChangingLeaders:
    """A `LiveLog` in which each batch comes from a leader that reports the next history id."""

    is_ensemble = False

    def __init__(self, history_ids):
        self._responses = enumerate(history_ids)
        self.identity = None

    async def next(self, *, wait):
        await trio.lowlevel.checkpoint()
        for offset, history_id in self._responses:
            self.identity = LogIdentity(cluster_id=CLUSTER, recovery_id=None, history_id=history_id)
            return RecordBatch.seal([NoOpRecord()], base_offset=offset, epoch=1, append_time_ms=WALL_MS)
        return None


@pytest.mark.parametrize(
    ("reported", "expected"), [([7, 7], 7), ([7, None], 7), ([None, 7], 7), ([None], None)]
)
async def test_a_backup_keeps_the_history_id_across_kafka_leaders(reported, expected):
    replay = _Replay(ChangingLeaders(reported))

    await replay.read_to_end()

    assert replay.history_id == expected


async def test_a_backup_refuses_to_continue_with_the_leader_of_another_history():
    with pytest.raises(Refused, match="Two different quorums"):
        await _Replay(ChangingLeaders([7, None, 8])).read_to_end()
