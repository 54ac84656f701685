"""Which brokers the leader reports as sending heartbeats without fetching."""

from types import SimpleNamespace

import pytest

from quorate.controller.fitness.broker_connections import NO_FETCH_MS, BrokerConnections
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.server.conditions import Condition, ConditionKind, conditions_text

_INTERVAL_MS = 2_000


class Client:
    """A connection, and a request on it."""

    def __init__(self, broker_id):
        self.client_host, self.listener_name, self.handshake = f"host-{broker_id}", "CONTROLLER", None
        self.is_open = True

    def connected(self):
        return self.is_open


class Leader:
    def __init__(self, ids=(7,)):
        self.id, self.leads, self._now_ms = 1, True, 0
        self.brokers = {id: SimpleNamespace(fenced=False, is_migrating_zk_broker=False) for id in ids}
        machine = SimpleNamespace(image=SimpleNamespace(cluster=SimpleNamespace(brokers=self.brokers)))
        self.connections = BrokerConnections(machine, self)

    def now_ms(self):
        return self._now_ms

    def send_heartbeats(self, for_ms=NO_FETCH_MS, *, is_advancing=False):
        """Each heartbeat comes on a new connection."""
        for _ in range(for_ms // _INTERVAL_MS + 1):
            self._now_ms += _INTERVAL_MS
            offset = self._now_ms if is_advancing else 5
            for id in self.brokers:
                request = BrokerHeartbeatRequest(broker_id=id, broker_epoch=1, current_metadata_offset=offset)
                self.connections.on_heartbeat(request, Client(id))
            self.connections.update()

    def reported(self):
        return [
            condition.node_id for finding in self.connections.findings() for condition in finding.conditions
        ]


def test_a_broker_that_only_sends_heartbeats_is_reported_until_it_fetches():
    leader = Leader()
    leader.send_heartbeats(NO_FETCH_MS - _INTERVAL_MS)
    assert leader.reported() == []

    leader.send_heartbeats(0)
    (finding,) = leader.connections.findings()
    assert finding.text.startswith(
        "Broker 7 sends heartbeats, but does not fetch the metadata log from controller 1."
    )
    assert (finding.is_outage, finding.conditions) == (True, (Condition(ConditionKind.NO_FETCH, 7),))

    leader.connections.on_fetch(7, Client(7))
    assert leader.reported() == []


def test_a_broker_with_a_hung_disk_keeps_its_connection_and_is_not_reported():
    leader, fetches = Leader(), Client(7)
    leader.connections.on_fetch(7, fetches)
    leader.send_heartbeats()
    assert leader.reported() == []

    fetches.is_open = False
    leader.send_heartbeats()
    assert leader.reported() == [7]


def test_a_broker_whose_offset_advances_is_not_reported():
    leader = Leader()
    leader.send_heartbeats(is_advancing=True)
    assert leader.reported() == []


@pytest.mark.parametrize("state", ["fenced", "is_migrating_zk_broker"])
def test_the_time_in_which_a_broker_need_not_fetch_does_not_count(state):
    leader = Leader()
    setattr(leader.brokers[7], state, True)
    leader.send_heartbeats()
    assert leader.reported() == []

    setattr(leader.brokers[7], state, False)
    assert leader.reported() == []


def test_a_new_leadership_begins_without_a_report():
    leader = Leader()
    leader.send_heartbeats()
    leader.leads = False
    assert leader.reported() == []

    leader.connections.update()
    leader.leads = True
    leader.send_heartbeats(0)
    assert leader.reported() == []


def test_the_report_has_the_last_failure_from_each_address_since_the_fetches_stopped():
    leader, fetches = Leader((7, 8, 9)), Client(7)
    leader.connections.on_fetch(7, fetches)
    leader.send_heartbeats(0)
    leader.connections.on_client_error("host-7", "before the fetches stopped")
    fetches.is_open = False
    leader.send_heartbeats()
    for host, why in (("host-8", "first"), ("host-8", "TLS\nfailed"), ("elsewhere", "unrelated")):
        leader.connections.on_client_error(host, why)

    (finding,) = leader.connections.findings()

    assert finding.text.startswith("Brokers 7, 8, 9 send heartbeats")
    assert finding.for_administrators == r" The last failure from the address of broker 8: TLS\nfailed."


def test_the_report_on_thousands_of_brokers_fits_into_a_response():
    leader = Leader(range(1_000_000_000, 1_000_003_000))
    leader.send_heartbeats()
    for id in leader.brokers:
        leader.connections.on_client_error(f"host-{id}", f"{id} " * 100)

    (finding,) = leader.connections.findings()

    assert len(finding.text + finding.for_administrators) < 2_000
    assert len(conditions_text(finding.conditions)) < 2**15
