"""Imports a directory of Kafka's controller, also after a change of its finalized features."""

import random

import attrs

from quorate.disks.metadata_logs import kraft_import
from quorate.metadata.ids import Endpoint, NodeId, random_uuid
from quorate.metadata.records import FeatureLevelRecord
from quorate.metadata.records.kafka_format import decode_batches, encode_batch
from quorate.raft.log.initial_voters import InitialVoter

_RNG = random.Random(3)
IDS = (11, 12, 13)
VOTERS = [
    InitialVoter(id=NodeId(id), host="127.0.0.1", port=9090 + id, directory_id=random_uuid(_RNG))
    for id in IDS
]


def imported(source, directory, node_id=11, initial=VOTERS):
    return kraft_import.import_kraft(
        source,
        directory=directory,
        node_id=NodeId(node_id),
        listener="CONTROLLER",
        endpoint=Endpoint("CONTROLLER", "127.0.0.1", 9090 + node_id),
        initial=initial,
        rng=random.Random(7),
    )


def finalized(directory, levels):
    """The directory with a batch more, which finalizes these features."""
    segment = next((directory / "__cluster_metadata-0").glob("*.log"))
    last = [*decode_batches(segment.read_bytes())][-1]
    more = attrs.evolve(
        last,
        base_offset=last.base_offset + len(last.records),
        records=tuple(FeatureLevelRecord(name=name, feature_level=level) for name, level in levels.items()),
    )
    segment.write_bytes(segment.read_bytes() + encode_batch(more))
    return directory
