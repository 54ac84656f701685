"""A lightweight broker repeats a client's FindCoordinator at a Kafka broker, which a listener plays here."""

import attrs
import pytest
import trio
import trio.testing
from structlog.testing import capture_logs

from quorate.broker import coordinator_lookups
from quorate.broker.config import BrokerConfig
from quorate.broker.coordinator_lookups import PAUSE_S, TIMEOUT_MS, CoordinatorLookups
from quorate.metadata.acls.permissions import Operation, Resource
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import brokers
from quorate.metadata.protocol.coordinators import GROUP, SHARE, TRANSACTION, FindCoordinatorRequest
from quorate.metadata.records.features import supported_ranges
from quorate.network.addresses import Address
from quorate.network.call import ANONYMOUS
from quorate.network.cluster_client import open_client
from quorate.network.connection import negotiate
from quorate.network.listener import Listener
from quorate.network.security.listener_security import ListenerSecurity
from quorate.server.queries.coordinators import Redirect
from quorate.server.startup import registered_features
from tests.broker.authorizing_broker import AuthorizingBroker
from tests.broker.running_nodes import CLUSTER_ID, broker_running, client_of, controller_running, formatted
from tests.broker.server_rig import TEXTS
from tests.controller.stepped_controller import registration
from tests.network.listener_rig import RecordingService
from tests.network.security.rights import on_cluster
from tests.network.streams import MemorySource
from tests.rigs.secured import Certificates
from tests.rigs.waiting import until

SHARE_KEY = "g:AAAAAAAAAAAAAAAAAAAAAQ:0"
REDIRECT = Redirect(key_type=TRANSACTION, key="t", host="kafka", port=9092)
PLAIN = {
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.plaintext.plain.sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule "
    'required username="node" password="secret" user_node="secret";',
}


class KafkaBroker(RecordingService):
    serves = frozenset({FindCoordinatorRequest.api_key})


def listeners(protocol="PLAINTEXT", more=()):
    protocols = {"listener.security.protocol.map": f"CONTROLLER:PLAINTEXT,PLAINTEXT:{protocol}"}
    return BrokerConfig.of(TEXTS | protocols | dict(more)).listener_security


def tls(directory, client_auth):
    certificates = Certificates(directory)
    return {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(certificates.issue("node.pem", "127.0.0.1", common_name="node")),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(certificates.authority),
        "ssl.client.auth": client_auth,
    }


def start(nursery, settings):
    lookups = CoordinatorLookups(settings, "broker-1-lookup")
    nursery.start_soon(lookups.run)
    return lookups


async def listen(nursery, settings):
    """Returns a Kafka broker on a socket, and a redirect to it."""
    kafka, sources = KafkaBroker(), await trio.open_tcp_listeners(0, host="127.0.0.1")
    security = ListenerSecurity(settings["PLAINTEXT"], None, wall_ms=lambda: 0)
    await nursery.start(Listener("PLAINTEXT", kafka, security=security).serve, sources)
    return kafka, attrs.evolve(REDIRECT, host="127.0.0.1", port=sources[0].socket.getsockname()[1])


@pytest.fixture
async def kafka(nursery, monkeypatch):
    """A Kafka broker in memory, at every address."""
    service, source = KafkaBroker(), MemorySource()
    service.listener = Listener("PLAINTEXT", service)
    await nursery.start(service.listener.serve, [source])
    monkeypatch.setattr(
        coordinator_lookups, "connect", lambda address, **_: negotiate(source.connect().stream, address)
    )
    return service


@pytest.mark.parametrize(
    ("key_type", "key", "right", "topic"),
    [
        (GROUP, "g", (Operation.DESCRIBE, Resource.GROUP, "g"), "__consumer_offsets"),
        (TRANSACTION, "t", (Operation.DESCRIBE, Resource.TRANSACTIONAL_ID, "t"), "__transaction_state"),
        (SHARE, SHARE_KEY, on_cluster(Operation.CLUSTER_ACTION), "__share_group_state"),
    ],
)
def test_only_a_lookup_that_the_client_may_make_is_repeated(key_type, key, right, topic):
    request = FindCoordinatorRequest(key_type=key_type, coordinator_keys=("another", key))
    denying, allowing = AuthorizingBroker(), AuthorizingBroker(right)
    denying.ask(request)
    allowing.ask(request)
    assert denying.repeated == []
    assert [(redirect.key, redirect.topic) for redirect in allowing.repeated] == [(key, topic)]


@pytest.mark.parametrize("protocol", ["PLAINTEXT", "SSL"])
async def test_the_kafka_broker_gets_the_lookup_from_an_anonymous_client(tmp_path, nursery, protocol):
    settings = listeners(protocol, tls(tmp_path, "requested") if protocol == "SSL" else {})
    kafka, redirect = await listen(nursery, settings)
    await trio.to_thread.run_sync(start(nursery, settings).repeat, "PLAINTEXT", redirect)
    await until(lambda: kafka.calls)
    (call,) = kafka.calls
    assert call.request == FindCoordinatorRequest(key_type=TRANSACTION, coordinator_keys=("t",))
    assert call.principal == ANONYMOUS


async def test_an_untrusted_kafka_broker_gets_no_lookup(tmp_path, nursery):
    kafka, redirect = await listen(nursery, listeners("SSL", tls(tmp_path / "other", "none")))
    with capture_logs() as lines:
        start(nursery, listeners("SSL", tls(tmp_path, "none"))).repeat("PLAINTEXT", redirect)
        await until(lambda: any("over TLS" in line.get("why", "") for line in lines))
    assert kafka.calls == []


@pytest.mark.parametrize("protocol", ["SSL", "SASL_PLAINTEXT"])
async def test_a_listener_that_requires_authentication_gets_one_warning_and_no_lookup(
    tmp_path, autojump_clock, nursery, kafka, protocol
):
    lookups = start(nursery, listeners(protocol, tls(tmp_path, "required") if protocol == "SSL" else PLAIN))
    with capture_logs() as lines:
        for _ in range(3):
            lookups.repeat("PLAINTEXT", REDIRECT)
            await trio.sleep(2 * PAUSE_S)
    assert kafka.listener.accepted == 0
    assert ["requires authentication" in line["why"] for line in lines] == [True]


async def test_a_silent_kafka_broker_has_one_lookup_for_each_topic_until_the_timeout(
    autojump_clock, nursery, kafka
):
    lookups = start(nursery, listeners())
    for number in range(30):
        lookups.repeat("PLAINTEXT", attrs.evolve(REDIRECT, key_type=number % 3, key=str(number)))
        await trio.sleep(0.1)
    assert [call.request.key_type for call in kafka.calls] == [GROUP, TRANSACTION, SHARE]

    await trio.sleep(TIMEOUT_MS / 1000)
    assert kafka.listener.connections == 0
    lookups.repeat("PLAINTEXT", REDIRECT)
    await trio.sleep(0.1)
    assert len(kafka.calls) == 4


@pytest.mark.parametrize(
    ("code", "warnings"),
    [(ErrorCode.coordinator_not_available, 0), (ErrorCode.transactional_id_authorization_failed, 1)],
)
async def test_lookups_pause_after_a_response_and_report_a_denial(
    autojump_clock, nursery, kafka, code, warnings
):
    lookups = start(nursery, listeners())
    with capture_logs() as lines:
        for _ in range(6):
            lookups.repeat("PLAINTEXT", REDIRECT)
            await trio.sleep(PAUSE_S / 10)
            if not kafka.calls[-1].responded:
                kafka.calls[-1].reject(code)
            await trio.sleep(PAUSE_S / 5)
    assert (len(kafka.calls), kafka.listener.connections) == (2, 0)
    assert [code.name.upper() in line["why"] for line in lines] == [True] * warnings


async def test_a_running_broker_repeats_its_clients_lookup(tmp_path, nursery):
    place = formatted(tmp_path)
    kafka, redirect = await listen(nursery, listeners())
    endpoint = brokers.Listener(name="PLAINTEXT", host=redirect.host, port=redirect.port, security_protocol=0)
    joining = attrs.evolve(
        registration(2),
        cluster_id=CLUSTER_ID,
        listeners=(endpoint,),
        features=registered_features(supported_ranges()),
    )
    lookup = FindCoordinatorRequest(coordinator_keys=("g",))
    async with controller_running(place), open_client([Address("127.0.0.1", place.port)]) as controller:
        epoch = (await controller.call_controller(joining, TIMEOUT_MS)).broker_epoch
        heartbeat = brokers.BrokerHeartbeatRequest(
            broker_id=2,
            broker_epoch=epoch,
            current_metadata_offset=epoch,
            want_fence=False,
            want_shut_down=False,
        )
        assert not (await controller.call_controller(heartbeat, TIMEOUT_MS)).is_fenced
        async with broker_running(place.broker()) as running, client_of(running) as client:
            assert (await client.call_any(lookup, TIMEOUT_MS)).coordinators[0].node_id == 2
            await until(lambda: kafka.calls)
    assert [call.request for call in kafka.calls] == [lookup]
