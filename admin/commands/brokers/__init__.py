"""`quorate brokers`."""

from quorate.admin.commands.brokers.group import app

__all__ = ["app"]
