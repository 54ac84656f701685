"""The commands of a migration and of a recovery print no secret of a znode or of a broker's file."""

import json
import logging
import os
import pathlib

import pytest
import trio

from quorate.ensemble import child
from quorate.metadata.image.security import DelegationToken, ScramCredential
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.configs import encode_credential
from quorate.zookeeper.kafka_znodes.secrets import EncoderSettings, encode_secret
from quorate.zookeeper.kafka_znodes.security import encode_token
from quorate.zookeeper.tree_dump import Dump, dump_lines
from quorate.zookeeper.tree_loading import load_tree
from tests.completeness.sample_log import ADDITIONS
from tests.history.logs import Log
from tests.procedures.offline_migration.hosts import Host
from tests.procedures.offline_migration.stopped import (
    CLUSTER,
    CONFIG,
    ORDERS_ID,
    STATE,
    TOPIC,
    config,
    state,
    topic,
    tree,
)
from tests.rigs.commands import call_main
from tests.rigs.planted_secrets import assert_no_secret, secret
from tests.rigs.ports import free_port

_KEY = secret("scram").encode()
_CREDENTIAL = encode_credential(ScramCredential(salt=_KEY, stored_key=_KEY, server_key=_KEY, iterations=4096))
_TOKEN = DelegationToken(
    owner="User:u",
    requester="User:u",
    renewers=(),
    issue_timestamp=1,
    max_timestamp=3,
    expiration_timestamp=2,
)
_TOKEN_DATA = encode_token(secret("token"), _TOKEN).decode()
_ENCODER = f"password.encoder.secret={secret('encoder')}\n"
_BROKERS_FILE = (
    f"{_ENCODER}delegation.token.master.key={secret('master')}\nof.a.plugin={secret('plugin-in-file')}\n"
    f"ssl.key.password={secret('file')}\nzookeeper.ssl.keystore.password={secret('store')}\n"
)


def _printed(line: str, code: int = 0) -> str:
    """Runs a command, and returns its output after searching it."""
    output = call_main(*line.split()).checked(code).output
    assert_no_secret(output, f"`quorate {line}` shows a secret")
    return output


async def _load_cluster(address: str) -> None:
    encrypted = encode_secret(secret("encrypted"), secret("encoder"), EncoderSettings(), os.urandom)
    passwords = {
        "listener.name.plaintext.ssl.key.password": encrypted,
        "listener.name.plaintext.ssl.keystore.password": secret("clear"),
    }
    znodes = {
        TOPIC: topic([1]),
        STATE: state(1, [1]),
        CONFIG: config({"of.a.plugin": secret("topic")}),
        paths.broker_config("1"): config(passwords),
        paths.broker_config(""): config({"of.a.plugin": secret("plugin")}),
        paths.user("u"): config({"SCRAM-SHA-256": _CREDENTIAL}),
        paths.token(secret("token")): _TOKEN_DATA,
    }
    async with connected(ConnectSettings(hosts=address)) as session:
        await load_tree(session, tree(znodes))


@pytest.fixture
def zookeeper(tmp_path, monkeypatch):
    """The options that name a server with a stopped cluster of one broker."""
    monkeypatch.chdir(tmp_path)
    pathlib.Path("encoder").write_text(_ENCODER)
    pathlib.Path("zoo.cfg").write_text(
        f"dataDir={tmp_path / 'zk'}\nclientPortAddress=127.0.0.1\nclientPort=0\n"
    )
    with child.member("zoo.cfg", log="zookeeper.log") as member:
        trio.run(_load_cluster, member.address)
        yield f"--zookeeper {member.address} --zookeeper-config encoder"


@pytest.mark.slow
@pytest.mark.parametrize("output", ["table", "json"])
def test_an_offline_migration_and_a_recovery_print_no_secret(zookeeper, tmp_path, caplog, output):
    caplog.set_level(logging.DEBUG)
    host = Host.make(tmp_path / "host", _BROKERS_FILE, CLUSTER)
    host.replica("orders-0", topic_id=ORDERS_ID)
    source = f"{zookeeper} --to 4.4 --server-properties {host.config}"
    quorum = f"--controllers 100@127.0.0.1:{free_port()} --metadata-dir {tmp_path}"
    manifest = "--manifest move/manifest.json"
    setting = f"ssl.truststore.password={secret('set')}"
    prepare = f"migrate offline prepare {host.config} {manifest} {zookeeper} --set {setting}"

    for line in (
        f"migrate plan {source}",
        f"migrate offline inspect {host.config} --out 1.json",
        f"migrate offline convert 1.json {source} {quorum} --out move --controller-set {setting}",
        f"{prepare} --dry-run",
        prepare,
        "snapshot verify move/metadata.backup",
        "storage restore move/metadata.backup move/controller-100.properties",
        f"storage inspect {host.new_config} --out disks.json",
        "storage recover controller-100 --inventory disks.json --yes",
        f"migrate offline revert {host.config}",
        f"migrate offline inspect {host.config} --out again.json",
        f"migrate offline revert {zookeeper} {manifest} --inventory again.json",
    ):
        _printed(f"{line} --output {output}")

    assert secret("encrypted") in pathlib.Path("move/metadata.backup").read_text("latin-1")
    assert_no_secret(caplog.text, "Python's logging has a secret")
    for name in ("1.json", "disks.json", "move/manifest.json", "zookeeper.log"):
        assert_no_secret(pathlib.Path(name).read_text(), f"{name} has a secret")


_PASSWORD = {"ssl.key.password": secret("password")}
MALFORMED = {
    "list-for-value": (paths.broker_config("1"), config({"ssl.key.password": [secret("password")]})),
    "list-for-configs": (paths.broker_config("1"), config([_PASSWORD])),
    "version-with-configs": (paths.broker_config("1"), json.dumps({"version": _PASSWORD})),
    "configs-encoded-twice": (paths.broker_config("1"), config(json.dumps(_PASSWORD))),
    "znode-encoded-twice": (paths.broker_config("1"), json.dumps(config(_PASSWORD))),
    "truncated": (paths.broker_config("1"), config(_PASSWORD)[:-1]),
    "credential": (paths.user("u"), config({"SCRAM-SHA-256": f"password={secret('scram')}"})),
    "mechanism": (paths.user("u"), config({"SCRAM_SHA_256": _CREDENTIAL})),
    "copied-token": (paths.token("copy"), _TOKEN_DATA),
}


@pytest.fixture(scope="module")
def sample_directory(tmp_path_factory):
    """A directory with every declared secret, so that `migrate verify` cannot overlook that of a new record."""
    log = Log()
    log.write(*ADDITIONS)
    return log.save(tmp_path_factory.mktemp("sample") / "log")


@pytest.mark.sampled(2)
@pytest.mark.parametrize("case", MALFORMED)
def test_the_report_of_a_malformed_znode_does_not_quote_its_secret(tmp_path, sample_directory, case):
    path, data = MALFORMED[case]
    dump = tmp_path / "dump"
    dump.write_text("".join(f"{line}\n" for line in dump_lines(Dump(tree({path: data})))))

    output = call_main("migrate", "plan", "--dump", dump).output

    assert path in output
    assert_no_secret(output, "see zookeeper/kafka_znodes/")
    assert "ssl.key.password" in _printed(
        f"migrate verify --dump {dump} -d {sample_directory} --output json", 10
    )
    _printed(f"migrate verify --dump {dump} -d {sample_directory}", 10)
