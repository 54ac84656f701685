import contextlib
import http.client
import signal
import webbrowser

import pytest
import trio

from quorate.cli.terminal.show_page import show
from quorate.metadata.command_errors import Refused
from quorate.web.server import Served, entry_files, serving
from quorate.web.site import MAX_BODY_BYTES, Site
from tests.rigs.browser import served_site


def ask(served: Served, line: str, body: str | None = None, **headers: str) -> http.client.HTTPResponse:
    headers = {"X-Quorate-Token": headers.pop("token", served.token), **headers}
    method, path = line.split()
    with contextlib.closing(http.client.HTTPConnection(served.host, served.port)) as connection:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        assert served.token.encode() not in response.read()
        return response


def test_each_start_binds_loopback_and_generates_a_new_token(site: Site, served: Served) -> None:
    with served_site(site) as second:
        assert second.host == "127.0.0.1"
        assert ask(second, "GET /api/notes", token=served.token).status == 401


@pytest.mark.parametrize("path", ["/", "/api/notes"])
def test_only_our_host_names_are_served(served: Served, path: str) -> None:
    assert ask(served, f"GET {path}", Host=f"localhost:{served.port}").status == 200
    for host in (f"other.example:{served.port}", "localhost", "127.0.0.1:1"):
        assert ask(served, f"GET {path}", Host=host).status == 403


def test_a_change_needs_our_origin_the_token_and_post(served: Served, notes: list[str]) -> None:
    for origin in ("null", "http://other.example", "http://127.0.0.1:1"):
        assert ask(served, "POST /api/add", '{"text": "no"}', Origin=origin).status == 403
    for token in ("", "é", served.token[:-1]):
        assert ask(served, "POST /api/add", '{"text": "no"}', token=token).status == 401
    assert ask(served, "GET /api/add?text=no", '{"text": "no"}').status == 405
    assert ask(served, "POST /api/add", '{"text": "yes"}', Origin=served.url[:-1]).status == 200
    assert notes[1:] == ["yes"]


def test_only_the_page_and_its_files_need_no_token(served: Served) -> None:
    paths = ["/", "/base.js", "/notes.css", "/api/notes", "/guards.py", "/notes.html"]
    assert [ask(served, f"GET {path}", token="").status for path in paths] == [200] * 3 + [401] * 3


@pytest.mark.parametrize("line", ["GET /", "GET /api/notes", "OPTIONS /api/add", "GET /missing"])
def test_responses_have_the_policy_and_neither_cors_nor_cookies(served: Served, line: str) -> None:
    headers = ask(served, line, Origin=served.url[:-1]).headers
    assert headers["content-security-policy"] == (
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; "
        "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    )
    assert not [name for name in headers if name.lower().startswith(("access-control", "set-cookie"))]


def test_a_malformed_request_does_not_stop_the_server(served: Served) -> None:
    too_large = '{"text": ""}'.ljust(MAX_BODY_BYTES + 1)
    for body in ("", "[]", "[" * 100_000, too_large):
        assert ask(served, "POST /api/add", body).status == 400
    assert ask(served, "POST /api/add", "{}").status == 500
    with contextlib.suppress(OSError, http.client.HTTPException):
        ask(served, "GET /", Connection="upgrade", Upgrade="websocket", **{"Sec-WebSocket-Protocol": "é"})
    assert ask(served, "GET /api/notes").status == 200


def test_the_token_files_are_private_and_removed(site: Site) -> None:
    with entry_files(site, Served("127.0.0.1", 1, "secret"), "") as paths:
        assert [path.stat().st_mode & 0o777 for path in paths] == [0o600, 0o600]
    assert not paths[0].parent.exists()


async def test_an_occupied_port_is_reported_with_a_remedy(site: Site) -> None:
    async with serving(site) as first:
        with pytest.raises(Refused, match=r"already in use\n.*another --port"):
            await show(site, port=first.port)


def test_the_token_is_neither_printed_nor_on_the_browsers_command_line(
    site: Site, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    opened = []

    def open_and_stop(url: str) -> None:
        opened.append(url)
        signal.raise_signal(signal.SIGTERM)

    monkeypatch.setenv("BROWSER", "any")
    monkeypatch.setattr(webbrowser, "open", open_and_stop)
    monkeypatch.setattr("secrets.token_urlsafe", lambda _: "drawn-token")
    trio.run(show, site)
    assert opened[0].startswith("file://")
    assert "drawn-token" not in capsys.readouterr().out + opened[0]
