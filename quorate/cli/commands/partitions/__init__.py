"""`quorate partitions`: the commands that reassign partitions and elect leaders."""

from quorate.cli.commands.partitions.group import app

__all__ = ["app"]
