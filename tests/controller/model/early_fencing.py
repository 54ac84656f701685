"""Histories in which the controller also sees the brokers' fetches, connections and ports.

A reference implementation, which knows what has really happened, says whether a broker must be fenced early.
"""

from quorate.controller.engine.events import PortState
from tests.controller.model.cluster import Cluster
from tests.controller.model.deployment import Deployment, Host
from tests.controller.probed_brokers import Connection, ProbedBrokers, ports_of


def may_fence_early(cluster: Cluster, crashed: int, survivors: set[int]) -> bool:
    for partition in cluster.partitions.values():
        if crashed in partition.isr:
            remaining = set(partition.isr) - {crashed}
            is_shrunken = any(
                id not in partition.isr for id in partition.replicas if id not in partition.adding
            )
            if not remaining <= survivors or (is_shrunken and len(remaining) < 2):
                return False
    return bool(survivors)


def lose_broker(deployment: Deployment) -> None:
    """A broker is killed or loses its connections. Others may just have lost power and their unflushed messages."""
    rng = deployment.rng
    hosts = [host for host in deployment.hosts.values() if deployment.cluster.is_active(host.id)]
    if not hosts:
        return
    network = connected(deployment, hosts)
    victim, *others = rng.sample(hosts, len(hosts))
    unpowered = others[: rng.choice([0, 0, 0, 1, 1, 2])]
    rebooted = [host for host in unpowered if rng.random() < 0.5]
    survivors = others[len(unpowered) :]
    for host in unpowered:
        deployment.say(f"  broker {host.id} loses power")
        host.stop(cleanly=False)
        if not host.is_lightweight:
            deployment.laws.lose_messages(host.id)
    for host in rebooted:
        network.fetches[host.id] = Connection()
    is_killed = rng.random() < 0.8
    cut = rng.choice([None, None, None, None, "probes", "fetches"])
    if cut == "fetches" and survivors:
        deployment.say(f"  broker {survivors[0].id} sends heartbeats, but gets no metadata")
        network.heartbeat(survivors.pop(0).id)
    elif cut == "probes":
        deployment.say(f"  the controller cannot reach broker {victim.id}")
    deployment.say(f"  broker {victim.id} {'is killed' if is_killed else 'loses its connections'}")
    if is_killed:
        victim.stop(cleanly=False)
        deployment.laws.doubt(victim.id)  # its host keeps the unflushed messages
        network.kill(victim.id)
    else:
        network.disconnect(victim.id)
    if cut == "probes":
        network.ports |= dict.fromkeys(ports_of(victim.id), PortState.UNKNOWN)

    is_refused = is_killed and cut != "probes"
    expected = is_refused and may_fence_early(deployment.cluster, victim.id, {host.id for host in survivors})
    exchange(deployment, network, survivors + rebooted)
    is_fenced = deployment.cluster.brokers[victim.id].fenced
    assert is_fenced == expected, f"broker {victim.id} is {'' if is_fenced else 'not '}fenced early"
    deployment.marks["a broker is fenced early" if is_fenced else "an early fence is withheld"] += 1
    if is_fenced:
        deployment.tell_model(deployment.plain.fence, victim.id)
    if not is_killed:
        network.ports |= dict.fromkeys(ports_of(victim.id), PortState.ACCEPTED)
        network.connect(victim.id)
        exchange(deployment, network, [victim])
    network.complete_probes()
    if deployment.silent_brokers():
        with deployment.turbulence():  # their sessions expire in an order that only the controller knows
            deployment.expire_sessions()


def connected(deployment: Deployment, hosts: list[Host]) -> ProbedBrokers:
    network = ProbedBrokers(deployment.quorum.node)
    for broker_id in deployment.hosts:
        network.ports |= dict.fromkeys(ports_of(broker_id), PortState.ACCEPTED)
    for host in hosts:
        network.connect(host.id)
    exchange(deployment, network, hosts)
    return network


def exchange(deployment: Deployment, network: ProbedBrokers, hosts: list[Host]) -> None:
    """The hosts fetch, and the registered ones send heartbeats, often enough for a probe, a barrier and a fence."""
    for _ in range(3):
        for host in hosts:
            network.fetch(host.id, is_kafka_format=not host.is_lightweight)
            if host.epoch is not None:
                network.heartbeat(
                    host.id,
                    current_metadata_offset=deployment.applied_offset(host),
                    offline_log_dirs=tuple(sorted(host.failed)),
                )
        network.complete_probes()
        deployment.quorum.finish()
