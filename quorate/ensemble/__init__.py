"""A ZooKeeper ensemble on the Raft log: ZooKeeper's client protocol, replicated by Raft instead of ZAB.

    client ─▶ member: queue ── Forward ─▶ leader: validates on the overlay ─▶ log
       ◀── events, then the answer ── the member applies the record ◀────────┘

The log holds the changes that the leader has computed, not the requests: otherwise every rule of validation would be a
part of the stored format. Read `connection/__init__.py` first, then `connections.py`, `leases.py`, `leader.py` and
`member.py`, which joins them.

config/       zoo.cfg and the flags of zkServer.sh
connection/   the state of one client's connection
logins/       client authentication
peer_logins/  SASL between members
reads/        what a member answers by itself
inspection/   the four letter words and the AdminServer
storage/      data from Apache's server, an earlier release or a recovery
"""
