"""Only a controller's own valid report counts as empty."""

import socket

import pytest
import trio

from quorate.controller.bootstrap.queries import PeerQueries, from_response, report_from_versions
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.bootstrap import DescribeBootstrapResponse
from quorate.metadata.protocol.cluster import ApiVersionsResponse, MetadataRequest
from quorate.metadata.protocol.ensemble import DescribeMemberRequest
from quorate.metadata.protocol.raft import FetchRequest
from quorate.metadata.protocol.table import offered
from quorate.network.addresses import Address
from quorate.raft.bootstrap.machine import Query
from quorate.raft.bootstrap.reports import VOTERS_KEY, State
from quorate.server.node_certificates import NodeCertificates
from tests.controller.bootstrap.controllers import controllers


async def ask(config, address):
    peers = PeerQueries(config, NodeCertificates(config).client_security())
    return (await peers.ask_all([address], Query(node_id=9)))[address]


@pytest.mark.parametrize(
    "fields",
    [
        {"state": State.EMPTY, "error_code": ErrorCode.cluster_authorization_failed},
        {"state": State.EMPTY, "listed_voters": "1@"},
        {"state": State.IN_QUORUM, "quorum_name": ""},
        {"state": State.IN_QUORUM, "quorum_name": "a\nnode.id=7"},
        {"state": 99},
    ],
)
def test_an_error_or_an_invalid_response_is_a_veto(fields):
    assert from_response(DescribeBootstrapResponse(**fields)).state is State.VETO


@pytest.mark.parametrize(
    ("requests", "epoch", "state"),
    [
        ((FetchRequest, MetadataRequest), 3, State.IN_QUORUM),
        ((FetchRequest, MetadataRequest), 0, State.VETO),
        ((FetchRequest, DescribeMemberRequest), 3, State.VETO),
        ((MetadataRequest,), 3, State.VETO),
    ],
)
def test_a_server_without_the_api_is_joined_only_if_it_is_a_controller_of_a_quorum(requests, epoch, state):
    api_keys = offered(request.api_key for request in requests)
    versions = ApiVersionsResponse(api_keys=api_keys, quorum_name="old", quorum_epoch=epoch, replica_id=2)
    assert report_from_versions(versions).state is state


async def test_a_server_that_accepts_the_connection_and_hangs_is_a_veto(tmp_path):
    async with controllers(tmp_path) as cluster:
        with socket.create_server(("127.0.0.1", 0)) as paused:
            config = cluster.config(1, {"controller.quorum.request.timeout.ms": "1000"})
            report = await ask(config, Address(*paused.getsockname()))
    assert report.state is State.VETO


class TwoHosts(trio.abc.HostnameResolver):
    async def getaddrinfo(self, host, port, family=0, type=0, proto=0, flags=0):
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (ip, port)) for ip in ("127.0.0.1", "127.0.0.2")]

    async def getnameinfo(self, sockaddr, flags):
        raise NotImplementedError


async def test_an_empty_controller_does_not_hide_a_quorum_behind_the_same_name(tmp_path):
    trio.socket.set_custom_hostname_resolver(TwoHosts())
    async with controllers(tmp_path, voters=(1, 2)) as cluster:
        port = cluster.addresses[1].port
        cluster.addresses[7] = other = Address("127.0.0.2", port)
        cluster.start(1)
        cluster.start(
            7, settings={VOTERS_KEY: f"7@{other}", "controller.quorum.bootstrap.servers": str(other)}
        )
        await cluster.until_listening(7)

        report = await ask(cluster.config(2), Address("controllers.test", port))

    assert (report.state, report.node_id) == (State.IN_QUORUM, 7)
