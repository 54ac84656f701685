"""Quotas, ACLs, SCRAM credentials and delegation tokens. The ACLs decide on all requests that alice sends."""

from typing import Any, Final

from quorate.metadata.clock import wall_ms
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import acls, credentials, quotas, tokens
from quorate.network.ports import LOOPBACK
from tests.e2e.differential.side import Side
from tests.e2e.differential.world import World
from tests.rigs.waiting import until

_ANY, _MATCH, _LITERAL, _PREFIXED = 1, 2, 3, 4
_TOPIC, _GROUP, _CLUSTER, _USER = 2, 3, 4, 7
_ALL, _CREATE, _DELETE, _ALTER, _DESCRIBE, _DESCRIBE_CONFIGS, _ALTER_CONFIGS = 2, 5, 6, 7, 8, 10, 11
_DENY, _ALLOW = 2, 3
_OPERATIONS: Final = (_ALL, _CREATE, _DELETE, _ALTER, _DESCRIBE, _DESCRIBE_CONFIGS, _ALTER_CONFIGS)
_RESOURCES: Final = (
    (_TOPIC, "*", _LITERAL), (_TOPIC, "topic", _PREFIXED), (_TOPIC, "topic-0", _LITERAL),
    (_CLUSTER, "kafka-cluster", _LITERAL), (_GROUP, "readers", _LITERAL), (_USER, "User:bob", _LITERAL),
)  # fmt: skip
_ENTITIES: Final = (
    {"user": "bob"}, {"client-id": "app"}, {"user": "bob", "client-id": "app"}, {"user": "bob", "client-id": None},
    {"user": None, "client-id": "app"}, {"ip": "127.0.0.9"},
)  # fmt: skip
"""None of them applies to the history's own connections."""
_BAD_ENTITIES: Final = ({}, {"user": ""}, {"colour": "red"}, {"ip": "127.0.0.9", "user": "bob"})
_CLIENT_QUOTAS: Final = (
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
)
_IP_QUOTA: Final = "connection_creation_rate"
_DAY_MS: Final = 86_400_000


def _quota(entity: dict[str, str | None], *changes: quotas.OpData) -> quotas.AlteredEntry:
    parts = tuple(quotas.EntityData(entity_type=kind, entity_name=name) for kind, name in entity.items())
    return quotas.AlteredEntry(entity=parts, ops=changes)


async def set_up_users(world: World) -> None:
    """The quota is so low that no number of ticks refills it."""
    entry = _quota({"user": "hasty"}, quotas.OpData(key="controller_mutation_rate", value=1e-9))
    await world.send(quotas.AlterClientQuotasRequest(entries=(entry,)), user="admin")
    creation = acls.AclCreation(
        resource_type=_TOPIC,
        resource_name="*",
        principal="User:alice",
        host="*",
        operation=_CREATE,
        permission_type=_ALLOW,
    )
    await world.send(acls.CreateAclsRequest(creations=(creation,)), user="admin")


async def alter_quotas(world: World) -> None:
    rng, entries = world.rng, []
    for usual in rng.sample(_ENTITIES, rng.randint(1, 2)):
        keys = [_IP_QUOTA] if "ip" in usual else rng.choices(_CLIENT_QUOTAS, k=rng.randint(1, 2))
        changes = [
            quotas.OpData(
                key=world.usually(key, _IP_QUOTA, "producer_byte_rate", "no_such_rate"),
                value=world.usually(rng.choice((100.0, 2048.0)), 0.0, -1.0, 1.5, 1e10, 1e30),
                remove=world.chance(0.3),
            )
            for key in keys
        ]
        entries.append(_quota(world.usually(usual, *_BAD_ENTITIES), *changes))
    await world.send(quotas.AlterClientQuotasRequest(entries=tuple(entries), validate_only=world.chance(0.1)))


def _some_acl(world: World) -> acls.AclCreation:
    rng = world.rng
    kind, name, pattern = world.usually(
        rng.choice(_RESOURCES), (_CLUSTER, "other", _LITERAL), (_TOPIC, "", _LITERAL)
    )
    networks = [] if world.plan.is_kafka_3 else ["127.0.0.0/8"]  # 3.9 stores it as a host, as the manual says
    return acls.AclCreation(
        resource_type=kind,
        resource_name=name,
        resource_pattern_type=pattern,
        principal=world.usually("User:alice", "User:*", "User:bob", "alice"),
        host=world.usually("*", LOOPBACK, "127.0.0.9", *networks),
        operation=rng.choice(_OPERATIONS),
        permission_type=world.usually(_ALLOW, _DENY),
    )


def _some_filter(world: World) -> dict[str, Any]:
    rng = world.rng
    kind, name, pattern = rng.choice(_RESOURCES)
    return {
        "resource_type_filter": rng.choice((kind, _ANY)),
        "resource_name_filter": rng.choice((name, name, None)),
        "pattern_type_filter": rng.choice((pattern, _ANY, _MATCH)),
        "principal_filter": rng.choice(("User:alice", None)),
        "host_filter": rng.choice(("*", None)),
        "operation": world.usually(_ANY, *_OPERATIONS),
        "permission_type": rng.choice((_ANY, _ALLOW, _DENY)),
    }


async def create_acls(world: World) -> None:
    creations = tuple(_some_acl(world) for _ in range(world.rng.randint(1, 3)))
    await world.send(acls.CreateAclsRequest(creations=creations))


async def delete_acls(world: World) -> None:
    filters = tuple(acls.DeleteAclsFilter(**_some_filter(world)) for _ in range(world.rng.randint(1, 2)))
    await world.send(acls.DeleteAclsRequest(filters=filters))


async def describe_acls(world: World) -> None:
    await world.send(acls.DescribeAclsRequest(**_some_filter(world)))


async def alter_credentials(world: World) -> None:
    rng, deletions, upsertions = world.rng, [], []
    for _ in range(rng.randint(1, 2)):
        name = world.usually(rng.choice(("alice", "bob", "carol")), "")
        mechanism = world.usually(rng.randint(1, 2), 0, 9)
        if world.chance(0.35):
            deletions.append(credentials.ScramCredentialDeletion(name=name, mechanism=mechanism))
            continue
        upsertions.append(
            credentials.ScramCredentialUpsertion(
                name=name,
                mechanism=mechanism,
                iterations=world.usually(4096, 4095, 16384, 16385),
                salt=rng.randbytes(16),
                salted_password=rng.randbytes(64 if mechanism == 2 else 32),
            )
        )
    await world.send(
        credentials.AlterUserScramCredentialsRequest(deletions=tuple(deletions), upsertions=tuple(upsertions))
    )


async def create_token(world: World) -> None:
    rng, comparison = world.rng, world.comparison
    owner = rng.choice((None, None, "bob"))
    renewer = tokens.TokenPrincipal(principal_type="User", principal_name="alice")
    request = tokens.CreateDelegationTokenRequest(
        owner_principal_type=owner and "User",
        owner_principal_name=owner,
        renewers=rng.choice(((), (renewer,))),
        max_lifetime_ms=rng.choice((-1, 1, 3 * _DAY_MS, 30 * _DAY_MS)),
    )
    event, *responses = await comparison.ask(request, user=rng.choice(("admin", "alice")))
    for side, response in zip((comparison.ours, comparison.theirs), responses, strict=True):
        if response.error_code is ErrorCode.none:
            side.tokens.append(response)
    shortest_end_ms = wall_ms() + 1  # tokens live by the wall clock, which no tick moves
    await until(lambda: wall_ms() > shortest_end_ms)
    await comparison.compare(event, *comparison.read_responses(event, *responses))


async def renew_or_expire_token(world: World) -> None:
    rng = world.rng
    position = rng.randint(0, len(world.comparison.ours.tokens))
    period_ms, renews = rng.choice((-1, 2 * _DAY_MS, 30 * _DAY_MS)), world.chance(0.5)

    def request(side: Side) -> Any:
        hmac = side.tokens[position].hmac if position < len(side.tokens) else b"unknown"
        if renews:
            return tokens.RenewDelegationTokenRequest(hmac=hmac, renew_period_ms=period_ms)
        return tokens.ExpireDelegationTokenRequest(hmac=hmac, expiry_time_period_ms=period_ms)

    await world.send(request, user=rng.choice(("admin", "alice", "bob")))


STEPS: Final = {
    alter_quotas: 4,
    create_acls: 3,
    delete_acls: 1,
    describe_acls: 1,
    alter_credentials: 3,
    create_token: 2,
    renew_or_expire_token: 3,
}
