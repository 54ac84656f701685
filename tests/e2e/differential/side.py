"""One of the two controllers: its requests, and the image that its log gives.

Topic ids and broker epochs differ between the two. So each method builds its request from this side's image, and
returns the response without them, as a dictionary by subject. Error messages are left out, as their wording is free.
"""

import contextlib
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple
from uuid import UUID

import attrs

from quorate.admin.cli.output import Form, Printer
from quorate.admin.client.session import Session
from quorate.admin.directories.image import ImageBuilder
from quorate.library.cluster.live_log import LiveLog
from quorate.library.cluster.loaded_snapshot import LoadedSnapshot
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import open_client
from quorate.metadata.network.connection import Plaintext
from quorate.metadata.protocol import brokers, configs, features, topics

MIN_ISR: Final = "min.insync.replicas"
WHOLE: Final = "the request"
_TIMEOUT_MS: Final = 120_000
_MAX_SHUTDOWN_HEARTBEATS: Final = 5
_CAUGHT_UP: Final = 2**60
_UPGRADE, _SAFE_DOWNGRADE = 1, 2
_FEATURES: Final = (
    "metadata",
    "eligible.leader.replicas",
    "group",
    "share",
    "streams",
    "transaction",
    "kraft",
)


class Key(NamedTuple):
    topic: str
    partition: int


Fields = dict[str, Any]
Subjects = dict[Key | str, Fields]
Replicas = tuple[int, ...]


def fields_of(value: Any, *ignored: str) -> Fields:
    """Of a part of a response. The other fields of a failed one have no meaning."""
    fields = attrs.asdict(value, recurse=False)
    if fields.get("error_code", ErrorCode.none) is not ErrorCode.none:
        return {"error_code": value.error_code}
    return {name: one for name, one in fields.items() if name not in ("error_message", *ignored)}


def _by_topic(keys: Iterable[Key]) -> dict[str, list[Key]]:
    grouped: dict[str, list[Key]] = {}
    for key in keys:
        grouped.setdefault(key.topic, []).append(key)
    return grouped


@contextlib.asynccontextmanager
async def side_at(server: str, cluster_id: str) -> AsyncIterator["Side"]:
    host, _, port = server.rpartition(":")
    servers = (Address(host, int(port)),)
    async with open_client(servers) as client:
        session = Session(
            servers=servers,
            timeout_ms=_TIMEOUT_MS,
            client_id="differential",
            security=Plaintext(),
            client=client,
            reporter=Printer(form=Form.TABLE),
        )
        side = Side(session, cluster_id)
        await side.catch_up()
        yield side


class Side:
    def __init__(self, session: Session, cluster_id: str) -> None:
        self._session, self._cluster_id = session, cluster_id
        self._log, self._builder = LiveLog(session), ImageBuilder()
        self.image = self._builder.image()
        self.partitions: dict[Key, PartitionRegistration] = {}
        self._cleared: set[str] = set()
        self._abandoned: set[str] = set()

    async def call(self, request: Any) -> Any:
        return await self._session.client.call_at(self._session.servers[0], request, _TIMEOUT_MS)

    # ---- state

    async def catch_up(self) -> None:
        while (piece := await self._log.next(wait=False)) is not None:
            if isinstance(piece, LoadedSnapshot):
                self._builder.load_snapshot(piece.id, piece.batches)
            else:
                self._builder.add(piece)
        self.image = self._builder.image()
        self.partitions = {
            Key(name, index): partition
            for name in self.topic_names()
            for index, partition in self.image.topics.by_name(name).partitions()
        }

    def topic_names(self) -> list[str]:
        return [name for name in self.image.topics.names() if name not in self._abandoned]

    def state(self) -> Subjects:
        found: Subjects = {}
        for key, partition in self.partitions.items():
            # Kafka keeps the eligible replicas in a hash set.
            found[key] = fields_of(partition) | {
                "eligible_leader_replicas": set(partition.eligible_leader_replicas)
            }
        for id, broker in self.image.cluster.brokers.items():
            # Whether a shutdown had leaders to move also depends on abandoned topics.
            found[f"broker {id}"] = fields_of(broker, "epoch", "listeners", "in_controlled_shutdown") | {
                "log_dirs": set(broker.log_dirs)
            }
        for name in self.topic_names():
            found[f"configs of {name}"] = dict(self.image.configs.of(ResourceType.TOPIC, name))
        return found

    def _epoch(self, broker_id: int) -> int:
        broker = self.image.cluster.broker(broker_id)
        return -1 if broker is None else broker.epoch

    def _topic_id(self, name: str) -> UUID:
        return self.image.topics.by_name(name).id

    def _by_partition(self, results: Iterable[Any]) -> Subjects:
        return {
            Key(self.image.topics.by_id(topic.topic_id).name, one.partition_index): fields_of(one)
            for topic in results
            for one in topic.partitions
        }

    # ---- requests of brokers

    async def register(self, id: int, incarnation: UUID, directories: Sequence[UUID]) -> Subjects:
        own = self._session.servers[0]  # nobody dials it
        request = brokers.BrokerRegistrationRequest(
            broker_id=id,
            cluster_id=self._cluster_id,
            incarnation_id=incarnation,
            listeners=(brokers.Listener(name="CLIENT", host=own.host, port=own.port, security_protocol=0),),
            features=tuple(
                brokers.Feature(name=f"{name}.version", min_supported_version=0, max_supported_version=99)
                for name in _FEATURES
            ),
            log_dirs=tuple(directories),
        )
        return {WHOLE: fields_of(await self.call(request), "broker_epoch")}

    async def heartbeat(self, id: int, failed: Sequence[UUID], wish: str = "run") -> Subjects:
        request = brokers.BrokerHeartbeatRequest(
            broker_id=id,
            broker_epoch=self._epoch(id),
            current_metadata_offset=_CAUGHT_UP,
            want_fence=wish == "fence",
            want_shut_down=wish == "shut down",
            offline_log_dirs=tuple(failed),
        )
        return {WHOLE: fields_of(await self.call(request))}

    async def shut_down(self, id: int, failed: Sequence[UUID]) -> Subjects:
        """Only the last response counts: Kafka first waits for heartbeats of the other brokers."""
        for _ in range(_MAX_SHUTDOWN_HEARTBEATS):
            response = await self.heartbeat(id, failed, "shut down")
            if response[WHOLE].get("should_shut_down"):
                break
            for other in self.image.cluster.brokers:
                if other != id and self.image.cluster.is_active(other):
                    await self.heartbeat(other, ())
        return response

    async def alter_partition(
        self, id: int, isrs: Mapping[Key, Replicas], flaws: Mapping[Key, str]
    ) -> Subjects:
        """`flaws`: which epoch of a partition's change is outdated."""

        def change(key: Key) -> brokers.AlterPartitionRequestPartitionData:
            partition, flaw = self.partitions[key], flaws.get(key)
            return brokers.AlterPartitionRequestPartitionData(
                partition_index=key.partition,
                leader_epoch=partition.leader_epoch - (flaw == "leader epoch"),
                partition_epoch=partition.partition_epoch - (flaw == "partition epoch"),
                new_isr_with_epochs=tuple(
                    brokers.BrokerState(
                        broker_id=one, broker_epoch=self._epoch(one) - (flaw == "broker epoch")
                    )
                    for one in isrs[key]
                ),
            )

        changes = tuple(
            brokers.AlterPartitionRequestTopicData(
                topic_id=self._topic_id(name), partitions=tuple(map(change, keys))
            )
            for name, keys in _by_topic(isrs).items()
        )
        response = await self.call(
            brokers.AlterPartitionRequest(broker_id=id, broker_epoch=self._epoch(id), topics=changes)
        )
        return {WHOLE: fields_of(response, "topics"), **self._by_partition(response.topics)}

    async def assign_directory(self, id: int, directory: UUID, moved: Sequence[Key]) -> Subjects:
        entries = tuple(
            brokers.AssignReplicasToDirsRequestTopicData(
                topic_id=self._topic_id(name),
                partitions=tuple(
                    brokers.AssignReplicasToDirsRequestPartitionData(partition_index=key.partition)
                    for key in keys
                ),
            )
            for name, keys in _by_topic(moved).items()
        )
        target = brokers.AssignReplicasToDirsRequestDirectoryData(id=directory, topics=entries)
        response = await self.call(
            brokers.AssignReplicasToDirsRequest(
                broker_id=id, broker_epoch=self._epoch(id), directories=(target,)
            )
        )
        results = [topic for one in response.directories for topic in one.topics]
        return {WHOLE: fields_of(response, "directories"), **self._by_partition(results)}

    # ---- requests of administrators

    async def set_feature(self, name: str, level: int) -> None:
        kind = _SAFE_DOWNGRADE if level < self.image.features.level(name) else _UPGRADE
        update = features.FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=kind)
        response = await self.call(features.UpdateFeaturesRequest(feature_updates=(update,)))
        await self.catch_up()
        assert self.image.features.level(name) == level, response

    async def unregister(self, id: int) -> Subjects:
        return {WHOLE: fields_of(await self.call(brokers.UnregisterBrokerRequest(broker_id=id)))}

    async def create_topic(
        self, name: str, placed: Sequence[Replicas], settings: Mapping[str, str]
    ) -> Subjects:
        topic = topics.CreatableTopic(
            name=name,
            assignments=tuple(
                topics.CreatableReplicaAssignment(partition_index=index, broker_ids=replicas)
                for index, replicas in enumerate(placed)
            ),
            configs=tuple(
                topics.CreatableTopicConfig(name=key, value=value) for key, value in settings.items()
            ),
        )
        response = await self.call(topics.CreateTopicsRequest(topics=(topic,)))
        return {WHOLE: fields_of(response.topics[0], "topic_id", "configs")}

    async def create_partitions(self, name: str, count: int, placed: Sequence[Replicas]) -> Subjects:
        assignments = tuple(topics.CreatePartitionsAssignment(broker_ids=one) for one in placed)
        topic = topics.CreatePartitionsTopic(name=name, count=count, assignments=assignments)
        response = await self.call(topics.CreatePartitionsRequest(topics=(topic,), timeout_ms=_TIMEOUT_MS))
        return {WHOLE: fields_of(response.results[0])}

    async def delete_topic(self, name: str) -> Subjects:
        """Kafka 4.4.0 fails at later registrations if a topic is deleted whose eligible replicas a change of
        min.insync.replicas has cleared. Such a topic stays, and is no longer looked at."""
        if name in self._cleared:
            self._abandoned.add(name)
            return {}
        request = topics.DeleteTopicsRequest(
            topics=(topics.DeleteTopicState(name=name),), timeout_ms=_TIMEOUT_MS
        )
        return {WHOLE: fields_of((await self.call(request)).responses[0], "topic_id")}

    async def set_min_isr(self, name: str, count: int) -> Subjects:
        """An empty name stands for the cluster's default."""
        for key, partition in self.partitions.items():
            if partition.eligible_leader_replicas and name in ("", key.topic):
                self._cleared.add(key.topic)
        resource = configs.IncrementalAlterConfigsResource(
            resource_type=ResourceType.TOPIC if name else ResourceType.BROKER,
            resource_name=name,
            configs=(configs.IncrementalAlterableConfig(name=MIN_ISR, config_operation=0, value=str(count)),),
        )
        response = await self.call(configs.IncrementalAlterConfigsRequest(resources=(resource,)))
        return {WHOLE: fields_of(response.responses[0])}

    async def reassign(self, targets: Mapping[Key, Replicas | None]) -> Subjects:
        entries = tuple(
            topics.ReassignableTopic(
                name=name,
                partitions=tuple(
                    topics.ReassignablePartition(partition_index=key.partition, replicas=targets[key])
                    for key in keys
                ),
            )
            for name, keys in _by_topic(targets).items()
        )
        response = await self.call(topics.AlterPartitionReassignmentsRequest(topics=entries))
        results = {
            Key(topic.name, one.partition_index): fields_of(one)
            for topic in response.responses
            for one in topic.partitions
        }
        return {WHOLE: fields_of(response, "responses"), **results}

    async def cancel(self, keys: Sequence[Key]) -> Subjects:
        return await self.reassign(dict.fromkeys(keys))

    async def list_reassignments(self) -> Subjects:
        response = await self.call(topics.ListPartitionReassignmentsRequest())
        results = {
            Key(topic.name, one.partition_index): fields_of(one)
            for topic in response.topics
            if topic.name not in self._abandoned
            for one in topic.partitions
        }
        return {WHOLE: fields_of(response, "topics"), **results}

    async def elect(self, is_unclean: bool, chosen: Sequence[Key]) -> Subjects:
        entries = tuple(
            topics.TopicPartitions(topic=name, partitions=tuple(key.partition for key in keys))
            for name, keys in _by_topic(chosen).items()
        )
        response = await self.call(
            topics.ElectLeadersRequest(election_type=int(is_unclean), topic_partitions=entries)
        )
        results = {
            Key(topic.topic, one.partition_id): fields_of(one)
            for topic in response.replica_election_results
            for one in topic.partition_result
        }
        return {WHOLE: fields_of(response, "replica_election_results"), **results}
