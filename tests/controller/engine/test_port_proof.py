"""A port counts for early fencing only with proof that the broker itself holds it."""

import attrs
import pytest

from quorate.controller.engine.early_fencing.proof import MAX_PORTS, MAX_REGISTRATION_PROBES
from quorate.controller.engine.events import PortsProbed, PortState
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import Feature
from quorate.metadata.records.features import LIGHTWEIGHT
from tests.controller.cluster_state import config
from tests.controller.probed_brokers import Connection, ProbedBrokers, ports_of, with_ports
from tests.controller.stepped_controller import SteppedController, registration

FIRST, SECOND = PORTS = ports_of(1)
REQUEST = with_ports(registration(1), PORTS)
REFUSING = dict.fromkeys(PORTS, PortState.REFUSED)
ACCEPTING = dict.fromkeys(PORTS, PortState.ACCEPTED)
MARKERS = {"quorate.own.port.10.0.0.7:9001", "quorate.own.port.10.0.0.7:19001"}


def peers(**settings):
    """Returns a cluster in which broker 1 has yet to start."""
    cluster = ProbedBrokers(SteppedController(config(max_idle_interval_ms=0, **settings)).lead())
    cluster.start(2)
    cluster.start(3)
    return cluster


def markers(cluster, broker_id=1):
    broker = cluster.node.controller.committed_image.cluster.broker(broker_id)
    return {name for name in broker.features if name.startswith("quorate.own.port.")}


def with_feature(request, name):
    feature = Feature(name=name, min_supported_version=1, max_supported_version=1)
    return attrs.evolve(request, features=(*request.features, feature))


def run_registered(cluster):
    """Opens the ports of broker 1, and returns its state once the controller has seen enough of it."""
    cluster.ports |= ACCEPTING
    cluster.connect(1)
    cluster.run()
    return cluster.node.controller.early_fencing()[1]


def fenced_after_kill(cluster):
    cluster.kill(1)
    cluster.run()
    return cluster.fenced


def finish(cluster, probe, states=REFUSING):
    effects = cluster.node.step(PortsProbed(probe, states))
    cluster.node.pass_time(0)
    return effects.probes


def new_leader(cluster, **settings):
    """Another controller process replays the log, and leads."""
    node = SteppedController(config(max_idle_interval_ms=0, **settings), log=list(cluster.node.log))
    successor = ProbedBrokers(node.lead(epoch=2))
    successor.ports = cluster.ports
    for broker_id in (2, 3):
        successor.connect(broker_id)
    return successor


# ---- the probe


def test_a_new_process_registers_when_its_probe_has_ended():
    cluster = peers()
    token, (probe,) = cluster.submit_registration(REQUEST)
    cluster.node.pass_time(400)
    assert (probe.host, probe.ports) == ("10.0.0.7", PORTS)
    assert token not in cluster.node.responses
    assert cluster.node.controller.newest_image.cluster.broker(1) is None

    finish(cluster, probe)
    assert cluster.node.responses[token].error_code is ErrorCode.none
    assert markers(cluster) == MARKERS


@pytest.mark.parametrize("other", [{SECOND: PortState.ACCEPTED}, {SECOND: PortState.UNKNOWN}, {}])
def test_only_a_port_that_refuses_is_marked(other):
    cluster = peers()
    cluster.register(REQUEST, {FIRST: PortState.REFUSED, **other})
    assert markers(cluster) == {"quorate.own.port.10.0.0.7:9001"}


def test_a_refusal_proves_nothing_if_the_connection_has_closed():
    cluster, connection = peers(), Connection()
    _, (probe,) = cluster.submit_registration(REQUEST, connected=connection)
    connection.is_open = False
    finish(cluster, probe)
    assert markers(cluster) == set()


@pytest.mark.parametrize(
    ("request_", "how", "settings"),
    [
        pytest.param(with_feature(REQUEST, LIGHTWEIGHT), {}, {}, id="lightweight"),
        pytest.param(attrs.evolve(REQUEST, cluster_id="another"), {}, {}, id="another cluster"),
        pytest.param(with_ports(REQUEST, range(1, MAX_PORTS + 2)), {}, {}, id="many listeners"),
        pytest.param(with_ports(REQUEST, [0]), {}, {}, id="no port"),
        pytest.param(REQUEST, {"direct": False}, {}, id="forwarded"),
        pytest.param(REQUEST, {"client_host": "unknown"}, {}, id="no address"),
        pytest.param(REQUEST, {}, {"early_fencing_enabled": False}, id="disabled"),
    ],
)
def test_some_registrations_are_neither_probed_nor_held(request_, how, settings):
    cluster = peers(**settings)
    token, probes = cluster.submit_registration(request_, **how)
    cluster.node.pass_time(0)
    assert probes == ()
    assert token in cluster.node.responses


@pytest.mark.parametrize("is_enabled", [True, False])
@pytest.mark.parametrize("times", [1, 2])
def test_a_marker_that_the_broker_sends_is_not_stored(is_enabled, times):
    cluster = peers(early_fencing_enabled=is_enabled)
    for _ in range(times):
        assert cluster.register(with_feature(REQUEST, min(MARKERS)), ACCEPTING).error_code is ErrorCode.none
    assert markers(cluster) == set()


# ---- repeated registrations


def test_the_same_process_keeps_its_markers_without_another_probe():
    cluster = peers()
    epoch = cluster.register(REQUEST, REFUSING).broker_epoch
    cluster = new_leader(cluster, early_fencing_enabled=False)
    assert cluster.register(REQUEST, ACCEPTING).broker_epoch == epoch
    assert markers(cluster) == MARKERS


def test_a_new_process_inherits_no_marker():
    cluster = peers()
    cluster.start(1)
    cluster.run()
    assert fenced_after_kill(cluster) == [1]
    cluster.start(1, life=1, proxied=PORTS)
    assert markers(cluster) == set()


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
@pytest.mark.parametrize(("states", "expected"), [(REFUSING, MARKERS), (ACCEPTING, set())])
def test_a_retry_during_the_probe_is_judged_by_its_own_probe(order, states, expected):
    cluster, connection = peers(), Connection()
    _, (first,) = cluster.submit_registration(REQUEST, connected=connection)
    connection.is_open = False
    token, (second,) = cluster.submit_registration(REQUEST)
    for index in order:
        finish(cluster, *[(first, REFUSING), (second, states)][index])
    assert cluster.node.responses[token].error_code is ErrorCode.none
    assert markers(cluster) == expected


def test_two_probes_of_one_process_store_each_marker_once():
    cluster = peers()
    probes = [probe for _ in range(2) for probe in cluster.submit_registration(REQUEST)[1]]
    for probe in probes:
        finish(cluster, probe)
    *_, record = cluster.node.log[-1].records()
    assert len(record.features) == len(REQUEST.features) + len(MARKERS)


def test_a_broker_whose_timeout_is_shorter_than_a_dropped_probe_registers():
    cluster, connection = peers(), Connection()
    _, (probe,) = cluster.submit_registration(REQUEST, connected=connection)
    connection.is_open = False
    finish(cluster, probe, {})
    token, probes = cluster.submit_registration(REQUEST)
    cluster.node.pass_time(0)
    assert (probes, cluster.node.responses[token].error_code) == ((), ErrorCode.none)


def test_an_abandoned_registration_is_dropped_and_its_repetition_gets_proof():
    cluster = peers()
    token, probes = cluster.submit_registration(REQUEST, connected=Connection(is_open=False))
    cluster.node.pass_time(0)
    assert (probes, cluster.node.responses[token].error_code) == ((), ErrorCode.request_timed_out)
    assert cluster.node.controller.newest_image.cluster.broker(1) is None

    assert cluster.register(REQUEST, REFUSING).error_code is ErrorCode.none
    assert markers(cluster) == MARKERS


# ---- limits and failovers


def submit_many(cluster, count, **how):
    requests = (with_ports(registration(id), PORTS) for id in range(10, 10 + count))
    submitted = [cluster.submit_registration(request, **how) for request in requests]
    return [token for token, _ in submitted], [probe for _, probes in submitted for probe in probes]


def test_many_brokers_that_start_at_once_all_get_proof_from_few_probes_in_flight():
    cluster, count = peers(), 3 * MAX_REGISTRATION_PROBES
    tokens, in_flight = submit_many(cluster, count)
    while in_flight:
        assert len(in_flight) <= MAX_REGISTRATION_PROBES
        in_flight += finish(cluster, in_flight.pop(0))
    assert {cluster.node.responses[token].error_code for token in tokens} == {ErrorCode.none}
    assert all(markers(cluster, id) == MARKERS for id in range(10, 10 + count))


def test_waiting_registrations_whose_senders_have_gone_make_way_for_the_next_one():
    cluster, connection = peers(), Connection()
    tokens, in_flight = submit_many(cluster, MAX_REGISTRATION_PROBES + 3, connected=connection)
    cluster.submit_registration(REQUEST)
    connection.is_open = False
    assert [probe.broker_id for probe in finish(cluster, in_flight[0])] == [1]
    assert {cluster.node.responses[token].error_code for token in tokens[-3:]} == {
        ErrorCode.request_timed_out
    }
    assert set(cluster.node.controller.newest_image.cluster.brokers) == {2, 3, 10}


def test_no_broker_starves_if_every_probe_outlasts_every_connection():
    cluster, ids = peers(), set(range(10, 10 + 3 * MAX_REGISTRATION_PROBES))
    for _ in range(3):
        connection, in_flight = Connection(), []
        for id in sorted(ids):
            in_flight += cluster.submit_registration(
                with_ports(registration(id), PORTS), connected=connection
            )[1]
        connection.is_open = False
        for probe in in_flight:
            finish(cluster, probe, {})
    assert ids <= set(cluster.node.controller.committed_image.cluster.brokers)


def test_registrations_beyond_the_queue_limit_are_rejected():
    cluster = peers(max_queued_requests=3)
    tokens, _ = submit_many(cluster, MAX_REGISTRATION_PROBES + 4)
    assert [token for token in tokens if token in cluster.node.responses] == tokens[-1:]
    assert cluster.node.controller.counters.requests_over_limit == 1


def test_held_registrations_do_not_delay_a_failover():
    cluster = peers()
    cluster.start(1)
    cluster.run()
    submit_many(cluster, 2 * MAX_REGISTRATION_PROBES)
    cluster.kill(1)
    assert [probe.broker_id for probe in cluster.node.turn().probes] == [1]


def test_a_deposed_leader_rejects_held_registrations_and_ignores_their_probes():
    cluster = peers()
    tokens, in_flight = submit_many(cluster, MAX_REGISTRATION_PROBES + 1)
    cluster.node.lose_leadership()
    assert {cluster.node.responses[token].error_code for token in tokens} == {ErrorCode.not_controller}

    finish(cluster, in_flight[0])
    cluster.node.lead(3)
    finish(cluster, in_flight[1])
    assert set(cluster.node.controller.newest_image.cluster.brokers) == {2, 3}


# ---- which ports count


def test_the_restart_of_a_transparent_proxy_fences_nobody():
    cluster = peers()
    cluster.start(1, proxied=PORTS)
    assert run_registered(cluster) == "no-proof"
    assert fenced_after_kill(cluster) == []
    assert 1 not in [probe.broker_id for probe in cluster.probes]


@pytest.mark.parametrize(("refusing", "fenced"), [(FIRST, []), (SECOND, [1])])
def test_only_the_port_beside_a_proxy_decides(refusing, fenced):
    cluster = peers()
    cluster.start(1, proxied=[FIRST])
    assert run_registered(cluster) == "available"
    cluster.ports[refusing] = PortState.REFUSED
    cluster.disconnect(1)
    cluster.run()
    assert cluster.fenced == fenced


def test_a_marker_holds_only_for_its_address():
    cluster = peers()
    cluster.register(REQUEST, REFUSING, client_host="10.0.0.8")
    assert run_registered(cluster) == "no-proof"
    assert fenced_after_kill(cluster) == []


def test_a_new_leader_uses_the_stored_proof():
    cluster = peers()
    cluster.start(1)
    cluster = new_leader(cluster)
    assert run_registered(cluster) == "available"
    assert fenced_after_kill(cluster) == [1]


@pytest.mark.parametrize(("assumes", "state", "fenced"), [(False, "no-proof", []), (True, "available", [1])])
def test_a_broker_that_registered_without_a_probe_needs_the_setting(assumes, state, fenced):
    cluster = peers(early_fencing_enabled=False)
    cluster.start(1)
    cluster = new_leader(cluster, early_fencing_assumes_no_proxy=assumes)
    assert run_registered(cluster) == state
    assert fenced_after_kill(cluster) == fenced


def test_proof_is_collected_while_the_setting_makes_it_needless():
    cluster = peers(early_fencing_assumes_no_proxy=True)
    cluster.start(1)
    assert markers(cluster) == MARKERS


def test_a_lightweight_broker_needs_no_marker():
    cluster = peers()
    cluster.register(with_feature(REQUEST, LIGHTWEIGHT), {})
    run_registered(cluster)
    cluster.fetch(1, is_kafka_format=False)
    cluster.run()
    assert markers(cluster) == set()
    assert fenced_after_kill(cluster) == [1]
