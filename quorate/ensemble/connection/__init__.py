"""A client's connection, as its member sees it (pure).

    socket ─▶ waiting ─▶ next ─┬─ a write ─▶ forwarded ── its record is applied ─┐
                               └─ a read, once `forwarded` is empty ─────────────┴─▶ outbox ── lease ─▶ socket

Requests leave `waiting` in order. So a read sees the client's earlier writes, and none of its later ones. A write may
take the short reads before it along to `forwarded`; they are answered just before its record is applied.
A short read that finds the member idle skips all these places (`Connections.answer_at_once`).

Each part of a connection has one owner, and every other module only reads it:

    part                        owner               what it holds
    `requests`                  its own methods     the left half of the picture (`request_queue.py`)
    `outbox`                    its own methods     the messages that wait for the socket (`outbox.py`)
    `lease`                     `leases.py`         the times that say whether they may leave (`lease.py`)
    `delivery`                  `forwarder.py`      what the present leader has been sent
    `had_long_turn`             `serving.py`        the connection's place in the turns
    `identities`                `logins/`           who the client is; the socket adds its address and certificate
    `sasl_exchange`             `logins/`           the authentication that is in progress
    all other fields            `connections.py`    the handshake, the session, and whether the connection is open

`ensemble/invariants.py` checks how the parts relate.
"""

from quorate.ensemble.connection.state import Connection, Delivery, Link, SaslExchange

__all__ = ["Connection", "Delivery", "Link", "SaslExchange"]
