"""`python -m tests.sim --kind bootstrap`: controllers start on empty disks, and bootstrap their quorum under faults.

host          one controller: the shipped bootstrap code on a simulated file system, and then a Raft replica
invariants    what must hold across all hosts, and across the quorums that follow a loss of all disks
world         the faults of a seed, and the liveness check
first_start   `--kind first-start`: the same with controller.quorum.voters and a playbook
"""
