"""Decides whether this voter would do harm as the active controller, and what its entry among the voters may say.

verdict.py      judges its settings by those of the other voters
lockouts.py     notices brokers that cannot reach it, whatever the cause
entry.py        keeps untested addresses out of its entry
entry_watch.py  applies those rules while it runs
probes.py       dials brokers, and this controller's own addresses
watch.py        tells Raft, which acts in `raft/core/fitness.py`, and reports the result
"""
