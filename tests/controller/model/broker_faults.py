"""Hung disks, power losses and one-way cuts, on several brokers at once, with `replace.unreachable.leader` on.

The same faults strike a *control*: the plain controller, which never replaces a leader, and so waits as Kafka's does.
The leaders on each side ask for the ISRs that Kafka's brokers would. The real controller must not end worse.
"""

import contextlib
import itertools

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.records import NO_LEADER
from tests.controller.model.cluster import ALL_TOPICS, MIN_ISR, Partition
from tests.controller.model.deployment import Deployment, Host
from tests.controller.model.early_fencing import connected, exchange, may_fence_early
from tests.controller.model.plain_controller import PlainController, without
from tests.controller.model.sick_brokers import (
    REPLACE,
    alter_isrs,
    catch_up,
    forget_replacements,
    forget_shrinks,
    prepare,
)

_LAG_PERIODS = 4
"""A replacement, a return and a shrink take three. The fourth must be quiet."""


@attrs.define
class _Faults:
    """The brokers' faults, and their effect on both controllers. Heartbeats and metadata fetches continue."""

    deployment: Deployment
    hosts: list[Host]
    control: PlainController
    hung: set[int] = attrs.Factory(set)
    """These brokers neither fetch nor serve fetches. As leaders they still drop their followers."""
    stuck: set[int] = attrs.Factory(set)
    """The hung brokers that do not even do that."""
    cuts: set[tuple[int, int]] = attrs.Factory(set)
    """The first broker of each pair cannot connect to the second."""

    def in_sync(self, partition: Partition) -> list[int]:
        """Returns the members of the ISR that keep up with its leader."""
        leader = partition.leader
        return [
            id
            for id in partition.isr
            if id == leader or not (self.hung & {id, leader} or (id, leader) in self.cuts)
        ]

    def pass_lag_period(self) -> bool:
        """Each leader drops the followers that lag. Returns whether any had to."""
        rng, has_dropped = self.deployment.rng, False
        for host in rng.sample(self.hosts, len(self.hosts)):
            if host.is_running and host.id not in self.stuck:
                if rng.random() < 0.2:
                    self._drop(host, only_hung=True)  # the others have fetched a little longer
                has_dropped |= self._drop(host, only_hung=False)
                self.deployment.laws.produce(lambda partition: self.in_sync(partition) == partition.isr)
        return has_dropped

    def _drop(self, leader: Host, *, only_hung: bool) -> bool:
        def smaller_isr(partition: Partition) -> list[int] | None:
            staying = self.in_sync(partition)
            isr = [id for id in partition.isr if id in staying or (only_hung and id not in self.hung)]
            return isr if isr != partition.isr else None

        for partition in [*self.control.cluster.partitions.values()]:
            if partition.leader == leader.id and (isr := smaller_isr(partition)):
                self.control.shrink(partition, isr)
        request = alter_isrs(self.deployment, leader, smaller_isr)
        if request.topics:
            self._send(request)
        return bool(request.topics)

    def _send(self, request) -> None:
        deployment, quorum = self.deployment, self.deployment.quorum
        cluster, running = deployment.cluster, [host for host in self.hosts if host.is_running]
        network = connected(deployment, running)
        counters = quorum.node.controller.counters
        replaced_before = counters.leaders_replaced
        deployment.say(f"  {request}")
        deployment.laws.dropping = {request.broker_id}
        token = quorum.submit(request)
        quorum.finish()
        exchange(deployment, network, running)
        if quorum.response(token) is None:  # a broker whose id another process has claimed passes no barrier
            quorum.pass_time(2_000)
            quorum.finish()
        deployment.laws.dropping = set()
        errors = [topic.partitions[0].error_code for topic in quorum.response(token).topics]
        replacements = counters.leaders_replaced - replaced_before
        deployment.marks["a leadership returns"] += errors.count(ErrorCode.new_leader_elected) - replacements
        if replacements:
            cluster.replaced.add(request.broker_id)

    def reset(self, hosts: list[Host]) -> None:
        """The hosts lose power, or their brokers are killed first. Their unflushed messages are lost."""
        deployment = self.deployment
        running = [host for host in self.hosts if host.is_running]
        network, before = connected(deployment, running), deployment.cluster.copy()
        is_killed = deployment.rng.random() < 0.5
        for host in hosts:
            deployment.say(f"  broker {host.id} {'is killed, and ' * is_killed}loses power")
            host.stop(cleanly=False)
            deployment.laws.lose_messages(host.id)
            if is_killed:
                network.kill(host.id)
        survivors = without(running, *hosts)
        exchange(deployment, network, survivors)
        for host in hosts:
            may_be_early = is_killed and may_fence_early(before, host.id, {other.id for other in survivors})
            assert may_be_early or deployment.cluster.is_active(host.id), f"broker {host.id} is fenced early"
            self.control.fence(host.id)
        while deployment.silent_brokers():
            deployment.expire_sessions()
        for partition in deployment.cluster.partitions.values():
            self._check_failover(before.partitions[partition.topic, partition.index], partition)

    def _check_failover(self, before: Partition, after: Partition) -> None:
        cluster = self.deployment.cluster
        if after.leader not in (before.leader, NO_LEADER) and after.leader in before.isr:
            expected = cluster.first_choice([id for id in after.replicas if id in after.isr])
            is_as_good = cluster.first_choice([after.leader, expected]) == after.leader
            assert is_as_good, f"a broker that leads last was elected instead of {expected}: {after}"

    def pairs(self) -> list[tuple[Partition, Partition]]:
        """Returns each partition under the real controller, and under the control."""
        control = self.control.cluster.partitions
        return [(real, control[key]) for key, real in self.deployment.cluster.partitions.items()]

    def settle(self) -> None:
        """Passes lag periods until no leader asks. No stalled ISR may then lack the control's working leader."""
        assert not all(self.pass_lag_period() for _ in range(_LAG_PERIODS)), "the leadership never rests"
        for real, control in self.pairs():
            accepts_writes = len(real.isr) >= max(2, self.deployment.cluster.min_isr(real.topic))
            assert accepts_writes or control.leader in {*real.isr, real.leader, *self.hung}, (
                f"a wrong guess ends with {real}, and waiting with {control}"
            )


@contextlib.contextmanager
def _guarded(history, hosts: list[Host]):
    deployment = history.deployment
    history.set_config(ALL_TOPICS, REPLACE, "true")
    with deployment.turbulence():
        deployment.is_turbulent = False  # the plain controller is not told of the replacements
        yield _Faults(deployment, hosts, PlainController(deployment.cluster.copy()))
        history.set_config(ALL_TOPICS, REPLACE, None)
        forget_shrinks(deployment)
    forget_replacements(deployment)


def _create_topic_with_all_orders(history, healthy: Host, sick: list[Host]) -> None:
    """A replacement in one partition changes the failovers of others. That shows only in some orders of replicas."""
    history.create([*itertools.permutations([healthy.id, sick[0].id, sick[1].id])])
    if history.rng.random() < 0.5:  # a restart leaves leaders that are not the preferred ones
        sick[0].wants_to_stop = True
        history.deployment.settle()
        history.start(sick[0])
        history.deployment.settle()
        catch_up(history.deployment)


def hang_disks(history) -> None:
    """One broker stays healthy. The disks of the others hang, and they are reset, alone or together."""
    hosts, rng, deployment = prepare(history), history.rng, history.deployment
    if len(hosts) < 3:
        return
    healthy, *sick = rng.sample(hosts, len(hosts))
    if len(deployment.cluster.topics) < 4 and rng.random() < 0.5:
        _create_topic_with_all_orders(history, healthy, sick)
    if not deployment.cluster.is_active(sick[0].id):
        return  # its new process has to wait for the old session's end
    with _guarded(history, hosts) as faults:
        faults.hung = {host.id for host in sick}
        if rng.random() < 0.3:
            _lose_healthy_broker(faults, healthy, sick)
            return
        faults.stuck = set(history.some(sorted(faults.hung), rng.choice([0, 0, 0.5, 1])))
        deployment.say(f"  the disks of {faults.hung} hang; {faults.stuck} ask for nothing")
        if not faults.stuck and rng.random() < 0.3:
            faults.settle()
        while sick:
            for _ in range(rng.choice([0, 1, 1, 2, 3])):
                faults.pass_lag_period()
            count = rng.choice([1, 1, 2])
            faults.reset(sick[:count])
            del sick[:count]
        for real, control in faults.pairs():
            if (control.leader, control.is_recovering) == (healthy.id, False):
                assert (real.leader, real.is_recovering) == (healthy.id, False), (
                    f"a replacement has cost the messages of {real}; waiting ends with {control}"
                )
                deployment.marks["the only healthy broker keeps the messages"] += 1
        for host in hosts:
            history.start(host)


def _lose_healthy_broker(faults: _Faults, healthy: Host, sick: list[Host]) -> None:
    """The hung brokers apply no election. The healthy one drops them, and then stops or crashes."""
    deployment, rng = faults.deployment, faults.deployment.rng
    faults.stuck = faults.hung
    for host in sick:
        host.stuck_at = deployment.quorum.offset
    deployment.laws.may_return = {healthy.id}
    faults.pass_lag_period()
    led = [
        real
        for real, control in faults.pairs()
        if (control.leader, control.isr) == (healthy.id, [healthy.id])
    ]
    replaced = [real for real in led if real.leader != healthy.id]
    how = rng.choice(["stays", "stops", "is killed", "restarts", "is cut off"])
    deployment.say(f"  {faults.hung} apply no metadata, and broker {healthy.id} {how}")
    network = connected(deployment, faults.hosts)
    healthy.wants_to_stop, healthy.is_cut_off = how == "stops", how == "is cut off"
    if how in ("is killed", "restarts"):
        healthy.stop(cleanly=False)
        deployment.laws.doubt(healthy.id)
        network.kill(healthy.id)
        exchange(deployment, network, sick)
    if how == "restarts":
        healthy.start()
    deployment.act(healthy)
    deployment.marks["a replacement is undone"] += len(replaced)
    deployment.expire_sessions()
    for real in replaced:
        is_last = without(real.isr, healthy.id) == [] and healthy.id in (*real.isr, *real.last_leader)
        # As with Kafka, an eligible replica or an unclean election may follow a last member that has left.
        has_successor = how != "stays" and len(real.isr) == 1
        has_successor &= deployment.cluster.has_elr or deployment.cluster.allows_unclean(real.topic)
        assert is_last or has_successor, f"a replacement leaves {real} to hung brokers"
    deployment.laws.may_return = set()
    healthy.is_cut_off = False
    for host in sick:
        host.stuck_at = None


def cut_links(history) -> None:
    """One or two brokers cannot be reached, or cannot reach the others. Single links may fail too."""
    hosts, rng, deployment = prepare(history), history.rng, history.deployment
    if len(hosts) < 3:
        return
    ids = [host.id for host in hosts]
    with _guarded(history, hosts) as faults:
        for id in rng.sample(ids, rng.choice([1, 1, 2])):
            inbound, outbound = {(other, id) for other in ids}, {(id, other) for other in ids}
            faults.cuts |= rng.choice([inbound, inbound, outbound, inbound | outbound])
        faults.cuts |= {tuple(rng.sample(ids, 2)) for _ in range(rng.choice([0, 0, 1, 2]))}
        deployment.say(f"  these connections fail: {sorted(faults.cuts)}")
        faults.settle()
        if rng.random() < 0.5:
            faults.reset(rng.sample(hosts, rng.choice([1, 2])))


def lose_brokers_after_replacement(history) -> None:
    """An unreachable leader is replaced, and writes resume. Then the brokers leave one by one, and all return.

    Kafka would wait for the old leader. So no message may be lost if one of the last in-sync replicas stops cleanly,
    and a last member that has lost power must not lead.
    """
    hosts, rng, deployment = prepare(history), history.rng, history.deployment
    if len(hosts) < 3:
        return
    cluster, unreachable = deployment.cluster, rng.choice(hosts).id
    if cluster.has_elr and rng.random() < 0.7:
        history.switch_elr()
    if len(cluster.topics) < 4:
        history.create([*itertools.permutations([host.id for host in hosts[:3]])])
    pinned = history.some(sorted(cluster.topics.values()), 0.9)
    for topic in pinned:
        history.set_config(topic, MIN_ISR, "2")
    with _guarded(history, hosts) as faults:
        faults.cuts = {(host.id, unreachable) for host in hosts}
        faults.settle()
        last_in_sync = {
            (real.topic, real.index): [*real.isr]
            for real, control in faults.pairs()
            if control.isr == [unreachable] != real.isr and not cluster.allows_unclean(real.topic)
        }
        fates, last_members = {}, {}
        with_failed_disk = {host.id for host in hosts if host.failed}
        deployment.laws.may_return = {unreachable}  # a successor may crash before it has applied its election
        for host in rng.sample(hosts, len(hosts)):
            deployment.produce()
            fates[host.id] = _leave(deployment, host)
            for key in last_in_sync:
                if len(isr := [*cluster.partitions[key].isr]) > 1:
                    last_in_sync[key] = isr
                elif isr:
                    last_members.setdefault(key, isr[0])
        deployment.laws.may_return = set()
        for host in rng.sample(hosts, len(hosts)):
            host.is_cut_off = False
            if not host.is_running:
                host.start()
            deployment.come_to_rest()
        for key, last_member in last_members.items():
            partition = cluster.partitions[key]
            has_lost_power = fates[last_member] == "loses power"
            if partition.leader == NO_LEADER:
                may_wait = has_lost_power or last_member in with_failed_disk
                assert may_wait, f"all brokers are back, and nobody leads {partition}"
                deployment.marks["a last member that has lost power waits for the operator"] += has_lost_power
            elif has_lost_power and cluster.min_isr(partition.topic) >= 2:
                assert partition.leader != last_member, f"a truncated log leads {partition}"
            is_protected = _knows_complete_replicas(cluster, partition.topic, pinned)
            in_sync = {fates[id] for id in last_in_sync[key]}
            if is_protected and ("stops" in in_sync or (cluster.has_elr and "is cut off" in in_sync)):
                assert fates.get(partition.leader) in ("stops", "is cut off"), (
                    f"a replacement has cost the messages of {partition}"
                )
                is_saved = fates[last_member] == "loses power" and not cluster.has_elr
                deployment.marks["an intact replica leads instead of the last member"] += is_saved


def _knows_complete_replicas(cluster, topic: str, with_own_min_isr) -> bool:
    if cluster.has_elr:  # as in Kafka, the first partition's replicas limit the minimum for eligibility
        return len(cluster.partitions[topic, 0].replicas) > 1
    return topic in with_own_min_isr


def _leave(deployment: Deployment, host: Host) -> str:
    """Makes a broker leave its ISRs, and returns how."""
    how = deployment.rng.choice(["stops", "stops", "is cut off", "loses power", "loses power"])
    deployment.say(f"  broker {host.id} {how}")
    host.wants_to_stop, host.is_cut_off = how == "stops", how == "is cut off"
    if how == "loses power":
        host.stop(cleanly=False)
        deployment.laws.lose_messages(host.id)
    deployment.come_to_rest()
    while deployment.silent_brokers():
        deployment.expire_sessions()
    return (
        "loses a disk" if how == "stops" and host.failed else how
    )  # a failed directory spoils a clean shutdown
