"""Finds out whether a principal may perform an operation, and why, for `acls check`."""
