"""`quorate brokers`: the commands that administer a cluster's brokers."""

from quorate.admin.commands.brokers.group import app

__all__ = ["app"]
