"""Mistakes in the arguments of `quorate.Coordinator` are named before anything is sent."""

import logging
import math
import pathlib

import pytest

import quorate


@pytest.mark.parametrize(
    ("hosts", "options", "text"),
    [
        ("", {}, "Invalid hosts"),
        (["zk:2181"], {}, "must be a string"),
        ("zk:port", {}, "Invalid hosts"),
        ("zk:2181/chroot/", {}, "chroot"),
        ("zk", {"session_timeout": 18_000}, "seconds from 0.5 to 3600"),
        ("zk", {"session_timeout": "10"}, "seconds"),
        ("zk", {"timeout": math.nan}, "seconds"),
        ("zk", {"config": "missing.properties"}, "cannot be read"),
        ("zk", {"config": {"zookeeper.ssl.client.enable": "yes"}}, "true or false"),
        ("zk", {"config": {"zookeeper.ssl.client.enabled": True}}, "zookeeper.ssl.client.enable"),
        ("zk", {"config": {"zookeeper.ssl.keystore.location": None}}, "must be a string"),
        ("zk", {"config": {"ssl.truststore.location": "ca.pem"}}, "zookeeper.ssl.truststore.location"),
        ("zk", {"config": {"use_ssl": True}}, "use_ssl"),
        ("zk", {"require_rising_tokens": "no"}, "True or False"),
        ("zk", {"config": 5}, "mapping"),
    ],
)
def test_a_wrong_argument_of_the_connection_is_named(hosts, options, text):
    with pytest.raises(quorate.InvalidArgument, match=text):
        quorate.Coordinator(hosts, **options)


def test_a_secret_is_not_shown_in_its_error():
    with pytest.raises(quorate.InvalidArgument) as raised:
        quorate.Coordinator("zk", config={"quorate.zookeeper.digest": "hunter2"})

    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize("store", ["keystore", "truststore"])
def test_a_password_is_not_sent_unencrypted_because_tls_was_left_off_by_mistake(store):
    config = {"quorate.zookeeper.digest": "ann:red", f"zookeeper.ssl.{store}.location": "store.pem"}
    with pytest.raises(quorate.InvalidArgument, match="sent unencrypted"):
        quorate.Coordinator("zk", config=config)

    assert quorate.Coordinator("zk", config=config | {"zookeeper.ssl.client.enable": False}).state == "closed"


def test_a_file_may_have_a_brokers_other_keys_and_a_probable_mistake_is_logged(tmp_path, caplog):
    file = tmp_path / "server.properties"
    file.write_text("broker.id=1\nzookeeper.ssl.truststore.location=ca.pem\n")

    with caplog.at_level(logging.WARNING, "quorate"):
        quorate.Coordinator("zk", config=file)

    assert ["nothing is encrypted" in message for message in caplog.messages] == [True]


@pytest.mark.parametrize(
    ("path", "options", "text"),
    [
        ("locks", {}, "must start with /"),
        ("/locks/", {}, "must not end"),
        ("/zookeeper/lock", {}, "ZooKeeper itself"),
        (pathlib.Path("/locks"), {}, "must be a string"),
        ("/" + "x" * 5000, {}, "more than 4096 bytes"),
        ("/lock", {"name": b"bytes"}, "name must be a string"),
        ("/lock", {"name": "x" * 5000}, "at most 4096 bytes"),
        ("/lock", {"timeout": -1}, "seconds"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_a_wrong_argument_of_a_lock_is_named(path, options, text):
    with pytest.raises(quorate.InvalidArgument, match=text):
        quorate.Coordinator("zk").lock(path, **options)
