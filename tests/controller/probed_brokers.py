"""Simulated brokers with connections and ports around a stepped controller, for tests of early fencing."""

import attrs

from quorate.controller.engine.events import (
    BrokerFetched,
    ConnectionClosed,
    PortsProbed,
    PortState,
    Probe,
    Submitted,
)
from quorate.controller.engine.requests import PendingRequest
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import brokers, topics
from tests.controller.stepped_controller import SteppedController, codes, registration


@attrs.define(eq=False)
class Connection:
    is_open: bool = True

    def __call__(self) -> bool:
        return self.is_open


def ports_of(broker_id: int) -> tuple[int, int]:
    return 9_000 + broker_id, 19_000 + broker_id


def with_ports(request: brokers.BrokerRegistrationRequest, ports) -> brokers.BrokerRegistrationRequest:
    listeners = [
        brokers.Listener(name=f"L{port}", host="advertised.example", port=port, security_protocol=0)
        for port in ports
    ]
    return attrs.evolve(request, listeners=tuple(listeners))


class ProbedBrokers:
    def __init__(self, node: SteppedController) -> None:
        self.node = node
        self.ports: dict[int, PortState] = {}
        self.heartbeats: dict[int, Connection] = {}
        self.fetches: dict[int, Connection] = {}
        self.responding: set[int] = set()
        self._completed = 0

    @property
    def probes(self) -> list[Probe]:
        return [probe for effects in self.node.effects for probe in effects.probes]

    @property
    def fenced(self) -> list[int]:
        return [broker_id for broker_id in self.heartbeats if self.node.is_fenced(broker_id)]

    @property
    def log_lines(self) -> str:
        return "\n".join(line for effects in self.node.effects for line in effects.notes + effects.warnings)

    def start(self, broker_id: int, life: int = 0, ports=None, proxied=()) -> None:
        """Starts a Kafka broker. Its ports refuse until it has registered, except those that a proxy holds."""
        ports = ports or ports_of(broker_id)
        before = {port: PortState.ACCEPTED if port in proxied else PortState.REFUSED for port in ports}
        response = self.register(with_ports(registration(broker_id, life), ports), before)
        assert response.error_code is ErrorCode.none
        self.ports |= dict.fromkeys(ports, PortState.ACCEPTED)
        self.connect(broker_id)

    def submit_registration(self, request, **changes):
        """Returns the token of a registration that comes directly from its broker, and the probes that it starts."""
        pending = PendingRequest(
            request=request,
            token=object(),
            deadline_ms=self.node.now_ms + 30_000,
            api_version=100,
            client_host="10.0.0.7",
            direct=True,
        )
        return pending.token, self.node.step(Submitted(attrs.evolve(pending, **changes))).probes

    def register(self, request, states, **changes):
        """Returns the response to a registration whose probe, if there is one, finds the ports in these states."""
        token, probes = self.submit_registration(request, **changes)
        self.node.effects.pop()  # `probes` and `complete_probes` are about the other probes
        for probe in probes:
            self.node.step(PortsProbed(probe, states))
        self.node.turn()
        self.node.commit()
        return self.node.responses[token]

    def connect(self, broker_id: int) -> None:
        self.heartbeats[broker_id], self.fetches[broker_id] = Connection(), Connection()
        self.responding.add(broker_id)

    def disconnect(self, broker_id: int) -> None:
        self.responding.discard(broker_id)
        self.heartbeats[broker_id].is_open = self.fetches[broker_id].is_open = False
        self.node.step(ConnectionClosed())

    def kill(self, broker_id: int) -> None:
        self.ports |= dict.fromkeys(ports_of(broker_id), PortState.REFUSED)
        self.disconnect(broker_id)

    def fetch(self, broker_id: int, **changes) -> None:
        end = self.node.log[self.node.committed - 1].end
        event = BrokerFetched(
            broker_id=broker_id,
            offset=end.offset,
            last_epoch=end.epoch,
            is_kafka_format=True,
            connected=self.fetches[broker_id],
        )
        self.node.step(attrs.evolve(event, **changes))

    def heartbeat(self, broker_id: int, **changes) -> None:
        self.node.submit(self.node.heartbeat(broker_id, **changes), connected=self.heartbeats[broker_id])

    def complete_probes(self) -> None:
        effects = self.node.effects[self._completed :]
        self._completed += len(effects)
        for probe in [probe for step in effects for probe in step.probes]:
            self.node.step(PortsProbed(probe, {port: self.ports[port] for port in probe.ports}))

    def run(self, rounds: int = 6, round_ms: int = 250) -> None:
        """In each round the responding brokers fetch and send a heartbeat, and probes get their results."""
        for _ in range(rounds):
            for broker_id in sorted(self.responding):
                self.fetch(broker_id)
                self.heartbeat(broker_id)
            self.complete_probes()
            self.node.pass_time(round_ms)

    def create(self, name: str, *replica_lists: tuple[int, ...]) -> None:
        assignments = [
            topics.CreatableReplicaAssignment(partition_index=index, broker_ids=replicas)
            for index, replicas in enumerate(replica_lists)
        ]
        topic = topics.CreatableTopic(name=name, assignments=tuple(assignments))
        assert codes(self.node.call(topics.CreateTopicsRequest(topics=(topic,)))) == [ErrorCode.none]

    def reassign(self, name: str, replicas: tuple[int, ...]) -> None:
        """Starts to move the topic's first partition."""
        partition = topics.ReassignablePartition(partition_index=0, replicas=replicas)
        topic = topics.ReassignableTopic(name=name, partitions=(partition,))
        response = self.node.call(topics.AlterPartitionReassignmentsRequest(topics=(topic,)))
        assert response.responses[0].partitions[0].error_code is ErrorCode.none

    def set_isr(self, name: str, isr: tuple[int, ...]) -> None:
        """The leader changes the ISR of the topic's first partition."""
        image = self.node.controller.newest_image
        topic = image.topics.by_name(name)
        _, partition = next(iter(topic.partitions()))
        epochs = {broker.id: broker.epoch for broker in image.cluster.brokers.values()}
        change = brokers.AlterPartitionRequestPartitionData(
            partition_index=0,
            leader_epoch=partition.leader_epoch,
            partition_epoch=partition.partition_epoch,
            new_isr_with_epochs=tuple(
                brokers.BrokerState(broker_id=id, broker_epoch=epochs[id]) for id in isr
            ),
        )
        request = brokers.AlterPartitionRequest(
            broker_id=partition.leader,
            broker_epoch=epochs[partition.leader],
            topics=(brokers.AlterPartitionRequestTopicData(topic_id=topic.id, partitions=(change,)),),
        )
        assert self.node.call(request).topics[0].partitions[0].error_code is ErrorCode.none
