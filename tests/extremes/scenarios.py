"""For each API that writes: the largest legal values, many of them, and values just beyond the limits.

A scenario also runs during a migration, where much of it is rejected. So it does not rely on its own requests' success;
`test_extremes.py` checks that each of its APIs wrote records.
"""

import math
import uuid

import attrs
from hypothesis import strategies as st

from quorate.metadata.protocol import acls, brokers, configs, credentials, quotas, tokens, topics
from quorate.metadata.protocol.coordinators import InitProducerIdRequest
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.records.features import METADATA_VERSION, SUPPORTED
from tests.controller.cluster_state import incarnation
from tests.controller.stepped_controller import registration
from tests.rigs.sizes import size

STRING_BYTES = 32_767
INT32_MAX = 2**31 - 1
INT64_MAX = 2**63 - 1
TOPIC, BROKER, CLIENT_METRICS, GROUP = 2, 4, 16, 32
SET, APPEND = 0, 2
THROTTLED = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")


@attrs.frozen
class Shape:
    """What Hypothesis draws for a scenario."""

    filler: str
    """The character that long texts consist of."""
    slack: int
    """How many bytes the longest texts stay below the limit."""
    many: int
    """More than one batch holds of the longest records."""

    def text(self, prefix="", limit=STRING_BYTES):
        room = limit - self.slack - len(str(prefix).encode())
        count, rest = divmod(room, len(self.filler.encode()))
        return f"{prefix}{self.filler * count}{'x' * rest}"

    def throttled_replicas(self):
        return ",".join(["10000:101"] * ((STRING_BYTES - self.slack + 1) // 10))


FILLERS = ("\U0001f600", "x", "é", "€", "\0", '"', "/", "%", " ")
SHAPES = st.builds(Shape, st.sampled_from(FILLERS), st.integers(0, 20), st.integers(270, size(280, full=700)))

SCENARIOS = {}
"""Function -> the classes of the requests that it takes to their limits."""


def covers(*requests):
    def register(scenario):
        SCENARIOS[scenario] = requests
        return scenario

    return register


def in_requests(items, count):
    """Parts that stay within the limit of a frame."""
    return [tuple(items[first : first + count]) for first in range(0, len(items), count)]


def alter(kind, name, settings, operation=SET):
    changes = tuple(
        configs.IncrementalAlterableConfig(name=key, config_operation=operation, value=value)
        for key, value in settings.items()
    )
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=kind, resource_name=name, configs=changes
    )
    return configs.IncrementalAlterConfigsRequest(resources=(resource,))


def create(*wanted):
    return topics.CreateTopicsRequest(topics=wanted)


@covers(topics.CreateTopicsRequest, topics.DeleteTopicsRequest)
def long_topic_configs(client, shape):
    settings = tuple(
        topics.CreatableTopicConfig(name=key, value=shape.throttled_replicas()) for key in THROTTLED
    )
    names = [f"t{number}-".ljust(249, "n") for number in range(shape.many * 3 // 5)]
    for part in in_requests(names, 50):
        client.ask(
            create(
                *(topics.CreatableTopic(name=name, replication_factor=1, configs=settings) for name in part)
            )
        )
    client.ask(create(topics.CreatableTopic(name=shape.text(), replication_factor=1)))
    doomed = (topics.DeleteTopicState(name=names[0]), topics.DeleteTopicState(name=shape.text()))
    client.ask(topics.DeleteTopicsRequest(topics=doomed, timeout_ms=1))


@covers(configs.IncrementalAlterConfigsRequest, configs.AlterConfigsRequest)
def long_broker_configs(client, shape):
    for part in in_requests(range(shape.many // 2), 10):  # one resource grows over many writes
        client.ask(alter(BROKER, "", {shape.text(f"plugin.{number}."): shape.text() for number in part}))
    client.ask(alter(BROKER, "1", {"listener.name.a.delegation.token.secret.key": shape.text()}))
    client.ask(alter(GROUP, shape.text(), {"consumer.session.timeout.ms": "50000"}))
    for number in range(3):  # one value grows beyond the longest string
        client.ask(alter(CLIENT_METRICS, shape.text(), {"metrics": shape.text(number, 15_000)}, APPEND))
    client.ask(alter(TOPIC, shape.text(), {shape.text(): shape.text()}))
    whole = tuple(configs.AlterableConfig(name=f"plugin.{number}", value=shape.text()) for number in range(3))
    resource = configs.AlterConfigsResource(resource_type=BROKER, resource_name="2", configs=whole)
    client.ask(configs.AlterConfigsRequest(resources=(resource,)))


def acl(name, principal, *, pattern=3, host="*"):
    return acls.AclCreation(
        resource_type=2,
        resource_name=name,
        resource_pattern_type=pattern,
        principal=principal,
        host=host,
        operation=3,
        permission_type=3,
    )


@covers(acls.CreateAclsRequest, acls.DeleteAclsRequest)
def long_acls(client, shape):
    of_many_resources = [
        acl(shape.text(number), shape.text("User:"), pattern=3 + number % 2)
        for number in range(shape.many // 2)
    ]
    of_one_resource = [acl("orders", shape.text(f"User:{number}")) for number in range(40)]
    for part in (*in_requests(of_many_resources, 45), *in_requests(of_one_resource, 5)):
        client.ask(acls.CreateAclsRequest(creations=part))
    invalid = (acl("a", shape.text()), acl("a", "User:a", host=shape.text()))
    client.ask(acls.CreateAclsRequest(creations=invalid))
    one = acls.DeleteAclsFilter(
        resource_type_filter=2, principal_filter=shape.text("User:0"), operation=1, permission_type=1
    )
    client.ask(acls.DeleteAclsRequest(filters=(one,)))


def quota(entity, **values):
    return quotas.AlteredEntry(
        entity=tuple(quotas.EntityData(entity_type=kind, entity_name=name) for kind, name in entity.items()),
        ops=tuple(quotas.OpData(key=key, value=value) for key, value in values.items()),
    )


@covers(quotas.AlterClientQuotasRequest)
def long_quota_entities(client, shape):
    largest = {
        "producer_byte_rate": float(2**63),
        "consumer_byte_rate": 1.0,
        "request_percentage": 1.7976931348623157e308,
        "controller_mutation_rate": 5e-324,
    }
    entries = [
        quota({"user": shape.text(number), "client-id": shape.text()}, **largest)
        for number in range(shape.many // 8)
    ]
    for part in in_requests(entries, 10):
        client.ask(quotas.AlterClientQuotasRequest(entries=part))
    edges = [
        quota({"user": shape.text(value)}, request_percentage=value) for value in (math.nan, math.inf, -0.0)
    ]
    edges.append(quota({"ip": "ffff:" * 7 + "ffff"}, connection_creation_rate=float(INT32_MAX)))
    client.ask(quotas.AlterClientQuotasRequest(entries=tuple(edges)))


def credential(name, salt_bytes):
    return credentials.ScramCredentialUpsertion(
        name=name, mechanism=2, iterations=16_384, salt=b"\xff" * salt_bytes, salted_password=bytes(64)
    )


@covers(credentials.AlterUserScramCredentialsRequest)
def long_credentials(client, shape):
    users = [credential(shape.text(number), STRING_BYTES) for number in range(shape.many // 2)]
    salted = [credential("large", 740_000), credential("larger", 8_388_000)]
    for part in (*in_requests(users, 20), *in_requests(salted, 1)):
        client.ask(credentials.AlterUserScramCredentialsRequest(upsertions=part))
    missing = credentials.ScramCredentialDeletion(name=shape.text("nobody"), mechanism=1)
    client.ask(credentials.AlterUserScramCredentialsRequest(deletions=(missing,)))


@covers(
    tokens.CreateDelegationTokenRequest,
    tokens.RenewDelegationTokenRequest,
    tokens.ExpireDelegationTokenRequest,
)
def tokens_with_many_renewers(client, shape):
    caller = shape.text("User:")
    for count, limit in ((1_000, 100), (3, STRING_BYTES - 5), (255, STRING_BYTES - 5)):
        renewers = tuple(
            tokens.TokenPrincipal(principal_type="User", principal_name=shape.text(number, limit))
            for number in range(count)
        )
        request = tokens.CreateDelegationTokenRequest(renewers=renewers, max_lifetime_ms=INT64_MAX)
        hmac = client.ask(request, principal=caller if count == 3 else "User:a").hmac
        if count == 3:
            client.ask(
                tokens.RenewDelegationTokenRequest(hmac=hmac, renew_period_ms=INT64_MAX), principal=caller
            )
            client.ask(
                tokens.ExpireDelegationTokenRequest(hmac=hmac, expiry_time_period_ms=INT64_MAX),
                principal=caller,
            )
    too_long = (tokens.TokenPrincipal(principal_type="User", principal_name=shape.text()),)
    client.ask(tokens.CreateDelegationTokenRequest(renewers=too_long), principal="User:a")
    client.ask(tokens.CreateDelegationTokenRequest(), principal=f"User:{shape.text()}")


def listeners(shape, count):
    return tuple(
        brokers.Listener(name=shape.text(number), host=shape.text(), port=65_535, security_protocol=0)
        for number in range(count)
    )


def broker(broker_id, **changes):
    """A registration that supports every level."""
    features = tuple(
        brokers.Feature(name=name, min_supported_version=0, max_supported_version=2**15 - 1)
        for name in SUPPORTED
    )
    return attrs.evolve(registration(broker_id), features=features, **changes)


@covers(
    UpdateFeaturesRequest,
    brokers.BrokerRegistrationRequest,
    brokers.BrokerHeartbeatRequest,
    brokers.ControllerRegistrationRequest,
    brokers.UnregisterControllerRequest,
    brokers.UnregisterBrokerRequest,
)
def large_registrations(client, shape):
    client.ask(broker(INT32_MAX, listeners=listeners(shape, 127), rack=shape.text()))
    for controller_id in (INT32_MAX - 1, INT32_MAX - 2):
        client.ask(
            brokers.ControllerRegistrationRequest(
                controller_id=controller_id,
                incarnation_id=incarnation(controller_id),
                zk_migration_ready=True,
                listeners=listeners(shape, 2),
                features=broker(0).features,
            )
        )
    for name, level in ((METADATA_VERSION, SUPPORTED[METADATA_VERSION].highest), (shape.text(), 2**15 - 1)):
        client.ask(
            UpdateFeaturesRequest(feature_updates=(FeatureUpdateKey(feature=name, max_version_level=level),))
        )
    # With these, the registration is larger than a batch.
    cordoned = tuple(uuid.UUID(int=2**127 + number) for number in range(4_000))
    client.ask(client.node.heartbeat(INT32_MAX, want_fence=True, cordoned_log_dirs=cordoned))
    client.ask(brokers.UnregisterControllerRequest(controller_id=INT32_MAX - 2))
    client.ask(broker(0))
    client.ask(brokers.UnregisterBrokerRequest(broker_id=0))


@covers(topics.CreatePartitionsRequest, brokers.AssignReplicasToDirsRequest)
def many_partitions(client, shape):
    count = size(1_100, full=9_999) - shape.slack
    client.ask(create(topics.CreatableTopic(name="many", num_partitions=1, replication_factor=3)))
    for total in (count, INT32_MAX):
        grown = topics.CreatePartitionsTopic(name="many", count=total)
        client.ask(topics.CreatePartitionsRequest(topics=(grown,), timeout_ms=1))
    other = uuid.UUID(int=2**128 - 1)
    known = client.image.cluster.brokers[1]
    client.ask(broker(1, incarnation_id=known.incarnation_id, log_dirs=(*known.log_dirs, other)))
    partitions = tuple(
        brokers.AssignReplicasToDirsRequestPartitionData(partition_index=index)
        for index in range(0, count, 4)
    )
    topic = brokers.AssignReplicasToDirsRequestTopicData(
        topic_id=client.image.topics.by_name("many").id, partitions=partitions
    )
    moved = brokers.AssignReplicasToDirsRequestDirectoryData(id=other, topics=(topic,))
    client.ask(
        brokers.AssignReplicasToDirsRequest(broker_id=1, broker_epoch=known.epoch, directories=(moved,))
    )


@covers(topics.AlterPartitionReassignmentsRequest, brokers.AlterPartitionRequest, topics.ElectLeadersRequest)
def long_replica_lists(client, shape):
    """A packed row changes its layout at 255 replicas."""
    ids = tuple(range(INT32_MAX - 10, INT32_MAX - 10 - shape.many, -1))
    for broker_id in ids:
        client.ask(broker(broker_id))
        client.ask(client.node.heartbeat(broker_id))
    for name, replicas, count in (("packed", ids[:254], size(10, full=200)), ("wide", ids[:-1], 2)):
        placed = tuple(
            topics.CreatableReplicaAssignment(partition_index=index, broker_ids=replicas)
            for index in range(count)
        )
        client.ask(create(topics.CreatableTopic(name=name, assignments=placed)))
    wanted = (
        topics.ReassignablePartition(partition_index=0, replicas=ids[:0:-1]),
        topics.ReassignablePartition(partition_index=1, replicas=ids[-2::-1]),
    )
    client.ask(
        topics.AlterPartitionReassignmentsRequest(
            topics=(topics.ReassignableTopic(name="wide", partitions=wanted),)
        )
    )
    client.ask(
        topics.ElectLeadersRequest(topic_partitions=(topics.TopicPartitions(topic="wide", partitions=(1,)),))
    )
    topic = client.image.topics.by_name("wide")
    now, epochs = topic.partition(1), {one.id: one.epoch for one in client.image.cluster.brokers.values()}
    change = brokers.AlterPartitionRequestPartitionData(
        partition_index=1,
        leader_epoch=now.leader_epoch,
        partition_epoch=now.partition_epoch,
        new_isr_with_epochs=tuple(
            brokers.BrokerState(broker_id=one, broker_epoch=epochs[one]) for one in now.isr if one != ids[5]
        ),
    )
    changed = brokers.AlterPartitionRequestTopicData(topic_id=topic.id, partitions=(change,))
    client.ask(
        brokers.AlterPartitionRequest(
            broker_id=now.leader, broker_epoch=epochs[now.leader], topics=(changed,)
        )
    )


@covers(brokers.AllocateProducerIdsRequest, InitProducerIdRequest)
def many_producer_ids(client, shape):
    epoch = client.image.cluster.brokers[1].epoch
    for _ in range(shape.many):
        client.ask(brokers.AllocateProducerIdsRequest(broker_id=1, broker_epoch=epoch))
    client.ask(InitProducerIdRequest(transaction_timeout_ms=INT32_MAX))
    client.ask(InitProducerIdRequest(transactional_id=shape.text()))
