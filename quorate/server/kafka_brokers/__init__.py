"""Serves the metadata log to Kafka brokers, and to Kafka controllers in a mixed quorum, which fetch the same way.

Offsets, epochs and batch boundaries are those of Quorate's own format; the Raft core sees ordinary observers. A batch
is converted at its first Fetch, and cached (12 MiB of them): twenty brokers cost one conversion.

A broker trusts its controllers. Some unusual responses make it exit, and again at each start if the cause is in the
log. Each was tested on real brokers, 3.9 and 4.x:

- A high watermark below an earlier one: exit. A new leader sends -1 until a record of its epoch is committed.
- A committed tail that is lost, or an epoch used twice: exit, or silent divergence. Observers get committed records
  only, a restarted leader resigns, import and export skip 1,000 epochs.
- A batch that starts before the fetch offset: exit. Batches are never split; the response is OFFSET_OUT_OF_RANGE
  without records.
- An unknown record type or version, or bytes after a record: exit. Versions depend on metadata.version, a broker that
  does not support the level is not registered, and Quorate's own records are NoOps.
- LeaderChange of version 1: exit, since it is always parsed as version 0. It always has version 0 here.
- INVALID_REQUEST or CLUSTER_AUTHORIZATION_FAILED for a Fetch: exit. Both are UNKNOWN_SERVER_ERROR here
  (`error_responses.code_for_kafka_raft`). A request that cannot be decided now gets BROKER_NOT_AVAILABLE.
- A leader without an endpoint, the broker itself as leader, or another leader for a known epoch: exit. The first two
  are not reported; the endpoint is that of the listener that the broker uses.
- No Voters record, or one with another listener's name: it never registers, and exits after 60 s. The record is the
  first of a log, and in every snapshot.
- No records field, an invalid CRC, a stale epoch: it retries without backoff, for ever. The field is always present,
  and a broker with a later epoch gets its response after 0.1 s.
- BrokerHeartbeat below version 2 at 4.3-IV0: it never runs.
- A registration without directories: it registers again after each publication. The registration is rejected.
- A closed connection instead of a response: retried every 50 ms. The response is an error.
- A transaction that never ends: the broker publishes nothing more. A new leader aborts it, and so does an import.
"""
