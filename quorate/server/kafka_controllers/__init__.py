"""Lets a Quorate controller replicate from a quorum of Apache Kafka controllers, as a non-voting observer (a
standby) or as one of its voters.

Both kinds of controller speak KRaft, so the Raft core does not know who is who. Only the record format differs:

- `dialect` fetches from a Kafka leader. Its batches are stored as they arrive (`records.batch`, format 2).
- `snapshots` converts that leader's snapshots while their chunks arrive.
- `kafka_brokers` serves the log in Kafka's record format when a Quorate controller leads, to voters as to brokers.

No mode is configured or stored. Each connection shows the kind of its peer, and Quorate nodes keep their own format
among themselves.
"""
