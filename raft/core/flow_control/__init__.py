"""Decides how often and how much a replica gets, and which snapshots stay for slow ones. Safety needs none of it."""
