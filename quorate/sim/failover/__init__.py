"""Simulates early fencing, in which the controller detects a crashed broker and fences it before its session
expires.

worlds.py      the options of this kind of simulation
hosts.py       the brokers' connections and ports as a controller sees them, and the invariants of an early fence
scenario.py    a replicated topic, correlated faults, and the final check that a failover is fast
"""
