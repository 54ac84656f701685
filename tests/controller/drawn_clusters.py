"""Random clusters in which many partitions share a pattern, and differ in all else that a decision depends on."""

import uuid

from quorate.metadata.ids import LOST_DIRECTORY
from quorate.metadata.records import ConfigRecord, FeatureLevelRecord, PartitionRecord, TopicRecord
from quorate.metadata.records.features import ELR_VERSION
from tests.controller.cluster_state import ClusterState, directory

BROKERS = range(7)
"""Broker 6 is not registered."""


def template(rng):
    """A partition with positions instead of brokers. A position beyond the replicas is a stranger."""
    count = rng.choice([1, 2, 3, 3, 3, 4])

    def some(chance, among=count):
        return rng.sample(range(among), rng.randint(0, among)) if rng.random() < chance else []

    isr = some(1, count + (rng.random() < 0.1))
    lists = {"isr": isr, "eligible_leader_replicas": some(0.15), "last_known_elr": some(0.1)[:1]}
    lists |= {"adding_replicas": some(0.1), "removing_replicas": some(0.1), "replicas": range(count)}
    return lists, rng.choice([*isr, None])


def instance(rng, topic_id, index, lists, leader):
    brokers = rng.sample(BROKERS, 5) if rng.random() < 0.95 else rng.choices(BROKERS, k=5)
    fields = {name: tuple(brokers[at] for at in positions) for name, positions in lists.items()}
    return PartitionRecord(
        version=2,
        partition_id=index,
        topic_id=topic_id,
        leader=-1 if leader is None else brokers[leader],
        leader_recovery_state=int(rng.random() < 0.3),
        leader_epoch=rng.randrange(3),
        partition_epoch=rng.randrange(300),
        directories=tuple(LOST_DIRECTORY if rng.random() < 0.1 else directory(b) for b in fields["replicas"]),
        **fields,
    )


def drawn_cluster(rng, lightweight=False):
    cluster = ClusterState()
    cluster.replay([FeatureLevelRecord(name="metadata.version", feature_level=25)])
    if rng.random() < 0.6:
        cluster.replay([FeatureLevelRecord(name=ELR_VERSION, feature_level=1)])
    for broker_id in BROKERS[:-1]:
        cluster.add_broker(
            broker_id, fenced=rng.random() < 0.25, shutting_down=rng.random() < 0.1, lightweight=lightweight
        )
    for broker_id in rng.sample(BROKERS[:-1], 2):  # these leave in a known order
        cluster.set_broker(broker_id, fenced=True)
    templates = [template(rng) for _ in range(4)]
    for number in range(5):
        topic = TopicRecord(name=f"t{number}", topic_id=uuid.UUID(int=1000 + number))
        configs = {"min.insync.replicas": rng.choice("123"), "unclean.leader.election.enable": "true"}
        cluster.replay([
            topic,
            *[ConfigRecord(resource_type=2, resource_name=topic.name, name=name, value=value)
              for name, value in configs.items() if rng.random() < 0.5],
            *[instance(rng, topic.topic_id, index, *rng.choice(templates)) for index in range(40)],
        ])  # fmt: skip
    return cluster


def all_partitions(cluster):
    return [(topic, index) for topic in cluster.image.topics for index in topic.indexes()]


def all_rows(cluster):
    return [topic.row(index) for topic, index in all_partitions(cluster)]
