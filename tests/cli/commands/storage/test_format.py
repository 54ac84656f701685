"""`storage format`: the identity and the bootstrap records that it writes."""

import hmac
import random
import uuid

import pytest

from quorate.controller.config import ControllerConfig
from quorate.disks.kafka_disks.kafka_broker_files import write_meta
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import is_quorum_of, quorum_name
from quorate.metadata.records import UserScramCredentialRecord
from quorate.metadata.records.mechanism_names import SCRAM_SHA_256, SCRAM_SHA_512
from quorate.network.security.sasl_mechanisms import scram_credential
from quorate.raft.log.directory import open_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import read_meta
from quorate.raft.log.segments import LogConfig
from quorate.server.config.files import read_properties
from quorate.server.startup import open_node_directory

_CLUSTER = "MkU3OEVBNTcwNTJENDM2Qg"
_SINCE_4_2 = {
    "eligible.leader.replicas.version": 1,
    "group.version": 1,
    "share.version": 1,
    "streams.version": 1,
    "transaction.version": 2,
}


@pytest.fixture
def config(tmp_path):
    file = tmp_path / "controller.toml"
    file.write_text(
        f"""
        "node.id" = "1"
        "process.roles" = "controller"
        "controller.listener.names" = "CONTROLLER"
        "listeners" = "CONTROLLER://127.0.0.1:9093"
        "controller.quorum.bootstrap.servers" = "127.0.0.1:9093"
        "metadata.log.dir" = "{tmp_path / "data"}"
        """
    )
    return file


def test_format_and_start_refuse_a_cluster_id_that_differs_from_the_configuration(run, config, tmp_path):
    other = "IcRMzbN5rduY1wqmhU07KQ"
    text = config.read_text()
    config.write_text(f'{text}\n"cluster.id" = "{other}"')
    words = ["storage", "format", str(config), "--standalone", "--cluster-id"]
    refused = run(*words, _CLUSTER)
    assert refused.code == 2
    assert f"the configuration has cluster.id={other}, and --cluster-id is {_CLUSTER}" in refused.err

    assert run(*words, other).code == 0
    config.write_text(f'{text}\n"cluster.id" = "{_CLUSTER}"')
    node, _ = ControllerConfig.load(config, {})
    with pytest.raises(StorageRefused, match=f"This directory belongs to cluster {other}, not to {_CLUSTER}"):
        open_node_directory(node, is_controller=True)


def _records(path):
    found = open_directory(path, node_id=1, is_controller=True, log_config=LogConfig())
    found.close()
    return found.bootstrap


@pytest.mark.parametrize(
    ("release", "levels"),
    [
        ("3.9", {"metadata.version": 21}),
        ("4.3", {"metadata.version": 30, **_SINCE_4_2}),
        ("4.4", {"metadata.version": 33, **_SINCE_4_2, "share.version": 2}),
    ],
)
def test_release_version_sets_the_same_feature_levels_as_in_kafka(run, config, tmp_path, release, levels):
    words = ["storage", "format", str(config), "--cluster-id", _CLUSTER, "--standalone"]
    assert run(*words, "--release-version", release).code == 0

    assert {record.name: record.feature_level for record in _records(tmp_path / "data")} == levels


@pytest.mark.parametrize(
    ("settings", "options", "level"),
    [
        ("", (), 33),
        ('"quorate.bootstrap.release.version" = "4.0"', (), 25),
        ('"quorate.bootstrap.release.version" = 3.9', (), 21),
        ('"quorate.bootstrap.release.version" = "4.0"', ("-r", "4.1"), 27),
        ('"zookeeper.metadata.migration.enable" = true\n"zookeeper.connect" = "127.0.0.1:1"', (), 21),
    ],
)
def test_format_defaults_to_the_newest_release_unless_the_configuration_needs_another(
    run, config, tmp_path, settings, options, level
):
    config.write_text(config.read_text() + settings)
    assert run("storage", "format", str(config), "--cluster-id", _CLUSTER, "--standalone", *options).code == 0

    levels = {record.name: record.feature_level for record in _records(tmp_path / "data")}
    assert levels["metadata.version"] == level
    assert levels.get("eligible.leader.replicas.version", 0) == (level >= 27)


@pytest.mark.parametrize("release", ["3.8", "9.9", "latest"])
def test_an_unsupported_release_in_the_configuration_formats_nothing(run, config, tmp_path, release):
    config.write_text(f'{config.read_text()}"quorate.bootstrap.release.version" = "{release}"')
    ran = run("storage", "format", str(config), "--cluster-id", _CLUSTER, "--standalone")

    assert ran.code != 0
    assert "quorate.bootstrap.release.version" in ran.err
    assert not (tmp_path / "data").exists()


def test_add_scram_writes_credentials_to_the_bootstrap_records(run, config, tmp_path):
    first = "SCRAM-SHA-256=[name=alice,password=a,b]"
    second = "SCRAM-SHA-512=[name=alice,iterations=8192,salt=c29tZSBzYWx0IG9mIG1pbmU=,password=c]"
    words = ["storage", "format", str(config), "--cluster-id", _CLUSTER, "--standalone"]
    ran = run(*words, "-r", "3.9", "--add-scram", first, "-S", second)
    assert ran.code == 0, ran.err

    features, *users = _records(tmp_path / "data")
    assert features.name == "metadata.version"
    assert [(one.name, one.mechanism, one.iterations) for one in users] == [
        ("alice", SCRAM_SHA_256, 4096),
        ("alice", SCRAM_SHA_512, 8192),
    ]
    for one, password in zip(users, ("a,b", "c"), strict=True):
        assert isinstance(one, UserScramCredentialRecord)
        kept = scram_credential(one.mechanism, password, one.salt, one.iterations)
        assert hmac.compare_digest(kept.stored_key, one.stored_key)
        assert hmac.compare_digest(kept.server_key, one.server_key)
    assert users[1].salt == b"some salt of mine"
    assert len(users[0].salt) >= 16


@pytest.mark.parametrize(
    "texts",
    [
        ["SCRAM-SHA-256=[password=hidden]"],
        ["SCRAM-SHA-256=[name=,password=hidden]"],
        ["SCRAM-SHA-256=[name=alice,password=hidden]"] * 2,
    ],
)
def test_add_scram_with_a_missing_or_repeated_name_formats_nothing(run, config, tmp_path, texts):
    options = [word for text in texts for word in ("--add-scram", text)]
    ran = run("storage", "format", str(config), "--cluster-id", _CLUSTER, "--standalone", *options)

    assert ran.code == 2
    assert "hidden" not in ran.err
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize("password", ["hush²", "hushe\u0301", "hush\u00a0x", "hush🔑", "hush\u05d0"])
def test_a_password_is_stored_as_typed(run, config, tmp_path, password):
    words = ["storage", "format", str(config), "--cluster-id", _CLUSTER, "--standalone"]
    ran = run(*words, "-S", f"SCRAM-SHA-256=[name=al,password={password}]")

    assert (ran.code, ran.err) == (0, "")
    stored = _records(tmp_path / "data")[-1]
    assert stored.stored_key == scram_credential(SCRAM_SHA_256, password, stored.salt, 4096).stored_key


def test_a_principal_as_a_users_name_is_stored_only_as_typed(run, config, tmp_path):
    words = ["storage", "format", str(config), "--cluster-id", _CLUSTER, "--standalone"]
    words += ["-S", "SCRAM-SHA-256=[name=User:al,password=hush]"]

    refused = run(*words)

    assert (refused.code, "Use the name 'al'" in refused.err) == (2, True)
    assert not (tmp_path / "data").exists()
    assert run(*words, "--as-typed").code == 0
    assert _records(tmp_path / "data")[-1].name == "User:al"


def test_an_initial_controller_with_another_host_name_is_accepted_with_a_warning(run, config, tmp_path):
    words = ["storage", "format", str(config), "--cluster-id", _CLUSTER, "--ignore-formatted"]
    words += ["--initial-controllers", f"1@controller-1:9093:{_CLUSTER},"]
    first, again = run(*words), run(*words)

    assert (first.code, again.code) == (0, 0)
    assert first.err.startswith("warning: the initial controllers name this node, 1, at controller-1:9093")
    assert again.err == ""


@pytest.mark.parametrize("address", ["CONTROLLER://127.0.0.1:9093", "0.0.0.0:9093", "127.0.0.1:9094"])
def test_an_initial_controller_with_an_unusable_address_formats_nothing(run, config, tmp_path, address):
    voters = f"1@{address}:{_CLUSTER}"
    ran = run("storage", "format", str(config), "--cluster-id", _CLUSTER, "--initial-controllers", voters)

    assert ran.code in (1, 2)
    assert "what to do" in ran.err
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize(("option", "founds"), [("--standalone", True), ("--no-initial-controllers", False)])
def test_format_prints_the_metadata_version_only_for_initial_voters(run, config, option, founds):
    ran = run("storage", "format", str(config), option, "--cluster-id", _CLUSTER)
    assert ("with metadata.version" in ran.out, "from the quorum that it joins" in ran.out) == (
        founds,
        not founds,
    )


@pytest.mark.parametrize(
    "cluster_id",
    ["shop-cluster", "bXktb3duLWNsdXN0ZXItaQ==", "ab/cd+ef", "a\\b: ü😀", "-x7PqLm2T4--Z1abcDEf5Q"],
)
def test_any_cluster_id_is_stored_unchanged_for_quorate_and_for_kafka(run, config, tmp_path, cluster_id):
    config.write_text(f"{config.read_text()}\n'cluster.id' = '{cluster_id}'")
    ran = run("storage", "format", str(config), "--standalone", "-t", cluster_id)
    write_meta(tmp_path, cluster_id=cluster_id, broker_id=1, rng=random.Random(1))

    assert (ran.code, "exactly this text" in ran.err) == (0, len(cluster_id) != 22)
    assert read_meta(RealFiles(), tmp_path / "data").cluster_id == cluster_id
    assert (tmp_path / "meta.properties").read_bytes().isascii()
    assert read_properties(tmp_path / "meta.properties")["cluster.id"].value == cluster_id


@pytest.mark.parametrize(
    ("cluster_id", "why"),
    [
        ("", "is empty"),
        (f"{_CLUSTER}\r", "control character"),
        ("a\nnode.id=2", "control character"),
        (" a", "blank at one end"),
        pytest.param("a" * 1001, "the limit is 1000", id="long"),
        ("--ignore-formatted", "check that the variable is set"),
        ("--unknown-option", "check that it is set"),
        (f"=={_CLUSTER}", "write --cluster-id ID"),
    ],
)
def test_format_rejects_a_cluster_id_that_is_a_mistake(run, config, tmp_path, cluster_id, why):
    ran = run("storage", "format", str(config), "--standalone", "-t", cluster_id)

    assert (ran.code, why in ran.err, (tmp_path / "data").exists()) == (2, True, False)


@pytest.mark.parametrize("cluster_id", [_CLUSTER, "ab/cd", f"shop/{_CLUSTER}"])
def test_quorum_name_is_recognised_for_a_cluster_id_with_slashes(cluster_id):
    for recovery_id in (None, uuid.UUID(int=7)):
        assert is_quorum_of(quorum_name(cluster_id, recovery_id), cluster_id)
        assert not is_quorum_of(quorum_name(cluster_id, recovery_id), "ab")
