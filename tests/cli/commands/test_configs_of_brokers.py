"""`configs describe` with several brokers, of which one does not respond."""

from types import SimpleNamespace

import pytest

from quorate.cli.commands import configs
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import DescribeConfigsResponse, DescribeConfigsResult
from quorate.network.addresses import Address
from quorate.network.failures import Failure, FailureKind


@pytest.mark.parametrize(
    ("kind", "code"),
    [
        (FailureKind.REFUSED, ErrorCode.request_timed_out),
        (FailureKind.AUTHENTICATION_FAILED, ErrorCode.network_exception),
    ],
)
async def test_a_broker_that_does_not_respond_fails_only_its_own_item(monkeypatch, kind, code):
    async def node_addresses(_session, ids):
        return {id: Address("host", int(id)) for id in ids}

    async def call_each(nodes, request_for):
        failure = Failure(kind=kind, written=False, text="it has failed")
        return {id: failure if id == 1 else described(request_for(id)) for id in nodes}

    def described(request):
        name = request.resources[0].resource_name
        result = DescribeConfigsResult(resource_type=ResourceType.BROKER, resource_name=name, configs=())
        return DescribeConfigsResponse(results=(result,))

    monkeypatch.setattr(configs, "node_addresses", node_addresses)
    session = SimpleNamespace(call_each=call_each, printer=SimpleNamespace(is_text=True))
    entities = [configs._Entity(ResourceType.BROKER, name) for name in "12"]

    codes = await configs._describe(
        session, entities, lambda _, result: result.error_code, documentation=False
    )

    assert codes == [code, ErrorCode.none]
