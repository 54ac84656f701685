"""The keys that change how a member treats `addauth`, and logins by SASL."""

import pytest
from kazoo.protocol import serialization as kazoo
from kazoo.security import make_acl, make_digest_acl
from puresasl.client import SASLClient

from quorate.ensemble.config.sasl_keys import JAAS_FILE
from quorate.zookeeper.znodes import ErrorCode
from tests.ensemble.cluster import members
from tests.rigs.zookeeper_client import RawClient
from tests.rigs.zookeeper_requests import WHO_AM_I, create, sasl, set_data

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


async def log_in(client: RawClient, user: str, password: str) -> None:
    login = SASLClient("zk-sasl-md5", "zookeeper", "DIGEST-MD5", username=user, password=password)
    challenge = (await client.call(sasl(b""))).read().buffer()
    await client.do(sasl(login.process(challenge)))


async def test_the_entries_of_one_name_can_apply_to_every_sasl_user(tmp_path):
    jaas = tmp_path / "jaas"
    jaas.write_text('Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="x"; };')
    async with members(tmp_path) as m:
        await m.start_all({JAAS_FILE: jaas, "letAnySaslUserDoX": "anyone"}, 1)
        bob, stranger = await m.client(1), await m.client(1)
        await log_in(bob, "bob", "x")
        await stranger.do(kazoo.Auth(0, "digest", "anyone:x"))
        await bob.do(
            create(
                "/shared", acl=[make_acl("sasl", "anyone", write=True), make_acl("sasl", "eve", all=True)]
            ),
            create("/own", acl=[make_acl("auth", "", all=True)]),
        )

        assert (await bob.call(set_data("/shared"))).error == 0
        assert (await bob.call(kazoo.GetData("/shared", None))).error == ErrorCode.NO_AUTH
        assert (await stranger.call(set_data("/shared"))).error == ErrorCode.NO_AUTH
        assert b"anyone" not in (await bob.call(kazoo.GetACL("/own"))).body
        assert b"anyone" not in (await bob.call(WHO_AM_I)).body


async def test_a_member_that_requires_sasl_without_users_refuses_every_request(tmp_path):
    provider = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
    async with members(tmp_path) as m:
        await m.start_all({"authProvider.1": provider, "sessionRequireClientSASLAuth": "true"}, 1)
        client = await m.client(1)

        assert (await client.call(create("/a"))).error == ErrorCode.SESSION_CLOSED_REQUIRE_SASL
