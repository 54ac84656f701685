"""A deterministic simulator: a cluster in one thread, with a seeded scheduler, network and disks.

`World(seed).run()` runs one simulation and checks the invariants after every event. The simulation uses no
real clock, file or unseeded randomness, so a seed gives the same trace in every process.

Imports go downwards in this list:

world.py         builds the cluster of a seed, and runs its phases
availability.py, liveness.py, minority.py, failover/ and others
                 the faults and checks that only some seeds have
simulation.py    the parts of a cluster, and the loop that advances its time
nemesis.py, safety_checks.py, network.py, trace.py
                 what acts on all nodes or watches them
node.py          one process; it knows those only through its protocols
replica.py, disk.py, machine.py, schedule.py
                 what a process is made of

Only ensemble/ imports ZooKeeper code, and only a world with ZooKeeper clients loads it.

ensemble/  simulates ZooKeeper ensembles
failover/  simulates clusters with early fencing
mixed/     simulates quorums with nodes that behave like Kafka's
"""
