"""A crashed broker is fenced before its session expires, but only if all four conditions hold."""

import attrs
import pytest

from quorate.admin.client.cluster_values import Partition
from quorate.admin.client.early_fencing import states_by_broker
from quorate.admin.client.reassignments import reassignments_in, with_move
from quorate.controller.engine.early_fencing.detector import MAX_ATTEMPTS, MAX_PROBES
from quorate.controller.engine.early_fencing.isr_check import IsrCheck
from quorate.controller.engine.early_fencing.proof import MAX_PORTS
from quorate.controller.engine.events import ConnectionClosed, PortsProbed, PortState, Submitted
from quorate.controller.engine.limits import DEFAULT_LIMITS
from quorate.controller.engine.requests import OwnOperation, PendingRequest
from quorate.controller.handlers.result import ControllerResult
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.table import PAGE_ROWS, Page
from quorate.metadata.protocol.topics import ListPartitionReassignmentsRequest
from quorate.metadata.records import MigrationState, RecoveryStateRecord, ZkMigrationStateRecord
from quorate.server.queries.reassignments import partition_reassignments_response
from tests.controller.cluster_state import SESSION_MS, config, directory
from tests.controller.probed_brokers import Connection, ProbedBrokers, ports_of
from tests.controller.stepped_controller import SteppedController, create, registration

RECOVERY = RecoveryStateRecord(
    first_offset=0,
    former_voters=3,
    known_at_ms=0,
    highest_epoch=0,
    highest_producer_id=0,
    highest_broker_epoch=0,
    first_epoch=1,
    is_raised=True,
    awaited_brokers=(9,),
)


def registered(count=3, **settings):
    cluster = ProbedBrokers(SteppedController(config(max_idle_interval_ms=0, **settings)).lead())
    for broker_id in range(1, count + 1):
        cluster.start(broker_id)
    return cluster


def running(count=3, **settings):
    cluster = registered(count, **settings)
    cluster.run()
    cluster.create("t", (1, 2, 3))
    return cluster


def availability(cluster, broker_id=1):
    return cluster.node.controller.early_fencing()[broker_id]


def test_a_killed_broker_is_fenced_without_waiting_for_any_timer():
    cluster = running()
    assert availability(cluster) == "available"

    cluster.kill(1)
    cluster.run(3, round_ms=0)

    controller = cluster.node.controller
    ((_, partition),) = controller.committed_image.topics.by_name("t").partitions()
    assert (cluster.fenced, partition.leader, partition.isr) == ([1], 2, (2, 3))
    assert "fence broker 1 early" in cluster.log_lines
    assert controller.sessions.lost() == [1]
    cluster.run(20, round_ms=1_000)
    assert (controller.counters.early_fences, controller.counters.sessions_expired) == (1, 0)


def test_the_session_still_protects_the_id_after_an_early_fence():
    cluster = running()
    cluster.kill(1)
    cluster.run()
    stranger = attrs.evolve(registration(1, life=1), log_dirs=(directory(77),))

    assert cluster.node.call(stranger).error_code is ErrorCode.duplicate_broker_registration
    cluster.start(1, life=2)
    cluster.run()
    assert availability(cluster) == "available"
    assert cluster.node.controller.counters.false_early_fences == 0


def test_a_long_request_does_not_delay_the_fence():
    cluster = running()
    cluster.node.controller._has_worker = True
    cluster.node.submit(create("large", partitions=9_000))
    assert cluster.node.turn().run is not None

    cluster.kill(1)
    cluster.run(3, round_ms=0)

    assert cluster.fenced == [1]


# ---- connections and ports


@pytest.mark.parametrize("closed", ["heartbeats", "fetches"])
def test_a_broker_with_an_open_connection_is_not_fenced_early(closed):
    cluster = running()
    cluster.responding.remove(1)
    cluster.ports |= dict.fromkeys(ports_of(1), PortState.REFUSED)
    getattr(cluster, closed)[1].is_open = False
    cluster.node.step(ConnectionClosed())
    cluster.run()
    assert cluster.fenced == []


@pytest.mark.parametrize("state", [PortState.ACCEPTED, PortState.UNKNOWN])
@pytest.mark.parametrize("port", ports_of(1))
def test_the_session_decides_unless_every_port_refuses(port, state):
    cluster = running()
    cluster.kill(1)
    cluster.ports[port] = state

    cluster.run(8, round_ms=1_000)
    assert cluster.fenced == []
    assert cluster.log_lines.count("not all of its ports refuse") == 1
    cluster.run(1, round_ms=1_000)
    assert cluster.node.controller.counters.sessions_expired == 1


@pytest.mark.parametrize(
    ("states", "expected", "fenced"),
    [
        ((PortState.REFUSED, PortState.REFUSED), "unreachable", []),
        ((PortState.UNKNOWN, PortState.ACCEPTED), "available", [1]),
    ],
)
def test_a_port_that_never_accepted_is_ignored(states, expected, fenced):
    cluster = registered()
    cluster.ports.update(zip(ports_of(1), states, strict=True))
    cluster.run()
    assert availability(cluster) == expected

    cluster.ports[ports_of(1)[1]] = PortState.REFUSED
    cluster.disconnect(1)
    cluster.run()
    assert cluster.fenced == fenced


def test_probes_are_repeated_for_a_port_that_opens_late_and_closes_late():
    cluster = registered()
    cluster.ports |= dict.fromkeys(ports_of(1), PortState.REFUSED)
    cluster.run()
    cluster.ports |= dict.fromkeys(ports_of(1), PortState.ACCEPTED)
    cluster.run(12)
    cluster.disconnect(1)
    cluster.run(2, round_ms=0)

    cluster.kill(1)
    cluster.run(3, round_ms=5)
    assert cluster.fenced == [1]


def test_a_refusal_from_before_the_last_request_does_not_count():
    cluster = running()
    cluster.kill(1)
    cluster.node.turn()
    cluster.connect(1)
    cluster.fetch(1)
    cluster.disconnect(1)
    cluster.complete_probes()
    cluster.ports |= dict.fromkeys(ports_of(1), PortState.ACCEPTED)
    cluster.run()
    assert cluster.fenced == []


def test_brokers_behind_one_address_and_port_are_not_fenced_early():
    cluster = registered()
    cluster.start(4, ports=ports_of(1))
    cluster.run()
    assert availability(cluster, 4) == "shared-address"
    cluster.kill(1)
    cluster.disconnect(4)
    cluster.run()
    assert cluster.fenced == []


@pytest.mark.parametrize(("owner", "hidden"), [(1, 4), (4, 1)])
def test_a_shared_port_proves_nothing_after_its_owner_is_fenced(owner, hidden):
    cluster = registered()
    cluster.run()
    cluster.start(4, ports=ports_of(1))
    cluster.run()
    cluster.ports |= dict.fromkeys(ports_of(1), PortState.REFUSED)
    cluster.disconnect(owner)
    cluster.run(10, round_ms=1_000)

    cluster.disconnect(hidden)
    cluster.run()
    assert (cluster.fenced, availability(cluster, hidden)) == ([owner], "shared-address")


def test_a_broker_may_inherit_the_address_of_a_crashed_one():
    cluster = running()
    cluster.kill(1)
    cluster.run()
    cluster.start(4, ports=ports_of(1))
    cluster.run()
    assert availability(cluster, 4) == "available"


def test_probes_go_to_the_source_address_at_a_bounded_rate():
    cluster = registered(broker_session_timeout_ms=1_000 * SESSION_MS)
    cluster.start(4, ports=range(100, 101 + MAX_PORTS))
    cluster.ports |= dict.fromkeys(ports_of(1), PortState.UNKNOWN)
    cluster.run()
    cluster.disconnect(2)
    cluster.run(120, round_ms=500)

    probed = [probe.broker_id for probe in cluster.probes]
    assert [probed.count(id) for id in (2, 4)] == [1 + MAX_ATTEMPTS, 0]
    assert all(10 <= probed.count(id) <= 13 for id in (1, 3))
    assert {probe.host for probe in cluster.probes} == {"10.0.0.7"}


def test_the_probes_in_flight_are_limited():
    cluster = registered(40)
    cluster.run(10)
    for broker_id in range(2, 41):
        cluster.kill(broker_id)
    cluster.run()

    assert max(len(effects.probes) for effects in cluster.node.effects) == MAX_PROBES
    assert len(cluster.fenced) == 39


@pytest.mark.parametrize(
    ("host", "direct", "epoch", "is_probed"),
    [
        ("192.0.2.1", True, {}, True),
        ("192.0.2.1", False, {}, False),
        ("192.0.2.1", True, {"broker_epoch": 0}, False),
        ("unknown", True, {}, False),
    ],
)
def test_only_the_numeric_source_of_a_direct_and_current_heartbeat_is_probed(host, direct, epoch, is_probed):
    cluster = running(early_fencing_assumes_no_proxy=True)
    heartbeat = cluster.node.heartbeat(1, **epoch)
    pending = PendingRequest(
        request=heartbeat, token=0, deadline_ms=10**9, api_version=1, client_host=host, direct=direct
    )
    cluster.node.step(Submitted(pending))
    assert [probe.host for probe in cluster.node.turn().probes] == [host] * is_probed


# ---- rechecks

FIREWALL_RULES = [pytest.param(PortState.REFUSED, id="reject"), pytest.param(PortState.UNKNOWN, id="drop")]


def start_recheck(cluster):
    """Leaves a recheck of broker 1 in flight."""
    cluster.node.pass_time(5_000)
    cluster.heartbeat(1)
    assert [probe.broker_id for probe in cluster.node.turn().probes] == [1]


@pytest.mark.parametrize("rule", FIREWALL_RULES)
def test_ports_that_stop_accepting_while_heartbeats_continue_no_longer_count(rule):
    cluster = running()
    cluster.ports |= dict.fromkeys(ports_of(1), rule)
    cluster.run(12, round_ms=500)
    assert cluster.node.controller.early_fencing() == {1: "unreachable", 2: "available", 3: "available"}

    cluster.ports |= dict.fromkeys(ports_of(1), PortState.REFUSED)
    cluster.disconnect(1)
    cluster.run()
    assert cluster.fenced == []
    assert cluster.log_lines.count("no longer accepts probes on port 9001") == 1


@pytest.mark.parametrize("rule", FIREWALL_RULES)
def test_a_port_counts_again_when_an_old_firewall_rule_is_removed(rule):
    cluster = running()
    cluster.ports |= dict.fromkeys(ports_of(1), rule)
    cluster.run(150, round_ms=2_000)
    cluster.ports |= dict.fromkeys(ports_of(1), PortState.ACCEPTED)
    cluster.run(22, round_ms=500)
    assert availability(cluster) == "available"
    cluster.run()
    assert cluster.log_lines.count("no longer accepts") == 1

    cluster.kill(1)
    cluster.run(3, round_ms=0)
    assert cluster.fenced == [1]


@pytest.mark.parametrize("rule", FIREWALL_RULES)
@pytest.mark.parametrize(("state", "fenced"), [(PortState.ACCEPTED, []), (PortState.REFUSED, [1])])
def test_the_remaining_port_decides_when_a_firewall_blocks_the_other(rule, state, fenced):
    cluster = running()
    blocked, remaining = ports_of(1)
    cluster.ports[blocked] = rule
    cluster.run(12, round_ms=500)
    assert availability(cluster) == "available"

    cluster.ports[remaining] = state
    cluster.disconnect(1)
    cluster.run()
    assert cluster.fenced == fenced


def test_a_recheck_that_notices_a_crash_first_does_not_prevent_the_fence():
    cluster = running()
    start_recheck(cluster)
    cluster.ports |= dict.fromkeys(ports_of(1), PortState.REFUSED)
    cluster.complete_probes()
    cluster.kill(1)
    cluster.heartbeat(1)  # it was in flight
    cluster.run(3, round_ms=0)
    assert cluster.fenced == [1]


def test_a_broker_that_reconnects_after_a_refusal_survives_the_next_reset():
    cluster = running()
    cluster.ports |= dict.fromkeys(ports_of(1), PortState.REFUSED)
    cluster.disconnect(1)
    cluster.node.turn()
    cluster.complete_probes()
    cluster.connect(1)
    cluster.fetch(1)
    cluster.disconnect(1)
    cluster.run()
    assert cluster.fenced == []


def test_an_accepted_probe_expires_even_if_its_result_is_late():
    cluster = running(broker_session_timeout_ms=10 * SESSION_MS)
    start_recheck(cluster)
    cluster.node.pass_time(15_001)
    cluster.complete_probes()
    cluster.ports |= dict.fromkeys(ports_of(1), PortState.REFUSED)
    cluster.heartbeat(1)
    cluster.disconnect(1)
    cluster.run()
    assert (cluster.fenced, availability(cluster)) == ([], "unreachable")


def test_a_broker_that_hangs_before_it_crashes_is_fenced_early():
    cluster = running(broker_session_timeout_ms=10 * SESSION_MS)
    cluster.responding.remove(1)
    cluster.run(30, round_ms=1_000)
    cluster.kill(1)
    cluster.run(3, round_ms=0)
    assert cluster.fenced == [1]


def test_dropped_probes_of_many_brokers_delay_neither_rechecks_nor_a_failover():
    cluster = registered(100)
    node, in_flight = cluster.node, []
    cluster.run(16, round_ms=0)
    cluster.ports |= {ports_of(id)[1]: PortState.UNKNOWN for id in cluster.responding}

    def complete(probes):
        for probe in probes:
            in_flight.remove(probe)
            node.step(PortsProbed(probe, {port: cluster.ports[port] for port in probe.ports}))
        in_flight.extend(node.turn().probes)
        assert len(in_flight) <= MAX_PROBES // 2

    def is_answered(probe):
        return all(cluster.ports[port] is not PortState.UNKNOWN for port in probe.ports)

    def run(seconds):
        """A dropped probe takes half a second, and the others no time."""
        for _ in range(2 * seconds):
            node.now_ms += 500
            for broker_id in cluster.responding:
                cluster.heartbeat(broker_id)
            complete(list(in_flight))
            while answered := list(filter(is_answered, in_flight)):
                complete(answered)

    run(20)
    assert set(node.controller.early_fencing().values()) == {"available"}
    cluster.ports |= {ports_of(id)[0]: PortState.REFUSED for id in range(2, 101)}
    run(6)
    assert [id for id, state in node.controller.early_fencing().items() if state != "unreachable"] == [1]
    cluster.kill(1)
    assert [probe.broker_id for probe in node.turn().probes] == [1]


# ---- peers


def waiting_for_broker_2():
    cluster = running()
    cluster.kill(1)
    cluster.fetch(2)
    cluster.responding.remove(2)
    cluster.run()
    assert cluster.fenced == []
    return cluster


def test_the_fence_waits_until_every_isr_peer_has_fetched_the_barrier():
    cluster = waiting_for_broker_2()
    assert "these ISR peers have not shown that they are alive: 2" in cluster.log_lines
    cluster.fetch(2)
    cluster.node.pass_time(0)
    assert cluster.fenced == [1]


@pytest.mark.parametrize("fetch", [{"offset": 10**6}, {"last_epoch": 0}, {"is_kafka_format": False}])
def test_a_fetch_of_another_log_or_another_kind_of_node_does_not_count(fetch):
    cluster = waiting_for_broker_2()
    cluster.fetch(2, **fetch)
    cluster.run()
    assert cluster.fenced == []


@pytest.mark.parametrize(("heartbeats", "fenced"), [(0, []), (1, []), (2, [1])])
def test_a_new_fetch_connection_counts_only_after_two_heartbeats(heartbeats, fenced):
    cluster = waiting_for_broker_2()
    cluster.fetches[2] = Connection()
    cluster.fetch(2)
    for _ in range(heartbeats):
        cluster.heartbeat(2)
    cluster.run()
    assert cluster.fenced == fenced


def test_a_fetch_does_not_count_while_two_processes_use_the_id():
    cluster = waiting_for_broker_2()
    assert cluster.node.call(registration(2, life=1)).error_code is ErrorCode.duplicate_broker_registration
    cluster.fetch(2)
    cluster.run()
    assert cluster.fenced == []


def test_a_broker_of_another_cluster_with_a_peers_id_does_not_delay_the_fence():
    cluster = waiting_for_broker_2()
    foreign = attrs.evolve(registration(2, life=1), cluster_id="another")
    assert cluster.node.call(foreign).error_code is ErrorCode.inconsistent_cluster_id
    cluster.fetch(2)
    cluster.run()
    assert cluster.fenced == [1]
    assert "another cluster" in cluster.node.controller.refused_brokers[2]


@pytest.mark.parametrize(("killed", "fenced"), [((1, 4), [1, 4]), ((1, 2), []), ((1, 2, 3, 4), [])])
def test_brokers_that_crash_together_are_fenced_early_only_if_they_share_no_isr(killed, fenced):
    cluster = running(4)
    cluster.create("u", (4, 2, 3))
    for broker_id in killed:
        cluster.kill(broker_id)
    cluster.run()
    assert cluster.fenced == fenced


# ---- ISRs


@pytest.mark.parametrize(
    ("replicas", "isr", "fenced"),
    [
        ((1,), (1,), [1]),
        ((1, 2), (1, 2), [1]),
        ((1, 2), (1,), []),
        ((1, 2, 3), (1, 2), []),
        ((2, 1, 3), (2, 1), []),
        ((2, 1, 3), (2,), [1]),
        ((1, 2, 3, 4), (1, 2, 3), [1]),
    ],
)
def test_a_shrunken_isr_does_not_fall_below_two(replicas, isr, fenced):
    cluster = running(4)
    cluster.create("u", replicas)
    cluster.set_isr("u", isr)
    cluster.kill(1)
    cluster.run()
    assert cluster.fenced == fenced


@pytest.mark.parametrize(
    ("replicas", "target", "isr", "fenced"),
    [
        ((2, 1), (2, 3), (2, 1), [1]),
        ((1,), (1, 2, 3), (1,), [1]),
        ((2,), (2, 1, 3), (2, 1), [1]),
        ((1, 2), (3, 4), (1, 2), [1]),
        ((1, 2), (3, 4), (1, 3), []),
        ((1, 2), (1, 3), (1,), []),
        ((1, 2, 3), (1, 2, 4), (1, 2), []),
    ],
)
def test_an_isr_does_not_lack_a_replica_that_is_being_added(replicas, target, isr, fenced):
    cluster = running(4)
    cluster.create("u", replicas)
    cluster.reassign("u", target)
    cluster.set_isr("u", isr)
    controller = cluster.node.controller
    moves = partition_reassignments_response(controller.newest_image, ListPartitionReassignmentsRequest())
    partition = with_move(
        Partition("u", 0, isr[0], tuple({*replicas, *target}), isr), reassignments_in(moves)
    )
    shown = states_by_broker(controller.early_fencing(), [partition])

    cluster.kill(1)
    cluster.run()
    assert (cluster.fenced, shown[1]) == (fenced, "available" if fenced else "small-isr")


def test_an_isr_that_changes_between_two_slices_is_checked_again():
    cluster = running(4)
    cluster.create("first", (2, 1, 3))
    cluster.create("many", *[(1, 2, 3)] * 5 * PAGE_ROWS, (4, 2, 3))
    cluster.node.use_slices_of(PAGE_ROWS)
    cluster.responding.remove(4)
    cluster.kill(1)
    cluster.run(2, round_ms=0)
    cluster.fetch(2)
    cluster.fetch(3)
    cluster.node.turn()

    cluster.set_isr("first", (2, 1))
    cluster.run()
    assert cluster.fenced == []
    cluster.set_isr("first", (2, 1, 3))
    cluster.run()
    assert cluster.fenced == [1]


@pytest.mark.parametrize("count", [50_000, pytest.param(1_000_000, marks=pytest.mark.slow)])
def test_the_isr_check_reads_partitions_in_slices(monkeypatch, count):
    cluster = running(4)
    cluster.create("many", *[(1, 2, 3)] * (PAGE_ROWS - 1))
    cluster.create("last", (1, 4, 2))
    cluster.set_isr("last", (1, 4))
    small = cluster.node.controller.newest_image.topics.table
    full_page, last_page = small.pages
    table = attrs.evolve(small, pages=[full_page] * (count // PAGE_ROWS + 1) + [last_page])
    rows_read, replicas_on = [0], Page.replicas_on

    def counted(page, broker_id):
        rows_read[-1] += len(page.patterns)
        return replicas_on(page, broker_id)

    monkeypatch.setattr(Page, "replicas_on", counted)
    check, size = IsrCheck(1), DEFAULT_LIMITS.partitions_per_slice
    while not check.advance(table, size):
        rows_read.append(0)

    assert max(rows_read) <= size + PAGE_ROWS
    assert sum(rows_read) == sum(len(page.patterns) for page in table.pages)
    assert (sorted(check.peers), check.small_isrs) == ([2, 3, 4], 1)
    assert check.advance(attrs.evolve(table, pages=table.pages[:-1]), size)
    assert (sorted(check.peers), check.small_isrs) == ([2, 3], 0)


# ---- when it is off


def test_a_false_fence_disables_early_fencing_for_that_broker():
    cluster = registered()
    cluster.run()
    cluster.kill(1)
    cluster.run()
    cluster.connect(1)
    cluster.run()
    assert cluster.node.controller.counters.false_early_fences == 1
    assert cluster.log_lines.count("Broker 1 was fenced early, but its process is alive") == 1

    cluster.kill(1)
    cluster.run()
    assert cluster.fenced == []
    cluster.start(1, life=1)
    cluster.node.lose_leadership()
    cluster.node.lead(3)
    cluster.run()
    assert cluster.node.controller.early_fencing() == {1: "false-fence", 2: "available", 3: "available"}


def test_a_delayed_heartbeat_on_a_closed_connection_proves_no_false_fence():
    cluster = running()
    cluster.kill(1)
    cluster.run()
    cluster.heartbeat(1)
    counters = cluster.node.controller.counters
    assert (counters.early_fences, counters.false_early_fences) == (1, 0)


def test_a_delayed_heartbeat_on_a_closed_connection_does_not_unfence_the_broker():
    cluster = running()
    cluster.kill(1)
    cluster.run()
    cluster.heartbeat(1)
    cluster.run()
    assert cluster.fenced == [1]


def test_the_setting_disables_fences_and_probes():
    cluster = running(early_fencing_enabled=False)
    cluster.kill(1)
    cluster.run()
    assert (cluster.fenced, cluster.probes, availability(cluster)) == ([], [], "disabled")


@pytest.mark.parametrize(
    ("record", "reason"),
    [
        (ZkMigrationStateRecord(zk_migration_state=MigrationState.MIGRATION.value), "migration"),
        (RECOVERY, "recovery"),
    ],
)
def test_early_fencing_is_suspended(record, reason):
    cluster = running()
    operation = OwnOperation(name=reason, epoch=1, run=lambda _: ControllerResult([record], None))
    assert cluster.node.call(operation) is None
    cluster.kill(1)
    cluster.run()
    assert (cluster.fenced, availability(cluster)) == ([], reason)


def test_a_new_leadership_uses_no_earlier_evidence():
    cluster = running()
    cluster.kill(1)
    cluster.node.turn()
    cluster.node.lose_leadership()
    cluster.node.lead(3)
    cluster.run()
    assert (cluster.fenced, availability(cluster)) == ([], "pending")
