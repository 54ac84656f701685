"""`configs describe` with several brokers, of which one does not respond."""

from types import SimpleNamespace

import pytest
import trio

from quorate.admin.client.session import Session
from quorate.cli.commands import configs
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import DescribeConfigsResponse, DescribeConfigsResult
from quorate.network.addresses import Address
from quorate.network.connection import Plaintext
from quorate.network.failures import Failure, FailureKind


@pytest.fixture
def describe(monkeypatch):
    """Returns the error codes of brokers 1 and 2. The first takes 20 s, and then fails with the given kind, if any."""

    async def node_addresses(_session, ids):
        return {id: Address("host", int(id)) for id in ids}

    async def codes(kind=None, timeout_ms=30_000):
        async def call_node(address, request, options):
            if address.port == 1:
                with trio.move_on_after(options.timeout_ms / 1000) as wait:
                    await trio.sleep(20)
                if failed := FailureKind.TIMED_OUT if wait.cancelled_caught else kind:
                    return Failure(kind=failed, written=False, text="it has failed")
            name = request.resources[0].resource_name
            result = DescribeConfigsResult(resource_type=ResourceType.BROKER, resource_name=name, configs=())
            return DescribeConfigsResponse(results=(result,))

        monkeypatch.setattr("quorate.admin.client.session.call_node", call_node)
        connected = Session(
            servers=(), timeout_ms=timeout_ms, client_id="", security=Plaintext(), client=None, reporter=None
        )
        session = SimpleNamespace(
            call_each=connected.call_each, timeout_ms=timeout_ms, printer=SimpleNamespace(is_text=True)
        )
        entities = [configs._Entity(ResourceType.BROKER, name) for name in "12"]
        return await configs._describe(
            session, entities, lambda _, result: result.error_code, documentation=False
        )

    monkeypatch.setattr(configs, "node_addresses", node_addresses)
    return codes


@pytest.mark.parametrize(
    ("kind", "code"),
    [
        (FailureKind.REFUSED, ErrorCode.request_timed_out),
        (FailureKind.AUTHENTICATION_FAILED, ErrorCode.network_exception),
    ],
)
async def test_a_broker_that_does_not_respond_fails_only_its_own_item(autojump_clock, describe, kind, code):
    assert await describe(kind) == [code, ErrorCode.none]


async def test_a_slow_broker_gets_the_whole_timeout(autojump_clock, describe):
    assert await describe(timeout_ms=21_000) == [ErrorCode.none, ErrorCode.none]
    assert await describe(timeout_ms=19_000) == [ErrorCode.request_timed_out, ErrorCode.none]
