"""`quorate partitions`."""

from quorate.admin.commands.partitions import recover
from quorate.admin.commands.partitions.group import app

app.command("recover")(recover.recover)

__all__ = ["app"]
