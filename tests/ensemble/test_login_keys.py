"""The keys that change how a member treats `addauth`, and a SASL login that fails."""

import pytest
from kazoo.protocol import serialization as kazoo
from kazoo.security import make_digest_acl

from quorate.ensemble.config.sasl_keys import JAAS_FILE
from quorate.metadata.zookeeper.znodes import ErrorCode
from tests.ensemble.cluster import members
from tests.ensemble.requests import create

PROVIDER = {"authProvider.1": "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider"}
NAMES = {"ensembleAuthName": "east, west"}


@pytest.mark.parametrize(
    ("keys", "expected", "error"),
    [
        (PROVIDER | NAMES, "west", 0),
        (PROVIDER | NAMES, "", 0),
        (PROVIDER, "north", 0),
        (NAMES, "west", ErrorCode.AUTH_FAILED),
    ],
)
async def test_a_client_can_say_which_ensemble_it_expects(tmp_path, keys, expected, error):
    async with members(tmp_path) as m:
        await m.start_all(keys, 1)
        client = await m.client(1)

        assert await client.request(1, kazoo.Auth(0, "ensemble", expected)) == error


async def test_a_client_of_another_ensemble_is_closed_without_a_response(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all(PROVIDER | NAMES, 1)
        client = await m.client(1)

        await client.send(1, kazoo.Auth(0, "ensemble", "north"))

        assert await client.receive() is None


async def test_digest_can_be_switched_off(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({"DigestAuthenticationProvider.enabled": "false"}, 1)
        client = await m.client(1)

        created = await client.call(create("/a", acl=[make_digest_acl("bob", "x", all=True)]))

        assert created.error == ErrorCode.INVALID_ACL
        assert await client.request(2, kazoo.Auth(0, "digest", "bob:x")) == ErrorCode.AUTH_FAILED


@pytest.mark.parametrize("is_required", [False, True])
async def test_a_failed_login_may_keep_its_connection_unless_sasl_is_required(tmp_path, is_required):
    jaas = tmp_path / "jaas"
    jaas.write_text('Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="x"; };')
    keys = {JAAS_FILE: jaas, "allowSaslFailedClients": "true", "sessionRequireClientSASLAuth": is_required}
    async with members(tmp_path) as m:
        await m.start_all(keys, 1)
        client = await m.client(1)
        await client.do(kazoo.SASL(b""))

        failed = await client.call(kazoo.SASL(b'username="bob"'))

        if is_required:
            assert failed.error == ErrorCode.SESSION_CLOSED_REQUIRE_SASL
        else:
            assert failed.error == 0
            await client.do(create("/open"))
