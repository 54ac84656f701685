"""Paxos and Multi-Paxos, with the roles of Lamport's "Paxos Made Simple" (pure).

    proposer ── Prepare ─▶ acceptors      phase 1: a majority promises to reject lower ballots,
             ◀─ Promise ──                         and reports its votes
             ── Accept ──▶                phase 2: the value of the highest reported vote, or else any value
    learners ◀─ Accepted ─                a value is chosen when a majority has voted for it in one ballot

Two majorities share an acceptor. So phase 1 of every later ballot finds a chosen value, and proposes it again.

`single` chooses one value, with a process for each role. `multi` chooses a value for each slot of a log: every replica
has all roles, and a leader runs phase 1 once for all slots. There are no snapshots and no changes of the acceptors.
"""
