"""On the way back, each broker's passwords are encrypted with a secret that it has."""

import os

import pytest

from quorate.metadata.image.configs import BROKER
from quorate.metadata.records import ConfigRecord
from quorate.zookeeper.kafka_znodes.configs import decode_config
from quorate.zookeeper.kafka_znodes.secrets import EncoderSettings, decode_secret, encode_secret
from tests.procedures.offline_migration.conversions import converting, returning, saved
from tests.procedures.offline_migration.stopped import broker, config, tree
from tests.zookeeper.faulty import FaultyServer

KEY = "listener.name.client.plain.sasl.jaas.config"
PATH = "/config/brokers/2"
WITH_SECRET = {"password.encoder.secret": None}


@pytest.mark.parametrize(
    ("file", "had_password", "own", "codes", "secret"),
    [
        (WITH_SECRET, True, {}, [], "second"),
        (WITH_SECRET, False, {2: "second"}, [], "second"),
        (WITH_SECRET, False, {}, ["secret-assumed"], "first"),
        ({}, False, {2: "second"}, [], "second"),
        ({}, False, {}, ["password-ignored"], None),
    ],
)
def test_a_password_returns_under_its_brokers_secret(tmp_path, file, had_password, own, codes, secret):
    old = {PATH: config({KEY: encode_secret("revoked", "second", EncoderSettings(), os.urandom)})}
    server, secrets = FaultyServer(tree(old if had_password else {})), ("first", "second")
    manifest = converting(server, tmp_path, None, broker(1), broker(2, config=file), secrets=secrets)
    backup = saved(tmp_path, ConfigRecord(resource_type=BROKER, resource_name="2", name=KEY, value="current"))

    way = returning(server, manifest, backup, secrets=secrets, own_secrets=own)

    assert ([one.code for one in way.issues], way.is_blocked) == (codes, secret is None)
    assert (
        secret is None or decode_secret(decode_config(server.znodes()[PATH].data)[KEY], secret) == "current"
    )
