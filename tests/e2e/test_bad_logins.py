"""A real controller and broker reject invalid logins and keep serving valid ones.

What each response says is tested in tests/network/security.
"""

import pathlib
import socket
import ssl
import struct
from collections.abc import Callable, Iterator
from typing import Any, Final

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from quorate.metadata.protocol.table import decode_response, encode_request
from quorate.network.addresses import parse_servers
from tests.e2e.conftest import WITHIN_S, started
from tests.rigs.commands import quorate
from tests.rigs.secured import ADMIN, PASSWORD, Certificates, Secured, secured

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_METADATA: Final = MetadataRequest(topics=None)


@pytest.fixture(scope="module")
def guard(tmp_path_factory: pytest.TempPathFactory) -> Secured:
    return secured("sasl_ssl", tmp_path_factory.mktemp("certificates"))


@pytest.fixture(scope="module")
def cluster(guard: Secured, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    with started(tmp_path_factory.mktemp("guarded"), guard.wanted(controllers=1, brokers=1)) as found:
        yield found


class Caller:
    """A client over a bare socket, TLS or not."""

    def __init__(self, address: str, authority: pathlib.Path | None, host: str = "localhost") -> None:
        (at,) = parse_servers([address])
        self.socket = socket.create_connection((at.host, at.port), timeout=WITHIN_S)
        if authority is not None:
            trusting = ssl.create_default_context(cafile=authority)
            self.socket = trusting.wrap_socket(self.socket, server_hostname=host)

    def call(self, request: Any, version: int) -> Any:
        """The response; None where the node hangs up."""
        try:
            self.socket.sendall(encode_request(request, version, 1, "stranger"))
            head = self._exactly(4)
            return decode_response(request.api_key, version, self._exactly(*struct.unpack(">i", head)))
        except ConnectionError, ssl.SSLError, EOFError:
            return None

    def _exactly(self, size: int) -> bytes:
        found = b""
        while len(found) < size:
            more = self.socket.recv(size - len(found))
            if not more:
                raise EOFError
            found += more
        return found

    def log_in(self, token: bytes, mechanism: str = "PLAIN") -> ErrorCode | None:
        """The login's error code; None if the node closes the connection."""
        shaken = self.call(SaslHandshakeRequest(mechanism=mechanism), 1)
        if shaken is None or shaken.error_code is not ErrorCode.none:
            return None if shaken is None else shaken.error_code
        response = self.call(SaslAuthenticateRequest(auth_bytes=token), 2)
        code: ErrorCode | None = None if response is None else response.error_code
        return code


def _plain(user: bytes, password: bytes) -> bytes:
    return b"\0" + user + b"\0" + password


FAILED: Final = ErrorCode.sasl_authentication_failed
UNKNOWN: Final = ErrorCode.unsupported_sasl_mechanism
BAD: Final[dict[str, tuple[Callable[[Caller], ErrorCode | None], ErrorCode | None]]] = {
    "wrong password": (lambda c: c.log_in(_plain(ADMIN.encode(), b"guessed")), FAILED),
    "unknown user": (lambda c: c.log_in(_plain(b"mallory", PASSWORD.encode())), FAILED),
    "empty password": (lambda c: c.log_in(_plain(ADMIN.encode(), b"")), FAILED),
    "acts for another": (lambda c: c.log_in(b"node" + _plain(ADMIN.encode(), PASSWORD.encode())), FAILED),
    "every byte": (lambda c: c.log_in(bytes(range(256))), FAILED),
    "empty token": (lambda c: c.log_in(b""), FAILED),
    "oversized token": (lambda c: c.log_in(b"x" * 2_000_000), None),
    "unknown mechanism": (lambda c: c.log_in(b"", "GSSAPI"), UNKNOWN),
    "mechanism of every byte": (lambda c: c.log_in(b"", "".join(map(chr, range(256)))), UNKNOWN),
    "scram without a name": (lambda c: c.log_in(b"n,,n=,r=x", "SCRAM-SHA-512"), FAILED),
    "scram that is none": (lambda c: c.log_in(bytes(range(256)), "SCRAM-SHA-256"), FAILED),
    "no login": (lambda c: None, None),
}


@pytest.mark.parametrize("where", ["controllers", "brokers"])
@pytest.mark.parametrize("what", BAD)
def test_a_caller_without_a_valid_login_is_disconnected(
    cluster: dict[str, Any], guard: Secured, what: str, where: str
) -> None:
    attempt, code = BAD[what]
    address = cluster[where][0]["address"]
    caller = Caller(address, guard.authority)
    with caller.socket:
        assert attempt(caller) is code
        assert caller.call(_METADATA, 1) is None
    _check_that_others_are_served(address, guard)


@pytest.mark.parametrize("where", ["controllers", "brokers"])
def test_plaintext_to_a_tls_port_gets_no_response(
    cluster: dict[str, Any], guard: Secured, where: str
) -> None:
    address = cluster[where][0]["address"]
    caller = Caller(address, None)
    with caller.socket:
        assert caller.log_in(_plain(ADMIN.encode(), PASSWORD.encode())) is None
    _check_that_others_are_served(address, guard)


@pytest.mark.parametrize("where", ["controllers", "brokers"])
def test_a_client_rejects_a_certificate_with_another_host_name_or_ca(
    cluster: dict[str, Any], guard: Secured, where: str, tmp_path: pathlib.Path
) -> None:
    address = cluster[where][0]["address"]
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        Caller(address, guard.authority, host="other.example.org")
    with pytest.raises(ssl.SSLCertVerificationError):
        Caller(address, Certificates(tmp_path).authority)
    _check_that_others_are_served(address, guard)


def test_the_command_reports_a_wrong_password_without_printing_it(
    cluster: dict[str, Any], guard: Secured, tmp_path: pathlib.Path
) -> None:
    """A wrong password is distinguished from a cluster that is not there."""
    config = tmp_path / "client.properties"
    settings = {**guard.client_settings}
    settings["sasl.jaas.config"] = settings["sasl.jaas.config"].replace(PASSWORD, "guessed")
    config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    ran = quorate("topics", "list", "--bootstrap-server", cluster["bootstrap"], "--command-config", config)
    assert ran.code != 0
    assert "guessed" not in ran.err + ran.out
    assert "password" in ran.err


def _check_that_others_are_served(address: str, guard: Secured) -> None:
    caller = Caller(address, guard.authority)
    with caller.socket:
        assert caller.log_in(_plain(ADMIN.encode(), PASSWORD.encode())) is ErrorCode.none
        response = caller.call(_METADATA, 1)
        assert response is not None
        assert response.brokers
