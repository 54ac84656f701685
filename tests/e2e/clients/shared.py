"""What the programs share: the security settings of each library, and waiting for a broker that lags."""

import json
import os
import ssl
import time
from collections.abc import Callable
from typing import Any

WITHIN_S = 30.0


def eventually(look: Callable[[], object], wanted: object) -> object:
    """Polls until the expected value appears, or a timeout: one broker may lag behind another."""
    end = time.monotonic() + WITHIN_S
    while (seen := look()) != wanted and time.monotonic() < end:
        pass
    return seen


def given() -> dict[str, str]:
    """The cluster's security settings for clients: `secured.Secured.for_clients`."""
    return dict(json.loads(os.environ.get("CLIENT_SECURITY", '{"mode": "plaintext"}')))


def librdkafka(security: dict[str, str]) -> dict[str, str]:
    """The settings for librdkafka and kcat."""
    if security["mode"] == "plaintext":
        return {}
    authority = {"ssl.ca.location": security["authority"]}
    if security["mode"] == "mtls":
        own = {
            "ssl.certificate.location": security["certificate"],
            "ssl.key.location": security["certificate"],
        }
        return {"security.protocol": "ssl", **authority, **own}
    return {
        "security.protocol": "sasl_ssl",
        **authority,
        "sasl.mechanism": "PLAIN",
        "sasl.username": security["user"],
        "sasl.password": security["password"],
    }


def in_python(security: dict[str, str]) -> dict[str, Any]:
    """The settings for kafka-python and aiokafka."""
    if security["mode"] == "plaintext":
        return {}
    context = ssl.create_default_context(cafile=security["authority"])
    if security["mode"] == "mtls":
        context.load_cert_chain(security["certificate"])
        return {"security_protocol": "SSL", "ssl_context": context}
    return {
        "security_protocol": "SASL_SSL",
        "ssl_context": context,
        "sasl_mechanism": "PLAIN",
        "sasl_plain_username": security["user"],
        "sasl_plain_password": security["password"],
    }
