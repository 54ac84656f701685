"""A deterministic simulator: a cluster in one thread, with a seeded scheduler, network and disks.

`World(seed).run()` runs one simulation and checks the invariants after every event. The simulation uses no
real clock, file or unseeded randomness, so a seed gives the same trace in every process.
"""
