"""A followed log keeps a bounded number of names of deleted topics."""

import uuid

from quorate.disks.metadata_logs import topic_names
from quorate.metadata.records import RemoveTopicRecord, TopicRecord
from quorate.metadata.records.batch import RecordBatch


def test_deleted_topics_are_forgotten_even_if_a_filter_hides_their_records(monkeypatch):
    monkeypatch.setattr(topic_names, "_MAX_DELETED", 2)
    names = topic_names.TopicNames()
    removals = [RemoveTopicRecord(topic_id=uuid.UUID(int=number)) for number in (7, 8, 9)]
    for name, removal in zip("abc", removals, strict=True):
        records = (TopicRecord(name=name, topic_id=removal.topic_id), removal)
        names.note(RecordBatch.seal(records, base_offset=0, epoch=1, append_time_ms=0, is_control=False))

    assert [names.of(removal) for removal in removals] == [None, "b", "c"]
