"""Simulates a ZooKeeper ensemble: each node runs Quorate's production ZooKeeper server (`Member`), and clients send
requests in ZooKeeper's wire format.
"""
