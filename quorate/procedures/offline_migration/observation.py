"""Reads the migrated cluster's partition leaders, offsets, configs, ACLs, SCRAM users and quotas as a client, for
`migrate offline verify` (shell).

It also queries each controller's authorizer and configs. If the cluster had an authorizer and a controller does not
respond, it sends a DeleteAcls that matches no ACL through a broker, to learn whether the active controller has an
authorizer. No metadata changes.
"""

import uuid
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import attrs

from quorate.admin.client.configs import describe_request
from quorate.admin.client.partitions import ALL_TOPICS
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session, call_nodes
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.partition_files import TopicPartition
from quorate.cluster.node_client import ACCEPTED_CONNECTION, RequestOptions
from quorate.disks.kafka_disks.effective import Configs
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.protocol.acls import DeleteAclsFilter, DeleteAclsRequest, DescribeAclsRequest
from quorate.metadata.protocol.configs import DescribeConfigsRequest
from quorate.metadata.protocol.credentials import DescribeUserScramCredentialsRequest
from quorate.metadata.protocol.offsets import (
    EARLIEST,
    LATEST,
    offsets_request,
)
from quorate.metadata.protocol.quotas import DescribeClientQuotasRequest
from quorate.metadata.records.mechanism_names import SCRAM_MECHANISMS
from quorate.network.addresses import Address
from quorate.network.connection import Failure
from quorate.procedures.offline_migration.config_checks import RunningConfigs
from quorate.procedures.offline_migration.formats import Acl, Manifest

_ANY: Final = 1
_ALL_ACLS: Final = DescribeAclsRequest(
    resource_type_filter=_ANY, pattern_type_filter=_ANY, operation=_ANY, permission_type=_ANY
)
_PARTITIONS_PER_REQUEST: Final = 5000
_TOPICS_PER_REQUEST: Final = 200
_USE_SUPER_USER: Final = "authenticate as a super user, with --command-config"

Entity = frozenset[tuple[str, str | None]]


@attrs.frozen(kw_only=True)
class Placement:
    """The observed brokers, topic ids, partition leaders and log offsets."""

    brokers: Mapping[int, Address]
    topic_ids: Mapping[str, str]
    leaders: Mapping[TopicPartition, int]
    """The leader of each partition that has one."""
    end_offsets: Mapping[TopicPartition, int | ErrorCode]
    start_offsets: Mapping[TopicPartition, int | ErrorCode]


@attrs.frozen(kw_only=True)
class Settings:
    """The observed configs, ACLs, SCRAM users and quotas."""

    topic_configs: Mapping[str, Configs | ErrorCode]
    """The stored configs of each topic, or the error that prevented reading them."""
    broker_configs: Mapping[str, Configs | ErrorCode]
    brokers: Mapping[int, RunningConfigs]
    topics: Mapping[str, tuple[int, RunningConfigs]]
    """For each topic, the id of the broker that was asked and the effective configs that it reported."""
    acls: frozenset[Acl] | None
    """The ACLs, or None if the broker has no authorizer."""
    users: Mapping[str, Mapping[str, int]]
    quotas: Mapping[Entity, Mapping[str, float]]


@attrs.frozen(kw_only=True)
class Controllers:
    """The controllers' observed configuration, by id. A controller that did not respond is left out."""

    has_authorizer: Mapping[int, bool]
    configs: Mapping[int, RunningConfigs]
    active_has_authorizer: bool | None = None
    """Whether the active controller has an authorizer. A broker is asked only if a controller did not respond."""
    running: frozenset[int] = frozenset()
    """The controllers that accepted a connection, even if they then rejected this client."""


async def observe_placement(
    session: Session, manifest: Manifest, progress: Callable[[int], None]
) -> Placement:
    """Asks each leader for the starts and ends of the manifest's partitions.

    Raises:
        Refused: it is another cluster.
    """
    view = await session.read(ALL_TOPICS)
    if view.cluster_id != manifest.cluster_id:
        raise Refused(
            f"This is cluster {view.cluster_id}, and the manifest is of {manifest.cluster_id}.",
            remedy="check --bootstrap and --manifest",
        )
    brokers = {broker.node_id: Address(broker.host, broker.port) for broker in view.brokers}
    leaders = {
        (topic.name or "", state.partition_index): state.leader_id
        for topic in view.topics
        for state in topic.partitions
        if state.leader_id in brokers and topic.name in manifest.topics
    }
    partitions_by_leader: defaultdict[int, list[TopicPartition]] = defaultdict(list)
    for partition, leader in leaders.items():
        partitions_by_leader[leader].append(partition)
    ends: dict[TopicPartition, int | ErrorCode] = {}
    starts: dict[TopicPartition, int | ErrorCode] = {}
    for leader, partitions in partitions_by_leader.items():
        for piece in in_parts(partitions, _PARTITIONS_PER_REQUEST):
            for offsets, which in ((ends, LATEST), (starts, EARLIEST)):
                request = offsets_request(piece, which)
                response = await session.client.call_at(brokers[leader], request, session.timeout_ms)
                for topic in response.topics:
                    for entry in topic.partitions:
                        is_given = entry.error_code is ErrorCode.none
                        offsets[topic.name, entry.partition_index] = (
                            entry.offset if is_given else entry.error_code
                        )
            progress(len(ends))
    return Placement(
        brokers=brokers,
        topic_ids={topic.name or "": uuid_to_text(topic.topic_id) for topic in view.topics},
        leaders=leaders,
        end_offsets=ends,
        start_offsets=starts,
    )


async def observe_settings(session: Session, manifest: Manifest, placement: Placement) -> Settings:
    """Reads configs, ACLs, users and quotas from the brokers. Raises `Refused` if the client is not authorized."""
    topics: dict[str, Configs | ErrorCode] = {}
    of_topics: dict[str, tuple[int, RunningConfigs]] = {}
    of_brokers: dict[int, RunningConfigs] = {}
    topics_by_broker: defaultdict[int, list[str]] = defaultdict(list)
    for name in sorted(manifest.topics.keys() & placement.topic_ids.keys()) if placement.brokers else ():
        topics_by_broker[placement.leaders.get((name, 0), min(placement.brokers))].append(name)
    for id, all_names in topics_by_broker.items():
        for names in in_parts(all_names, _TOPICS_PER_REQUEST):
            request = _configs_request(ResourceType.TOPIC, names)
            for resource in (
                await session.client.call_at(placement.brokers[id], request, session.timeout_ms)
            ).results:
                topics[resource.resource_name] = _configs(resource, ConfigSource.TOPIC)
                of_topics[resource.resource_name] = id, _effective_configs(resource)
    defaults = await session.read(_configs_request(ResourceType.BROKER, [""]))
    brokers = {"": _configs(defaults.results[0], ConfigSource.DYNAMIC_DEFAULT_BROKER)}
    for id, address in placement.brokers.items():
        request = _configs_request(ResourceType.BROKER, [str(id)])
        response = await session.client.call_at(address, request, session.timeout_ms)
        brokers[str(id)] = _configs(response.results[0], ConfigSource.DYNAMIC_BROKER)
        if response.results[0].error_code is ErrorCode.none:
            of_brokers[id] = _effective_configs(response.results[0])
    users = await session.read(DescribeUserScramCredentialsRequest(users=None))
    check_response("Could not describe the users.", users.error_code, users.error_message, _USE_SUPER_USER)
    quotas = await session.read(DescribeClientQuotasRequest())
    check_response("Could not describe the quotas.", quotas.error_code, quotas.error_message, _USE_SUPER_USER)
    return Settings(
        topic_configs=topics,
        broker_configs=brokers,
        brokers=of_brokers,
        topics=of_topics,
        acls=await _acls(session),
        users={
            user.user: {
                SCRAM_MECHANISMS.get(info.mechanism, "?"): info.iterations for info in user.credential_infos
            }
            for user in users.results
        },
        quotas={
            frozenset((part.entity_type, part.entity_name) for part in entry.entity): {
                quota.key: quota.value for quota in entry.values
            }
            for entry in quotas.entries or ()
        },
    )


async def observe_controllers(
    session: Session, manifest: Manifest, connection_options: Sequence[RequestOptions]
) -> Controllers:
    """Queries each controller's authorizer and configs, trying each of `connection_options` in turn."""
    has_authorizer: dict[int, bool] = {}
    configs: dict[int, RunningConfigs] = {}
    running: set[int] = set()
    for options in connection_options:
        remaining = {
            controller.id: Address(controller.host, controller.port)
            for controller in manifest.controllers
            if controller.id not in has_authorizer
        }
        responses = await call_nodes({id: (address, _ALL_ACLS) for id, address in remaining.items()}, options)
        for id, response in responses.items():
            if not isinstance(response, Failure) or response.kind in ACCEPTED_CONNECTION:
                running.add(id)
            if (
                not isinstance(response, Failure)
                and (has := _has_authorizer(response.error_code)) is not None
            ):
                has_authorizer[id] = has
        requests = {
            id: (address, _configs_request(ResourceType.BROKER, [str(id)]))
            for id, address in remaining.items()
            if id in has_authorizer
        }
        for id, response in (await call_nodes(requests, options)).items():
            if not isinstance(response, Failure) and response.results[0].error_code is ErrorCode.none:
                configs[id] = _effective_configs(response.results[0])
    active = None
    if manifest.had_authorizer and len(has_authorizer) < len(manifest.controllers):
        # Brokers answer all reads themselves. This is forwarded, and no ACL has that principal.
        nothing = DeleteAclsFilter(
            resource_type_filter=_ANY,
            pattern_type_filter=_ANY,
            principal_filter=f"User:{uuid.uuid4()}",
            operation=_ANY,
            permission_type=_ANY,
        )
        code = (await session.write(DeleteAclsRequest(filters=(nothing,)))).filter_results[0].error_code
        active = _has_authorizer(code)
    return Controllers(
        has_authorizer=has_authorizer,
        configs=configs,
        active_has_authorizer=active,
        running=frozenset(running),
    )


def _has_authorizer(code: ErrorCode) -> bool | None:
    if code is ErrorCode.security_disabled:
        return False
    return True if code in (ErrorCode.none, ErrorCode.cluster_authorization_failed) else None


async def _acls(session: Session) -> frozenset[Acl] | None:
    response = await session.read(_ALL_ACLS)
    if response.error_code is ErrorCode.security_disabled:
        return None
    check_response(
        "Could not describe the ACLs.", response.error_code, response.error_message, _USE_SUPER_USER
    )
    return frozenset(
        Acl(of.resource_type, of.resource_name, of.pattern_type, *attrs.astuple(acl))
        for of in response.resources
        for acl in of.acls
    )


def _configs_request(kind: ResourceType, names: Sequence[str]) -> DescribeConfigsRequest:
    return describe_request(kind, names, synonyms=kind is ResourceType.BROKER)


def _effective_configs(result: Any) -> RunningConfigs:
    """Returns the effective configs in a DescribeConfigs result. A rejected dynamic value appears only among the
    synonyms.
    """
    return RunningConfigs(
        {config.name: config.value for config in result.configs},
        frozenset(config.name for config in result.configs if config.config_source != ConfigSource.DEFAULT),
        frozenset(config.name for config in result.configs if config.is_sensitive),
    )


def _configs(result: Any, source: ConfigSource) -> Configs | ErrorCode:
    """Returns the configs that are set at one source, or the error code.

    A broker's key reports the source of its first synonym, so the synonyms tell which keys are really set.
    """
    if result.error_code is not ErrorCode.none:
        code: ErrorCode = result.error_code
        return code
    configs = {}
    for config in result.configs:
        if config.config_source == source and not config.synonyms:
            configs[config.name] = config.value
        configs |= {synonym.name: synonym.value for synonym in config.synonyms if synonym.source == source}
    return configs
