"""The keys of the APIs that Quorate's brokers and controllers offer, as their servers declare them."""

from typing import Final

from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.metadata.protocol.table import Api
from quorate.network.security.sasl_server import SASL_KEYS
from tests.broker.authorizing_broker import AuthorizingBroker
from tests.controller.server_rig import FakeBackend, serving

BY_BROKERS: Final = frozenset({*AuthorizingBroker().server.serves, ApiVersionsRequest.api_key})
BY_CONTROLLERS: Final = frozenset({*serving(FakeBackend()).serves, ApiVersionsRequest.api_key})


def is_offered(api: Api) -> bool:
    """A broker declares all that may be forwarded, and hides what no controller takes."""
    if api.key in SASL_KEYS:
        return True
    return api.key in BY_CONTROLLERS or (api.key in BY_BROKERS and not api.forwardable)
