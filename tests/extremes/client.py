"""Sends requests to a real active controller as bytes, and notes which of them wrote records."""

from quorate.metadata.protocol.table import (
    APIS,
    decode_request,
    decode_response,
    encode_request,
    encode_response,
)
from tests.controller.cluster_state import config
from tests.controller.stepped_controller import SteppedController
from tests.extremes.scenarios import broker

FRAME_BYTES = 8 * 1024 * 1024
"""The default of quorate.max.frame.bytes."""
SETTINGS = {"delegation_token_secret_key": "secret"}


class Client:
    def __init__(self, node):
        self.node = node
        self.wrote = set()
        """The classes of the requests that wrote records."""

    @classmethod
    def of_new_cluster(cls):
        client = cls(SteppedController(config=config(**SETTINGS)).lead())
        for broker_id in (1, 2, 3):
            client.ask(broker(broker_id))
            client.ask(client.node.heartbeat(broker_id))
        client.wrote.clear()
        return client

    @property
    def image(self):
        return self.node.controller.committed_image

    def ask(self, request, **how):
        """Fails if the controller has a fault, or if its response cannot be sent."""
        key = request.api_key
        version = APIS[key].last
        frame = encode_request(request, version, 1, "extremes")[4:]
        assert len(frame) <= FRAME_BYTES
        end = self.node.log_end
        response = self.node.call(decode_request(frame).body, api_version=version, **how)
        faults = [fault for effects in self.node.effects for fault in effects.faults]
        assert not faults, repr(faults)[:500]
        self.node.effects.clear()
        if self.node.log_end > end:
            self.wrote.add(type(request))
        return decode_response(key, version, encode_response(key, version, 1, response)[4:])
