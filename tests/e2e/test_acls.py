"""Authentication and ACLs on real processes (SASL_SSL)."""

import json
import pathlib
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final

import attrs
import pytest
import trio

from quorate.cluster.client_settings import load_client_settings
from quorate.local.cluster import running
from quorate.local.cluster_files import ClusterFiles, lay_out
from quorate.metadata.acls.permissions import ANY, Operation, Pattern, Permission, Resource
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import acls, brokers, cluster, configs, raft, topics
from quorate.metadata.protocol.table import has_error
from quorate.network.addresses import parse_servers
from quorate.network.cluster_client import ClusterClient, NoResponse, open_client
from tests.e2e.conftest import WITHIN_S
from tests.rigs.ports import PORTS
from tests.rigs.secured import USER, jaas_config_entry, secured
from tests.server.access import authorizers

_TIMEOUT_MS: Final = 60_000
_ALICE: Final = f"User:{USER}"
_EVERYTHING: Final = cluster.MetadataRequest(topics=None, allow_auto_topic_creation=False)
_GROW: Final = topics.CreatePartitionsRequest(
    topics=(topics.CreatePartitionsTopic(name="orders", count=2),), timeout_ms=_TIMEOUT_MS
)
_MAY_ALTER: Final = acls.CreateAclsRequest(
    creations=(
        acls.AclCreation(
            resource_type=Resource.TOPIC,
            resource_name="orders",
            principal=_ALICE,
            host="*",
            operation=Operation.ALTER,
            permission_type=Permission.ALLOW,
        ),
    )
)
_NO_MORE: Final = acls.DeleteAclsRequest(
    filters=(
        acls.DeleteAclsFilter(
            resource_type_filter=Resource.TOPIC,
            pattern_type_filter=Pattern.LITERAL,
            principal_filter=_ALICE,
            operation=ANY,
            permission_type=ANY,
        ),
    )
)
_FORBIDDEN: Final = (
    topics.CreateTopicsRequest(
        topics=(topics.CreatableTopic(name="a", num_partitions=1, replication_factor=1),),
        timeout_ms=_TIMEOUT_MS,
    ),
    topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name="orders"),), timeout_ms=_TIMEOUT_MS),
    _GROW,
    configs.IncrementalAlterConfigsRequest(
        resources=(configs.IncrementalAlterConfigsResource(resource_type=2, resource_name="orders"),)
    ),
    configs.DescribeConfigsRequest(
        resources=(configs.DescribeConfigsResource(resource_type=2, resource_name="orders"),)
    ),
    acls.DescribeAclsRequest(resource_type_filter=ANY, operation=ANY, permission_type=ANY),
    _MAY_ALTER,
    _NO_MORE,
    raft.DescribeQuorumRequest(
        topics=(
            raft.DescribeQuorumRequestTopicData(
                topic_name="__cluster_metadata",
                partitions=(raft.DescribeQuorumRequestPartitionData(partition_index=0),),
            ),
        )
    ),
    brokers.UnregisterBrokerRequest(broker_id=101),
)
_RETRIABLE: Final = (ErrorCode.request_timed_out, ErrorCode.not_controller)
_DENIED: Final = (ErrorCode.topic_authorization_failed, ErrorCode.cluster_authorization_failed)


@asynccontextmanager
async def client(servers: str, config: pathlib.Path) -> AsyncIterator[ClusterClient]:
    settings = load_client_settings(config)
    async with open_client(parse_servers(servers.split(",")), security=settings.client_security()) as opened:
        yield opened


async def seen(by: ClusterClient) -> list[str]:
    response = await by.call_any(_EVERYTHING, _TIMEOUT_MS)
    return [topic.name for topic in response.topics]


async def sees(by: ClusterClient, expected: list[str]) -> None:
    """Polls a broker until its image has the change."""
    with trio.fail_after(WITHIN_S):
        while await seen(by) != expected:
            await trio.lowlevel.checkpoint()


def alices_config(files: ClusterFiles, settings: dict[str, str]) -> pathlib.Path:
    path = files.directory / "alice.toml"
    own = {**settings, "sasl.jaas.config": jaas_config_entry(USER)}
    path.write_text("".join(f"{json.dumps(key)} = {json.dumps(value)}\n" for key, value in own.items()))
    return path


async def test_a_user_is_denied_until_an_acl_allows_the_operation(tmp_path: pathlib.Path) -> None:
    mode = secured("sasl_ssl", tmp_path / "security")
    files = lay_out(tmp_path / "cluster", PORTS, random.Random(), mode.wanted(controllers=1, brokers=1))
    assert files.client_config is not None
    of_alice = alices_config(files, dict(mode.client_settings))
    async with (
        running(files) as nodes,
        client(files.bootstrap, files.client_config) as admin,
        client(files.bootstrap, of_alice) as at_broker,
        client(files.bootstrap_controllers, of_alice) as at_controller,
    ):
        await nodes.ready(within_s=WITHIN_S)
        await admin.call_controller(_create("orders"), _TIMEOUT_MS)
        await sees(admin, ["orders"])

        for alice in (at_broker, at_controller):
            assert await seen(alice) == []
            for request in _FORBIDDEN:
                response = await alice.call_any(request, _TIMEOUT_MS)
                assert any(has_error(response, code) for code in _DENIED), request
        assert await seen(admin) == ["orders"]

        await admin.call_controller(_MAY_ALTER, _TIMEOUT_MS)
        await sees(at_broker, ["orders"])
        grown = await at_broker.call_any(_GROW, _TIMEOUT_MS)
        assert [result.error_code for result in grown.results] == [ErrorCode.none]

        await admin.call_controller(_NO_MORE, _TIMEOUT_MS)
        await sees(at_broker, [])
        assert has_error(await at_broker.call_any(_GROW, _TIMEOUT_MS), _DENIED[0])
    logs = "".join(node.log.read_text() for node in files.nodes)
    denials = [line for line in logs.splitlines() if "] denied " in line]
    assert denials
    assert all(_ALICE in line for line in denials)


@pytest.mark.slow
async def test_acls_for_networks_apply_at_brokers_and_controllers(tmp_path: pathlib.Path) -> None:
    mode = secured("sasl_ssl", tmp_path / "security")
    wanted = attrs.evolve(mode.wanted(controllers=1, brokers=1), metadata_version=32)
    files = lay_out(tmp_path / "cluster", PORTS, random.Random(), wanted)
    assert files.client_config is not None
    of_alice = alices_config(files, dict(mode.client_settings))
    async with (
        running(files) as nodes,
        client(files.bootstrap, files.client_config) as admin,
        client(files.bootstrap, of_alice) as at_broker,
        client(files.bootstrap_controllers, of_alice) as at_controller,
    ):
        await nodes.ready(within_s=WITHIN_S)
        await admin.call_controller(_create("orders"), _TIMEOUT_MS)
        for host, permission, expected in (
            ("10.0.0.0/8", Permission.ALLOW, []),
            ("127.0.0.0/8", Permission.ALLOW, ["orders"]),
            ("127.0.0.1/30", Permission.DENY, []),
        ):
            made = await admin.call_controller(_describing(host, permission), _TIMEOUT_MS)
            assert [result.error_code for result in made.results] == [ErrorCode.none]
            for alice in (at_broker, at_controller):
                await sees(alice, expected)


def _describing(host: str, permission: Permission) -> acls.CreateAclsRequest:
    creation = attrs.evolve(
        _MAY_ALTER.creations[0], host=host, operation=Operation.DESCRIBE, permission_type=permission
    )
    return acls.CreateAclsRequest(creations=(creation,))


def _create(name: str) -> Any:
    topic = topics.CreatableTopic(name=name, num_partitions=1, replication_factor=1)
    return topics.CreateTopicsRequest(topics=(topic,), timeout_ms=_TIMEOUT_MS)


@pytest.mark.slow
async def test_super_users_elect_and_register_while_the_authorizer_hangs_or_raises(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONPATH", str(pathlib.Path(authorizers.__file__).parent))
    broken = {"authorizer.class.name": "authorizers:Broken", "quorate.authorizer.timeout.ms": "50"}
    mode = secured("sasl_ssl", tmp_path / "security")
    wanted = mode.wanted(controllers=3, brokers=1, controller_settings=broken, broker_settings=broken)
    files = lay_out(tmp_path / "cluster", PORTS, random.Random(), wanted)
    assert files.client_config is not None
    of_alice = alices_config(files, dict(mode.client_settings))
    async with running(files) as nodes, client(files.bootstrap_controllers, files.client_config) as admin:
        await nodes.ready(within_s=WITHIN_S)
        await admin.call_controller(_create("orders"), _TIMEOUT_MS)
        await admin.call_controller(_MAY_ALTER, _TIMEOUT_MS)  # ACLs are no fallback

        for server in (*files.bootstrap_controllers.split(","), files.bootstrap):
            async with client(server, of_alice) as alice:
                with pytest.raises(NoResponse):
                    await alice.call_at(parse_servers([server])[0], _EVERYTHING, _TIMEOUT_MS)
                for request in _FORBIDDEN:  # more than the authorizer has threads
                    response = await alice.call_any(request, _TIMEOUT_MS)
                    assert any(has_error(response, code) for code in _RETRIABLE), request

        for node in (nodes.node((await nodes.ready(within_s=WITHIN_S)).active), nodes.brokers[0]):
            node.kill()
            await node.wait()
        await nodes.brokers[0].start()
        await nodes.ready(within_s=WITHIN_S)  # a new leader, and a broker that its heartbeats have unfenced
        async with client(files.bootstrap, files.client_config) as at_broker:
            await at_broker.call_controller(_create("refunds"), _TIMEOUT_MS)
            await sees(at_broker, ["orders", "refunds"])
