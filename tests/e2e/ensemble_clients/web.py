"""HTTP requests to a system on loopback."""

import urllib.error
import urllib.request
from typing import Final

from quorate.network.ports import LOOPBACK
from tests.rigs.zookeeper_servers import WITHIN_S

_WITHOUT_PROXY: Final = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def request(port: int, path: str, body: bytes | None = None, content_type: str = "application/json") -> str:
    """Raises OSError, with the body of an error response as its text."""
    asked = urllib.request.Request(f"http://{LOOPBACK}:{port}/{path}", body, {"Content-Type": content_type})
    try:
        with _WITHOUT_PROXY.open(asked, timeout=2 * WITHIN_S) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            raise OSError(error.read().decode()) from None
