"""Events with the guardrails for sick brokers: a leader drops all its followers, or several brokers ask to stop.

A reference implementation, which knows what has really happened, says who must be replaced and who must wait.
"""

import attrs

from quorate.controller.handlers.delayed_steps import DelayedSteps
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import brokers
from tests.controller.model.cluster import ALL_TOPICS, LEADS_LAST, MIN_ISR, Cluster, Partition
from tests.controller.model.deployment import Deployment, Host
from tests.controller.model.early_fencing import connected, exchange
from tests.controller.model.laws import check_only_the_leader_changed, needs
from tests.controller.model.plain_controller import without
from tests.controller.probed_brokers import Connection

REPLACE = "quorate.guard.replace.unreachable.leader.prefix.t"
_DELAY = "quorate.guard.shutdown.delay.ms"
_DELAY_MS = 20_000
_HOUR_MS = 3_600_000


def prepare(history) -> list[Host]:
    """Often repairs the cluster, because both rules need large ISRs. Returns the active brokers with data."""
    deployment = history.deployment
    if deployment.is_turbulent:
        return []
    history.fence_the_silent()
    if history.rng.random() < 0.8:
        history.set_config(ALL_TOPICS, MIN_ISR, "2")
        for host in history.some(deployment.hosts.values(), 0.9):
            if not host.is_running or host.is_cut_off:
                history.start(host)
        deployment.settle()
        catch_up(deployment)
    deployment.settle()
    deployment.produce()
    return [host for host in active_hosts(deployment) if not host.is_lightweight]


def active_hosts(deployment: Deployment) -> list[Host]:
    return [host for host in deployment.hosts.values() if deployment.cluster.is_active(host.id)]


def alter_isrs(deployment: Deployment, leader: Host, isr_of) -> brokers.AlterPartitionRequest:
    """Returns a request for the broker's partitions for which `isr_of` has an ISR, each as a topic of its own."""
    cluster, altered = deployment.cluster, []
    for partition in cluster.partitions.values():
        if partition.leader == leader.id and deployment.serves(partition, leader.id) and isr_of(partition):
            members = [
                brokers.BrokerState(broker_id=id, broker_epoch=cluster.brokers[id].epoch)
                for id in isr_of(partition)
            ]
            change = brokers.AlterPartitionRequestPartitionData(
                partition_index=partition.index,
                leader_epoch=partition.leader_epoch,
                partition_epoch=partition.partition_epoch,
                new_isr_with_epochs=tuple(members),
            )
            topic_id = cluster.topic_id(partition.topic)
            altered.append(brokers.AlterPartitionRequestTopicData(topic_id=topic_id, partitions=(change,)))
    return brokers.AlterPartitionRequest(
        broker_id=leader.id, broker_epoch=leader.epoch, topics=tuple(altered)
    )


def catch_up(deployment: Deployment) -> None:
    def full_isr(partition: Partition) -> list[int]:
        fetching = [host.id for host in active_hosts(deployment) if not host.wants_to_stop]
        outside = without(partition.replicas, *partition.isr)
        joining = [id for id in outside if id in fetching and deployment.serves(partition, id)]
        deployment.laws.holders(partition).update(joining)
        return partition.isr + joining

    for host in active_hosts(deployment):
        if host.epoch is not None and not host.is_lightweight:
            deployment.send(alter_isrs(deployment, host, full_isr))


# ---- unreachable leaders


def drop_followers(history) -> None:
    deployment = history.deployment
    if not prepare(history):
        return
    history.set_config(ALL_TOPICS, REPLACE, "true")
    replaced: dict[str, int | None] = {}
    """The replaced leader of each partition, or None once it has got the leadership back."""
    for _ in range(3):
        if not deployment.silent_brokers():
            _drop_once(history, replaced)
        if not deployment.silent_brokers():
            before = deployment.cluster.copy()
            catch_up(deployment)
            replaced |= _passed_over(before, deployment.cluster)
    history.set_config(ALL_TOPICS, REPLACE, None)
    with deployment.turbulence():
        deployment.is_turbulent = (
            False  # the plain controller knows neither the sessions nor the replacements
        )
        for broker_id in sorted(deployment.cluster.replaced):
            _check_balancing_avoids(history, broker_id)
    forget_replacements(deployment)


def _passed_over(before: Cluster, after: Cluster) -> dict[str, int]:
    """Returns the replaced brokers that the end of a reassignment would have elected, by partition."""
    passed_over = {}
    for key, partition in after.partitions.items():
        if partition.leader != before.partitions[key].leader:
            earlier = partition.replicas[: partition.replicas.index(partition.leader)]
            for id in earlier:
                if id in after.replaced and id in partition.isr:
                    passed_over.setdefault(partition.name, id)
    return passed_over


def forget_shrinks(deployment: Deployment) -> None:
    """Ends the waits of `last_isr_member`. They outlast the hour, and the plain controller does not know them."""
    controller = deployment.quorum.node.controller
    if shrinks := controller.sessions.complete_replicas.by_topic:
        shrinks.clear()
        controller._leadership.tasks.elections_resumed(deployment.quorum.node.now_ms)
        controller._leadership.idle_until_ms = 0
        deployment.quorum.finish()


def forget_replacements(deployment: Deployment) -> None:
    """Lets an hour pass. Only a partition without a working leader may still be followed then."""
    forget_shrinks(deployment)
    quorum, cluster = deployment.quorum, deployment.cluster
    sessions = quorum.node.controller.sessions
    working = [host.id for host in active_hosts(deployment) if host.id not in deployment.silent_brokers()]
    for now_ms in (
        quorum.node.now_ms + 1_000,
        quorum.node.now_ms + _HOUR_MS,
    ):  # their heartbeats in that hour
        for id in working:
            sessions.delayed_steps.note_loaded_offset(id, quorum.offset, now_ms)
    quorum.node.now_ms += _HOUR_MS
    quorum.finish()
    for id in working:
        quorum.submit(quorum.node.heartbeat(id))
    for partition in cluster.partitions.values():
        key = (cluster.topic_id(partition.topic).bytes, partition.index)
        if partition.leader in working:
            assert key not in sessions.delayed_steps._overtaken, f"it is followed for too long: {partition}"
    sessions.delayed_steps = DelayedSteps()  # the plain controller does not know the others
    deployment.cluster.replaced.clear()
    deployment.plain.cluster.replaced.clear()


def _check_balancing_avoids(history, broker_id: int) -> None:
    """Lifting a mark balances the broker's leaderships at once."""
    partitions = history.deployment.cluster.partitions.values()
    history.set_config(ALL_TOPICS, f"{LEADS_LAST}{broker_id}", "true")
    others = [partition for partition in partitions if partition.leader != broker_id]
    history.set_config(ALL_TOPICS, f"{LEADS_LAST}{broker_id}", None)
    assert all(partition.leader != broker_id for partition in others), "balancing has undone a replacement"


def _drop_once(history, replaced: dict) -> None:
    """A leader drops all followers. Some may just have lost power, and their unflushed messages."""
    deployment, rng, quorum = history.deployment, history.rng, history.deployment.quorum
    deployment.settle()
    hosts = active_hosts(deployment)
    leaders = {partition.leader for partition in deployment.cluster.partitions.values() if partition.isr[2:]}
    leader = rng.choice([host for host in hosts if host.id in leaders] or hosts)
    network = connected(deployment, hosts)
    request = alter_isrs(deployment, leader, lambda _: [leader.id])
    unpowered = history.some(without(hosts, leader), rng.choice([0, 0, 0.5, 1]))
    survivors, rebooted = without(hosts, *unpowered), history.some(unpowered)
    deployment.say(f"  {request}; without power: {[host.id for host in unpowered]}")
    for host in unpowered:
        host.stop(cleanly=False)
        deployment.laws.lose_messages(host.id)
    for host in rebooted:
        network.fetches[host.id] = Connection()

    deployment.laws.dropping = {leader.id}
    token = quorum.submit(request)
    quorum.finish()
    held = set()
    if quorum.response(token) is None and rng.random() < 0.5:
        for partition in deployment.cluster.partitions.values():
            followers = without(partition.isr, partition.leader)
            if followers and replaced.get(partition.name) not in followers:  # a return is no shrink
                held.add(partition.name)
        interruption = rng.choice(
            [history.change_config, history.change_config, history.fail_over, history.elect_leaders]
        )
        deployment.laws.dropping = set()
        interruption()
        deployment.laws.dropping = {leader.id}
        if network.node is not quorum.node:
            replaced.clear()
            held.clear()
            network, rebooted = connected(deployment, survivors), []
        token = quorum.submit(request)
        quorum.finish()
    deployment.laws.may_return = {leader.id} if held else set()
    exchange(deployment, network, survivors + rebooted)
    quorum.pass_time(2_000)
    quorum.finish()
    deployment.laws.dropping, deployment.laws.may_return = set(), set()
    _compare(deployment, request, quorum.response(token), {host.id for host in survivors}, replaced, held)


def _compare(deployment: Deployment, request, response, alive: set[int], replaced: dict, held: set) -> None:
    """Decides each partition on the plain controller, which has not seen the request yet.

    `held` has the partitions whose shrink was held when the last event came. It is written although it is outdated.
    """
    assert response is not None, "a request is held for more than two seconds"
    model = deployment.plain.cluster
    for topic, result in zip(request.topics, response.topics, strict=True):
        (proposal,) = topic.partitions
        key = model.topics[topic.topic_id], proposal.partition_index
        before, after = model.partitions[key], deployment.cluster.partitions[key]
        followers = without(before.isr, request.broker_id)
        if after.leader not in (before.leader, replaced.get(before.name)):  # a return needs no barrier
            assert after.leader in deployment.laws.holders(after), (
                f"an incomplete replica was elected: {after}"
            )
        is_candidate = 2 <= model.min_isr(before.topic) <= len(followers)
        is_current = before.partition_epoch == proposal.partition_epoch
        is_replaced = is_candidate and is_current and alive >= set(followers) and before.name not in replaced
        error = result.partitions[0].error_code
        returns = is_current and replaced.get(before.name) in followers
        assert (is_replaced or returns) == (error is ErrorCode.new_leader_elected), (
            f"the leader of {before} gets {error.name}"
        )
        if is_replaced:
            replaced[before.name] = request.broker_id
            deployment.plain.move_leader(before, followers)
        elif returns:
            deployment.plain.move_leader(before, [replaced[before.name]])
            replaced[before.name] = None
        elif before.name in held and not is_current:
            deployment.plain.shrink_to(before, request.broker_id)
            deployment.marks["a held shrink is overtaken"] += 1
        else:
            deployment.plain.handle(attrs.evolve(request, topics=(topic,)), response)
        deployment.marks["a leader is replaced" if is_replaced else "a replacement is withheld"] += (
            is_candidate
        )
        assert after == model.partitions[key], f"the model has {model.partitions[key]}, not {after}"
    for cluster in (model, deployment.cluster):
        cluster.replaced.update(filter(None, replaced.values()))


# ---- delayed shutdowns


def stop_brokers(history) -> None:
    """Brokers ask to stop, while others return. `Laws` judges each consent."""
    deployment, rng = history.deployment, history.rng
    hosts = prepare(history)
    if not hosts:
        return
    history.set_config(ALL_TOPICS, _DELAY, str(_DELAY_MS))
    with deployment.turbulence():
        deployment.is_turbulent = rng.random() < 0.6
        deployment.laws.delays_shutdowns = True
        for host in rng.sample(hosts, min(len(hosts), rng.randint(1, 3))):
            host.wants_to_stop = True
            deployment.laws.asked_to_stop.add(host.id)
            if not deployment.is_turbulent:
                before = deployment.cluster.copy()
                deployment.act(host)
                _check_waiting(deployment, host, has_just_asked=True)
                if deployment.cluster.is_active(host.id):
                    check_only_leaders_changed(before, deployment.cluster, "a shutdown's wait")
        deployment.send_heartbeats()
        for _ in range(rng.randint(0, 3)):
            deployment.produce()
            rng.choice([history.start, history.reassign, history.fail_over, lambda: catch_up(deployment)])()
            deployment.act(rng.choice(hosts))
        deployment.is_turbulent = False
        deployment.send_heartbeats()
        deployment.quorum.finish()
        for host in hosts:
            deployment.act(host)
            _check_waiting(deployment, host, has_just_asked=False)

        deployment.laws.delays_shutdowns = False
        deployment.quorum.pass_time(_DELAY_MS)
        deployment.send_heartbeats()
        deployment.quorum.finish()
        assert not any(host.wants_to_stop for host in active_hosts(deployment)), "a wait exceeds its limit"
        history.set_config(ALL_TOPICS, _DELAY, None)
    deployment.laws.asked_to_stop.clear()


def check_only_leaders_changed(before: Cluster, after: Cluster, cause: str) -> None:
    for key, partition in before.partitions.items():
        check_only_the_leader_changed(after, partition, after.partitions[key], cause)


def _check_waiting(deployment: Deployment, host: Host, *, has_just_asked: bool) -> None:
    cluster = deployment.cluster
    waiting = [other.id for other in active_hosts(deployment) if other.wants_to_stop]
    if host.id not in waiting:
        return
    deployment.marks["a shutdown is delayed"] += 1
    partitions = cluster.partitions.values()
    assert any(needs(cluster, partition, host.id, waiting) for partition in partitions), (
        f"broker {host.id} waits in vain"
    )
    for partition in partitions:
        if has_just_asked and partition.leader == host.id:
            assert not cluster.unmarked(without(partition.isr, *waiting)), (
                f"a waiting broker leads {partition}"
            )
