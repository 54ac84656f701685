"""Runs the simulator's scenario for fencing crashed brokers before their sessions expire. It creates a replicated
topic, expands its ISRs, and injects overlapping broker kills, power losses, disconnects, firewall rules and restarts
of a proxy. Finally it checks that a restart proves a broker's port unless a proxy holds it, that the controller notices
a rule and its removal, and that a killed broker is fenced within 500 ms.
"""

import random
from functools import partial
from typing import Final

from quorate.controller.engine.early_fencing.availability import Availability
from quorate.metadata.errors import check
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.protocol import brokers, topics
from quorate.sim.brokers import SimBroker
from quorate.sim.controllers import SimController
from quorate.sim.failover.hosts import FirewallRule, Hosts
from quorate.sim.node import SimNode
from quorate.sim.payloads import Pipelined
from quorate.sim.simulation import Simulation

FENCED_WITHIN_MS: Final = 500
_READY_WITHIN_MS: Final = 120_000
_RULE_NOTICED_WITHIN_MS: Final = 6_500
_REMOVAL_NOTICED_WITHIN_MS: Final = 11_500
_REPLICATE_EVERY_MS: Final = 400
_TOPIC: Final = "replicated"


class FailoverScenario:
    """Runs beside the ordinary clients and faults of a simulation."""

    def __init__(self, world: Simulation) -> None:
        self.hosts = Hosts(world)
        self._world = world
        self._rng = rng = random.Random(f"failover scenario {world.seed}")
        are_kafka_brokers = rng.random() < 0.8
        for broker in world.brokers:
            broker.is_kafka = are_kafka_brokers
        assert world.sessions is not None
        world.sessions.other_topics.add(_TOPIC)
        self._topic = topics.CreatableTopic(
            name=_TOPIC, num_partitions=rng.choice([1, 2, 5]), replication_factor=rng.choice([2, 3, 3, 3])
        )
        world.schedule.after(_REPLICATE_EVERY_MS, self._replicate)
        world.schedule.after(rng.randint(3_000, 5_000), self._inject_fault)
        self._firewall_rng = random.Random(f"firewall {world.seed}")
        self._has_firewall = self._firewall_rng.random() < 0.5
        if self._has_firewall:
            world.schedule.after(self._firewall_rng.randint(2_000, 6_000), self._change_firewall)
        self._proxy_rng = random.Random(f"proxy {world.seed}")
        if are_kafka_brokers and self._proxy_rng.random() < 0.4:
            proxied = self._proxy_rng.choice(world.brokers)
            self.hosts.proxied.add(proxied.id)
            world.schedule.after(self._proxy_rng.randint(2_000, 6_000), partial(self._restart_proxy, proxied))

    # ---- the topic -----------------------------------------------------------------------------------------

    def _replicate(self) -> None:
        """Creates the topic, and lets its leaders add the followers that have returned to their ISRs."""
        world = self._world
        world.schedule.after(_REPLICATE_EVERY_MS, self._replicate)
        controller, epochs = world.leader(), self._serving_brokers()
        if controller is None:
            return
        topic = world.images.image.topics.by_name(_TOPIC)
        for broker in world.brokers:
            if broker.id not in epochs:
                continue
            if topic is None:
                world.rpcs.ask(
                    broker, controller, topics.CreateTopicsRequest(topics=(self._topic,)), lambda _: None
                )
                return
            if broker.is_kafka and (requests := _isr_expansions(topic, broker.id, epochs)):
                # The first is repeated, as after a timeout. It must then see the record of its original.
                world.rpcs.ask(broker, controller, Pipelined((*requests, requests[0])), lambda _: None)

    def _serving_brokers(self) -> dict[int, int]:
        """Returns the broker epochs of the running processes that are registered and active, by broker id."""
        machines = [node.machine for node in self._world.brokers if node.up and not node.paused]
        running = {machine.incarnation_id for machine in machines if isinstance(machine, SimBroker)}
        registered = self._world.images.image.cluster.brokers.values()
        return {
            broker.id: broker.epoch
            for broker in registered
            if broker.is_active and broker.incarnation_id in running
        }

    # ---- faults --------------------------------------------------------------------------------------------

    def _inject_fault(self) -> None:
        world, rng = self._world, self._rng
        if not world.nemesis.active:
            return
        world.schedule.after(rng.randint(1_500, 7_000), self._inject_fault)
        victim, *others = rng.sample(world.brokers, len(world.brokers))
        controller = world.leader()
        fault = rng.choice(["kill", "two kills", "power loss and kill", "power loss and kill", "disconnect"])
        world.marks[f"broker fault: {fault}"] += 1
        world.trace.fault(victim.name, fault)
        if controller is not None and rng.random() < 0.2:
            controller.pause()
            world.schedule.after(rng.randint(50, 1_500), controller.resume)
        if fault == "disconnect":
            self.hosts.disconnect(victim)
            return
        self._crash_after(rng.randint(0, 600), victim, loses_power=False)
        if fault == "two kills":
            self._crash_after(rng.randint(0, 1_500), others[0], loses_power=False)
        elif fault == "power loss and kill":
            delay_ms = rng.randint(0, 400)
            for broker in others[: rng.choice([1, 1, len(others)])]:
                self._crash_after(delay_ms, broker, loses_power=True)

    def _restart_proxy(self, broker: SimNode) -> None:
        if self._world.nemesis.active:
            self.hosts.restart_proxy(broker)
            delay_ms = self._proxy_rng.randint(4_000, 12_000)
            self._world.schedule.after(delay_ms, partial(self._restart_proxy, broker))

    def _unproxied_brokers(self) -> list[SimNode]:
        return [broker for broker in self._world.brokers if broker.id not in self.hosts.proxied]

    def _change_firewall(self) -> None:
        """Removes a broker's rule, or adds one and later resets the broker's connections."""
        world, rng = self._world, self._firewall_rng
        if not world.nemesis.active:
            return
        world.schedule.after(rng.randint(3_000, 20_000), self._change_firewall)
        # Only brokers without a proxy get a firewall: a rejected probe would make the proxy's port look like the
        # broker's own.
        broker = rng.choice(self._unproxied_brokers())

        def disconnect() -> None:
            if world.nemesis.active:
                self.hosts.disconnect(broker)

        if self.hosts.firewall.pop(broker.id, None) is None:
            self._add_rule(broker)
            world.schedule.after(rng.choice([500, 7_000, 16_000]), disconnect)
        else:
            world.trace.fault(broker.name, "firewall rule removed")

    def _add_rule(self, broker: SimNode) -> None:
        world, rejects = self._world, self._firewall_rng.random() < 0.6
        self.hosts.firewall[broker.id] = FirewallRule(rejects, world.schedule.now_ms)
        fault = "firewall rejects probes" if rejects else "firewall drops probes"
        world.marks[f"broker fault: {fault}"] += 1
        world.trace.fault(broker.name, fault)

    def _crash_after(self, delay_ms: int, broker: SimNode, *, loses_power: bool) -> None:
        schedule = self._world.schedule

        def crash() -> None:
            if self._world.nemesis.active:
                self.hosts.crash(broker, loses_power=loses_power)
                schedule.after(self._rng.choice([20, 500, 2_000, 4_000]), broker.start_unless_up)

        schedule.after(delay_ms, crash)

    # ---- liveness ------------------------------------------------------------------------------------------

    def check_fast_failover(self) -> None:
        """Kills a broker of the healed cluster, which must be fenced long before its session expires."""
        world = self._world
        self.hosts.firewall.clear()
        # Requests that were lost before the healing still have to time out.
        world.run_until(world.schedule.now_ms + world.options.session_ms)
        self._await_readiness()
        self._check_proofs()
        available = [broker for broker in world.brokers if self._state_of(broker) is Availability.AVAILABLE]
        if not available:
            return  # each broker has had a false fence
        victim = self._rng.choice(available)
        if self._has_firewall:
            self._check_firewall(victim)
        self.hosts.crash(victim, loses_power=False)
        world.run_while(
            lambda: world.images.image.cluster.is_active(victim.id), FENCED_WITHIN_MS, "early fence"
        )
        victim.start_unless_up()

    def _check_proofs(self) -> None:
        """Checks that exactly the brokers without a proxy have proven that they hold their ports.

        It first restarts those whose registration probe was disturbed by a fault.
        """
        for broker in self._unproxied_brokers():
            if self._state_of(broker) is Availability.NO_PROOF:
                self._world.marks["a broker is restarted for its proof"] += 1
                self.hosts.crash(broker, loses_power=False)
                broker.start_unless_up()
                self._await_readiness()
        for broker in self._world.brokers:
            lacks_proof = self._state_of(broker) is Availability.NO_PROOF
            if broker.id in self.hosts.proxied:
                check(lacks_proof, f"{broker.name} has proof, although a proxy holds its port")
            else:
                check(not lacks_proof, f"{broker.name} lacks proof, although it holds its port")

    def _check_firewall(self, broker: SimNode) -> None:
        """Checks that the broker's state follows a rule, and that a connection reset behind it fences nobody."""
        world = self._world
        self._add_rule(broker)
        self._await_state(broker, Availability.UNREACHABLE, _RULE_NOTICED_WITHIN_MS)
        fences = world.marks["a broker is fenced early"]
        self.hosts.disconnect(broker)
        world.run_until(world.schedule.now_ms + world.options.session_ms)
        check(world.marks["a broker is fenced early"] == fences, "an unreachable broker is fenced early")
        self.hosts.firewall.clear()
        self._await_state(broker, Availability.AVAILABLE, _REMOVAL_NOTICED_WITHIN_MS)
        self._await_readiness()

    def _await_readiness(self) -> None:
        self._world.run_while(lambda: not self._is_ready(), _READY_WITHIN_MS, "early fencing for all brokers")

    def _await_state(self, broker: SimNode, state: Availability, within_ms: int) -> None:
        self._world.run_while(
            lambda: self._state_of(broker) is not state, within_ms, f"state {state} of {broker.name}"
        )

    def _state_of(self, broker: SimNode) -> Availability | None:
        leader = self._world.leader()
        if leader is None:
            return None
        assert isinstance(leader.machine, SimController)
        return leader.machine.active.early_fencing().get(broker.id)

    def _is_ready(self) -> bool:
        world = self._world
        leader, topic = world.leader(), world.images.image.topics.by_name(_TOPIC)
        if leader is None or topic is None or len(self._serving_brokers()) < len(world.brokers):
            return False
        if any(len(partition.isr) < len(partition.replicas) for _, partition in topic.partitions()):
            return False
        assert isinstance(leader.machine, SimController)
        engine = leader.machine.active
        return not engine.refused_brokers and all(map(self._is_settled, world.brokers))

    def _is_settled(self, broker: SimNode) -> bool:
        state = self._state_of(broker)
        if state is Availability.FALSE_FENCE:
            return broker.id in self.hosts.fenced_behind_firewall
        return state in (Availability.AVAILABLE, Availability.NO_PROOF)


def _isr_expansions(
    topic: TopicImage, leader_id: int, epochs: dict[int, int]
) -> list[brokers.AlterPartitionRequest]:
    """Returns a request for each partition whose ISR this leader can expand."""
    changes = []
    for index, partition in topic.partitions():
        members = [replica for replica in partition.replicas if replica in epochs]
        if partition.leader != leader_id or not set(members) > set(partition.isr):
            continue
        changes.append(
            brokers.AlterPartitionRequestPartitionData(
                partition_index=index,
                leader_epoch=partition.leader_epoch,
                partition_epoch=partition.partition_epoch,
                new_isr_with_epochs=tuple(
                    brokers.BrokerState(broker_id=id, broker_epoch=epochs[id]) for id in members
                ),
            )
        )
    altered = [
        brokers.AlterPartitionRequestTopicData(topic_id=topic.id, partitions=(change,)) for change in changes
    ]
    return [
        brokers.AlterPartitionRequest(broker_id=leader_id, broker_epoch=epochs[leader_id], topics=(entry,))
        for entry in altered
    ]
