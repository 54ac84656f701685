"""A client of the JSON routes of a running `quorate console`, for tests that need no browser."""

import json
import urllib.error
import urllib.parse
import urllib.request
from typing import Any

import attrs

from quorate.web.server import Served


@attrs.frozen
class ConsoleClient:
    """Its methods return the response's document, which has the member `error` after a failure."""

    served: Served

    def get(self, name: str, **parameters: object) -> Any:
        return json.loads(self.text(f"api/{name}?{urllib.parse.urlencode(parameters)}"))

    def post(self, name: str, form: dict[str, object]) -> Any:
        return json.loads(self.text(f"api/{name}", json.dumps(form).encode()))

    def apply(self, **form: object) -> str:
        """Previews and applies a form as the page does, and returns the command's output."""
        preview = self.post("preview", form)
        assert "error" not in preview, preview
        result = self.post("apply", form | {key: preview[key] for key in ("digest", "confirmation")})
        assert "error" not in result, result
        return str(result["output"])

    def text(self, path: str, body: bytes | None = None) -> str:
        request = urllib.request.Request(self.served.url + path, body, {"X-Quorate-Token": self.served.token})
        try:
            response = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return str(response.read().decode())
