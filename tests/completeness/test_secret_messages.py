"""The repr of a request or a response has no secret, so that an error or a log may quote it."""

import importlib
import pkgutil
import re

import attrs
import pytest

from quorate.ensemble.forward import Handshake
from quorate.metadata import protocol
from tests.rigs.planted_secrets import assert_no_secret, secret

NO_SECRETS = {
    "EnvelopeRequest.broker_configs",  # The broker leaves its secrets out.
    "EnvelopeRequest.client_host_address",
    "EnvelopeRequest.new_spelling",
    "EnvelopeRequest.request_principal",
    # These are directory ids.
    "BeginQuorumEpochRequest.participants",
    "VoteRequest.participants",
    # A node hides secret values before it responds.
    "DescribeConfigsResourceResult.value",
    "DescribeConfigsSynonym.value",
}
"""The fields that only look like secrets."""


def _shown_fields(module_name: str) -> dict[str, attrs.Attribute]:
    """Returns the fields that the reprs of a module's classes show."""
    values = vars(importlib.import_module(module_name)).values()
    classes = [value for value in values if isinstance(value, type) and attrs.has(value)]
    return {
        f"{one.__name__}.{field.name}": field for one in classes for field in attrs.fields(one) if field.repr
    }


def _may_be_secret(field: attrs.Attribute) -> bool:
    """Bytes may hold another message or records, and a text named `value` a config."""
    if field.type in (str, str | None):
        return re.search("secret|pass|token_id|hmac|^value$", field.name) is not None
    return field.type in (bytes, bytes | None)


def test_a_message_of_kafkas_protocol_hides_each_field_that_may_be_secret():
    shown = {}
    for module in pkgutil.iter_modules(protocol.__path__, f"{protocol.__name__}."):
        shown |= _shown_fields(module.name)
    suspects = {name for name, field in shown.items() if _may_be_secret(field)}

    assert suspects == NO_SECRETS, (
        f"give {sorted(suspects ^ NO_SECRETS)} repr=False in metadata/protocol/, or correct NO_SECRETS in this file"
    )


@pytest.mark.parametrize(
    "module",
    [
        "zookeeper.messages",
        "zookeeper.sessions",
        "zookeeper.transactions",
        "ensemble.live_sessions",
    ],
)
def test_zookeepers_messages_and_sessions_hide_their_passwords(module):
    shown = [
        name
        for name in _shown_fields(f"quorate.{module}")
        if re.search(r"\.(password|credential|token)$", name)
    ]

    assert not shown, f"give {shown} repr=False"


def test_a_forwarded_handshake_hides_its_password():
    handshake = Handshake(ticket=1, session=2, password=secret("session").encode(), timeout_ms=3, last_zxid=4)

    assert_no_secret(repr(handshake), "see ensemble/forward.py")
