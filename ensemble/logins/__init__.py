"""Who a client is: its logins by `addauth` and by SASL, and whether it may use the tree without one (pure).

A login holds for one connection. It is not replicated: each write carries its connection's identities to the leader.

SASL has one of two mechanisms: DIGEST-MD5 is in `digest_md5.py`, and Kerberos in `kerberos.py`.
"""

from quorate.ensemble.logins.requests import Logins, Output, awaits_ticket_check

__all__ = ["Logins", "Output", "awaits_ticket_check"]
