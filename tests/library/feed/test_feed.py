"""The feed on Quorate's own controllers, and what it does with wrong arguments and addresses."""

import logging
import re
import shutil
import socket
import subprocess
import sys

import pytest

import quorate
from quorate.cluster.log_identity import LogIdentity
from quorate.library.feed.positions import Position, parse_position
from quorate.local.security_files import FOLDER, SecurityFiles
from quorate.metadata.ids import OffsetAndEpoch
from quorate.network.security import tls_contexts
from quorate.testing import cluster, ensemble
from tests.library.feed.model import WITHIN_S, Model
from tests.library.feed.workload import (
    asking,
    change_everything,
    check_ends_with_the_clusters_metadata,
    document_of,
)
from tests.rigs.waiting import wait_until

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
SNAPSHOTS = {"metadata.log.max.record.bytes.between.snapshots": 500}
SHORT_LOG = {**SNAPSHOTS, "metadata.max.retention.bytes": 1}


def first_update(bootstrap, position):
    with quorate.Feed(bootstrap, position=position, timeout=WITHIN_S) as feed:
        return feed.poll(WITHIN_S)


def read_a_change(model, feed, ask):
    """Creates topics until one arrives as a change. With `SHORT_LOG`, a snapshot can overtake even a waiting reader."""
    for attempt in range(20):
        ask(f"topics create --topic awaited-{attempt} --replication-factor 1")
        if model.read_topic(feed, f"awaited-{attempt}").reason == "change":
            return
    pytest.fail(f"no topic has arrived as a change: {model.reasons}")


def restore(running, backup, *options):
    """Replaces the quorum by one whose only voter is controller 1."""
    for node_id in running.controllers:
        running.kill(node_id)
    files = running._node(1).files
    shutil.rmtree(files.data)
    document_of("storage", "restore", backup, files.config, *options)
    running._call(running._node(1).start)


@pytest.mark.e2e
@pytest.mark.slow
def test_a_feed_follows_failovers_snapshots_and_a_restore(tmp_path):
    model = Model()
    with (
        cluster(
            brokers=1, controller_config={**AUTHORIZER, **SHORT_LOG}, broker_config=AUTHORIZER
        ) as running,
        quorate.Feed(running.bootstrap_controllers, timeout=WITHIN_S) as feed,
    ):
        ask = asking(running.bootstrap_controllers)
        model.apply(next(feed))
        for name in "first", "second":
            killed = running.kill_leader()
            running.leader()
            change_everything(ask, name)  # the reader lags meanwhile
            model.read_topic(feed, name)
            running.start(killed)
        read_a_change(model, feed, ask)
        check_ends_with_the_clusters_metadata(model, feed, asking(running.bootstrap_servers))
        assert "compacted" in model.reasons

        ask(f"snapshot save {tmp_path / 'backup'}")
        ask("topics create --topic lost --replication-factor 1")
        lost = model.read_topic(feed, "lost")
        restore(running, tmp_path / "backup")
        restored = model.read_until(feed, lambda: "restored" in model.reasons)
        assert list(restored.topics.deleted) == ["lost"]
        ask("quotas alter --user restored --add-config producer_byte_rate=100000")
        check_ends_with_the_clusters_metadata(model, feed, asking(running.bootstrap_servers))
        assert model.reasons.count("restored") == 1
        assert first_update(running.address(1), lost.position).reason == "restored"


@pytest.mark.e2e
@pytest.mark.slow
def test_two_restores_of_one_backup_are_told_apart(tmp_path):
    """With one list of voters they have the same recovery id, epochs and offsets."""
    with cluster(controllers=1, brokers=0) as running:
        voters = ("--initial-controllers", f"1@{running.address(1)}:5H8kKMqZQbCqCk9d1uHbGg")
        asking(running.address(1))(f"snapshot save {tmp_path / 'backup'}")
        restore(running, tmp_path / "backup", *voters)
        earlier = first_update(running.address(1), None)
        assert first_update(running.address(1), earlier.position).reason == "resume"
        restore(running, tmp_path / "backup", *voters)
        later = parse_position(first_update(running.address(1), None).position)
        # The worst case: the earlier history had a batch that ends at the same offset and epoch.
        alike = Position(parse_position(earlier.position).log, later.end)

        assert alike.log.recovery_id == later.log.recovery_id
        assert first_update(running.address(1), alike.text()).reason == "restored"


@pytest.mark.e2e
@pytest.mark.slow
def test_a_feed_survives_an_outage_and_a_later_one_repeats_its_changes(caplog):
    model = Model()
    with cluster(controllers=1, brokers=1, controller_config={**AUTHORIZER, **SNAPSHOTS}) as running:
        ask = asking(running.address(1))
        with quorate.Feed(running.bootstrap_servers, timeout=3) as feed:
            stored = model.apply(next(feed))
            running.kill(1)
            wait_until(lambda: "The metadata feed keeps trying" in caplog.text)
            assert feed.staleness > 2
            running.start(1)
            change_everything(ask, "orders")
            model.read_topic(feed, "orders")
        assert len(list(running._node(1).files.data.rglob("0*.checkpoint"))) > 1

        again = Model()
        again.apply(stored)
        with quorate.Feed(running.address(1), position=stored.position, timeout=WITHIN_S) as feed:
            again.read_topic(feed, "orders")

    changes = [update for update in model.updates if update.reason == "change"]
    assert len(changes) >= 9
    assert again.reasons[1] == "resume"
    assert again.updates[2:] == changes


@pytest.mark.e2e
@pytest.mark.slow
def test_a_feed_logs_in_over_tls_and_needs_two_permissions(tmp_path, caplog, capsys, monkeypatch):
    with cluster(controllers=1, brokers=1, secure=True) as running:
        security = SecurityFiles(running.directory / FOLDER)
        ask = asking(running.bootstrap_servers, "--command-config", security.command_config("admin"))
        authority = shutil.copy(security.authority, tmp_path / "ca.pem")
        module = "org.apache.kafka.common.security.scram.ScramLoginModule required"
        login = {
            "security.protocol": "SASL_SSL",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": authority,
            "sasl.mechanism": running.client_options()["sasl_mechanism"],
            "sasl.jaas.config": f'{module} username="app" password="{security.password("app")}";',
        }

        def refusal(config):
            with pytest.raises(quorate.Rejected) as raised, quorate.Feed(running.address(1), config=config):
                pass
            assert " --" not in str(raised.value)
            return str(raised.value)

        assert "hunter2" not in refusal(
            {**login, "sasl.jaas.config": f'{module} username="app" password="hunter2";'}
        )
        for operation in "Describe", "ClusterAction":
            assert "DESCRIBE and CLUSTER_ACTION" in refusal(login)
            ask(f"acls add --allow-principal User:app --cluster --operation {operation}")
        caplog.set_level(logging.INFO, "quorate")
        monkeypatch.setattr(tls_contexts, "READ_EVERY_MS", 0)  # however soon the feed reconnects
        with quorate.Feed(running.address(1), config=login, timeout=WITHIN_S) as feed:
            assert {acl.operation for acl in next(feed).view.acls.values()} == {"DESCRIBE", "CLUSTER_ACTION"}
            authority.write_text("no certificate")
            running.kill(1)
            running.start(1)
            ask("topics create --topic orders --replication-factor 1")
            assert any("orders" in update.topics.created for update in feed)
            assert "changed certificates cannot be used" in caplog.text
    assert "certificates" not in capsys.readouterr().out


@pytest.mark.e2e
@pytest.mark.slow
def test_the_addresses_of_a_zookeeper_member_are_refused():
    with ensemble(members=2) as running:
        with pytest.raises(quorate.Unreachable, match="ZooKeeper"), quorate.Feed(running.hosts, timeout=3):
            pass
        quorum_address = re.search(
            r"server.1=([^:]+:\d+)", (running.directory / "zookeeper-1.cfg").read_text()
        )[1]
        with (
            pytest.raises(quorate.Rejected, match="belong to a ZooKeeper ensemble"),
            quorate.Feed(quorum_address, timeout=WITHIN_S),
        ):
            pass


def test_a_closed_port_is_unreachable():
    with socket.socket() as nobody:
        nobody.bind(("127.0.0.1", 0))  # and does not listen
        address = "{}:{}".format(*nobody.getsockname())
        with pytest.raises(quorate.Unreachable, match=address), quorate.Feed(address, timeout=0.3):
            pass


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        ({"bootstrap": ""}, "no server"),
        ({"bootstrap": "localhost"}, "Invalid bootstrap"),
        ({"bootstrap": ["localhost:1"]}, "must be a string"),
        ({"position": ""}, "Invalid position"),
        ({"position": 17}, "Invalid position"),
        ({"position": "v1:1:22::5"}, "Invalid position"),
        ({"timeout": 0}, "timeout"),
        ({"config": {"security.protocol": "TLS"}}, "security.protocol"),
        ({"config": {"security.protocol": "SSL", "ssl.truststore.location": "missing.p12"}}, "missing.p12"),
        ({"config": "missing.properties"}, "missing.properties"),
    ],
)
def test_an_unusable_argument_is_named(arguments, named):
    with (
        pytest.raises(quorate.InvalidArgument, match=named),
        quorate.Feed(**{"bootstrap": "127.0.0.1:1", **arguments}),
    ):
        pass


def test_a_loop_over_a_feed_that_was_not_entered_fails():
    with pytest.raises(quorate.Closed, match="`with`"):
        list(quorate.Feed("127.0.0.1:1"))


def test_a_stored_position_keeps_its_meaning():
    text = "v1:1003:22:000000000000000000000000000000ff:1798687057040:any:cluster"
    position = parse_position(text)

    assert position.end == OffsetAndEpoch(22, 1003)
    assert (position.log.recovery_id.int, position.log.history_id) == (255, 1798687057040)
    assert position.text() == text
    kafkas = LogIdentity(cluster_id="id", recovery_id=None, history_id=None)
    assert parse_position("v1:1:2:::id") == Position(kafkas, OffsetAndEpoch(2, 1))


_HOST_PROGRAM = """
import gc, logging, signal, sys, threading

def settings():
    return gc.get_threshold(), gc.get_freeze_count(), sys.getswitchinterval(), signal.getsignal(signal.SIGINT)

def loaded(*packages):
    return [name for name in sys.modules if name.startswith(packages)]

before = settings()
import quorate
feed = quorate.Feed(sys.argv[1], timeout=120, config={"client.id": "host"})
assert quorate.Update and not loaded("kio", "quorate.metadata.image", "quorate.metadata.protocol")
assert threading.active_count() == 1
with feed:
    assert next(feed).reason == "start"
    assert settings() == before and not logging.root.handlers
assert not loaded("typer", "quorate.cli", "quorate.admin", "quorate.controller", "quorate.broker", "quorate.ensemble")
"""


@pytest.mark.e2e
@pytest.mark.slow
def test_a_feed_leaves_its_host_program_alone():
    with cluster(controllers=1, brokers=0) as running:
        words = [sys.executable, "-P", "-c", _HOST_PROGRAM, running.address(1)]
        ran = subprocess.run(words, capture_output=True, text=True, timeout=WITHIN_S, check=False)

    assert (ran.returncode, ran.stdout, ran.stderr) == (0, "", "")
