"""The lightweight broker: a broker that stores metadata but no topic data. It registers, sends heartbeats, follows the
metadata log, serves clients' metadata reads and forwards their writes to the active controller.
"""
