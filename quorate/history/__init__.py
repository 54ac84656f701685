"""Turns a metadata log into the cluster's past states and the changes between them, for `quorate history` and the
web console.
"""
