"""`cluster report`: its limits, its file, and what it makes of the commands' output. Scripts play the commands here.

tests/completeness/test_report_secrets.py runs it on clusters.
"""

import errno
import json
import os
import sys
import zipfile
from collections.abc import Container

import attrs
import pytest
import trio
import trio.testing

from quorate.cli.commands.cluster.bug_report import archive, collection
from quorate.cli.commands.cluster.bug_report.parts import Query, State, part_of
from quorate.cli.terminal.exit_codes import EXIT_CODES
from quorate.metadata.command_errors import Refused
from tests.cli.commands.documented_json import check_documented
from tests.rigs.commands import call_main
from tests.rigs.planted_secrets import assert_no_secret, secret

_NO_RESPONSE = {"error": {"kind": "no-answer", "what": "No response.", "why": None}}
_HISTORY = {"history_start": {"offset": 0, "time_ms": 9}, "since": {"time_ms": 5}, "omitted": {"earlier": 0}}


def _part(document, exit_code=0, stderr=""):
    return part_of(Query("part", "line"), exit_code, json.dumps(document).encode(), stderr, ())


@pytest.mark.parametrize(
    ("document", "exit_code", "stderr", "state", "gaps"),
    [
        ({"healthy": False, "not_checked": [], "warnings": ["a"]}, 10, "warning: a\n", "complete", ()),
        ({"healthy": False, "not_checked": ["topics: denied"]}, 10, "", "partial", ("topics: denied",)),
        ({"nodes": [{"id": 2, "error": "refused"}]}, 10, "", "partial", ("2: refused",)),
        ({"nodes": [{"id": 2, "error": None, "not_asked": "TLS"}]}, 0, "", "partial", ("2: TLS",)),
        ({"resources": []}, 0, "warning: ACLs hide topics\n", "partial", ("ACLs hide topics",)),
        ({"brokers": []}, 1, "", "partial", ("the command exited with 1",)),
        (_NO_RESPONSE, 3, "No response.\n", "missing", ("No response",)),
        (_HISTORY, 0, "", "complete", ()),
        (_HISTORY | {"omitted": {"earlier": 2}}, 0, "", "partial", ("left out 2 earlier changes",)),
        (_HISTORY | {"history_start": {"offset": 7, "time_ms": 4}}, 0, "", "complete", ()),
        (
            _HISTORY | {"history_start": {"offset": 7, "time_ms": 6}},
            0,
            "",
            "partial",
            ("the retained log begins less than an hour ago",),
        ),
    ],
)
def test_a_part_is_complete_only_if_its_command_has_read_everything(document, exit_code, stderr, state, gaps):
    part, _ = _part(document, exit_code, stderr)
    assert (part.state, part.gaps) == (state, gaps)


def _configs(name, value, *, sensitive=False):
    entry = {"name": name, "value": value}
    config = entry | {"sensitive": sensitive, "synonyms": [entry]}
    return {"resources": [{"type": "broker", "name": "1", "configs": [config], "error": None}]}


@pytest.mark.parametrize(
    "document",
    [
        _configs("of.a.plugin", secret("unknown key")),
        _configs("listener.name.a.plain.sasl.jaas.config", secret("jaas")),
        _configs("quorate.zookeeper.digest", secret("own key"), sensitive=True),
        _configs("sasl.oauthbearer.jwks.endpoint.url", f"https://me:a {secret('url')}@localhost/"),
        {
            "changes": [
                {"fields": [{"name": "sasl.kerberos.kinit.cmd", "before": secret("a"), "after": None}]}
            ]
        },
        {"error": {"kind": "refused", "what": f"No token from https://localhost/?key={secret('query')}"}},
        {"error": {"kind": "fault", "what": "Internal error.", "why": f"KeyError: {secret('bug')}"}},
    ],
)
def test_a_secret_that_a_command_prints_is_removed(document):
    assert_no_secret(repr(_part(document)), "redact it")


@pytest.mark.parametrize("name", ["listeners", "quorate.metrics.listener"])
def test_other_configs_keep_their_values(name):
    assert _part(_configs(name, "SSL://host:1"))[1] == _configs(name, "SSL://host:1")


def _registration(id, level, *markers):
    features = {name: {"min": 1, "max": level} for name in ("metadata.version", *markers)}
    return {"id": id, "supportedFeatures": features}


_REGISTERED = {
    "controllers": {"1": _registration(1, 33, "quorate.snapshot.format")},
    "brokers": {"101": _registration(101, 21), "102": _registration(102, 99)},
}


@attrs.define
class _Commands:
    """Plays voter 1 at port 2, and brokers that have their ids as ports. The bootstrap server has port 1."""

    brokers: range = range(101, 103)
    silent: Container[int] = ()
    is_at_kafka_controller: bool = False
    lines: list[str] = attrs.Factory(list)

    async def output_of(self, args):
        self.lines.append(" ".join(args))
        document = self._document(args, args[args.index("--bootstrap") + 1])
        code = EXIT_CODES[document["error"]["kind"]] if "error" in document else 0
        return code, json.dumps(document).encode(), b""

    def _document(self, args, address):
        if "--broker" in args and self.is_at_kafka_controller and address == "localhost:1":
            return {"error": {"kind": "refused", "what": "This command needs a broker."}}
        if "status" in args:
            return {"nodes": [{"id": 1, "role": "voter", "address": "localhost:2"}]}
        if "cat" in args:
            return {"entries": [{"path": "/cluster", "value": _REGISTERED}]}
        if "brokers" in args:
            return {"brokers": [*map(self._broker, self.brokers)]}
        if "--broker" in args:
            ids = [*map(int, args[args.index("--broker") + 1].split(","))]
            assert (address == "localhost:2") == (ids == [1])
            return {"resources": [*map(self._resource, ids)]}
        return {"warnings": []}

    def _broker(self, id):
        return {"id": id, "host": "localhost", "port": id, "fenced": False}

    def _resource(self, id):
        (resource,) = _configs("broker.rack", "east")["resources"]
        failure = {"configs": [], "error": {"message": "No response"}} if id in self.silent else {}
        return resource | {"name": str(id)} | failure


@pytest.fixture
def commands(monkeypatch):
    commands = _Commands()
    monkeypatch.setattr(collection, "_output_of", commands.output_of)
    return commands


def _report(file, *more):
    return call_main("cluster", "report", file, "--bootstrap", "localhost:1", *more)


def _incomplete(report):
    return {part["name"]: part["not_read"] for part in report["parts"] if part["state"] != "complete"}


def test_the_archive_has_each_part_and_the_printed_index(commands, tmp_path):
    report = _report(tmp_path / "r.zip", "--json").checked().json()

    check_documented("cluster report", report)
    assert report["complete"]
    assert os.listdir(tmp_path) == ["r.zip"]
    with zipfile.ZipFile(report.pop("file")) as files:
        assert {*files.namelist()} == {"report.json", *(part["file"] for part in report["parts"])}
        assert json.loads(files.read("report.json")) | {"bytes": report["bytes"]} == report
        assert json.loads(files.read("configs-controller-1.json")) == _configs("broker.rack", "east")


def test_the_index_has_the_nodes_releases(commands, tmp_path):
    nodes = _report(tmp_path / "r.zip", "--json").checked().json()["versions"]["nodes"]

    assert [tuple(node.values()) for node in nodes] == [
        ("controller", 1, "quorate", None),
        ("broker", 101, "kafka", "3.9"),
        ("broker", 102, "kafka", "newer than 4.4"),
    ]


def test_a_silent_broker_costs_only_its_own_configs(commands, tmp_path):
    commands.silent = {102}
    report = _report(tmp_path / "r.zip", "--json").checked().json()
    text = _report(tmp_path / "text.zip").checked().out

    assert not report["complete"]
    assert _incomplete(report) == {"configs-brokers-101-to-102": ["broker 102: No response"]}
    assert "The report is incomplete: 1 of its 11 parts" in text
    assert "names and addresses" in " ".join(text.split())


def test_hundreds_of_silent_brokers_need_few_commands(commands, tmp_path):
    commands.brokers = commands.silent = range(101, 401)
    _report(tmp_path / "r.zip").checked()

    assert len(commands.lines) == 16


def test_at_a_kafka_controller_the_brokers_are_asked_with_their_own_settings(commands, tmp_path):
    commands.is_at_kafka_controller, commands.silent = True, {101}
    (own := tmp_path / "brokers.properties").write_text("security.protocol=SSL\n")
    report = _report(tmp_path / "r.zip", "--json", "--broker-command-config", own).checked().json()

    assert _incomplete(report) == {"configs-brokers-101-to-102": ["broker 101: No response"]}
    at_brokers = [line for line in commands.lines if "--bootstrap localhost:101,localhost:102" in line]
    assert len(at_brokers) == 1
    assert all(f" --command-config {own}" in line for line in at_brokers)


def test_a_controller_never_gets_the_credentials_of_the_brokers(commands, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (own := tmp_path / "controllers.properties").write_text("security.protocol=SSL\n")
    call_main(
        "profiles", "create", "both", "--bootstrap", "localhost:1", "--controller-command-config", own
    ).checked()
    asked = []

    async def output_of(args):
        if "--broker" in args:
            asked.append(" ".join(args))
        return 0, json.dumps({"nodes": [{"id": 1, "role": "voter", "address": "localhost:2"}]}).encode(), b""

    monkeypatch.setattr(collection, "_output_of", output_of)
    _report(tmp_path / "file.zip", "--controller-command-config", own).checked()
    _report(tmp_path / "profile.zip", "--profile", "both").checked()

    with_file, with_profile = asked
    assert "--bootstrap localhost:2" in with_file
    assert f" --command-config {own}" in with_file
    assert "localhost:2" not in with_profile


def test_a_full_archive_still_has_its_index(commands, tmp_path, monkeypatch):
    monkeypatch.setattr(archive, "MAX_BYTES", 0)
    report = _report(tmp_path / "r.zip", "--json").checked(1).json()

    assert {gap for gaps in _incomplete(report).values() for gap in gaps} == {"the archive is full"}
    with zipfile.ZipFile(report["file"]) as files:
        assert files.namelist() == ["report.json"]


@pytest.mark.parametrize(
    ("script", "gap"),
    [
        ("import signal; signal.pause()", "not finished within the report's 60 s; raise --timeout"),
        ("while True: print('x' * 1000)", "the output is larger than 5,000 bytes"),
        ("print('{')", "the command ended without a result"),
    ],
)
def test_a_command_that_hangs_floods_or_crashes_is_listed(script, gap, monkeypatch):
    monkeypatch.setattr(collection, "QUORATE", (sys.executable, "-S", "-c", script))
    monkeypatch.setattr(collection, "MAX_OUTPUT_BYTES", 5_000)
    clock = trio.testing.MockClock(autojump_threshold=0.1 if "pause" in script else float("inf"))
    files = archive.Archive()
    collector = collection.Collector(
        archive=files, options={}, side_options={}, settings_warnings=(), limit_s=60
    )

    parts = trio.run(collector.collect, clock=clock)
    files.finish({})

    assert {part.state for part in parts} == {State.MISSING}
    assert {part.gaps for part in parts if part.query.name != "configs-controllers"} == {(gap,)}


def test_a_file_that_exists_or_cannot_be_created_is_refused(commands, tmp_path):
    file = tmp_path / "r.zip"
    file.write_text("mine")

    assert "already exists" in _report(file).checked(1).err
    assert "Cannot write the report" in _report(tmp_path / "absent" / "r.zip").checked(1).err
    with pytest.raises(Refused):
        archive.create(file, b"a report that ends after the file has appeared")
    assert (os.listdir(tmp_path), file.read_text()) == (["r.zip"], "mine")


def test_a_failed_write_leaves_no_file(commands, tmp_path, monkeypatch):
    def fill_disk(_files, path, content):
        path.write_bytes(content[:10])
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(archive, "replace_file", fill_disk)

    assert "No space left" in _report(tmp_path / "r.zip").checked(1).err
    assert os.listdir(tmp_path) == []


def test_settings_from_a_pipe_are_refused(commands, tmp_path):
    os.mkfifo(pipe := tmp_path / "client.properties")
    assert "only once" in _report(tmp_path / "r.zip", "--command-config", pipe).checked(2).err
