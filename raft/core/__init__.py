"""The Raft algorithm: `step(event, now)` returns effects, listed in the order of their execution (pure).

Differences from the Raft paper, as in KRaft: replicas fetch, and the offset of a Fetch is the acknowledgement
(KIP-595); epoch, offset and high watermark replace term, index and commit index, and end offsets are exclusive;
pre-vote and check quorum are always on (KIP-996); a voter set takes effect when it is appended, one change at a time
(KIP-853).

Differences from KRaft, each explained in its module:

- `elections`: a refused connection, or a leader that denies its leadership, starts an election before the fetch
  timeout. The first pre-votes leave after 10 to 150 ms. A restarted leader resigns and never appends to its epoch
  again: a leader appends before its own disk has flushed, so one epoch and offset could otherwise name two records. A
  restarted candidate keeps its vote and requests pre-votes again. A peer that does not support pre-votes counts as
  granting one: otherwise a voter that alone has the last commit could never stand. A follower of a silent leader grants
  pre-votes after a fetch timeout.
- `replication`: the leader counts itself at its flushed end offset. A new leader keeps the high watermark and reports
  it once a record of its epoch is committed. It sends observers, including spare controllers, committed records only.
  An observer may still have to truncate: a Kafka leader sends it uncommitted records, and a former voter has some.
  A higher high watermark also completes waiting fetches (KIP-1166).
- `membership`: a new voter must have reached the log end within one fetch timeout (KRaft: one hour). The client sets
  the timeout of a change. A voter whose removal is not committed may still be elected (`CoreState.is_electable`).
- `joining`, `addresses`, `duplicates`, `recovery_ids`, `read_index`, `snapshots`, `static_quorum`: see their
  docstrings.

safeguards/    the rules for lost, copied and reverted disks, wrong addresses and sick leaders
flow_control/  how often and how much a replica gets
"""
