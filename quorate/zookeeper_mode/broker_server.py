"""Request handling of a broker in ZooKeeper mode (shell).

The broker has no image. It handles ApiVersions and DescribeLogDirs, and forwards all else in an Envelope to the
controller: itself, another broker, or during a migration the active controller of a quorum. Envelopes from other
brokers go to this broker's `ZooKeeperController`.
"""

from collections.abc import Mapping
from typing import Any, Final

import attrs

from quorate.broker.controller_links import Sender
from quorate.broker.forwarder import Forwarder
from quorate.broker.log_dirs import describe_log_dirs
from quorate.metadata.clock import now_ms
from quorate.metadata.configs.keys import BROKER_KEYS, ConfigKey
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import cluster, configs, log_dirs
from quorate.metadata.protocol.envelope import EnvelopeRequest, EnvelopeResponse
from quorate.metadata.protocol.table import decode_response, encode_request, offered
from quorate.network.call import Call, ForwardingBroker, respond_to_read
from quorate.network.connection import OnResponse
from quorate.server.access.request_authorizer import RequestAuthorizer
from quorate.server.queries.api_versions import rebootstrap_response
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig
from quorate.zookeeper_mode.controller import ZooKeeperController

_LENGTH_BYTES: Final = 4


class ZooKeeperBrokerServer:
    """Handles the requests that reach a broker in ZooKeeper mode. Implements `call.Service`."""

    def __init__(
        self,
        *,
        config: ZooKeeperBrokerConfig,
        cluster_id: str,
        forwarder: Forwarder,
        controller: ZooKeeperController,
    ) -> None:
        self._config = config
        self._cluster_id = cluster_id
        self._forwarder = forwarder
        self._controller = controller
        # For DescribeLogDirs only. This broker never has the ACLs, so their absence must allow nothing.
        self._authorizer = RequestAuthorizer(
            config.authorizer and attrs.evolve(config.authorizer, allow_if_no_acl=False),
            lambda: MetadataImage.EMPTY,
            at_controller=False,
            hook=controller.hook,
        )
        local_apis = (EnvelopeRequest.api_key, log_dirs.DescribeLogDirsRequest.api_key)
        self.serves: Final = frozenset((*controller.serves, *local_apis))

    def api_versions(
        self, listener_name: str, request: cluster.ApiVersionsRequest | None = None
    ) -> cluster.ApiVersionsResponse:
        """Returns the supported APIs. It lists no features, because ZooKeeper mode uses
        inter.broker.protocol.version instead.
        """
        broker = (self._cluster_id, self._config.node_id)
        return rebootstrap_response(request, broker=broker) or cluster.ApiVersionsResponse(
            api_keys=offered((*self.serves, cluster.ApiVersionsRequest.api_key))
        )

    def handle(self, call: Call) -> None:
        if isinstance(call.request, EnvelopeRequest):
            self._controller.handle(call)
        elif isinstance(call.request, log_dirs.DescribeLogDirsRequest):
            if self._authorizer.authorize(call, self.handle):
                respond_to_read(call, self._describe_log_dirs)
        else:
            self._forwarder.forward(call)

    def _describe_log_dirs(self, call: Call) -> Any:
        return describe_log_dirs(self._config.metadata_log_dir)


class ForwardingContext:
    """What the controller needs to know of this broker to respond on its behalf."""

    def __init__(self, config: ZooKeeperBrokerConfig) -> None:
        self._node_id = config.node_id
        self._configs = _public_configs(config.static, type(config).own_keys())

    def __call__(self, call: Call) -> ForwardingBroker:
        describes = isinstance(call.request, configs.DescribeConfigsRequest)
        return ForwardingBroker(
            broker_id=self._node_id,
            listener_name=call.listener_name,
            configs=self._configs if describes else {},
        )


def _public_configs(static: Mapping[str, str], own_keys: Mapping[str, ConfigKey]) -> Mapping[str, str]:
    """Returns the broker's static configuration, with sensitive and unknown values blanked."""

    def is_public(name: str) -> bool:
        key = own_keys.get(name) or BROKER_KEYS.by_name.get(name)
        return key is not None and not key.sensitive

    return {name: text if is_public(name) else "" for name, text in static.items()}


class LocalControllerFirst:
    """A `controller_links.Sender` that reaches this broker itself without a connection.

    Brokers and the controllers of a quorum are reached over separate links.
    """

    def __init__(
        self, to_brokers: Sender, to_controllers: Sender, controller: ZooKeeperController, own: Endpoint
    ) -> None:
        self._to_brokers = to_brokers
        self._to_controllers = to_controllers
        self._controller = controller
        self._own = own

    def send(self, endpoint: Endpoint, request: Any, on_response: OnResponse, *, timeout_ms: int) -> None:
        """See `controller_links.Sender`."""
        if endpoint != self._own:
            links = self._to_brokers if endpoint.name == self._own.name else self._to_controllers
            links.send(endpoint, request, on_response, timeout_ms=timeout_ms)
            return
        envelope = Call(
            _LocalResponse(on_response),
            encode_request(request, 0, 0, None)[_LENGTH_BYTES:],
            principal="User:ANONYMOUS",
            client_host="127.0.0.1",
            listener_name=endpoint.name,
            connection_id=0,
            received_ms=now_ms(),
            uses_workers=True,
        )
        self._controller.handle(envelope, own=True)


class _LocalResponse:
    """Passes the response to the sender of the Envelope."""

    def __init__(self, on_response: OnResponse) -> None:
        self._on_response = on_response

    def deliver(self, call: Call, response: Any, data: bytes) -> None:
        self._on_response(response or decode_response(call.api_key, call.api_version, data[_LENGTH_BYTES:]))

    def abandon(self, call: Call) -> None:
        self._on_response(EnvelopeResponse(error_code=ErrorCode.unknown_server_error))
