"""Early fencing: fences a crashed broker before its session expires (pure).

    proof.py          which ports a broker holds itself, and not a proxy
    evidence.py       what the controller has observed of each broker's connections and ports
    isr_check.py      which brokers share an ISR with it, and whether an ISR would become too small
    availability.py   whether early fencing applies to a broker, and if not, why
    detector.py       the decision

docs/broker-failover.md describes the feature and its limits.
"""
