"""An exhaustive search of the states of three real `RaftCore`s.

- `objects`     copies a core, and reduces it to a canonical form, which decides which states count as equal
- `process`     one core with its disk, and the events that it can get
- `voters`      the distinct states of one process; each step between them is computed once
- `models`      the faults and bounds of a search, and the moves that they allow
- `invariants`  what must hold in each model
- `search`      the breadth-first search, and its report

The model `move-leader` adds an operator's requests, to a leader and to a follower.

The search has no clock. A request arrives only while its sender waits for it, a response arrives at once or never, and
flushes end at once. It leaves out connection errors, client reads, snapshots, voter changes, observers, Kafka voters,
earlier releases, and a reformat before all voters have heard of each other.

Any voter may time out, any message may be lost, and one disk may be reformatted or reverted. A reverted disk can lose
committed records, so fewer invariants apply to it. CI covers the shortest histories, and the full suite all of them.
"""
