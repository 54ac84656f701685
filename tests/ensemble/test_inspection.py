"""The AdminServer and the four letter words that list or reset, beside what Apache's server has answered."""

import json
import re
from pathlib import Path

import pytest
import structlog.testing
import trio
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.inspection import listings
from quorate.network.addresses import Address
from quorate.zookeeper.watches import WatchKind
from tests.ensemble.cluster import members
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import create

APACHE = json.loads((Path(__file__).parents[1] / "artefacts/zookeeper/inspection-3.9.5.json").read_text())
NOT_REPORTED = {
    "client_port_listen_backlog",
    "client_response",
    "client_response_stats",
    "fsync_threshold_exceed_count",
    "auth_failed_count",
    "non_mtlsremote_conn_count",
    "non_mtlslocal_conn_count",
}
ALL_WORDS = {"4lw.commands.whitelist": "*"}
EPHEMERAL = 1


def admin_keys(port):
    return {"admin.serverPort": port, "admin.serverAddress": "127.0.0.1"}


async def request(port, path, method="GET"):
    """Returns the status and the body."""
    async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
        await stream.send_all(f"{method} {path} HTTP/1.0\r\n\r\n".encode())
        response = b"".join([part async for part in stream]).decode()
    head, _, body = response.partition("\r\n\r\n")
    return int(head.split()[1]), body


async def command(port, name):
    status, body = await request(port, f"/commands/{name}")
    assert status == 200
    return json.loads(body)


async def client_as_recorded(ensemble):
    client = await ensemble.client(1)
    await client.do(create("/a", EPHEMERAL), kazoo.GetData("/a", True), kazoo.GetChildren("/", True))
    return client


def assert_has_fields(ours, apaches, where):
    assert type(ours) is type(apaches), where
    if isinstance(apaches, dict):
        for name in apaches.keys() - NOT_REPORTED:
            assert_has_fields(ours[name], apaches[name], f"{where}.{name}")
    elif isinstance(apaches, list):
        for our_entry, apaches_entry in zip(ours, apaches, strict=True):
            assert_has_fields(our_entry, apaches_entry, where)


async def test_commands_have_the_fields_of_apaches_server(tmp_path):
    async with members(tmp_path) as ensemble:
        port = ensemble.ports[5]
        await ensemble.start_all(admin_keys(port), 1)
        await client_as_recorded(ensemble)

        for name, apaches in APACHE["commands"].items():
            ours = await command(port, name)
            assert_has_fields(ours, apaches, name)
            assert (ours["command"], ours["error"]) == (apaches["command"], apaches["error"])
        assert await request(port, "/commands/ruok?a=b") == (
            200,
            '{\n  "command" : "ruok",\n  "error" : null\n}',
        )
        assert (await command(port, "dirs"))["logdir_size"] > 0
        for name in ("dump", "wchc", "wchp", "srst", "crst", "stmk", "snapshot", "restore", "sysp"):
            assert (await command(port, name))["error"] == f"Unknown command: {name}"
        assert '<a href="/commands/monitor">' in (await request(port, "/commands"))[1]
        assert (await request(port, "/commandsruok"))[0] == 404
        assert (await request(port, "/commands/ruok", "POST"))[0] == 405


async def test_commands_are_answered_while_a_member_waits_and_then_name_the_leader(tmp_path):
    async with members(tmp_path) as ensemble:
        port = ensemble.ports[5]
        lines = ensemble.lines([1, 2])
        with structlog.testing.capture_logs() as logs:
            ensemble.start(1, {**lines, **admin_keys(port)})
            await until(lambda: any("AdminServer" in entry["event"] for entry in logs))
        assert "not currently serving" in (await command(port, "ruok"))["error"]

        await ensemble.start_all(lines, 2)
        await ensemble.until_serving(1)
        leader = await command(port, "leader")
        assert ensemble.running[leader["leader_id"]].node.leads
        assert (leader["is_leader"], leader["leader_ip"]) == (leader["leader_id"] == 1, "127.0.0.1")


async def test_a_member_serves_although_the_admin_port_is_in_use(tmp_path):
    async with members(tmp_path) as ensemble:
        keys = admin_keys(ensemble.ports[5])
        await ensemble.start_all(keys, 1)
        with structlog.testing.capture_logs() as logs:
            await ensemble.start_all(keys, 2)
        assert [entry["log_level"] for entry in logs if "AdminServer" in entry["event"]] == ["warning"]


@pytest.mark.parametrize(
    ("lines", "address", "warned"),
    [
        ("", None, []),
        ("admin.enableServer=true", Address("", 8080), []),
        ("admin.serverPort=81\nadmin.serverAddress=::1", Address("::1", 81), []),
        ("admin.enableServer=false", None, []),
        ("admin.enableServer=false\nadmin.serverPort=81", None, ["admin.serverPort"]),
        ("admin.serverAddress=127.0.0.1", None, ["admin.serverAddress"]),
        ("admin.serverPort=http", None, ["admin.serverPort"]),
        ("admin.serverPort=2181", None, ["admin.serverPort"]),
        ("admin.enableServer=true\nmetricsProvider.httpPort=8080", None, ["admin.enableServer"]),
        ("admin.serverPort=81\nadmin.enableServer=off?", None, ["admin.enableServer"]),
        ("admin.serverPort=81\nadmin.forceHttps=true", None, ["admin.forceHttps"]),
    ],
)
def test_the_admin_server_opens_only_on_request_and_never_stops_the_start(tmp_path, lines, address, warned):
    (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}\nclientPort=2181\n{lines}\n")
    config, warnings = read_zoo_cfg(tmp_path / "zoo.cfg")

    assert (config.admin and config.admin.address) == address
    assert [warning.key for warning in warnings] == warned


async def test_words_have_the_text_of_apaches_server(tmp_path):
    async with members(tmp_path) as ensemble:
        await ensemble.start_all(ALL_WORDS, 1)
        session = f"{(await client_as_recorded(ensemble)).session:#x}"
        ask = ensemble.port(1).four_letter_word
        expected = {word: re.sub(r"0x\w{9,}", session, text) for word, text in APACHE["words"].items()}

        dump = await ask(b"dump")
        assert (
            expected["dump"][expected["dump"].index("ephemeral nodes") :].partition("Connections Sets")[0]
            in dump
        )
        assert f"Global Sessions(1):\n{session}\t40000ms\n" in dump
        assert re.fullmatch(r"datadir_size: [1-9]\d+\nlogdir_size: [1-9]\d+\n", await ask(b"dirs"))
        assert "recved=3" in await ask(b"cons")
        assert "Received: 3\n" in await ask(b"srvr")
        for word in ("wchc", "wchp", "gtmk", "srst", "crst"):
            assert await ask(word.encode()) == expected[word]
        assert "recved=3" not in await ask(b"cons")
        assert "Received: 0\n" in await ask(b"srvr")
        assert await ask(b"stmk" + (7).to_bytes(8, "big")) == await ask(b"gtmk") == expected["stmk"]


async def test_words_outside_the_whitelist_have_no_effect(tmp_path):
    async with members(tmp_path) as ensemble:
        await ensemble.start_all({"4lw.commands.whitelist": "gtmk"}, 1)
        await client_as_recorded(ensemble)
        ask = ensemble.port(1).four_letter_word

        for word in (b"dump", b"wchc", b"wchp", b"srst", b"crst", b"dirs", b"stmk", b"stmk" + bytes(8)):
            assert "not in the whitelist" in await ask(word)
        assert await ask(b"gtmk") == "306"
        assert "Received: 3\n" in await ask(b"srvr")


@pytest.mark.parametrize("padding", [0, 1000])
async def test_long_lists_are_cut(tmp_path, padding):
    async with members(tmp_path) as ensemble:
        await ensemble.start_all(ALL_WORDS, 1)
        client = await client_as_recorded(ensemble)
        state = ensemble.running[1].member.state
        (connection,) = state.watches.bytes_by_watcher
        for number in range(listings.MAX_LINES + 10):
            path = f"/{number:0{padding}}"
            state.watches.add(WatchKind.DATA, path, connection)
            state.tree.owned[client.session][path] = None

        for word in (b"wchc", b"wchp", b"dump"):
            text = await ensemble.port(1).four_letter_word(word)
            assert listings.TRUNCATION_NOTICE in text
            assert text.count("\n") < listings.MAX_LINES + 10
            assert len(text) < listings.MAX_CHARACTERS + 500
