"""GSSAPI on a controller's listener and between nodes, with a real KDC."""

import threading
from contextlib import asynccontextmanager

import pytest
import trio

from quorate.admin.text.config_text import properties_text
from quorate.cluster.client_settings import client_settings_from
from quorate.controller.config import ControllerConfig
from quorate.controller.mixed.compared_settings import ComparedSettings
from quorate.controller.mixed.settings_check import settings_findings
from quorate.local.cluster_files import ClusterSpec
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.sasl import SaslHandshakeRequest
from quorate.network.addresses import Address
from quorate.network.connection import AuthenticationFailed, ConnectFailed, FailureKind, negotiate
from quorate.network.security import jaas
from quorate.network.security.kerberos import library, quorum_port, sasl
from quorate.network.security.sasl_server import SaslServer
from quorate.network.security.settings import KERBEROS_RULES, KERBEROS_SERVICE
from quorate.procedures.mixed_quorum.file_check import load_file
from quorate.procedures.mixed_quorum.kafka_files import ControllerLocation, read_kafka_file, write_from
from quorate.server.config.settings import RawSettings
from quorate.server.node_certificates import NodeCertificates
from quorate.server.startup import make_listeners
from tests.e2e.conftest import started
from tests.ensemble.kdc import REALM, running_realm
from tests.network.listener_rig import RecordingService, unregister
from tests.network.streams import MemorySource
from tests.rigs.commands import quorate
from tests.rigs.waiting import until

pytestmark = pytest.mark.slow

NODE = "kafka/localhost"
ENTRY = "listener.name.c.gssapi.sasl.jaas.config"
CONTROLLER = {
    "process.roles": "controller",
    "node.id": "1",
    "metadata.log.dir": "log",
    "listeners": "C://localhost:9093",
    "controller.listener.names": "C",
    "listener.security.protocol.map": "C:SASL_PLAINTEXT",
    "controller.quorum.bootstrap.servers": "localhost:9093",
    "connection.failed.authentication.delay.ms": "0",
    KERBEROS_SERVICE: "kafka",
}


@pytest.fixture(scope="module")
def realm(tmp_path_factory):
    with running_realm(tmp_path_factory.mktemp("realm")) as running:
        running.keytab(NODE)
        yield running


def client_keys(realm, principal):
    entry = realm.jaas_entry(principal)
    return {"security.protocol": "SASL_PLAINTEXT", KERBEROS_SERVICE: "kafka", "sasl.jaas.config": entry}


def client(keys):
    return client_settings_from(RawSettings.of(keys), list).client_security()


def controller(realm, keys=None):
    return ControllerConfig.of({**CONTROLLER, ENTRY: realm.jaas_entry(NODE), **(keys or {})})


class Served:
    def __init__(self, nursery):
        self.nursery, self.service, self.source = nursery, RecordingService(at_once=True), MemorySource()

    async def connect(self, security, host="localhost"):
        connection = await negotiate(self.source.connect().stream, Address(host, 9093), security=security)
        self.nursery.start_soon(connection.run)
        return connection

    async def principal(self, connection):
        await connection.call(unregister(1), 30_000)
        return self.service.calls[-1].principal


@asynccontextmanager
async def serving(config):
    async with trio.open_nursery() as nursery:
        served = Served(nursery)
        (listener,) = make_listeners(config, NodeCertificates(config), served.service, MetadataImage)
        await nursery.start(listener.serve, [served.source])
        yield served
        nursery.cancel_scope.cancel()


async def test_listener_maps_principals_by_its_rules_and_rejects_the_others(realm):
    rules = {KERBEROS_RULES: "DEFAULT", f"listener.name.c.{KERBEROS_RULES}": "RULE:[1:$1](a.*)/U"}
    async with serving(controller(realm, rules)) as served:
        alice = await served.connect(client(client_keys(realm, "alice")))
        assert await served.principal(alice) == "User:ALICE"
        with pytest.raises(ConnectFailed, match=f"rules give 'bob@{REALM}' no name"):
            await served.connect(client(client_keys(realm, "bob")))


async def test_address_without_a_principal_is_looked_up_as_in_kafka(realm, monkeypatch):
    monkeypatch.setattr("socket.getfqdn", lambda _host: "localhost")
    alice = client(client_keys(realm, "alice"))
    async with serving(controller(realm)) as served:
        assert await served.principal(await served.connect(alice, "127.0.0.2")) == "User:alice"
        with pytest.raises(ConnectFailed, match="kafka/alias"):
            await served.connect(alice, "alias")


async def test_stalled_keytab_in_a_reauthentication_delays_only_that_client(realm, monkeypatch):
    plain = f'{jaas.PLAIN} required username="bob" password="b" user_bob="b";'
    keys = {
        "sasl.enabled.mechanisms": "GSSAPI,PLAIN",
        "listener.name.c.plain.sasl.jaas.config": plain,
        "listener.name.c.gssapi.connections.max.reauth.ms": "3600000",
    }
    bob = client(
        {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": plain}
    )
    alice = client(client_keys(realm, "alice"))
    stalled, resumed, credentials = threading.Event(), threading.Event(), library.ServerKey.credentials

    def stall(key):
        assert threading.current_thread() is not threading.main_thread()
        stalled.set()
        resumed.wait(60)
        return credentials(key)

    async with serving(controller(realm, keys)) as served:
        connection = await served.connect(alice)
        monkeypatch.setattr(library.ServerKey, "credentials", stall)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(
                alice.renew, lambda request: connection.call(request, 60_000), connection.address
            )
            await until(stalled.is_set, "the keytab is not read")
            nursery.start_soon(served.principal, connection)
            await served.principal(await served.connect(bob))
            resumed.set()
        assert [call.principal for call in served.service.calls] == ["User:bob", "User:alice"]


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
async def test_node_fetches_tickets_in_advance_and_retries_without_one(realm, host, monkeypatch):
    monkeypatch.setattr("socket.getfqdn", lambda _host: "localhost")
    user = f"fresh-{host}"
    config = controller(
        realm, {ENTRY: realm.jaas_entry(user), "controller.quorum.bootstrap.servers": f"{host}:9093"}
    )
    security = NodeCertificates(config).client_security()
    key = library.ClientKey(keytab=str(realm.keytab(user)), principal=f"{user}@{REALM}")
    await until(lambda: any(ticket.is_valid for ticket in library._TICKETS.of(key)), "there is no ticket")
    async with serving(controller(realm)) as served:
        with realm.outage("refusing"):
            assert await served.principal(await served.connect(security, host)) == f"User:{user}"
            with pytest.raises(ConnectFailed, match="KDC") as failed:
                await served.connect(security, "peer")
    assert failed.value.failure.kind is not FailureKind.AUTHENTICATION_FAILED


def test_last_bare_token_gets_no_response(realm):
    server = SaslServer(NodeCertificates(controller(realm)).kerberos["C"], lifetime_ms=lambda *_: 0)
    server.handshake(SaslHandshakeRequest(mechanism="GSSAPI"), 0)
    key = library.ClientKey(keytab=str(realm.keytab("alice")), principal="alice", server_principal=NODE)
    responses = []

    def exchange(token):
        responses.append(server.bare_token(token))
        return responses[-1]

    sasl.authenticate(key.new_context("localhost"), exchange)

    assert (responses[-1], server.session.identity.principal) == (None, "User:alice")


def test_written_file_keeps_kerberos_and_is_compared_with_kafkas(realm, tmp_path, monkeypatch):
    keys = CONTROLLER | {KERBEROS_RULES: "RULE:[1:$1]/L, DEFAULT"}
    kafka, written = tmp_path / "kafka.properties", tmp_path / "written.properties"
    kafka.write_text(properties_text(keys))
    monkeypatch.setenv(
        "KAFKA_OPTS", f"-Djava.security.auth.login.config={realm.jaas_file('KafkaServer', NODE)}"
    )
    write_from(read_kafka_file(kafka), written, ControllerLocation(directory=tmp_path / "new"))
    monkeypatch.delenv("KAFKA_OPTS")

    def codes(rules):
        file, other = load_file(written), ComparedSettings.of(2, keys | {KERBEROS_RULES: rules})
        return [
            finding.code
            for finding in (*settings_findings(file.settings, [other]), *file.certificate_findings)
        ]

    assert (codes("RULE:[1:$1]/L,DEFAULT"), codes("DEFAULT,RULE:[1:$1]/L")) == ([], ["admission"])
    for principal in ("kafka/peer", "other/localhost", "alice"):
        realm.jaas_file("KafkaServer", principal)
        assert codes(keys[KERBEROS_RULES]) == ["kerberos-principal"]
    realm.jaas_file("KafkaServer", NODE, keytab=realm.keytab("alice"))
    (finding,) = load_file(written).findings
    assert (finding.code, f"no usable key of {NODE}" in finding.why) == ("invalid-file", True)


def test_three_voters_and_a_broker_use_kerberos(tmp_path):
    with running_realm(tmp_path) as own:
        nodes = {
            "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:kafka;User:admin",
            KERBEROS_SERVICE: "kafka",
            jaas.FILE_KEY: str(own.jaas_file("KafkaServer", "kafka/127.0.0.1")),
        }
        admin = client_keys(own, "admin")
        spec = ClusterSpec(
            controllers=3, brokers=1, controller_settings=nodes, broker_settings=nodes, client_settings=admin
        )
        results = []
        with started(tmp_path, spec) as cluster:
            for user in ("admin", "alice"):
                config = tmp_path / f"{user}.properties"
                config.write_text(properties_text(client_keys(own, user)))
                options = ("--bootstrap", cluster["bootstrap"], "--command-config", str(config))
                results.append(quorate("topics", "create", "--topic", user, *options))

    assert results[0].code == 0, results[0]
    assert "AUTHORIZATION_FAILED" in results[1].err


async def test_node_with_a_wrong_key_does_not_flood_the_kdc(monkeypatch, autojump_clock):
    def refuse(key, host, patience_s):
        raise sasl.KerberosError("Preauthentication failed")

    monkeypatch.setattr(library.ClientKey, "new_context", refuse)
    account = quorum_port.kerberos_account(library.ClientKey(), quorum_port.CLIENT_ADVICE, 1, is_retried=True)

    with pytest.raises(AuthenticationFailed, match="Preauthentication"):
        await account.begin(Address("localhost", 9093))

    assert trio.current_time() == 0.5
