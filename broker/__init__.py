"""A lightweight broker: registers, sends heartbeats, follows the log, serves clients from its image."""
