"""ZooKeeper: protocol, client, and a small server.

The server returns the results, stats and errors of Apache ZooKeeper 3.8: the same tests run on both. Differences:

- It is a single process, for demos, tests and rehearsals, not an ensemble.
- A rejected write takes no zxid.
- A read during an unflushed write returns the new data, after the flush.
- When a session ends, its oldest ephemeral is deleted first. After a pause of the server, sessions get their whole
  timeout again.
- Responses, watches, ACLs and identities have limits (`limits.py`, `acls.py`).
- The server does not support SASL, X.509 and TLS; the client does.
- TTL nodes, containers, persistent watches, quotas and reconfig are UNIMPLEMENTED: neither Kafka nor kazoo's recipes
  use them. The four letter words are `ruok`, `srvr`, `stat`, `mntr`, `isro`.
"""
