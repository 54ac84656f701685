"""Requests to a running cluster: the session, its settings, and the quorum's status and voters."""
