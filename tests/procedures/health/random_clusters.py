"""Random clusters for `test_stop_property.py`. The real controller and real Raft cores show what a stop does to them.

The same seed always gives the same cluster, so a second one shows what would have happened without the stop.
"""

import random

import attrs

from quorate.admin.client.min_isr import MIN_ISR
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Pattern, Permission, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import acls, brokers, topics
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.records.features import ELR_VERSION
from quorate.server.access.authorizer import Authorizer
from tests.controller.cluster_state import SESSION_MS
from tests.controller.stepped_controller import SteppedController, codes, registration, set_config
from tests.scenarios.driver import KINDS, ScriptedCluster

ADMIN, OPERATOR = "User:admin", "User:operator"
"""A super user, and the principal to whom the ACLs apply."""
CLIENT_HOST = "10.0.0.7"
PORTS = {"INTERNAL": 9091, "EXTERNAL": 9092}
"""The brokers' listeners. Some lack the second."""
TOPICS = ("a", "ab", "abb", "b")
"""The names of topics and of ACLs. Some are prefixes of others."""
_COMMIT_WITHIN_MS = 15_000
_STEP_MS = 250


class RandomBrokers:
    """Brokers that run, have just crashed or are fenced, with replicas that lag or move, and with ACLs."""

    def __init__(self, seed):
        rng, self.node = random.Random(f"brokers {seed}"), SteppedController().lead()
        self.ids = range(101, 101 + rng.randint(3, 6))
        self.running = {*self.ids}
        self.racks = {id: rng.choice("wxyz") for id in self.ids}
        usual = rng.choice([1, 2])
        self.defaults = {id: usual if rng.random() < 0.7 else 3 for id in self.ids}
        """The min.insync.replicas in each broker's configuration."""
        for id in self.ids:
            self._register(id, [*PORTS] if id == self.ids[0] or rng.random() < 0.8 else ["INTERNAL"])
        if rng.random() < 0.5:
            for feature, level in (("metadata.version", 25), (ELR_VERSION, 1)):
                update = FeatureUpdateKey(feature=feature, max_version_level=level, upgrade_type=1)
                assert not self.node.call(UpdateFeaturesRequest(feature_updates=(update,))).error_code
        for name in rng.sample(TOPICS, rng.randint(1, 3)):
            factor = min(len(self.ids), rng.choice([1, 2, 3, 3, 3, 4, 4]))
            self._create(name, [rng.sample(self.ids, factor) for _ in range(2)])
            if minimum := rng.choice([None, None, 1, 2, 2, 3]):
                assert codes(self.node.call(set_config(name, MIN_ISR, str(minimum)))) == [ErrorCode.none]
            if rng.random() < 0.25:
                self._move(name, rng.sample(self.ids, factor))
        self.authorizer = Authorizer(super_users=frozenset({ADMIN}), allow_if_no_acl=rng.random() < 0.5)
        self._create_acls(rng)
        self._add_faults(rng)

    def _register(self, id, listener_names):
        listeners = tuple(
            brokers.Listener(name=name, host=f"host-{id}", port=PORTS[name], security_protocol=0)
            for name in listener_names
        )
        self.node.call(attrs.evolve(registration(id), listeners=listeners, rack=self.racks[id]))
        assert not self.node.call(self.node.heartbeat(id)).is_fenced

    def _create(self, name, replica_lists):
        assignments = tuple(
            topics.CreatableReplicaAssignment(partition_index=index, broker_ids=tuple(replicas))
            for index, replicas in enumerate(replica_lists)
        )
        topic = topics.CreatableTopic(
            name=name, num_partitions=-1, replication_factor=-1, assignments=assignments
        )
        assert codes(self.node.call(topics.CreateTopicsRequest(topics=(topic,)))) == [ErrorCode.none]

    def _move(self, name, replicas):
        partition = topics.ReassignablePartition(partition_index=0, replicas=tuple(replicas))
        topic = topics.ReassignableTopic(name=name, partitions=(partition,))
        self.node.call(topics.AlterPartitionReassignmentsRequest(timeout_ms=1_000, topics=(topic,)))

    def _create_acls(self, rng):
        on_cluster = rng.choice([Operation.ALL, Operation.ALL, Operation.ALTER])
        creations = [_acl(CLUSTER_NAME, on_cluster, resource=Resource.CLUSTER)]
        if rng.random() < (0.3 if self.authorizer.allow_if_no_acl else 0.8):
            creations.append(_acl("*", Operation.ALL))
        for _ in range(rng.randint(0, 3)):
            name = "*" if rng.random() < 0.1 else rng.choice(TOPICS)
            creations.append(
                _acl(
                    name,
                    rng.choice(
                        [Operation.ALL, Operation.DESCRIBE, Operation.READ, Operation.DESCRIBE_CONFIGS]
                    ),
                    pattern=Pattern.PREFIXED if name != "*" and rng.random() < 0.5 else Pattern.LITERAL,
                    principal=rng.choice([OPERATOR, "User:*", "User:other"]),
                    permission=rng.choice([*Permission]),
                )
            )
        response = self.node.call(acls.CreateAclsRequest(creations=tuple(creations)))
        assert not any(result.error_code for result in response.results), response

    def _add_faults(self, rng):
        """The first broker keeps running, so that a client can connect to it."""
        fenced, lagging, crashed = rng.choice([(0, 0, 0), (0.1, 0.15, 0.1), (0.2, 0.4, 0.1), (0, 0.9, 0.5)])
        self.running -= {id for id in self.ids[1:] if rng.random() < fenced}
        if self.running != {*self.ids}:
            self.expire_sessions()
        for key, part in self.partitions().items():
            isr = [id for id in part.isr if id == part.leader or rng.random() >= lagging]
            if part.leader >= 0 and len(isr) < len(part.isr):
                self._set_isr(key, part, isr)
        self.running -= {id for id in self.ids[1:] if rng.random() < crashed}

    def _set_isr(self, key, partition, members):
        change = brokers.AlterPartitionRequestPartitionData(
            partition_index=key[1],
            leader_epoch=partition.leader_epoch,
            partition_epoch=partition.partition_epoch,
            new_isr_with_epochs=tuple(brokers.BrokerState(broker_id=id, broker_epoch=-1) for id in members),
        )
        topic = brokers.AlterPartitionRequestTopicData(
            topic_id=self.image.topics.by_name(key[0]).id, partitions=(change,)
        )
        epoch = self.image.cluster.broker(partition.leader).epoch
        self.node.call(
            brokers.AlterPartitionRequest(broker_id=partition.leader, broker_epoch=epoch, topics=(topic,))
        )

    @property
    def image(self):
        return self.node.controller.committed_image

    def partitions(self):
        return {
            (topic.name, index): part for topic in self.image.topics for index, part in topic.partitions()
        }

    def allows(self, principal, operation, name, resource=Resource.TOPIC):
        return self.authorizer.decide(self.image, principal, CLIENT_HOST, operation, resource, name).allowed

    def expire_sessions(self):
        for _ in range(3):
            self.node.pass_time(SESSION_MS // 2)
            for id in sorted(self.running):
                self.node.call(self.node.heartbeat(id))

    def stop(self, ids, *, gracefully):
        for id in sorted(ids & self.running) if gracefully else ():
            self.node.call(self.node.heartbeat(id, want_shut_down=True))
        self.running -= ids
        self.expire_sessions()

    def isrs(self):
        return {key: {*part.isr} if part.leader >= 0 else set() for key, part in self.partitions().items()}

    def unwritable(self):
        """Returns the partitions that reject writes with acks=all."""
        return {
            key
            for key, part in self.partitions().items()
            if part.leader not in self.running
            or len(part.isr) < min(self._min_isr(key[0], part.leader), len(part.replicas))
        }

    def _min_isr(self, topic, leader):
        configs = self.image.configs
        stored = {**configs.of(ResourceType.BROKER, ""), **configs.of(ResourceType.TOPIC, topic)}
        return int(stored.get(MIN_ISR, self.defaults[leader]))


def _acl(
    name,
    operation,
    *,
    resource=Resource.TOPIC,
    pattern=Pattern.LITERAL,
    principal=OPERATOR,
    permission=Permission.ALLOW,
):
    return acls.AclCreation(
        resource_type=int(resource),
        resource_name=name,
        resource_pattern_type=int(pattern),
        principal=principal,
        host="*",
        operation=int(operation),
        permission_type=int(permission),
    )


class RandomQuorum:
    """Voters that work, have crashed, hang, are cut off from their peers, or accept no connections."""

    def __init__(self, seed, *, has_faults):
        rng, self.world = random.Random(f"quorum {seed}"), ScriptedCluster()
        self.world.nodes(rng.choice([1, 3, 3, 3, 3, 4, 5, 5]) if has_faults else 1)
        self.voters = self.world.replicas
        self.deaf = set()
        """The voters that accept no connections. Their own requests get responses."""
        for voter in self.voters.values():
            voter.start()
        assert self.commits()
        for voter in self.voters.values() if has_faults else ():
            if rng.random() < 0.22:
                self._add_fault(voter, rng.choice(["crash", "hang", "cut", "deaf", "deaf"]))
        self.world.run(rng.choice([0, 0, 6_000]) if has_faults else 0)

    def _add_fault(self, voter, fault):
        if fault == "crash":
            voter.die()
        elif fault == "hang":
            self.world.pause(voter)
        elif fault == "cut":
            for peer in self.voters:
                self.world.cut(voter.id, peer)
                self.world.cut(peer, voter.id)
        else:
            self.deaf.add(voter.id)
            for peer in self.voters:
                for kind in (*KINDS, "other"):
                    self.world.lose(kind, peer, voter.id)

    def run_until(self, time_ms):
        self.world.run(max(0, time_ms - self.world.now_ms))

    def epochs(self):
        return [voter.core.election.epoch for voter in self.voters.values()]

    def working(self):
        return [voter for voter in self.voters.values() if voter.up and not voter.paused]

    def stop(self, ids, *, gracefully):
        stopping = [self.voters[id] for id in sorted(ids) if self.voters[id].up]
        if gracefully:
            for voter in stopping:
                self.world.shut_down(voter)
            self.world.run(_STEP_MS)
        for voter in stopping:
            voter.die()

    def commits(self):
        """Tells whether some leader commits a new record, which may take several elections."""
        for _ in range(_COMMIT_WITHIN_MS // _STEP_MS):
            leaders = [(voter, voter.core.log.end.offset) for voter in self.working() if voter.core.leads]
            for leader, _ in leaders:
                self.world.propose(leader)
            self.world.run(_STEP_MS)
            if any((leader.core.high_watermark or 0) > offset for leader, offset in leaders):
                return True
        return False
