"""The replica placement algorithms that `plan.py` combines into partition reassignments. They work on a `Layout`,
which is a mutable replica assignment (pure).

`choosing` gives each partition its number of replicas, in as many racks as possible. `balance` then evens out the
brokers and the topics: by `levelling`, which is fast, and for a small layout also by `flow`, which is exact.
`leaders` applies the same balance to the preferred leaders. `sizes` evens out the fill of the disks instead.
"""
