"""Client authentication by `addauth` and SASL, and the check of whether it is required (pure).

Authentication holds for one connection. It is not replicated: each write carries its connection's identities to the
leader.

SASL has one of two mechanisms: DIGEST-MD5 is in `digest_md5.py`, and Kerberos in `kerberos.py`.
"""

from quorate.ensemble.logins.requests import Authenticator, Output, awaits_ticket_check

__all__ = ["Authenticator", "Output", "awaits_ticket_check"]
