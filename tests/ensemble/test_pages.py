"""The manual's list of zoo.cfg keys is what a member reads, and its shell function resets a member."""

import re

import pytest

from quorate.ensemble.config.key_reader import KeyReader
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.server.config.settings import InvalidSettings
from tests.ensemble.cluster import members
from tests.rigs.commands import call_main
from tests.rigs.zookeeper_requests import create
from tools.pages import zoo_cfg

_ALL_FEATURES = """
server.1=zk1:2888:3888
standaloneEnabled=false
secureClientPort=2281
sslQuorum=true
admin.enableServer=true
quorum.auth.enableSasl=true
authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider
superUser=a
superUser.1=b
security.auth_to_local=DEFAULT
kerberos.removeHostFromPrincipal=true
kerberos.removeRealmFromPrincipal=true
"""
"""Some keys are read only if their feature is on, or if they are given."""


@pytest.fixture
def reading(tmp_path, monkeypatch) -> tuple[set[str], dict[str, object]]:
    """The keys that a member asks for, and the defaults that it passes with them."""
    readers, defaults = set(), {}
    read = KeyReader.read

    def recording(self, key, parse, default, on_error=None):
        readers.add(self)
        defaults[key] = default
        return read(self, key, parse, default, on_error)

    monkeypatch.setattr(KeyReader, "read", recording)
    (tmp_path / "zoo.cfg").write_text(_ALL_FEATURES)
    with pytest.raises(InvalidSettings):  # the missing stores are reported after all keys were read
        read_zoo_cfg(tmp_path / "zoo.cfg")
    (reader,) = readers
    return {re.sub(r"\.1$", ".N", key) for key in reader._used_keys}, defaults


def test_the_page_has_exactly_the_keys_that_a_member_reads(reading):
    asked, _ = reading
    first_cells = re.findall(r"^\| (`.*?) \|", zoo_cfg.page(), re.MULTILINE)

    assert set(re.findall("`(.*?)`", " ".join(first_cells))) == asked, "update tools/pages/zoo_cfg.py"


def test_the_literal_defaults_are_those_of_a_member(reading):
    _, defaults = reading
    rows = [row for rows in zoo_cfg.SECTIONS.values() for row in rows if row.default.startswith("`")]
    stated = {key: row.default.lower() for row in rows for key in row.keys.split() if key in defaults}

    assert "maxClientCnxns" in stated
    assert stated == {key: f"`{defaults[key]}`".lower() for key in stated}


@pytest.mark.parametrize("has_log_dir", [False, True])
async def test_a_member_whose_files_were_moved_away_fetches_the_tree_and_votes(tmp_path, has_log_dir):
    async with members(tmp_path) as ensemble:
        lines = ensemble.lines((1, 2, 3))
        log_dir = {"dataLogDir": tmp_path / "the log"} if has_log_dir else {}
        ensemble.start(3, lines | log_dir)
        await ensemble.start_all(lines, 1, 2)
        await ensemble.until_serving(3)
        await (await ensemble.client(3)).do(create("/kept"))
        former = ensemble.running[3].node.config.replica
        await ensemble.kill(3)

        zoo_cfg = tmp_path / "third.cfg"
        settings = {"dataDir": ensemble.directory(3), "clientPort": 2181, **lines, **log_dir}
        zoo_cfg.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        assert call_main("storage", "set-aside", zoo_cfg).code == 0
        assert [path.name for path in ensemble.directory(3).glob("[!.]*")] == ["myid"]
        assert len(list(tmp_path.glob("*/.set-aside-1/meta.properties"))) == 1

        await ensemble.start_all(lines | log_dir, 3)
        await ensemble.until_voters(1, 1, 2, 3)
        assert ensemble.running[3].node.config.replica != former
        await (await ensemble.client(3)).do(create("/kept/child"))
