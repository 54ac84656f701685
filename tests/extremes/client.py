"""Sends requests to a real active controller as bytes, and notes which of them wrote records."""

from quorate.metadata.protocol.table import (
    APIS,
    decode_request,
    decode_response,
    encode_request,
    encode_response,
)
from tests.controller.desk import Desk
from tests.controller.world import config
from tests.extremes.scenarios import broker

FRAME_BYTES = 8 * 1024 * 1024
"""The default of quorate.max.frame.bytes."""
SETTINGS = {"delegation_token_secret_key": "secret"}


class Client:
    def __init__(self, desk):
        self.desk = desk
        self.wrote = set()
        """The classes of the requests that wrote records."""

    @classmethod
    def of_new_cluster(cls):
        client = cls(Desk(config=config(**SETTINGS)).lead())
        for broker_id in (1, 2, 3):
            client.ask(broker(broker_id))
            client.ask(client.desk.beat(broker_id))
        client.wrote.clear()
        return client

    @property
    def image(self):
        return self.desk.controller.committed_image

    def ask(self, request, **how):
        """Fails if the controller has a fault, or if its response cannot be sent."""
        key = request.api_key
        version = APIS[key].last
        frame = encode_request(request, version, 1, "extremes")[4:]
        assert len(frame) <= FRAME_BYTES
        end = self.desk.log_end
        response = self.desk.ask(decode_request(frame).body, api_version=version, **how)
        faults = [fault for effects in self.desk.effects for fault in effects.faults]
        assert not faults, repr(faults)[:500]
        self.desk.effects.clear()
        if self.desk.log_end > end:
            self.wrote.add(type(request))
        return decode_response(key, version, encode_response(key, version, 1, response)[4:])
