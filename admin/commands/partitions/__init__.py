"""`quorate partitions`."""

from quorate.admin.commands.partitions.group import app
from quorate.admin.commands.partitions.recover import recover

app.command("recover")(recover)

__all__ = ["app"]
