"""The names of SASL mechanisms, and Kafka's numbers for SCRAM (KIP-554). Pure and cheap to import."""

from collections.abc import Mapping
from typing import Final

SCRAM_SHA_256: Final = 1
SCRAM_SHA_512: Final = 2
SCRAM_MECHANISMS: Final = {SCRAM_SHA_256: "SCRAM-SHA-256", SCRAM_SHA_512: "SCRAM-SHA-512"}

PLAIN: Final = "PLAIN"
SCRAM: Final[Mapping[str, int]] = {name: number for number, name in SCRAM_MECHANISMS.items()}
"""The names of SCRAM's mechanisms, with Kafka's numbers for them."""
MECHANISMS: Final = (PLAIN, *SCRAM)
GSSAPI: Final = "GSSAPI"
"""Kerberos."""
OAUTHBEARER: Final = "OAUTHBEARER"
"""Only commands and other clients support it."""
