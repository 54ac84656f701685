"""A stepped controller with one other voter, which may be Apache Kafka's."""

import uuid

from quorate.controller.engine.limits import EngineLimits
from quorate.metadata.ids import Offset, ReplicaKey
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import image_records
from quorate.metadata.records import FeatureLevelRecord
from quorate.metadata.records.batching import BatchLimit
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from quorate.raft.core.voters import VoterHistory, VoterSet, voter_entry
from quorate.server.voter_kinds import Fetchers
from tests.controller.cluster_state import ClusterState, config
from tests.controller.stepped_controller import (
    NODE,
    OTHER,
    SteppedController,
    data_batch,
)

SESSION_MS = 9_000
OWN_KEY = ReplicaKey(NODE, uuid.UUID(int=1_000))
OTHER_KEY = ReplicaKey(OTHER, uuid.UUID(int=1_001))
VOTERS = VoterHistory(
    ((Offset(0), VoterSet.of(voter_entry(key, (), (0, 1)) for key in (OWN_KEY, OTHER_KEY))),)
)
KAFKA_FETCHES = Fetchers(in_kafka_format=frozenset([OTHER_KEY]), in_any_form=frozenset([OTHER_KEY]))
QUORATE_FETCHES = Fetchers(in_any_form=frozenset([OTHER_KEY]))
SMALL = EngineLimits(partitions_per_slice=2, record_group=BatchLimit(1, 2_000), batch_records=1)


def controller(
    fetchers: Fetchers = KAFKA_FETCHES, *, keeps_eligible: bool = False, limits: EngineLimits = SMALL
) -> SteppedController:
    """Broker 1 follows six partitions, leads six, and has the only replica of six more."""
    cluster = ClusterState()
    levels = {METADATA_VERSION: 25, ELR_VERSION: int(keeps_eligible)}
    cluster.replay([FeatureLevelRecord(name=name, feature_level=level) for name, level in levels.items()])
    for broker_id in (1, 2):
        cluster.add_broker(broker_id, directories=2, features={ELR_VERSION: (0, 1)})
    cluster.add_topic("t", *[(2, 1), (1, 2), (1,)] * 6)
    return SteppedController(
        config=config(broker_session_timeout_ms=SESSION_MS, max_idle_interval_ms=0),
        log=[data_batch(0, 1, [*image_records(cluster.image)])],
        limits=limits,
        voters=VOTERS,
        fetchers=fetchers,
    ).lead()


def images_until_idle(node: SteppedController) -> list[MetadataImage]:
    """Returns the image after each batch. A leader may die after any of them."""
    images = []
    while True:
        node.turn()
        while node.committed < len(node.log):
            node.commit(1)
            images.append(node.controller.committed_image)
        if node.controller.next_deadline() > node.now_ms:
            return images


def let_session_expire(node: SteppedController) -> None:
    node.pass_time(SESSION_MS - 1)
    node.submit(node.heartbeat(2))
    node.now_ms += 1
