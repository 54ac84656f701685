"""The leader has taken over the node id of one of Kafka's voters, and a replica's log still has the old directory."""

import uuid

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC_ID, QUORATE_TOPIC_ID, ReplicaKey
from quorate.metadata.records import KRaftVersionRecord, NoOpRecord, VotersRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.kafka_format import KafkaBatch, encode_batch, read_batch
from quorate.raft.core.messages import FetchResponse
from quorate.raft.core.voters import voter_entry
from quorate.raft.messages_codec import fetched_to_wire
from tests.controller.recorded_kafka import CLUSTER_ID, LEADER_ID, RecordedKafka, caught_up, standby_of

OLD_DIRECTORY = uuid.UUID(int=776)
NEW_DIRECTORY = uuid.UUID(int=777)


def batch_at(offset, records, *, is_control=False):
    batch = KafkaBatch(base_offset=offset, epoch=2, append_time_ms=5, is_control=is_control, records=records)
    return read_batch(encode_batch(batch))


class ReplacingLeader(RecordedKafka):
    """A controller of Quorate that serves its log in several responses. It begins with the replaced voter."""

    def __init__(self):
        super().__init__()
        replaced = voter_entry(ReplicaKey(LEADER_ID, OLD_DIRECTORY), (self._leader.endpoint,), (0, 1))
        voters = (KRaftVersionRecord(k_raft_version=1), VotersRecord(voters=(replaced,)))
        self.batches = [batch_at(0, voters, is_control=True)]
        self.batches += [batch_at(offset, (NoOpRecord(),)) for offset in range(2, 120)]

    def api_versions(self, listener_name, request=None):
        return attrs.evolve(
            super().api_versions(listener_name),
            quorum_name=CLUSTER_ID,
            replica_id=LEADER_ID,
            replica_directory_id=NEW_DIRECTORY,
        )

    async def _fetch(self, call):
        offset = call.request.topics[0].partitions[0].fetch_offset
        following = [RecordBatch.wrap(batch).data for batch in self.batches if batch.base_offset >= offset]
        if following:
            leader = attrs.evolve(self._leader, directory_id=NEW_DIRECTORY)
            response = FetchResponse(leader=leader, high_watermark=self.end.offset)
            call.respond(fetched_to_wire(response, QUORATE_TOPIC_ID, b"".join(following[:50])))


class KafkasFollower(RecordedKafka):
    """It names the leader by its node id and its address, because Kafka's responses have no directory id."""

    def __init__(self, leader):
        super().__init__()
        self._named = leader._leader

    async def _fetch(self, call):
        response = FetchResponse(leader=self._named, error=ErrorCode.not_leader_or_follower)
        call.respond(fetched_to_wire(response, METADATA_TOPIC_ID, b""))


async def test_a_new_controller_catches_up_with_a_leader_that_kafkas_follower_has_named(tmp_path):
    leader = ReplacingLeader()
    follower = KafkasFollower(leader)
    async with leader.serving(), follower.serving(), standby_of(follower, tmp_path / "standby"):
        await caught_up(leader)
