"""`quorate partitions`."""

from quorate.admin.commands.partitions.group import app

__all__ = ["app"]
