"""Locks and elections on a ZooKeeper ensemble, Quorate's or Apache's. `coordinator.py` is the entrance."""
