"""`quorate brokers`: the commands that administer a cluster's brokers."""

from quorate.cli.commands.brokers.group import app

__all__ = ["app"]
