"""The migration and its rollback apply a key only if the broker's old release did."""

import pytest

from quorate.disks.kafka_disks.effective import without_secrets
from quorate.disks.kafka_disks.log_dirs import read_settings
from quorate.metadata.findings import Severity
from quorate.procedures.offline_migration.formats import Target, read_manifest, write_manifest
from quorate.procedures.offline_migration.inspection import relevant
from quorate.procedures.offline_migration.server_properties import migrated_values
from tests.procedures.offline_migration import stopped
from tests.procedures.offline_migration.hosts import Host

LEFTOVERS = "listeners=PLAINTEXT://own:1\nport=6667\nadvertised.host.name=dead\n"
PROTOCOL = "inter.broker.protocol.version"
SIMPLE = "authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer"
AFTER = "log.message.timestamp.after.max.ms"
LIMITS = f"log.message.timestamp.difference.max.ms=5 {AFTER}="
CONTROL = "listeners=SSL://:1,OTHER://:2 control.plane.listener.name=OTHER"


def converting(lines, source=None, znodes=None):
    file = dict(line.split("=") for line in lines.split())
    first = stopped.broker(1, config=without_secrets(file), settings=relevant(file))
    return stopped.converting(znodes, first, stopped.broker(2), source=source)


@pytest.mark.parametrize(
    ("lines", "source", "key", "value"),
    [
        (LEFTOVERS, (3, 0, 0), "advertised.listeners", None),
        (LEFTOVERS, (2, 8, 2), "advertised.listeners", "PLAINTEXT://dead:6667"),
        (f"port=1 {PROTOCOL}=3.0-IV1", None, "listeners", None),
        ("host.name=h log.message.format.version=3.0", None, "listeners", None),
        (f"port=1 {PROTOCOL}=2.8", (3, 9, 2), "listeners", None),
        (f"port=1 {SIMPLE}", None, "listeners", "PLAINTEXT://:1"),
        ("host.name=[::1]", (2, 8, 2), "listeners", "PLAINTEXT://[::1]:9092"),
        ("port=9092", None, "listeners", "PLAINTEXT://:9092"),
        ("listeners=SSL://:2 port=1", None, "listeners", "SSL://:2"),
        ("listeners=PLAINTEXT://h:9092 advertised.host.name=h", None, "listeners", "PLAINTEXT://h:9092"),
        (f"{LIMITS}7", (3, 5, 2), AFTER, "5"),
        (f"{LIMITS}7", (3, 6, 0), AFTER, "7"),
        (f"{LIMITS}{2**63 - 1}", (3, 6, 0), AFTER, "5"),
        (f"{LIMITS}5", None, AFTER, "5"),
        (CONTROL, (2, 1, 1), "listeners", "SSL://:1,OTHER://:2"),
        (CONTROL, None, "listeners", "SSL://:1"),
    ],
)
def test_a_key_applies_only_if_the_old_release_read_it(tmp_path, lines, source, key, value):
    write_manifest(tmp_path / "manifest", converting(lines, source).manifest)
    manifest = read_manifest(tmp_path / "manifest")

    assert migrated_values(manifest.old_config(manifest.broker(1)), Target.KAFKA_4_4).get(key) == value


@pytest.mark.parametrize(
    ("lines", "source", "code"),
    [
        (LEFTOVERS, None, "release-unknown"),
        (f"port=1 {PROTOCOL}=2.8", None, "release-unknown"),
        ("host.name=h", None, "release-unknown"),
        ("advertised.port=1", None, "release-unknown"),
        (f"{LIMITS}7", None, "release-unknown"),
        ("delegation.token.master.key=a delegation.token.secret.key=b", None, "release-unknown"),
        (f"{PROTOCOL}=3.6", (2, 8, 2), "wrong-release"),
        (SIMPLE, (3, 9, 2), "wrong-release"),
    ],
)
def test_an_unknown_or_impossible_release_blocks(lines, source, code):
    assert stopped.blockers(converting(lines, source)) == [(code, "broker 1, server.properties")]


def test_ignored_keys_get_a_warning():
    issues = converting(LEFTOVERS, (3, 9, 2)).issues

    assert ("keys-ignored", "broker 1, server.properties") in stopped.found(issues, Severity.WARNING)


def test_a_dynamic_listener_makes_the_release_irrelevant():
    dynamic = {"/config/brokers/1": stopped.config({"advertised.listeners": "PLAINTEXT://own:1"})}

    assert converting(LEFTOVERS, None, stopped.tree(dynamic)).manifest


@pytest.mark.parametrize(("source", "other"), [((3, 9, 2), (2, 8, 2)), ((2, 8, 2), (3, 9, 2))])
def test_revert_refuses_only_a_release_that_changes_the_address(tmp_path, source, other):
    host = Host.make(tmp_path, LEFTOVERS)
    host.prepare(host.manifest(source_release=".".join(map(str, source))))

    assert ("advertised.listeners" in read_settings(host.new_config)) == (source < other)
    assert "advertised.host.name" in host.blocked(host.revert, other).message
    assert host.revert(source).journals
    assert not host.revert(source).journals


def test_prepare_needs_the_address_if_the_manifest_lacks_the_release(tmp_path):
    host = Host.make(tmp_path, LEFTOVERS)

    assert "--set advertised.listeners=" in host.blocked(host.prepare).remedy
    host.prepare(settings={"advertised.listeners": "PLAINTEXT://own:1"})
    assert read_settings(host.new_config)["advertised.listeners"] == "PLAINTEXT://own:1"
    assert host.revert((3, 9, 2)).journals
