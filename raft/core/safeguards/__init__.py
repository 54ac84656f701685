"""The rules for faults that Raft itself assumes away: lost, copied and reverted disks, wrong addresses, and sick
leaders. A first reading of the algorithm can skip them.
"""
