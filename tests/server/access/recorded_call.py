"""A call that keeps its responses, for tests of authorization."""

from typing import Any

from quorate.metadata.protocol.table import decode_response, encode_request
from quorate.network.call import Call


class RecordedCall:
    """One call of a principal, and its responses."""

    def __init__(self, request: Any, version: int, principal: str) -> None:
        self.version = version
        self.frames: list[bytes] = []
        self.is_abandoned = False
        self.call = Call(
            self,
            encode_request(request, version, 1, None)[4:],
            principal=principal,
            client_host="10.0.0.7",
            listener_name="X",
            connection_id=1,
            received_ms=0,
        )

    def deliver(self, call: Call, response: Any, data: bytes) -> None:
        self.frames.append(data)

    def abandon(self, call: Call) -> None:
        self.is_abandoned = True

    @property
    def answer(self) -> Any:
        (frame,) = self.frames
        return decode_response(self.call.api_key, self.version, frame[4:])
