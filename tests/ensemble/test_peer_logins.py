"""SASL between members, with passwords: the keys, who gets in, and what both sides log."""

import uuid

import attrs
import pytest
import structlog.testing
import trio
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.config.sasl_keys import JAAS_FILE
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.peers import PeerSecurity, PeerService
from quorate.ensemble.settings import LISTENER
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.ensemble import DescribeMemberRequest, ForwardRequest
from quorate.metadata.protocol.raft import RAFT_REQUESTS
from quorate.metadata.protocol.table import APIS, encode_request
from quorate.network.addresses import Address
from quorate.network.background import background_tasks
from quorate.network.connection import CallFailed, ConnectFailed, connect
from quorate.network.security.jaas import DIGEST, KERBEROS, SCRAM
from quorate.server.config.settings import InvalidSettings
from tests.ensemble.cluster import members, until_found
from tests.ensemble.operating import document, run
from tests.ensemble.peer_logins import PASSWORD, SWITCHES, passwords, sasl_keys, until_logged, written
from tests.ensemble.tls_stores import stores
from tests.rigs.zookeeper_requests import create

ENABLE, LEARNER, SERVER = SWITCHES
WRONG = "open-barley"


def read(directory, keys):
    (directory / "myid").write_text("1")
    lines = {"server.1": "zk1:2888:3888", "server.2": "zk2:2888:3888"}
    keys = {"dataDir": directory, "clientPort": 0, **lines, **keys}
    text = "".join(f"{key}={value}\n" for key, value in keys.items() if value is not None)
    return read_zoo_cfg(written(directory, text))


def login_of(m, keys):
    """Returns what a member with these keys presents to its peers."""
    config, _ = read_zoo_cfg(m.write(6, {**m.lines([1], observers=[6]), **keys}))
    return PeerSecurity(config).client_security


async def describe(port, security=None):
    connection = await connect(Address("127.0.0.1", port), timeout_ms=60_000, security=security)
    async with background_tasks() as tasks:
        tasks.start_soon(connection.run)
        try:
            return (await connection.call(DescribeMemberRequest(member_id=6), 60_000)).member_id
        except CallFailed:
            return None


# ---- the keys ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("on", "refused", "needed"),
    [([LEARNER], LEARNER, ENABLE), ([SERVER], SERVER, LEARNER), ([ENABLE, SERVER], SERVER, LEARNER)],
)
def test_a_switch_without_the_one_before_it_is_refused(tmp_path, on, refused, needed):
    with pytest.raises(InvalidSettings) as raised:
        read(tmp_path, sasl_keys(tmp_path, passwords(), step=0) | dict.fromkeys(on, "true"))

    assert [(one.key, one.why) for one in raised.value.problems] == [(refused, f"It needs {needed}=true.")]


@pytest.mark.parametrize(
    ("old", "new", "why"),
    [
        ("QuorumServer", "Server", "no section QuorumServer"),
        ("QuorumLearner", "Client", "no section QuorumLearner"),
        ("user_zk", "zk", "QuorumServer has no user"),
        ("username", "name", 'needs username="NAME"'),
        (f'password="{PASSWORD}"', 'password=""', "the password of zk is empty"),
        (f'zk="{PASSWORD}', rf'zk="\a{PASSWORD}', "a character that SCRAM forbids"),
        ('username="zk"', r'username="z\262"', "SCRAM cannot use the name"),
        (f"{DIGEST} required username", f"{KERBEROS} required username", "the same login module"),
        (DIGEST, KERBEROS, "QuorumServer needs useKeyTab=true"),
    ],
)
def test_an_unusable_jaas_file_stops_the_start_even_as_a_flag(tmp_path, monkeypatch, old, new, why):
    jaas = written(tmp_path, passwords().replace(old, new))
    monkeypatch.setenv("SERVER_JVMFLAGS", f"-D{JAAS_FILE}={jaas}")

    with pytest.raises(InvalidSettings) as raised:
        read(tmp_path, {ENABLE: "true"})

    assert why in str(raised.value)
    assert PASSWORD not in str(raised.value)


def test_the_sections_can_have_other_names_and_need_no_section_for_clients(tmp_path):
    names = {"quorum.auth.server.saslLoginContext": "In", "quorum.auth.learner.saslLoginContext": "Out"}
    jaas = passwords().replace("QuorumServer", "In").replace("QuorumLearner", "Out")

    config, warnings = read(tmp_path, sasl_keys(tmp_path, jaas) | names)

    assert warnings == []
    assert config.peer_sasl.account.user == "zk"
    assert "sasl" not in config.settings.schemes
    assert PASSWORD not in repr(config)


@pytest.mark.parametrize(
    ("keys", "key", "why"),
    [
        ({"server.1": None, "server.2": None}, ENABLE, "has no quorum port"),
        ({"quorum.cnxn.threads.size": 30}, "quorum.cnxn.threads.size", "authenticate with passwords"),
    ],
)
def test_a_key_of_sasl_without_effect_gets_a_warning(tmp_path, keys, key, why):
    _, (warning,) = read(tmp_path, sasl_keys(tmp_path, passwords()) | keys)

    assert warning.key == key
    assert why in warning.why


@pytest.mark.parametrize("step", [0, 3])
@pytest.mark.parametrize("role", ["learner", "server"])
def test_the_keys_that_guides_misspell_are_ignored_as_in_apaches_server(tmp_path, role, step):
    key = f"quorum.auth.{role}.loginContext"

    _, (warning,) = read(tmp_path, sasl_keys(tmp_path, passwords(), step) | {key: f"Quorum{role.title()}"})

    assert warning.key == key
    assert "saslLoginContext" in warning.why


@pytest.mark.parametrize(
    "key", ["quorum.auth.enableSASL", "quorum.auth.serverRequiresSasl", "quorum.auth.on"]
)
def test_another_misspelt_key_stops_the_start_even_while_sasl_is_off(tmp_path, key):
    with pytest.raises(InvalidSettings, match="There is no such key") as raised:
        read(tmp_path, {key: "true"})

    assert [problem.key for problem in raised.value.problems] == [key]


def test_a_member_warns_if_its_own_file_would_reject_its_login(tmp_path):
    _, (warning,) = read(tmp_path, sasl_keys(tmp_path, passwords().replace(PASSWORD, WRONG, 1)))

    assert "would reject" in warning.why


def test_the_switches_are_not_read_from_the_flags(tmp_path, monkeypatch):
    monkeypatch.setenv("SERVER_JVMFLAGS", f"-Dzookeeper.{ENABLE}=true")

    with pytest.raises(InvalidSettings, match=r"(?s)is not in effect.*only from zoo\.cfg"):
        read(tmp_path, sasl_keys(tmp_path, passwords(), step=0))


# ---- the port ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(("step", "serves_strangers"), [(1, True), (2, True), (3, False)])
async def test_each_step_decides_who_is_served(tmp_path, step, serves_strangers):
    async with members(tmp_path) as m:
        await m.start_all(m.lines([1]) | sasl_keys(tmp_path, passwords(), step), 1)

        assert await describe(m.ports[1], login_of(m, sasl_keys(tmp_path, passwords()))) == 1
        assert await describe(m.ports[1]) == (1 if serves_strangers else None)
        with pytest.raises(ConnectFailed, match="rejected the user zk"):
            await describe(m.ports[1], login_of(m, sasl_keys(tmp_path, passwords(WRONG))))


async def test_a_member_logs_in_from_the_second_step_on(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all(m.lines([1]), 1)

        assert await describe(m.ports[1], login_of(m, sasl_keys(tmp_path, passwords(), step=1))) == 1
        with pytest.raises(ConnectFailed, match=f"it lacks {ENABLE}=true"):
            await describe(m.ports[1], login_of(m, sasl_keys(tmp_path, passwords(), step=2)))


async def test_no_request_reaches_the_member_without_a_login(tmp_path, monkeypatch):
    handled = []
    monkeypatch.setattr(PeerService, "handle", lambda _service, call: handled.append(call))

    def any_value(kind):
        if attrs.has(kind):
            return request_of(kind)
        return {uuid.UUID: ZERO_UUID, str: "", bytes: b""}.get(kind, 1)

    def request_of(kind):
        required = [field for field in attrs.fields(kind) if field.default is attrs.NOTHING]
        return kind(**{field.alias: any_value(field.type) for field in required})

    async def send(kind):
        async with await trio.open_tcp_stream("127.0.0.1", m.ports[1]) as stream:
            await stream.send_all(encode_request(request_of(kind), APIS[kind.api_key].last, 1, "stranger"))
            with trio.fail_after(10):
                assert await stream.receive_some() == b""

    async with members(tmp_path) as m:
        await m.start_all(m.lines([1]) | sasl_keys(tmp_path, passwords()), 1)
        with structlog.testing.capture_logs() as logs:
            for kind in (*RAFT_REQUESTS, ForwardRequest, DescribeMemberRequest):
                await send(kind)

    assert handled == []
    events = [line["event"] for line in logs if line.get("listener") == LISTENER]
    assert set(events) == {"a peer has not authenticated"}
    assert len(events) < len(RAFT_REQUESTS)


async def test_no_password_crosses_the_wire_or_appears_in_conf(tmp_path, monkeypatch):
    sent = []
    send_all = trio.SocketStream.send_all

    async def record(stream, data):
        sent.append(bytes(data))
        await send_all(stream, data)

    async with members(tmp_path) as m:
        keys = sasl_keys(tmp_path, passwords())
        await m.start_all(m.lines([1]) | keys | {"4lw.commands.whitelist": "*"}, 1)
        monkeypatch.setattr(trio.SocketStream, "send_all", record)
        await describe(m.ports[1], login_of(m, keys))
        reports = [await m.port(1).four_letter_word(word) for word in (b"conf", b"envi")]

    assert b"n=zk" in b"".join(sent)
    assert PASSWORD.encode() not in b"".join(sent)
    assert PASSWORD not in "".join(reports)


# ---- ensembles ---------------------------------------------------------------------------------------


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_tls", [False, True])
async def test_members_that_log_in_replicate_and_forward(tmp_path, has_tls):
    async with members(tmp_path) as m:
        keys = m.lines([1], observers=[2]) | sasl_keys(tmp_path, passwords())
        tls = {"sslQuorum": "true", **stores(tmp_path, "ssl.quorum.", "zk")} if has_tls else {}
        await m.start_all(keys | tls, 1, 2)

        await (await m.client(2)).do(create("/forwarded"), kazoo.GetData("/forwarded", None))
        assert await describe(m.ports[1], login_of(m, tls)) is None


STRANGERS = {
    "wrong password": (
        lambda directory: sasl_keys(directory, passwords(WRONG)),
        ("cannot authenticate to member 1", "rejected the user zk", "section QuorumLearner"),
        ("a peer failed to authenticate", "section QuorumLearner"),
    ),
    "no password": (
        lambda directory: {},
        ("cannot authenticate to member 1", "requires authentication", f"{LEARNER}=true"),
        ("member 1 cannot authenticate to member 2", f"{ENABLE}=true"),
    ),
}


@pytest.mark.parametrize("stranger", STRANGERS)
async def test_a_member_without_the_password_cannot_join_and_both_sides_say_why(tmp_path, stranger):
    keys_of_stranger, its_warning, their_warning = STRANGERS[stranger]
    async with members(tmp_path) as m:
        lines = m.lines([1], observers=[2])
        await m.start_all(lines | sasl_keys(tmp_path, passwords()), 1)
        with structlog.testing.capture_logs() as logs:
            m.start(2, lines | keys_of_stranger(tmp_path))
            await until_logged(logs, *its_warning)
            await until_logged(logs, *their_warning)
            await until_found(m, 1, "cannot authenticate to member 2")

        assert not m.is_formatted(2)
        assert PASSWORD not in str(logs)
        assert WRONG not in str(logs)


@pytest.mark.full
@pytest.mark.parametrize("stranger", STRANGERS)
async def test_a_voter_that_has_lost_the_password_gives_no_majority(tmp_path, stranger):
    async with members(tmp_path) as m:
        keys = m.lines([1, 2]) | sasl_keys(tmp_path, passwords())
        await m.start_all(keys, 1, 2)
        await m.until_voters(1, 1, 2)
        await m.until_voters(2, 1, 2)
        await m.kill(1, 2)
        m.start(1, keys)
        m.start(2, m.lines([1, 2]) | STRANGERS[stranger][0](tmp_path))
        await until_found(m, 1, "cannot authenticate to member 2")
        await until_found(m, 2, "cannot authenticate to member 1")

        with trio.move_on_after(3) as several_elections:
            await m.running[1].wait_until_serving()
        assert several_elections.cancelled_caught
        assert not any(running.node.leads for running in m.running.values())

        await m.kill(2)
        m.start(2, keys)
        await m.until_serving(1, 2)


@pytest.mark.full
async def test_three_rolling_restarts_turn_sasl_on_while_a_session_goes_on_writing(tmp_path):
    async with members(tmp_path) as m:
        lines = m.lines([1, 2, 3])
        await m.start_all(lines, 1, 2, 3)
        for member in (1, 2, 3):
            await m.until_voters(member, 1, 2, 3)
        for step in (1, 2, 3):
            for member in (1, 2, 3):
                client = await m.client(member % 3 + 1)
                await m.kill(member)
                await client.do(create(f"/without-{step}-{member}"))
                await m.start_all(lines | sasl_keys(tmp_path, passwords(), step), member)
                await (await m.client(member)).do(create(f"/through-{step}-{member}"))

        assert [await describe(m.ports[member]) for member in (1, 2, 3)] == [None] * 3


# ---- commands ----------------------------------------------------------------------------------------


def command_config(directory, password):
    jaas = f'{SCRAM} required username="zk" password="{password}";'
    text = f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={jaas}\n"
    return "--command-config", written(directory, text)


@pytest.mark.full
async def test_a_command_logs_in_with_a_user_of_the_servers_section(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all(m.lines([1]) | sasl_keys(tmp_path, passwords()), 1)
        status = ("quorum", "status", "--bootstrap", m.address(1))

        await document(*status, *command_config(tmp_path, PASSWORD))
        assert "rejected the user zk" in (await run(*status, *command_config(tmp_path, WRONG))).err


@pytest.mark.full
async def test_a_backup_logs_in_and_a_restore_warns_of_a_peer_that_rejects_it(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all(m.lines([1]) | sasl_keys(tmp_path, passwords()), 1)
        backup = tmp_path / "backup"
        login = command_config(tmp_path, PASSWORD)
        await document("snapshot", "save", backup, "--bootstrap", m.address(1), *login)

        keys = m.lines([1, 2]) | sasl_keys(tmp_path, passwords(WRONG))
        restored = await run("storage", "restore", backup, m.write(2, keys))

    assert "member 2 cannot authenticate to member 1" in restored.err
