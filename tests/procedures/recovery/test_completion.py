"""The judgement of `quorum check-recovery`. tests/e2e/test_recovery.py runs the command at every node."""

import uuid
from types import SimpleNamespace

import attrs
import pytest
import trio

from quorate.admin.client.quorum_health import Implementation, QuorumView, Replica
from quorate.cluster.node_client import RequestOptions
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import quorum_name
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.offsets import EARLIEST
from quorate.metadata.records import ConfigRecord
from quorate.network.failures import Failure, FailureKind
from quorate.procedures.recovery import completion_check, known_addresses
from quorate.procedures.recovery.completion import (
    accepted_losses,
    expected_ends,
    missing_messages,
    remaining_risks,
    unfinished_steps,
)
from quorate.procedures.recovery.disks import Disks
from quorate.procedures.recovery.inventories import read_inventories
from tests.controller.recorded_kafka import CLUSTER_ID
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka
from tests.procedures.offline_migration.hosts import CLUSTER
from tests.procedures.recovery.site import guard_of


def view_of(*, voters=3, fetching=(1, 2, 3), kind=None):
    roles = dict.fromkeys(range(3000, 3000 + voters), "voter") | dict.fromkeys(fetching, "observer")
    replicas = tuple(
        Replica(id=id, role=role, address=None, kind=kind, caught_up_ms_ago=0) for id, role in roles.items()
    )
    return QuorumView(cluster_id=CLUSTER, leader_id=3000, leader_epoch=1, high_watermark=1, replicas=replicas)


def steps(image, *, wanted=None, **quorum):
    return [one.partition(". ")[0] for one in unfinished_steps(view_of(**quorum), image, wanted)]


def test_each_step_of_the_runbook_is_named_until_it_is_done(site):
    assert steps(site.cluster.image) == ["This quorum was never recovered or restored"]
    site.store(3, "t-0")
    site.compare()
    assert "The active controller has not raised all epochs yet" in steps(site.image())
    controller = site.start()
    controller.start_broker(1)
    assert steps(controller.image, voters=1) == [
        "The quorum has 1 of 3 voters",
        "Broker 2, 3 does not serve under the new quorum",
        "There is no leader for 1 partition",
    ]
    controller.start_broker(2)
    controller.start_broker(3)
    assert steps(controller.image) == steps(controller.image, voters=1, wanted=1) == []


def test_a_copied_registration_and_a_replica_that_lags_are_not_enough(site):
    site.cluster.add_topic("t", [1, 2], isr=(1,))
    site.restore("--accept-message-loss")

    assert steps(site.start().image, fetching=(1, 2)) == [
        "Broker 3 does not serve under the new quorum",
        "Broker 2 has replicas that are not in sync yet",
    ]


def test_brokers_that_are_held_back_are_not_called_absent(site):
    site.restore()

    (held,) = steps(site.start().image, fetching=())
    assert "held back" in held


def test_the_hold_is_not_repeated_if_the_quorum_reports_it_in_any_words(site):
    site.restore()
    image = site.start().image
    (finding,) = guard_of(image).findings(image, 0)
    remark_kinds = frozenset((condition.kind, "Reworded.") for condition in finding.conditions)
    view = attrs.evolve(view_of(fetching=()), remarks=("Reworded.",), remark_kinds=remark_kinds)

    assert [*unfinished_steps(view, image, None)] == []


def test_partitions_that_are_shorter_than_on_the_disks_or_unknown_are_named(site):
    site.cluster.add_topic("t", [1, 2], [1], [1])
    site.store(2, "t-0", end=9)
    for name in ("t-0", "t-1", "t-2", "late-0"):
        site.store(1, name, end=5, epoch=1)
    disks = Disks(inventories=read_inventories(site.inventories()[1::2], CLUSTER))
    ends = {("t", 0): 5, ("t", 1): 4, ("t", 2): ErrorCode.not_leader_or_follower}
    unknown, short, unanswered = missing_messages(expected_ends(site.cluster.image, disks), ends)

    assert "lacks: late-0." in unknown
    assert "missing: t-1 ends at offset 4 instead of 5." in short
    assert "t-2 (NOT_LEADER_OR_FOLLOWER)" in unanswered


def test_the_leaders_are_asked_for_both_ends_of_their_partitions(site, monkeypatch):
    """Drawn disasters ask Kafka's own brokers."""
    site.cluster.add_topic("t", [1], [2], [2])
    for broker, name in ((1, "t-0"), (2, "t-1"), (2, "t-2")):
        site.store(broker, name, end=5)
    disks = Disks(inventories=read_inventories(site.inventories()[1::2], CLUSTER))
    served = {0: range(5), 1: range(4), 2: range(3, 9)}

    def answer(asked):
        offsets = served[asked.partition_index]
        offset = offsets.start if asked.timestamp == EARLIEST else offsets.stop
        return SimpleNamespace(
            partition_index=asked.partition_index, error_code=ErrorCode.none, offset=offset
        )

    async def list_offsets(address, request, options):
        (topic,) = request.topics
        return SimpleNamespace(topics=[SimpleNamespace(name="t", partitions=map(answer, topic.partitions))])

    monkeypatch.setattr(completion_check, "call_node", list_offsets)
    (problem,), (warning,) = trio.run(completion_check.compare_offsets, site.cluster.image, disks, None)

    assert "missing: t-1 ends at offset 4 instead of 5." in problem
    assert "inventories: t-2 begins at offset 3 instead of 0." in warning


@pytest.mark.parametrize(
    ("allowing_port", "expected"), [(1, 5), (2, 5), (None, ErrorCode.topic_authorization_failed)]
)
async def test_a_denied_topic_is_requested_at_the_next_listener(monkeypatch, allowing_port, expected):
    async def list_offsets(address, request, options):
        code = ErrorCode.none if address.port == allowing_port else ErrorCode.topic_authorization_failed
        partition = SimpleNamespace(partition_index=0, error_code=code, offset=5)
        return SimpleNamespace(topics=[SimpleNamespace(name="t", partitions=[partition])])

    monkeypatch.setattr(completion_check, "call_node", list_offsets)
    broker = SimpleNamespace(listeners=[SimpleNamespace(host="broker", port=port) for port in (1, 2)])

    assert await completion_check._list_offsets_at_any_listener(broker, [("t", 0)], EARLIEST, None) == {
        ("t", 0): expected
    }


def test_a_lost_brokers_replicas_fail_the_check_and_its_losses_are_repeated(site):
    site.cluster.add_topic("t", [3, 1], isr=(3,))
    site.store(1, "t-0")
    site.compare("--lost-broker", 3, brokers=(1, 2))
    controller = site.start()
    controller.start_broker(1)
    controller.start_broker(2)
    lost, since_backup, fewer_voters = accepted_losses(controller.image, 1)

    assert steps(controller.image) == ["Broker 3 is gone, so its partitions have fewer copies than before"]
    assert lost.endswith("broker 3, t-0.")
    assert "credentials and ACLs" in since_backup
    assert "the old quorum had 3" in fewer_voters


def test_without_a_stop_the_check_waits_for_the_followers_and_for_an_absent_broker(site):
    site.cluster.add_topic("t", [1, 2], [3, 1])
    throttle = "follower.replication.throttled.rate"
    site.cluster.replay([ConfigRecord(resource_type=4, resource_name="2", name=throttle, value="1")])
    site.recover_running("--absent-broker", 3, brokers=(1, 2))
    controller = site.start()
    controller.hear(1, 2, seconds=2)
    absent, leaderless, lagging = unfinished_steps(view_of(), controller.image, None)

    assert absent.startswith("Broker 3 does not serve")
    assert "concerns t-1." in leaderless
    assert "concerns t-0." in lagging
    assert "throttled in the configs of broker 2" in lagging
    assert "reset connections" in lagging
    assert "two minutes" in lagging
    assert "password" not in lagging
    throttled, duplicates = remaining_risks(controller.image)
    assert "throttled" in throttled
    assert "duplicates" in duplicates
    assert not list(accepted_losses(controller.image, None))


def test_kafkas_controllers_pass_only_with_the_counters_of_a_recovery(site):
    site.restore("--accept-message-loss")
    exported = attrs.evolve(site.start().image, recoveries=(), recovery_state=None)

    assert steps(exported, kind=Implementation.KAFKA) == []
    assert steps(site.cluster.image, kind=Implementation.KAFKA) == [
        "This quorum was never recovered or restored"
    ]


async def test_an_old_controller_of_kafka_fails_the_check_while_it_runs():
    kafka = DescribedKafka()
    image = SimpleNamespace(recovery_state=SimpleNamespace(former_addresses=[f"70@{kafka.address}"]))

    async def ask(cluster_id=CLUSTER_ID, ignored=()):
        view = attrs.evolve(view_of(), cluster_id=cluster_id)
        return await completion_check.ask_old_voters(view, image, ignored, RequestOptions(timeout_ms=3_000))

    assert "does not respond" in (await ask()).warnings[0]
    assert (await ask()).accepted == []
    async with kafka.serving():
        assert "runs outside the new quorum" in (await ask()).problems[0]
        assert (await ask("another cluster")).problems == (await ask(ignored=[70])).problems == []


@pytest.mark.parametrize(
    ("named", "is_old"),
    [
        pytest.param(CLUSTER, True, id="the old quorum"),
        pytest.param(quorum_name(CLUSTER, uuid.UUID(int=700)), True, id="an earlier attempt"),
        pytest.param(quorum_name(CLUSTER, uuid.UUID(int=800)), False, id="a new standby"),
        pytest.param("another", False, id="another cluster"),
    ],
)
async def test_our_controller_at_an_old_address_is_judged_by_its_quorum(monkeypatch, named, is_old):
    async def respond(requests, options):
        return dict.fromkeys(requests, ApiVersionsResponse(quorum_name=named))

    monkeypatch.setattr(completion_check, "call_nodes", respond)
    image = SimpleNamespace(recovery_state=SimpleNamespace(former_addresses=["1@old:9093"]))
    view = attrs.evolve(view_of(), recovery_id=uuid.UUID(int=800))

    assert (
        bool((await completion_check.ask_old_voters(view, image, (), RequestOptions(timeout_ms=1))).problems)
        == is_old
    )


def test_running_brokers_that_have_not_found_the_quorum_are_not_to_be_started(site):
    site.recover_running()
    problems = " ".join(unfinished_steps(view_of(fetching=()), site.start().image, None))

    assert "Restart none" in problems
    assert "Start it" not in problems


def test_replicas_without_a_leader_are_not_said_to_lag(site):
    site.cluster.add_topic("t", [3, 1], isr=(3,))
    site.recover_running("--absent-broker", 3, brokers=(1, 2))
    controller = site.start()
    controller.hear(1, 2, seconds=2)

    assert steps(controller.image)[1:] == ["There is no leader for 1 partition"]


def test_a_recovery_that_does_not_compare_kafka_brokers_needs_the_option(site):
    log = site.copied_log(1)

    assert "not compared" in site.recover(log, code=1)["why"]
    assert not site.directory.exists()
    site.recover(log, "--accept-message-loss")
    assert len(list(accepted_losses(site.image(), None))) == 1
    assert not list(remaining_risks(site.image()))


@pytest.mark.parametrize(
    "risk",
    [
        "Broker 1 was absent, and leads again without proof of a clean shutdown.",
        "The recovery had neither inventories nor --brokers-running, so it cannot rule out lost messages.",
    ],
)
def test_a_risk_that_an_earlier_controller_has_stored_is_only_a_warning(site, risk):
    site.recover_running()
    state = attrs.evolve(site.image().recovery_state, accepted_risks=(risk,))
    image = attrs.evolve(site.image(), recovery_state=state)

    assert not list(accepted_losses(image, None))
    assert risk in remaining_risks(image)


async def test_each_voter_address_that_a_broker_may_lack_is_named(site, monkeypatch):
    def response(broker_id):
        if broker_id == 3:
            return Failure(kind=FailureKind.TIMED_OUT, written=True, text="no response")
        servers = {1: "A:1, b:1,new:1", 2: "a:1"}[broker_id]
        config = SimpleNamespace(name="controller.quorum.bootstrap.servers", value=servers)
        return SimpleNamespace(results=[SimpleNamespace(configs=[config])])

    async def respond(requests, options):
        return {key: response(key[0]) for key in requests}

    monkeypatch.setattr(known_addresses, "call_nodes", respond)
    addresses = {3000: "a:1", 3001: "b:1", 3002: "new:1"}
    replicas = tuple(
        attrs.evolve(replica, address=addresses.get(replica.id)) for replica in view_of().replicas
    )
    state = SimpleNamespace(former_addresses=["3000@a:1", "3001@b:1", "3002@c:1"])
    image = attrs.evolve(site.cluster.image, recovery_state=state)
    asked, assumed = await known_addresses.address_warnings(
        attrs.evolve(view_of(), replicas=replicas), image, None
    )

    assert "broker 2 lacks the controller address b:1, new:1." in asked
    assert "broker 3 could not be read, and may lack the controller address new:1." in assumed
