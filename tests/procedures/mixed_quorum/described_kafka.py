"""A stand-in for Kafka's leader that also describes its cluster, its replicas and its file, and notes voter changes."""

import functools
import json
import uuid

import attrs
import trio

from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.configs.keys import BROKER_KEYS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC, QUORATE_TOPIC_ID, ZERO_UUID, Endpoint, NodeId, ReplicaKey
from quorate.metadata.protocol import cluster, configs, raft
from quorate.metadata.records.control import KRaftVersionRecord, VotersRecord
from quorate.metadata.records.kafka_format import KafkaBatch, encode_batch, read_batch
from quorate.raft.core.voters import voter_entry
from tests.controller.recorded_kafka import CLUSTER_ID, LEADER_ID, RecordedKafka
from tests.rigs.ports import free_port

NOW_MS = 1_000_000
LEADERS_DIRECTORY = uuid.UUID(int=1070)
_CHANGES = (raft.AddRaftVoterRequest, raft.RemoveRaftVoterRequest)


def replica(node_id, directory_id, *, fetched_ms_ago=0, caught_up_ms_ago=0):
    return raft.DescribeQuorumReplicaState(
        replica_id=node_id,
        replica_directory_id=directory_id,
        log_end_offset=1,
        last_fetch_timestamp=NOW_MS - fetched_ms_ago,
        last_caught_up_timestamp=NOW_MS - caught_up_ms_ago,
    )


class DescribedKafka(RecordedKafka):
    """Tests may change `file`, `voters`, `observers` and `listeners`."""

    serves = RecordedKafka.serves | {
        kind.api_key for kind in (cluster.DescribeClusterRequest, configs.DescribeConfigsRequest, *_CHANGES)
    }

    def __init__(self, **settings):
        super().__init__()
        self.file = {
            "process.roles": "controller",
            "node.id": str(LEADER_ID),
            "listeners": f"C0://{self.address}",
            "controller.listener.names": "C0",
            "controller.quorum.bootstrap.servers": self.address,
            **{name.replace("_", "."): value for name, value in settings.items()},
        }
        self.voters = [replica(LEADER_ID, LEADERS_DIRECTORY)]
        self.observers = []
        self.listeners = {LEADER_ID: [("C0", self.port)]}
        self.denies_configs = False
        self.denies_cluster = False
        self.old_level = None
        """A metadata.version at which it rejects DescribeCluster. It has not loaded its metadata at level 1."""
        self.batches.append(self._voters_batch())

    def log_voter(self, node_id, directory_id):
        """Adds a stopped voter to the log."""
        endpoints = (Endpoint("C0", "127.0.0.1", free_port()),)
        self.batches.append(
            self._voters_batch(voter_entry(ReplicaKey(NodeId(node_id), directory_id), endpoints, (0, 1)))
        )

    def _voters_batch(self, *others):
        """The recorded log has static voters. This batch upgrades it, and makes the leader a voter."""
        key = ReplicaKey(NodeId(LEADER_ID), LEADERS_DIRECTORY)
        voter = voter_entry(key, (Endpoint("C0", "127.0.0.1", self.port),), (0, 1))
        records = (KRaftVersionRecord(k_raft_version=1), VotersRecord(voters=(voter, *others)))
        batch = KafkaBatch(
            base_offset=self.end.offset,
            epoch=self.end.epoch,
            append_time_ms=5,
            is_control=True,
            records=records,
        )
        return read_batch(encode_batch(batch))

    @property
    def address(self):
        return f"127.0.0.1:{self.port}"

    def with_followers(self, *, fetched_ms_ago=0):
        """Lists two more voters, without addresses, so that the leader may stop."""
        self.voters += [
            replica(71, uuid.UUID(int=71)),
            replica(72, uuid.UUID(int=72), fetched_ms_ago=fetched_ms_ago),
        ]
        return self

    def make_static(self):
        self.batches.pop()
        self.voters = [replica(LEADER_ID, ZERO_UUID)]

    def saved(self, path):
        path.write_text("".join(f"{key}={value}\n" for key, value in self.file.items()))
        return str(path)

    def api_versions(self, listener_name, request=None):
        versions = super().api_versions(listener_name, request)
        if self.old_level is None:
            return versions
        level = cluster.FinalizedFeatureKey(
            name="metadata.version", min_version_level=self.old_level, max_version_level=self.old_level
        )
        epoch = -1 if self.old_level == 1 else 1
        return attrs.evolve(versions, finalized_features=(level,), finalized_features_epoch=epoch)

    def handle(self, call):
        request = call.request
        if isinstance(request, cluster.DescribeClusterRequest):
            call.respond(self._cluster(request))
        elif isinstance(request, configs.DescribeConfigsRequest):
            call.respond(configs.DescribeConfigsResponse(results=(self._configs(request.resources[0]),)))
        elif isinstance(request, raft.FetchRequest) and request.topics[0].topic_id == QUORATE_TOPIC_ID:
            call.respond(raft.FetchResponse(error_code=ErrorCode.invalid_request))
        elif isinstance(request, _CHANGES):
            self.requests.append(request)
            adds = isinstance(request, raft.AddRaftVoterRequest)
            call.respond(raft.AddRaftVoterResponse() if adds else raft.RemoveRaftVoterResponse())
        else:
            super().handle(call)

    @property
    def changes(self):
        return self.received(_CHANGES)

    def _cluster(self, request):
        if self.old_level is not None:
            return cluster.DescribeClusterResponse(error_code=ErrorCode.unsupported_version)
        if self.denies_cluster:
            return cluster.DescribeClusterResponse(error_code=ErrorCode.cluster_authorization_failed)
        if request.endpoint_type != 2:
            return cluster.DescribeClusterResponse(error_code=ErrorCode.mismatched_endpoint_type)
        node = cluster.DescribeClusterBroker(broker_id=LEADER_ID, host="127.0.0.1", port=self.port)
        return cluster.DescribeClusterResponse(
            endpoint_type=2, cluster_id=CLUSTER_ID, controller_id=LEADER_ID, brokers=(node,)
        )

    def _configs(self, resource):
        """Like Kafka, it hides passwords and the keys that its broker does not define."""
        if resource.resource_name not in ("", self.file["node.id"]):
            return configs.DescribeConfigsResult(
                error_code=ErrorCode.invalid_request,
                resource_type=resource.resource_type,
                resource_name=resource.resource_name,
            )
        described = []
        for key, text in self.file.items():
            definition = BROKER_KEYS.by_name.get(key)
            value = None if definition is None or definition.sensitive else text
            synonym = configs.DescribeConfigsSynonym(name=key, value=value, source=ConfigSource.STATIC_BROKER)
            described.append(
                configs.DescribeConfigsResourceResult(
                    name=key, value=value, read_only=True, is_sensitive=value is None, synonyms=(synonym,)
                )
            )
        return configs.DescribeConfigsResult(
            error_code=ErrorCode.cluster_authorization_failed if self.denies_configs else ErrorCode.none,
            resource_type=resource.resource_type,
            resource_name=resource.resource_name,
            configs=() if self.denies_configs else tuple(described),
        )

    def _quorum(self):
        partition = raft.DescribeQuorumResponsePartitionData(
            partition_index=0,
            leader_id=LEADER_ID,
            leader_epoch=self.end.epoch,
            high_watermark=self.end.offset,
            current_voters=tuple(self.voters),
            observers=tuple(self.observers),
        )
        nodes = tuple(
            raft.DescribeQuorumNode(
                node_id=node_id,
                listeners=tuple(
                    raft.Listener(name=name, host="127.0.0.1", port=port) for name, port in listeners
                ),
            )
            for node_id, listeners in self.listeners.items()
        )
        topic = raft.DescribeQuorumResponseTopicData(topic_name=METADATA_TOPIC, partitions=(partition,))
        return raft.DescribeQuorumResponse(topics=(topic,), nodes=nodes)


async def run_beside(run, *words):
    """Runs a command while the nodes of the test go on serving. `run` is the fixture of that name."""
    return await trio.to_thread.run_sync(functools.partial(run, *map(str, words)))


async def json_beside(run, *words):
    """Returns the exit code and the document of a command."""
    ran = await run_beside(run, *words, "--output", "json")
    return ran.code, json.loads(ran.out)
