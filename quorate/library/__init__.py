"""The implementation of the public Python API. Only the names in `quorate.__all__` are stable.

coordination/  locks and elections
feed/          the metadata feed
"""
