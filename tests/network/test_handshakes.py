"""Explanations of failed TLS handshakes."""

import ssl
from types import SimpleNamespace

import pytest

from quorate.network.addresses import Address
from quorate.network.handshakes import closed_without_alert, explain_handshake
from quorate.network.security.client_authentication import _disconnect_error


def _failed(kind: type[ssl.SSLError], reason: str | None) -> ssl.SSLError:
    error = kind(1, "a handshake failed")
    error.reason = reason  # type: ignore[assignment]  Python leaves it out at times
    return error


@pytest.mark.parametrize(
    "error",
    [
        _failed(ssl.SSLZeroReturnError, None),
        _failed(ssl.SSLEOFError, None),
        _failed(ssl.SSLError, "UNEXPECTED_EOF_WHILE_READING"),
        ConnectionResetError(),
    ],
    ids=lambda error: type(error).__name__,
)
def test_end_of_stream_is_recognized_as_a_close_without_an_alert(error: BaseException) -> None:
    assert closed_without_alert(error)
    assert explain_handshake(error) == "the other side closed the connection during the TLS handshake"


def test_tls_alert_is_explained_and_is_not_a_plain_close() -> None:
    error = _failed(ssl.SSLError, "NO_SHARED_CIPHER")

    assert not closed_without_alert(error)
    assert explain_handshake(error) == "the two sides have no cipher in common (ssl.cipher.suites)"


def test_a_reset_during_sasl_is_not_blamed_on_tls() -> None:
    error = OSError()
    error.__cause__ = ConnectionResetError()
    failure = _disconnect_error(error, Address("kafka1", 9092), SimpleNamespace(closed="Check the port"))
    assert failure.why is None
