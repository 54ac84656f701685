"""Drawn disasters: controllers lose their disks under Apache Kafka's brokers, and no message may be lost.

`drawing.py` lists what a seed chooses, `history.py` causes each event, and `judge.py` has the verdict. A new event goes
into the first two, and then `planted.py` needs new seeds. Besides lost messages, the suite checks duplicates, consumer
group positions and the verdicts of `quorum check-recovery`.

Unflushed writes are dropped only in live recoveries, and only if another broker has them. Stopped brokers are always
inspected if a host fails or returns, or if a stale broker starts first while unclean elections are enabled.

Seeds 0 to 29 together cover every scenario property that the generator varies.
"""
