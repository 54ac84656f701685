"""Locks and elections on a Quorate or Apache ZooKeeper ensemble. `coordinator.py` is the entry point."""
