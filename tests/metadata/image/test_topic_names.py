"""The lookup of topics by name agrees with a dictionary, while names and ids are used again."""

import random
import uuid

import pytest

from quorate.metadata.image.replay import ReplayError
from quorate.metadata.image.topics import TopicsDelta, TopicsImage
from quorate.metadata.records import RemoveTopicRecord, TopicRecord

NAMES = ("", "a", "a\0", "aa", "b")
IDS = [uuid.UUID(int=number) for number in (0, 7, 8, 2**128 - 1)]


def test_a_name_finds_its_topic_after_any_creations_and_deletions():
    rng, delta, model = random.Random(1), TopicsDelta(TopicsImage.EMPTY), {}
    for _ in range(2_000):
        name, topic_id = rng.choice(NAMES), rng.choice(IDS)
        if topic_id in model.values():
            assert model.pop(delta.replay_remove(RemoveTopicRecord(topic_id=topic_id))) == topic_id
        elif name in model:
            with pytest.raises(ReplayError, match="second topic named"):
                delta.replay_topic(TopicRecord(name=name, topic_id=topic_id))
        else:
            delta.replay_topic(TopicRecord(name=name, topic_id=topic_id))
            model[name] = topic_id
        if rng.random() < 0.3:
            image = delta.apply()
            assert {one: found.id for one in NAMES if (found := image.by_name(one))} == model
            assert [(one.name, one.id) for one in image] == sorted(model.items())
            assert [*image.names_from(name)] == sorted(one for one in model if one >= name)
            delta = rng.choice([delta, TopicsDelta(image)])
