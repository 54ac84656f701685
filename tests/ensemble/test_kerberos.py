"""Logins by Kerberos with a real KDC: the member's keys, Quorate's clients, and Java's."""

import contextlib
import fcntl
import socket
import subprocess
import sys

import pytest
import structlog
import trio
from kazoo.protocol import serialization as kazoo

import quorate
from quorate.ensemble.config.sasl_keys import JAAS_FILE
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.logins.kerberos import KerberosExchange
from quorate.metadata.explained import ErrorKind
from quorate.network.security.kerberos import sasl
from quorate.network.security.kerberos.library import ClientKey, ServerKey
from quorate.network.security.kerberos_names import NameMapping
from quorate.server.config.settings import InvalidSettings
from quorate.testing import ensemble
from quorate.zookeeper.client.connect_settings import connect_settings
from quorate.zookeeper.client.session import CannotConnect, KazooZooKeeper, connected
from quorate.zookeeper.znodes import ErrorCode, SessionState
from tests.e2e.conftest import WITHIN_S, needs
from tests.e2e.java.artifacts import CURATOR, CURATOR_POM, QUICK_START, class_path
from tests.ensemble.cluster import members
from tests.ensemble.kdc import AMBARI, REALM, SERVER, run, running_realm
from tests.rigs.commands import quorate as command
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import Port
from tests.rigs.zookeeper_requests import create

pytestmark = pytest.mark.slow

PREFIX = "quorate.zookeeper.sasl."


@pytest.fixture(scope="module")
def realm(tmp_path_factory):
    with running_realm(tmp_path_factory.mktemp("realm")) as running:
        yield running


@pytest.fixture(scope="module")
def secured(realm):
    """A member that serves nobody without a login."""
    keys = {JAAS_FILE: str(realm.jaas_file("Server", SERVER)), "sessionRequireClientSASLAuth": "true"}
    with ensemble(members=1, config=AMBARI | keys) as running:
        yield running


def login(realm, principal):
    keytab = str(realm.keytab(principal))
    return {PREFIX + "mechanism": "GSSAPI", PREFIX + "keytab": keytab, PREFIX + "principal": principal}


def settings(hosts, keys):
    patient = {"zookeeper.session.timeout.ms": "40000"}
    return connect_settings(hosts, patient | keys, lambda key, why: pytest.fail(f"{key}: {why}"))


def session(hosts, keys):
    return connected(settings(hosts, keys))


def read(directory, keys):
    keys = {"dataDir": directory, "clientPort": 0, **keys}
    (directory / "zoo.cfg").write_text("".join(f"{key}={value}\n" for key, value in keys.items()))
    return read_zoo_cfg(directory / "zoo.cfg")


# ---- the member's keys -------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("keys", "identity"),
    [
        ({}, f"hbase/node@{REALM}"),
        (AMBARI, "hbase"),
        ({"kerberos.removeHostFromPrincipal": "true"}, f"hbase@{REALM}"),
        (AMBARI | {"kerberos.removeHostFromPrincipal": "True"}, "hbase/node"),
        (AMBARI | {"zookeeper.security.auth_to_local": "RULE:[2:$1](hb.*)s/hb/datab/ DEFAULT"}, "database"),
        (AMBARI | {"security.auth_to_local": ""}, f"hbase/node@{REALM}"),
    ],
)
def test_the_keys_decide_the_identity_of_a_principal(realm, tmp_path, keys, identity):
    config, _ = read(tmp_path, {JAAS_FILE: realm.jaas_file("Server", SERVER), **keys})
    kerberos = config.settings.kerberos
    server = sasl.GssapiServer(kerberos.new_context(), kerberos.names)
    client = ClientKey(keytab=str(realm.keytab("hbase/node")), principal="hbase/node")

    sasl.authenticate(client.new_context("127.0.0.1"), server.respond)

    assert server.user == identity
    assert "sasl" in config.settings.schemes


def test_host_in_the_members_principal_is_the_machines_name(realm, tmp_path, monkeypatch):
    jaas = realm.jaas_file("Other", "zookeeper/_HOST", realm.keytab("zookeeper/zk1.example.test"))
    keys = {JAAS_FILE: jaas, "sasl.serverconfig": "Other"}

    monkeypatch.setattr(socket, "getfqdn", lambda: "ZK1.example.test")
    assert read(tmp_path, keys)[0].settings.kerberos is not None

    monkeypatch.setattr(socket, "getfqdn", lambda: "zk2.example.test")
    with pytest.raises(InvalidSettings, match=r"no usable key of zookeeper/zk2\.example\.test@"):
        read(tmp_path, keys)


def test_a_missing_keytab_stops_the_start(realm, tmp_path):
    with pytest.raises(InvalidSettings, match="missing cannot be read: No such file"):
        read(tmp_path, {JAAS_FILE: realm.jaas_file("Server", SERVER, tmp_path / "missing")})


@pytest.mark.parametrize("prefix", ["", "FILE:", "file://"])
def test_a_keytab_is_named_as_in_java(realm, tmp_path, prefix):
    jaas = realm.jaas_file("Server", SERVER, f"{prefix}{realm.keytab(SERVER)}")
    config, warnings = read(tmp_path, {JAAS_FILE: jaas})

    assert config.settings.kerberos is not None
    assert not warnings


@pytest.mark.parametrize(
    ("variable", "why"),
    [("KRB5_CONFIG", "the default realm is not set"), ("KRB5RCACHEDIR", "is not writable")],
)
def test_the_start_warns_of_a_machine_that_only_java_could_use(realm, tmp_path, monkeypatch, variable, why):
    jaas = realm.jaas_file("Server", SERVER)
    monkeypatch.setenv(variable, str(tmp_path / "missing"))
    _, (warning,) = read(tmp_path, {JAAS_FILE: jaas})

    assert why in warning.why
    assert variable in warning.why


def test_an_invalid_rule_stops_the_start(realm, tmp_path):
    with pytest.raises(InvalidSettings, match="is not a rule"):
        read(tmp_path, {JAAS_FILE: realm.jaas_file("Server", SERVER), "security.auth_to_local": "RULE:x"})


def test_without_the_package_a_flag_and_ambaris_keys_stop_the_start(realm, tmp_path, monkeypatch):
    monkeypatch.setenv("SERVER_JVMFLAGS", f"-D{JAAS_FILE}={realm.jaas_file('Server', SERVER)}")
    monkeypatch.setitem(sys.modules, "gssapi.raw", None)

    with pytest.raises(InvalidSettings, match="pip install gssapi"):
        read(tmp_path, AMBARI)


# ---- the messages of a login -------------------------------------------------------------------------


def both_sides(realm):
    """Returns a function that begins a login at the server, and the context of a client."""
    server_key = ServerKey(str(realm.keytab(SERVER)), SERVER)
    client = ClientKey(keytab=str(realm.keytab("alice")), principal="alice").new_context("127.0.0.1")
    return lambda: sasl.GssapiServer(server_key.new_context(), NameMapping(default_realm=REALM)), client


def test_the_refusal_of_a_cut_ticket_has_a_reason(realm):
    new_login, client = both_sides(realm)

    with pytest.raises(sasl.KerberosError, match=r"not accepted: (?!Success)"):
        new_login().respond(client.step(b"")[:100])


@pytest.mark.parametrize(
    ("size", "why"), [(64 * 1024, "not accepted"), (64 * 1024 + 1, "more than 65536 bytes")]
)
def test_a_ticket_above_64_kib_does_not_reach_the_library(realm, tmp_path, size, why):
    config, _ = read(tmp_path, AMBARI | {JAAS_FILE: realm.jaas_file("Server", SERVER)})
    login = KerberosExchange(config.settings.kerberos)

    login.check(bytes(size))

    with pytest.raises(sasl.KerberosError, match=why):
        login.respond(bytes(size))


def test_a_ticket_is_good_for_one_login(realm):
    new_login, client = both_sides(realm)
    ticket = client.step(b"")
    assert new_login().respond(ticket)

    with pytest.raises(sasl.KerberosError, match="replay"):
        new_login().respond(ticket)


@pytest.mark.parametrize(
    ("choice", "is_signed", "why"),
    [
        (b"\x04\x00\x10\x00", True, "security layer"),
        (b"", True, "security layer"),
        (b"\x01\x00\x00\x00", False, "signature cannot be verified"),
    ],
)
def test_a_wrong_last_message_gives_no_identity(realm, choice, is_signed, why):
    new_login, client = both_sides(realm)
    server = new_login()
    server.respond(client.step(server.respond(client.step(b""))))

    with pytest.raises(sasl.KerberosError, match=why):
        server.respond(client.wrap(choice) if is_signed else choice)
    assert server.user is None


def test_a_client_that_asks_to_be_another_one_stays_itself(realm):
    new_login, client = both_sides(realm)
    server = new_login()
    server.respond(client.step(server.respond(client.step(b""))))

    assert server.respond(client.wrap(b"\x01\x00\x00\x00super")) is None
    assert server.user == f"alice@{REALM}"


# ---- a stalled replay cache --------------------------------------------------------------------------


@contextlib.contextmanager
def stalled_replay_cache(realm):
    """Holds the lock of its file, as a stopped process of the same user would."""
    new_login, client = both_sides(realm)
    new_login().respond(client.step(b""))
    (path,) = realm.directory.glob("*.rcache2")
    with path.open("r+b") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        yield


@contextlib.asynccontextmanager
async def raw_client_of(hosts):
    async with contextlib.AsyncExitStack() as stack:
        yield await Port(int(hosts.rpartition(":")[2]), stack).connected(timeout_ms=40_000)


def new_ticket(realm):
    return kazoo.SASL(both_sides(realm)[1].step(b""))


async def test_a_login_that_waits_for_the_replay_cache_stops_no_other_session(realm, secured):
    async with (
        session(secured.hosts, login(realm, "alice")) as other,
        raw_client_of(secured.hosts) as waiting,
    ):
        with stalled_replay_cache(realm), trio.fail_after(WITHIN_S):
            await waiting.send(1, new_ticket(realm))
            for _ in range(3):
                await other.create("/during-a-stall", b"")
                await other.delete("/during-a-stall")

        xid, _, error = await waiting.response()
        assert (xid, error) == (1, ErrorCode.OK)


async def test_a_ticket_that_is_not_checked_in_time_costs_only_its_connection(realm, tmp_path, monkeypatch):
    monkeypatch.setattr("quorate.ensemble.clients._TICKET_CHECK_TIMEOUT_S", 0.05)
    async with members(tmp_path) as m:
        await m.start_all({JAAS_FILE: realm.jaas_file("Server", SERVER)}, 1)
        other = await m.client(1)
        with stalled_replay_cache(realm):
            for _ in range(2):  # The second one waits for the thread that the first one has left.
                waiting = await m.client(1)
                await waiting.send(1, new_ticket(realm))
                assert await waiting.receive() is None
            await other.do(create("/a"))


async def test_pipelined_tickets_are_answered_in_order_if_failures_are_allowed(realm, tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({JAAS_FILE: realm.jaas_file("Server", SERVER), "allowSaslFailedClients": "true"}, 1)
        client = await m.client(1)
        requests = [kazoo.SASL(b"no ticket"), create("/a"), kazoo.SASL(bytes(70_000)), new_ticket(realm)]
        with structlog.testing.capture_logs() as logs:
            for xid, request in enumerate(requests, 1):
                await client.send(xid, request)
            responses = [await client.response() for _ in requests]

        assert [(xid, error) for xid, _, error in responses] == [(xid, ErrorCode.OK) for xid in (1, 2, 3, 4)]
        assert "the ticket is not accepted" in str(logs)


# ---- clients -----------------------------------------------------------------------------------------


def test_a_coordinator_logs_in_with_a_keytab(realm, secured):
    coordinator = quorate.Coordinator(secured.hosts, timeout=WITHIN_S, config=login(realm, "alice"))
    with coordinator, coordinator.lock("/lock", timeout=WITHIN_S) as tenure:
        assert tenure.token > 0


def test_a_command_logs_in_with_the_tickets_of_kinit(realm, secured, tmp_path, monkeypatch):
    (tmp_path / "client.properties").write_text(f"{PREFIX}mechanism=GSSAPI\n")
    monkeypatch.setenv("KRB5CCNAME", f"FILE:{tmp_path}/tickets")
    options = ("--zookeeper", secured.hosts, "--command-config", str(tmp_path / "client.properties"))
    before = command("zookeeper", "ls", "/", *options)
    assert before.code != 0
    assert "kinit" in before.err

    run("kinit", "-k", "-t", realm.keytab("alice"), "alice")
    lock = [sys.executable, "-m", "quorate", "zookeeper", "lock", *options, "/by-kinit"]
    run(*lock, "--", "touch", tmp_path / "held")

    assert (tmp_path / "held").exists()


@pytest.mark.parametrize(
    ("changes", "kind", "why"),
    [
        ({"keytab": "missing"}, ErrorKind.SETTINGS, "cannot be read"),
        ({"principal": "bob"}, ErrorKind.SETTINGS, "has no usable key of bob"),
        ({"server.principal": "nobody/_HOST"}, ErrorKind.REFUSED, "nobody/127.0.0.1.* not found"),
        ({"server.principal": "hbase/node"}, ErrorKind.REFUSED, "authentication failed"),
    ],
)
async def test_a_failed_login_says_why(realm, secured, changes, kind, why):
    realm.keytab("hbase/node")
    keys = login(realm, "alice") | {PREFIX + name: value for name, value in changes.items()}

    with pytest.raises(CannotConnect, match=why) as caught:
        async with session(secured.hosts, keys):
            pass
    assert caught.value.kind is kind


@pytest.mark.parametrize("allows_failures", ["false", "true"])
async def test_a_new_key_of_the_member_costs_a_client_one_login(realm, tmp_path, allows_failures):
    principal = f"zookeeper/rotated-{allows_failures}"
    keys = login(realm, "alice") | {PREFIX + "server.principal": principal}
    async with members(tmp_path) as m:
        jaas = realm.jaas_file("Server", principal)
        await m.start_all({JAAS_FILE: jaas, "allowSaslFailedClients": allows_failures}, 1)

        async def authenticate():
            async with session(str(m.running[1].address), keys):
                pass

        await authenticate()
        run("kadmin.local", given=f"ktadd -k {tmp_path}/new.keytab {principal}\n")
        (tmp_path / "new.keytab").replace(realm.keytab(principal))
        with pytest.raises(CannotConnect, match=r"authentication failed|has not accepted the ticket"):
            await authenticate()
        await authenticate()


async def test_a_session_outlasts_a_new_key_of_its_member(realm, tmp_path):
    principal = "zookeeper/rotated-in-session"
    keys = login(realm, "alice") | {PREFIX + "server.principal": principal}
    async with members(tmp_path) as m:
        await m.start_all({JAAS_FILE: realm.jaas_file("Server", principal)}, 1)
        async with session(str(m.running[1].address), keys) as zookeeper:
            states = []
            zookeeper.on_state(states.append)
            realm.change_key(principal)
            with structlog.testing.capture_logs() as logs:
                zookeeper.reconnect()
                await until(lambda: "the ticket is not accepted" in str(logs))

            with trio.fail_after(WITHIN_S):
                await zookeeper._wait_until_authenticated()
            assert SessionState.LOST not in states


async def test_a_kdc_that_is_down_has_refused_nothing(realm, secured, tmp_path, monkeypatch):
    keys = login(realm, "while-down")
    with socket.socket() as down:
        down.bind(("127.0.0.1", 0))
        text = realm.krb5_conf.read_text().replace(f":{realm.port}", f":{down.getsockname()[1]}")
        (tmp_path / "krb5.conf").write_text(text)
        monkeypatch.setenv("KRB5_CONFIG", str(tmp_path / "krb5.conf"))
        with pytest.raises(CannotConnect, match="check that the KDC runs") as caught:
            async with session(secured.hosts, keys):
                pass
    assert caught.value.kind is ErrorKind.NO_ANSWER


async def test_a_silent_kdc_is_not_taken_for_a_silent_server(
    realm, secured, tmp_path, monkeypatch, mock_clock
):
    zookeeper = KazooZooKeeper(settings(secured.hosts, login(realm, "without-tickets")))

    async def start():
        with pytest.raises(CannotConnect, match="waits, usually for the KDC"):
            await zookeeper.start()

    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(WITHIN_S)
        text = realm.krb5_conf.read_text().replace(f":{realm.port}", f":{silent.getsockname()[1]}")
        (tmp_path / "krb5.conf").write_text(text)
        monkeypatch.setenv("KRB5_CONFIG", str(tmp_path / "krb5.conf"))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(start)
            request, _ = await trio.to_thread.run_sync(silent.accept)
            mock_clock.jump(3600)
    request.close()
    await zookeeper.close()


async def test_a_member_without_kerberos_is_not_taken_for_one_with_it(realm, tmp_path):
    realm.keytab(SERVER)
    async with members(tmp_path) as m:
        await m.start_all({}, 1)
        with pytest.raises(CannotConnect, match="does not offer Kerberos authentication"):
            async with session(str(m.running[1].address), login(realm, "alice")):
                pass


async def test_a_session_outlasts_a_time_without_tickets(realm, secured, tmp_path, monkeypatch):
    monkeypatch.setenv("KRB5CCNAME", f"FILE:{tmp_path}/tickets")
    run("kinit", "-k", "-t", realm.keytab("alice"), "alice")
    async with session(secured.hosts, {PREFIX + "mechanism": "GSSAPI"}) as zookeeper:
        states = []
        zookeeper._listeners.append(states.append)
        (tmp_path / "tickets").rename(tmp_path / "away")
        zookeeper.reconnect()
        await until(lambda: zookeeper._client.kerberos_problem)
        (tmp_path / "away").rename(tmp_path / "tickets")

        with trio.fail_after(WITHIN_S):
            await zookeeper._wait_until_authenticated()
        assert SessionState.LOST not in states


def test_javas_client_logs_in_and_its_acl_keeps_another_user_out(realm, secured, tmp_path):
    needs("java")
    (tmp_path / "hosts").write_text("127.0.0.1 localhost\n")

    def shell(principal, commands):
        properties = {
            JAAS_FILE: realm.jaas_file("Client", principal),
            "java.security.krb5.conf": realm.krb5_conf,
            "jdk.net.hosts.file": tmp_path / "hosts",
            "zookeeper.server.principal": SERVER,
        }
        java = ["java", *QUICK_START, *[f"-D{key}={value}" for key, value in properties.items()]]
        main = ["-cp", class_path(CURATOR, CURATOR_POM), "org.apache.zookeeper.ZooKeeperMain"]
        words = [*java, *main, "-server", secured.hosts, "-waitforconnection"]
        done = subprocess.run(words, input=commands, capture_output=True, text=True, timeout=2 * WITHIN_S)
        return done.stdout + done.stderr

    owner = shell("hbase/node", "whoami\ncreate /hbase kept-secret sasl:hbase:cdrwa\nget /hbase\n")
    other = shell("alice", "whoami\nget /hbase\n")

    assert "sasl: hbase\n" in owner
    assert "kept-secret" in owner
    assert "sasl: alice\n" in other
    assert "Insufficient permission : /hbase" in other
